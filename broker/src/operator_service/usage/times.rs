//! A set of times. All are seconds since 1970.

use serde::{Deserialize, Serialize};

/// A start, and the first second that no longer belongs to it.
pub(super) type Span = [u64; 2];

/// Its spans are in order, and neither empty nor adjacent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Span>")]
pub(super) struct Times(Vec<Span>);

impl From<Vec<Span>> for Times {
    fn from(mut spans: Vec<Span>) -> Self {
        spans.retain(|[start, end]| start < end);
        spans.sort_unstable();
        spans.dedup_by(|[start, end], [_, earlier_end]| {
            let is_joined = start <= earlier_end;
            if is_joined {
                *earlier_end = (*end).max(*earlier_end);
            }
            is_joined
        });
        Self(spans)
    }
}

impl Times {
    pub(super) fn add(&mut self, spans: impl IntoIterator<Item = Span>) {
        self.0.extend(spans);
        *self = std::mem::take(&mut self.0).into();
    }

    pub(super) fn remove(&mut self, span: Span) {
        let mut others = self.inverse();
        others.add([span]);
        *self = others.inverse();
    }

    /// Returns all other times.
    pub(super) fn inverse(&self) -> Self {
        let edges = self.0.iter().flatten().copied();
        let edges = Vec::from_iter([0].into_iter().chain(edges).chain([u64::MAX]));
        edges.as_chunks().0.to_vec().into()
    }

    /// Returns the parts of a span that belong to this set.
    pub(super) fn within(&self, [from, until]: Span) -> impl Iterator<Item = Span> {
        let n_earlier = self.0.partition_point(|[_, end]| *end <= from);
        let later = self.0.iter().skip(n_earlier);
        later
            .map(move |[start, end]| [from.max(*start), until.min(*end)])
            .take_while(|[start, end]| start < end)
    }

    /// Drops the shortest spans beyond this number.
    pub(super) fn limit(&mut self, max_spans: usize) {
        self.0.sort_by_key(|[start, end]| u64::MAX - (end - start));
        self.0.truncate(max_spans);
        self.0.sort_unstable();
    }
}

pub(super) const ALWAYS: Span = [0, u64::MAX];

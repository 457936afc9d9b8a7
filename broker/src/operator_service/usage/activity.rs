//! When the sessions of one server were running, and how two accounts of that become one.

use std::collections::BTreeMap;

use proto::v1::{UsageResponse, UsageSeries};
use serde::{Deserialize, Serialize};

use super::times::{Span, Times};

/// By user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Activity(BTreeMap<String, ByProfile>);

/// The periods of sessions that ran at once overlap.
type ByProfile = BTreeMap<String, Vec<Span>>;

impl Activity {
    /// `from` is that of the request.
    pub(super) fn of_answer(series: Vec<UsageSeries>, from: u64) -> Self {
        let mut all = Self::default();
        for series in series {
            let periods = series.pairs();
            let periods = periods.map(|pair| pair.map(|at| from + u64::from(at)));
            let periods = Vec::from_iter(periods);
            all.extend(&series.user, &series.profile, periods);
        }
        all
    }

    /// Returns what an agent would answer to a request for this time.
    pub(super) fn to_answer(&self, time: Span) -> UsageResponse {
        let offset = |at: &u64| u32::try_from(at - time[0]).unwrap_or(u32::MAX);
        let part = self.within(time);
        let series = part.series().map(|(user, profile, periods)| UsageSeries {
            user: user.to_owned(),
            profile: profile.to_owned(),
            periods: periods.iter().flatten().map(offset).collect(),
        });
        UsageResponse {
            series: series.collect(),
            ..UsageResponse::default()
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn within(&self, time: Span) -> Self {
        let times = Times::from(vec![time]);
        let mut part = Self::default();
        for (user, by_profile) in &self.0 {
            part.extend_within(user, by_profile, &times);
        }
        part
    }

    /// Cuts it at each multiple of `length`. Returns the parts by their starts.
    pub(super) fn split(&self, length: u64) -> BTreeMap<u64, Self> {
        let mut parts = BTreeMap::<u64, Self>::new();
        for (user, profile, periods) in self.series() {
            let mut pieces = BTreeMap::<u64, Vec<Span>>::new();
            for &[start, end] in periods {
                for from in (start / length..end.div_ceil(length)).map(|n| n * length) {
                    let piece = [start.max(from), end.min(from + length)];
                    pieces.entry(from).or_default().push(piece);
                }
            }
            for (from, pieces) in pieces {
                parts.entry(from).or_default().extend(user, profile, pieces);
            }
        }
        parts
    }

    /// For each user and second, takes the account with more sessions, or else the newer one. So nothing counts twice,
    /// and a server that has lost its history erases nothing.
    pub(super) fn merge(&self, newer: &Self) -> Self {
        let none = ByProfile::new();
        let only_newer = newer.0.keys().filter(|user| !self.0.contains_key(*user));
        let mut merged = Self::default();
        for user in self.0.keys().chain(only_newer) {
            let [older, newer] = [self, newer].map(|side| side.0.get(user).unwrap_or(&none));
            let kept = times_with_more_sessions(older, newer);
            merged.extend_within(user, older, &kept);
            merged.extend_within(user, newer, &kept.inverse());
        }
        merged
    }

    fn series(&self) -> impl Iterator<Item = (&str, &str, &[Span])> {
        self.0.iter().flat_map(|(user, by_profile)| {
            let all = by_profile.iter();
            all.map(move |(profile, periods)| (&**user, &**profile, &**periods))
        })
    }

    fn extend_within(&mut self, user: &str, by_profile: &ByProfile, times: &Times) {
        for (profile, periods) in by_profile {
            let pieces = periods.iter().flat_map(|period| times.within(*period));
            self.extend(user, profile, pieces.collect());
        }
    }

    fn extend(&mut self, user: &str, profile: &str, periods: Vec<Span>) {
        if !periods.is_empty() {
            let by_profile = self.0.entry(user.to_owned()).or_default();
            let all = by_profile.entry(profile.to_owned()).or_default();
            all.extend(periods);
            all.sort_unstable();
        }
    }
}

fn times_with_more_sessions(these: &ByProfile, others: &ByProfile) -> Times {
    let mut changes = Vec::<(u64, i64)>::new();
    for (side, sign) in [(these, 1), (others, -1)] {
        for [start, end] in side.values().flatten() {
            changes.extend([(*start, sign), (*end, -sign)]);
        }
    }
    changes.sort_unstable();
    let mut lead = 0;
    let mut spans = Vec::new();
    for [(time, change), (next, _)] in changes.array_windows() {
        lead += change;
        spans.extend((lead > 0).then_some([*time, *next]));
    }
    spans.into()
}

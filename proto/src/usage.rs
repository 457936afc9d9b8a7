//! Hours and peaks of running sessions: what agents answer, and its sums. Times are seconds since 1970.

mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::v1::{UsageGap, UsageResponse, UsageSeries};
pub use report::{Key, Report, Row};

/// Builds the answer of an agent.
#[derive(Debug)]
pub struct Periods {
    wanted: Range<u64>,
    by_user_and_profile: BTreeMap<(String, String), Vec<u32>>,
    gaps: BTreeSet<[u64; 2]>,
    begin: Option<u64>,
}

impl Periods {
    pub fn new(wanted: Range<u64>) -> Self {
        Self {
            wanted,
            by_user_and_profile: BTreeMap::new(),
            gaps: BTreeSet::new(),
            begin: None,
        }
    }

    /// Notes that usage of this time may be missing.
    pub fn add_gap(&mut self, time: Range<u64>) {
        let from = time.start.max(self.wanted.start);
        let until = time.end.min(self.wanted.end);
        if from < until {
            self.gaps.insert([from, until]);
        }
    }

    /// Notes when the history begins.
    pub fn set_begin(&mut self, time: u64) {
        self.begin = (time > self.wanted.start).then_some(time);
    }

    pub fn add(&mut self, user: &str, profile: &str, time: Range<u64>) {
        let [start, end] =
            [time.start, time.end].map(|at| offset(at.min(self.wanted.end), self.wanted.start));
        if start < end {
            self.by_user_and_profile
                .entry((user.to_owned(), profile.to_owned()))
                .or_default()
                .extend([start, end]);
        }
    }
}

impl From<Periods> for UsageResponse {
    fn from(all: Periods) -> Self {
        let series = all
            .by_user_and_profile
            .into_iter()
            .map(|((user, profile), periods)| UsageSeries {
                user,
                profile,
                periods,
            });
        let mut gaps = Vec::<UsageGap>::new();
        for [from, until] in all.gaps {
            let is_full = gaps.len() == MAX_GAPS;
            match gaps.last_mut() {
                Some(last) if from <= last.until || is_full => last.until = until.max(last.until),
                _ => gaps.push(UsageGap { from, until }),
            }
        }
        Self {
            series: series.collect(),
            gaps,
            begin: all.begin,
            ..Self::default()
        }
    }
}

impl UsageResponse {
    /// Returns whether a history can hold this. Each day of a period can become a row.
    pub fn is_plausible(&self) -> bool {
        let periods = self.series.iter().flat_map(UsageSeries::pairs);
        let n_days: u64 = periods
            .map(|[start, end]| u64::from((end - start).div_ceil(86_400)))
            .sum();
        self.series.len() <= 100_000
            && n_days <= 1_000_000
            && self.gaps.len() <= MAX_GAPS
            && self.former_names.len() <= MAX_FORMER_NAMES
    }
}

/// Returns a text such as "from A to B, from C to D". `format` writes a time.
pub fn describe_gaps(gaps: &[UsageGap], format: fn(u64) -> String) -> String {
    let describe = |gap: &UsageGap| format!("from {} to {}", format(gap.from), format(gap.until));
    Vec::from_iter(gaps.iter().map(describe)).join(", ")
}

impl UsageSeries {
    /// Returns the starts and ends of the periods that are not empty.
    pub fn pairs(&self) -> impl Iterator<Item = [u32; 2]> {
        let (pairs, _) = self.periods.as_chunks();
        pairs.iter().copied().filter(|[start, end]| start < end)
    }
}

fn offset(time: u64, from: u64) -> u32 {
    time.saturating_sub(from).try_into().unwrap_or(u32::MAX)
}

/// For how long agents keep their history: a year, and time to report on it.
pub const KEPT_DAYS: u64 = 400;
/// Any further gaps become a part of the last one.
const MAX_GAPS: usize = 10;
/// Hardly any server is renamed more often within [`KEPT_DAYS`].
pub const MAX_FORMER_NAMES: usize = 8;
/// More than an agent answers with a full history.
pub const MAX_ANSWER_BYTES: usize = 6 << 20;

#[cfg(test)]
mod tests {
    use super::{Key, Periods, Report};

    #[test]
    fn names_stay_text_in_a_spreadsheet() {
        for (name, field) in [
            ("jan", "jan"),
            ("Mar-1", "'Mar-1"),
            ("007", "'007"),
            ("=A1&\"", "'=A1&\"\""),
            ("TRUE", "'TRUE"),
        ] {
            let mut report = Report::new(
                &[Key::Day, Key::User],
                vec![("1970-01-01".to_owned(), 0..86_400)],
            );
            let mut periods = Periods::new(report.time());
            periods.add(name, "", 0..1800);
            report.add("s1", &periods.into());
            assert_eq!(
                report.to_csv(&report.rows()),
                format!("day,user,hours,peak,users\n\"1970-01-01\",\"{field}\",0.50,1,1\n")
            );
        }
    }
}

//! Hours and peaks of running sessions: what agents answer, and its sums. Times are seconds since 1970.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::reason::reason_line;
use crate::v1::{UsageGap, UsageResponse, UsageSeries};

/// Builds the answer of an agent.
#[derive(Debug)]
pub struct Periods {
    wanted: Range<u64>,
    by_user_and_profile: BTreeMap<(String, String), Vec<u32>>,
    gaps: BTreeSet<[u64; 2]>,
    begin: Option<u64>,
}

/// What a row of a [`Report`] can be about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    Day,
    User,
    Profile,
    Server,
}

/// Sums the answers of agents.
#[derive(Debug)]
pub struct Report {
    keys: Vec<Key>,
    /// Consecutive days with their dates. The first begins at the `from` of the requests.
    days: Vec<(String, Range<u64>)>,
    /// Starts and ends as agents send them, by the values of the keys. The day is empty.
    periods: BTreeMap<Vec<String>, Vec<[u32; 2]>>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Row {
    /// The values of the keys.
    pub names: Vec<String>,
    pub seconds: u64,
    /// The most sessions that ran at once.
    pub peak: u64,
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

impl Key {
    pub const ALL: [Self; 4] = [Self::Day, Self::User, Self::Profile, Self::Server];

    pub fn name(self) -> &'static str {
        match self {
            Self::Day => "day",
            Self::User => "user",
            Self::Profile => "profile",
            Self::Server => "server",
        }
    }
}

impl Report {
    pub fn new(keys: &[Key], days: Vec<(String, Range<u64>)>) -> Self {
        Self {
            keys: keys.to_vec(),
            days,
            periods: BTreeMap::new(),
        }
    }

    /// Returns the time to ask agents for.
    pub fn time(&self) -> Range<u64> {
        let ends = self.days.first().zip(self.days.last());
        ends.map_or(0..0, |((_, first), (_, last))| first.start..last.end)
    }

    pub fn add(&mut self, server: &str, answer: &UsageResponse) {
        for series in &answer.series {
            let names = self.keys.iter().map(|key| match key {
                Key::Day => String::new(),
                Key::User => reason_line(&series.user),
                Key::Profile => reason_line(&series.profile),
                Key::Server => server.to_owned(),
            });
            self.periods
                .entry(names.collect())
                .or_default()
                .extend(series.pairs());
        }
    }

    /// Returns those with any usage, sorted.
    pub fn rows(&self) -> Vec<Row> {
        let time = self.time();
        let whole = [(String::new(), time.clone())];
        let parts = if self.keys.contains(&Key::Day) {
            &self.days[..]
        } else {
            &whole
        };
        let mut rows = Vec::new();
        for (names, periods) in &self.periods {
            // An end comes before a start in the same second.
            let mut changes = Vec::from_iter(
                periods
                    .iter()
                    .flat_map(|[start, end]| [(*start, 1), (*end, -1)]),
            );
            changes.sort_unstable();
            let mut changes = changes.into_iter().peekable();
            let mut now = 0;
            let mut n_running = 0_u64;
            for (date, part) in parts {
                let (end, mut seconds, mut peak) = (offset(part.end, time.start), 0, 0);
                while now < end {
                    let (next, change): (u32, i8) =
                        changes.next_if(|(at, _)| *at < end).unwrap_or((end, 0));
                    if now < next {
                        seconds += n_running * u64::from(next - now);
                        peak = peak.max(n_running);
                    }
                    (now, n_running) = (next, n_running.saturating_add_signed(change.into()));
                }
                if seconds > 0 {
                    let names = self
                        .keys
                        .iter()
                        .zip(names)
                        .map(|(key, name)| if *key == Key::Day { date } else { name });
                    rows.push(Row {
                        names: names.cloned().collect(),
                        seconds,
                        peak,
                    });
                }
            }
        }
        rows.sort();
        rows
    }

    /// Returns the rows as CSV, with a heading.
    pub fn to_csv(&self) -> String {
        let mut text =
            String::from_iter(self.keys.iter().flat_map(|key| [key.name(), ","])) + "hours,peak\n";
        for row in self.rows() {
            for (key, name) in self.keys.iter().zip(&row.names) {
                let mark = if *key == Key::Day || stays_text(name) {
                    ""
                } else {
                    "'"
                };
                text += &format!("\"{mark}{}\",", name.replace('"', "\"\""));
            }
            text += &format!("{:.2},{}\n", row.hours(), row.peak);
        }
        text
    }
}

impl Row {
    pub fn hours(&self) -> f64 {
        std::time::Duration::from_secs(self.seconds).as_secs_f64() / 3600.0
    }
}

fn offset(time: u64, from: u64) -> u32 {
    time.saturating_sub(from).try_into().unwrap_or(u32::MAX)
}

/// Spreadsheets take other names for formulas, numbers, truth values or dates, also in quotes.
fn stays_text(name: &str) -> bool {
    const MONTHS: &str =
        "january february march april may june july august september october november december";
    let name = name.to_lowercase();
    let word = name.trim_end_matches(|c: char| !c.is_alphabetic());
    let is_date =
        word != name && word.len() >= 3 && MONTHS.split(' ').any(|month| month.starts_with(word));
    name.chars().next().is_none_or(char::is_alphabetic)
        && !is_date
        && name != "true"
        && name != "false"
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
                report.to_csv(),
                format!("day,user,hours,peak\n\"1970-01-01\",\"{field}\",0.50,1\n")
            );
        }
    }
}

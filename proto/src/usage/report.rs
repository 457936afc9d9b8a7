//! Sums of the usage that agents report.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::str::FromStr;
use std::time::Duration;

use super::offset;
use crate::reason::reason_line;
use crate::v1::UsageResponse;

/// What a row of a [`Report`] can be about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    Day,
    Month,
    User,
    Group,
    Profile,
    Server,
}

/// Sums the answers of agents.
#[derive(Debug)]
pub struct Report {
    keys: Vec<Key>,
    /// Consecutive days with their dates. The first begins at the `from` of the requests.
    days: Vec<(String, Range<u64>)>,
    /// Starts and ends as agents send them.
    periods: BTreeMap<Source, Vec<[u32; 2]>>,
    /// The group in which each user counts. Other users count in a group with an empty name.
    pub groups: BTreeMap<String, String>,
}

/// The profile and the server are empty unless they are keys.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Source {
    user: String,
    profile: String,
    server: String,
}

type Series<'a> = (&'a Source, &'a Vec<[u32; 2]>);

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Row {
    /// The values of the keys.
    pub names: Vec<String>,
    pub seconds: u64,
    /// The most sessions that ran at once.
    pub peak: u64,
    /// How many different users had a running session.
    pub users: u64,
}

impl Key {
    pub const ALL: [Self; 6] = [
        Self::Day,
        Self::Month,
        Self::User,
        Self::Group,
        Self::Profile,
        Self::Server,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Day => "day",
            Self::Month => "month",
            Self::User => "user",
            Self::Group => "group",
            Self::Profile => "profile",
            Self::Server => "server",
        }
    }
}

impl FromStr for Key {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut all = Self::ALL.into_iter();
        all.find(|key| key.name() == text.trim())
            .ok_or("expected user, group, profile, server, day or month")
    }
}

impl Report {
    pub fn new(keys: &[Key], days: Vec<(String, Range<u64>)>) -> Self {
        Self {
            keys: keys.to_vec(),
            days,
            periods: BTreeMap::new(),
            groups: BTreeMap::new(),
        }
    }

    /// Returns the time to ask agents for.
    pub fn time(&self) -> Range<u64> {
        let ends = self.days.first().zip(self.days.last());
        ends.map_or(0..0, |((_, first), (_, last))| first.start..last.end)
    }

    pub fn add(&mut self, server: &str, answer: &UsageResponse) {
        let if_key = |key, name| reason_line(if self.keys.contains(&key) { name } else { "" });
        for series in &answer.series {
            let source = Source {
                user: reason_line(&series.user),
                profile: if_key(Key::Profile, &series.profile),
                server: String::from_iter(self.keys.contains(&Key::Server).then_some(server)),
            };
            let periods = self.periods.entry(source).or_default();
            periods.extend(series.pairs());
        }
    }

    pub fn users(&self) -> BTreeSet<String> {
        self.periods.keys().map(|it| it.user.clone()).collect()
    }

    /// Returns those with any usage, sorted.
    pub fn rows(&self) -> Vec<Row> {
        let mut by_names = BTreeMap::<Vec<&str>, Vec<Series<'_>>>::new();
        for series @ (source, _) in &self.periods {
            let names = self.keys.iter().map(|key| match key {
                Key::Day | Key::Month => "",
                Key::User => source.user.as_str(),
                Key::Group => self.groups.get(&source.user).map_or("", String::as_str),
                Key::Profile => source.profile.as_str(),
                Key::Server => source.server.as_str(),
            });
            by_names.entry(names.collect()).or_default().push(series);
        }
        let (dates, ends): (Vec<&str>, Vec<u64>) = self.parts().into_iter().unzip();
        let mut rows = Vec::new();
        for (names, series) in by_names {
            let sums = self.sums(&series, &ends).into_iter().zip(&dates);
            for (sum, date) in sums.filter(|(sum, _)| sum.seconds > 0) {
                let names = self.keys.iter().zip(&names).map(|(key, name)| match key {
                    Key::Day => date,
                    Key::Month => month_of(date),
                    _ => name,
                });
                let names = names.map(str::to_owned).collect();
                rows.push(Row { names, ..sum });
            }
        }
        rows.sort();
        rows
    }

    /// Returns the figures of the whole report. Its peak and its users are no sums of those of the rows.
    pub fn total(&self) -> Row {
        let all = Vec::from_iter(&self.periods);
        let total = self.sums(&all, &[self.time().end]).pop();
        Row {
            names: vec![String::new(); self.keys.len()],
            ..total.unwrap_or_default()
        }
    }

    /// Returns the most sessions that ran at once in each step of so many seconds.
    pub fn peaks(&self, step: u64) -> Vec<u64> {
        let Range { start, end } = self.time();
        let ends = (1..=(end - start).div_ceil(step)).map(|n| start + n * step);
        let sums = self.sums(&Vec::from_iter(&self.periods), &Vec::from_iter(ends));
        sums.into_iter().map(|sum| sum.peak).collect()
    }

    /// Returns the times that get rows of their own, each with the date and the end of its last day.
    fn parts(&self) -> Vec<(&str, u64)> {
        let has = |key| self.keys.contains(&key);
        let parts = self.days.chunk_by(|(a, _), (b, _)| {
            !has(Key::Day) && (!has(Key::Month) || month_of(a) == month_of(b))
        });
        let last_days = parts.filter_map(<[_]>::last);
        last_days.map(|(date, day)| (&**date, day.end)).collect()
    }

    /// Returns a row without names for each of the consecutive times with these ends. `series` is sorted by user.
    fn sums(&self, series: &[Series<'_>], ends: &[u64]) -> Vec<Row> {
        let ends = Vec::from_iter(ends.iter().map(|end| offset(*end, self.time().start)));
        let mut parts = vec![(Row::default(), None); ends.len()];
        let mut changes = Vec::<(u32, i8)>::new();
        for (Source { user, .. }, periods) in series {
            for &[start, end] in *periods {
                changes.extend([(start, 1), (end, -1)]);
                let first = ends.partition_point(|it| *it <= start);
                let last = ends.partition_point(|it| *it < end);
                for (sum, counted) in parts.iter_mut().take(last + 1).skip(first) {
                    sum.users += u64::from(counted.replace(user) != Some(user));
                }
            }
        }
        // An end comes before a start in the same second.
        changes.sort_unstable();
        let mut changes = changes.into_iter().peekable();
        let (mut now, mut n_running) = (0, 0_u64);
        for ((sum, _), end) in parts.iter_mut().zip(ends) {
            while now < end {
                let (next, change) = changes.next_if(|(at, _)| *at < end).unwrap_or((end, 0));
                if now < next {
                    sum.seconds += n_running * u64::from(next - now);
                    sum.peak = sum.peak.max(n_running);
                }
                (now, n_running) = (next, n_running.saturating_add_signed(change.into()));
            }
        }
        parts.into_iter().map(|(sum, _)| sum).collect()
    }

    /// Returns the names of the columns.
    pub fn heading(&self) -> Vec<&'static str> {
        let keys = self.keys.iter().map(|key| key.name());
        keys.chain(["hours", "peak", "users"]).collect()
    }

    /// Returns rows of this report as CSV, with a heading.
    pub fn to_csv(&self, rows: &[Row]) -> String {
        let mut text = self.heading().join(",") + "\n";
        for row in rows {
            for (key, name) in self.keys.iter().zip(&row.names) {
                let is_plain = matches!(key, Key::Day | Key::Month) || stays_text(name);
                let mark = if is_plain { "" } else { "'" };
                text += &format!("\"{mark}{}\",", name.replace('"', "\"\""));
            }
            text += &(row.figures().join(",") + "\n");
        }
        text
    }

    /// Returns [`Self::rows`], and then [`Self::total`] with a name that no user can have.
    pub fn rows_and_total(&self) -> Vec<Row> {
        let mut total = self.total();
        if let Some(first) = total.names.first_mut() {
            "TOTAL:".clone_into(first);
        }
        self.rows().into_iter().chain([total]).collect()
    }
}

impl Row {
    pub fn hours(&self) -> f64 {
        Duration::from_secs(self.seconds).as_secs_f64() / 3600.0
    }

    /// Returns its line in a table.
    pub fn cells(&self) -> Vec<String> {
        let names = self.names.iter();
        let names = names.map(|name| if name.is_empty() { "-" } else { name }.to_owned());
        names.chain(self.figures()).collect()
    }

    fn figures(&self) -> [String; 3] {
        let hours = format!("{:.2}", self.hours());
        [hours, self.peak.to_string(), self.users.to_string()]
    }
}

fn month_of(date: &str) -> &str {
    date.rsplit_once('-').map_or(date, |(month, _)| month)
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

#[cfg(test)]
mod tests {
    use super::{Key, Report};
    use crate::usage::Periods;

    #[test]
    fn users_count_once_and_the_total_has_the_true_peak() {
        const HOUR: u64 = 3600;
        let dates = ["2027-01-30", "2027-01-31", "2027-02-01"].into_iter();
        let days = dates
            .zip(0..)
            .map(|(date, n)| (date.to_owned(), n * 24 * HOUR..(n + 1) * 24 * HOUR));
        let mut report = Report::new(&[Key::Month, Key::Group], days.collect());
        for (server, user, hours) in [
            ("s1", "ann", 1..3),
            ("s2", "ann", 30..31),
            ("s2", "bob", 2..4),
            ("s1", "bob", 47..50),
            ("s1", "cem", 10..11),
            ("s2", "dan", 46..48),
        ] {
            let mut periods = Periods::new(report.time());
            periods.add(user, "", hours.start * HOUR..hours.end * HOUR);
            report.add(server, &periods.into());
        }
        let groups = [("ann", "optics"), ("bob", "optics"), ("cem", "maths")];
        report.groups = groups
            .map(|(user, group)| (user.to_owned(), group.to_owned()))
            .into();
        assert_eq!(
            report.to_csv(&report.rows_and_total()),
            r#"month,group,hours,peak,users
"2027-01","",2.00,1,1
"2027-01","maths",1.00,1,1
"2027-01","optics",6.00,2,2
"2027-02","optics",2.00,1,1
"TOTAL:","",11.00,2,4
"#
        );
        assert_eq!(report.peaks(24 * HOUR), [2, 2, 1]);
    }
}

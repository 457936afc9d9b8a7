//! Parser of the keys about time: the limits of a profile's sessions, and the hours for which it reserves its servers.

use std::sync::Arc;
use std::time::Duration;

use proto::policy::Limits;
use times::{WeeklyPeriod, parse_duration};

use super::literal::list_items;
use super::name_lists::shortened;
use super::section_reader::SectionReader;

/// A limit that can't be understood ends no session.
pub(super) fn read_limits(reader: &mut SectionReader<'_>) -> Limits {
    let [idle, suspended] = [IDLE, SUSPENDED].map(|key| read_limit(reader, key));
    Limits::new(idle, suspended)
}

fn read_limit(reader: &mut SectionReader<'_>, key: &str) -> Option<Duration> {
    let entry = reader.entry(key)?;
    let limit = parse_duration(&entry.value).filter(|limit| !limit.is_zero());
    let mut words = ["off", "no", "none", "never"].into_iter();
    if limit.is_none() && !words.any(|word| entry.value.eq_ignore_ascii_case(word)) {
        let text = "this is neither off nor a duration such as 1h or 14d; there is no limit";
        reader.warning(entry, text);
    }
    limit
}

/// Returns the key that is meant by one such as the agent's `idle_session_limit`, which clients would ignore.
pub(super) fn meant_limit(key: &str) -> Option<&'static str> {
    let is_about = |word| key.contains(word) && (key.contains("limit") || key.contains("timeout"));
    let mut keys = [("idle", IDLE), ("suspend", SUSPENDED)].into_iter();
    keys.find_map(|(word, meant)| is_about(word).then_some(meant))
}

/// Invalid entries are skipped and reported.
pub(super) fn read_reserved(reader: &mut SectionReader<'_>) -> Arc<[WeeklyPeriod]> {
    let Some(entry) = reader.entry("broker-reserve") else {
        return Arc::default();
    };
    reader.parse_once(entry, "periods", |reader| {
        let items = list_items(&entry.value);
        if items.len() > MAX_PERIODS {
            reader.warning(entry, format!("only the first {MAX_PERIODS} entries count"));
        }
        let periods = items.iter().take(MAX_PERIODS).filter_map(|item| {
            let period = WeeklyPeriod::parse(item);
            if period.is_none() {
                reader.warning(
                    entry,
                    format!("{:?}: {FORM}; this entry is left out", shortened(item)),
                );
            }
            period
        });
        periods.collect()
    })
}

const IDLE: &str = "broker-idle-limit";
const SUSPENDED: &str = "broker-suspended-limit";
const FORM: &str = "give each entry a day and hours, as in Tue 10:00-12:00, Wed-Fri 14:00-16:00";
/// More than a timetable has.
const MAX_PERIODS: usize = 100;

#[cfg(test)]
mod tests {
    use crate::profiles::SessionProfiles;

    #[test]
    fn limits_are_inherited_and_mistakes_are_named() {
        for (keys, limits, warning) in [
            ("", "1h off", ""),
            (
                "broker-idle-limit = Off\nbroker-suspended-limit = 2 weeks",
                "off 14d",
                "",
            ),
            ("broker-idle-limit = not-set", "off off", ""),
            ("broker-idle-limit = 60", "off off", "a duration such as 1h"),
            (
                "idle_session_limit = 2h",
                "1h off",
                "did you mean broker-idle-limit?",
            ),
            (
                "broker-suspend-timeout = 2h",
                "1h off",
                "did you mean broker-suspended-limit?",
            ),
            (
                "broker-reserve = Tue 10:00-12:00, Thu 8:00-9:30",
                "1h off",
                "",
            ),
            (
                "broker-reserve = Tue, Thu 8:00-9:30",
                "1h off",
                "\"Tue\": give each entry a day and hours",
            ),
        ] {
            let text = format!("[DEFAULT]\nbroker-idle-limit = 1h\n[a]\nhost = s1\n{keys}\n");
            let (profiles, problems) = SessionProfiles::parse("profiles", &text).unwrap();
            let found = profiles.get("a").unwrap().limits;
            let found = [found.idle(), found.suspended()].map(proto::policy::limit_text);
            assert_eq!(found.join(" "), limits, "{keys}");
            let said = String::from_iter(problems.iter().map(ToString::to_string));
            assert!(
                said.contains(warning) && problems.len() == usize::from(!warning.is_empty()),
                "{keys}: {said}"
            );
        }
    }
}

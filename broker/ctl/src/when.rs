//! Parsers for times on the command line.

use std::time::Duration;

use runtime::{Clock, DAY};
use time::Date;
use time::macros::format_description;
use times::parse_duration;

pub(crate) fn duration(text: &str) -> Result<Duration, &'static str> {
    parse_duration(text).ok_or("expected a duration such as 90s, 30m, 2h or 1d")
}

/// Parses a duration from now, or a time. One without a date is the first after `earliest`, or after now. Returns the Unix time
/// in seconds, rounded up.
pub(crate) fn moment(text: &str, now: Duration, earliest: Option<u64>) -> Option<u64> {
    let Some(after) = parse_duration(text) else {
        return times::parse_time(text, earliest.unwrap_or(now.as_secs()));
    };
    let at = now.saturating_add(after);
    let rest = u64::from(at.subsec_nanos() > 0);
    Some(at.as_secs().saturating_add(rest))
}

/// Parses a day (UTC) or a time. Returns the first second after it, as Unix time. A time without a day is the last such one.
pub(crate) fn end(text: &str) -> Result<u64, &'static str> {
    let next_day = Date::parse(text, format_description!("[year]-[month]-[day]"))
        .ok()
        .and_then(Date::next_day);
    let yesterday = Clock::system().since_epoch().saturating_sub(DAY).as_secs();
    let end = match next_day {
        Some(next_day) => u64::try_from(next_day.midnight().assume_utc().unix_timestamp()).ok(),
        None => times::parse_time(text, yesterday).map(|at| at + 1),
    };
    end.ok_or("expected a day such as 2026-12-10, or a time such as \"2026-12-10 18:00\"")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{end, moment};

    #[test]
    fn durations_and_times_are_parsed() {
        // Rounded up to seconds.
        let now = Duration::from_millis(1_000_001);
        for (text, expected) in [
            ("90s", Some(1091)),
            ("30m", Some(2801)),
            ("1d", Some(87_401)),
            ("0s", Some(1001)),
            ("18446744073709551615s", None),
            ("2026-11-22T07:30:00Z", Some(1_795_332_600)),
            ("2026-11-22T08:30:00+01:00", Some(1_795_332_600)),
            ("2026-11-22T07:30:00.9Z", Some(1_795_332_600)),
            ("", None),
            ("90", None),
            ("-90s", None),
            ("1h30m", Some(6401)),
            ("18446744073709551615d", None),
            ("2026-11-22", None),
            ("2026-11-22 8:30 UTC+1", Some(1_795_332_600)),
            ("2026-13-22T07:30:00Z", None),
            ("1969-12-31T23:59:59Z", None),
        ] {
            assert_eq!(moment(text, now, None), expected, "{text}");
        }
        assert_eq!(moment("90s", Duration::from_secs(1000), None), Some(1090));
    }

    #[test]
    fn end_of_a_day_or_time_is_the_next_second() {
        for (text, expected) in [
            ("2026-11-21", Some(1_795_305_600)),
            ("2026-11-22T07:30:00Z", Some(1_795_332_601)),
            ("2026-11-31", None),
            ("2h", None),
            ("1960-01-01", None),
        ] {
            assert_eq!(end(text).ok(), expected, "{text}");
        }
    }
}

//! Dates for people, in the time zone of this host.

use std::iter::successors;
use std::ops::Range;

use jiff::civil::{Date, Time};
use jiff::fmt::strtime;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use jiff::{Timestamp, ZonedDateTime};

use crate::parse_duration;

/// Formats seconds since 1970 as `2026-12-28 18:00 UTC+1`.
pub fn local_time(seconds: u64) -> String {
    format_in(&TimeZone::system(), seconds).unwrap_or_else(|| "an unknown date".to_owned())
}

/// Converts seconds since 1970.
pub fn local_date_time(seconds: u64) -> Option<ZonedDateTime> {
    in_zone(&TimeZone::system(), seconds)
}

/// Parses `2026-12-28 18:00`, or `18:00` as the next such time after `now`. Seconds and a zone may follow, as in RFC 3339
/// or [`local_time`]. Of a local time that daylight saving repeats, it returns the later one; one that it skips is
/// invalid. Both numbers are seconds since 1970.
pub fn parse_time(text: &str, now: u64) -> Option<u64> {
    parse_in(&TimeZone::system(), text, now)
}

/// Returns the last days up to that of `now`, each with its date and its seconds since 1970.
pub fn local_days(n_days: u64, now: u64) -> Vec<(String, Range<u64>)> {
    days_in(&TimeZone::system(), n_days, now)
}

/// Parses a date, or a time before the day of `now` in whole days. Returns the date as [`local_days`] writes it.
pub fn parse_day(text: &str, now: u64) -> Option<String> {
    let text = text.trim();
    if text.contains('-') {
        let date = Date::strptime("%Y-%m-%d", text).ok()?;
        return (date.year() >= 1970).then(|| date.to_string());
    }
    let span = parse_duration(text).or_else(|| parse_duration(&format!("{text}d")))?;
    let whole_days = Some(span).filter(|span| span.as_secs().is_multiple_of(24 * 3600))?;
    let date = local_date_time(now)?.date().checked_sub(whole_days).ok()?;
    (date.year() >= 1970).then(|| date.to_string())
}

fn days_in(zone: &TimeZone, n_days: u64, now: u64) -> Vec<(String, Range<u64>)> {
    let start = |day: Date| seconds_of(&day.to_zoned_datetime(zone.clone()).ok()?);
    let today = in_zone(zone, now).map(|now| now.date());
    let days = successors(today, |day| day.yesterday().ok()).zip(0..n_days);
    let mut days = Vec::from_iter(days.map_while(|(day, _)| {
        let time = start(day).unwrap_or(0)..start(day.tomorrow().ok()?)?;
        Some((day.to_string(), time))
    }));
    days.reverse();
    days
}

fn in_zone(zone: &TimeZone, seconds: u64) -> Option<ZonedDateTime> {
    let moment = Timestamp::from_second(seconds.try_into().ok()?).ok()?;
    Some(moment.to_zoned_datetime(zone.clone()))
}

fn seconds_of(moment: &ZonedDateTime) -> Option<u64> {
    moment.timestamp().as_second().try_into().ok()
}

fn format_in(zone: &TimeZone, seconds: u64) -> Option<String> {
    let local = in_zone(zone, seconds)?;
    let date = local.strftime("%Y-%m-%d %H:%M");
    let minutes = local.offset().seconds() / 60;
    Some(match (minutes / 60, minutes.abs() % 60) {
        (0, 0) => format!("{date} UTC"),
        (hours, 0) => format!("{date} UTC{hours:+}"),
        (hours, minutes) => format!("{date} UTC{hours:+}:{minutes:02}"),
    })
}

fn parse_in(local: &TimeZone, text: &str, now: u64) -> Option<u64> {
    let text = text.trim().to_ascii_uppercase();
    let dated = text.split_once([' ', 'T']).and_then(|(date, rest)| {
        let has_century = date.find('-') == Some(4);
        let date = Date::strptime("%Y-%m-%d", date)
            .ok()
            .filter(|_| has_century)?;
        Some((date, rest.trim_start()))
    });
    let rest = dated.map_or(text.as_str(), |(_, rest)| rest);
    let (time, offset) = rest.split_at(rest.find([' ', 'Z', 'U', '+', '-']).unwrap_or(rest.len()));
    let mut formats = ["%H:%M", "%H:%M:%S%.f"].into_iter();
    let time = formats.find_map(|format| Time::strptime(format, time).ok())?;
    let zone = match offset.trim_start() {
        "" => local.clone(),
        written => TimeZone::fixed(parse_offset(written)?),
    };
    let today = in_zone(&zone, now)?;
    let day = match dated {
        Some((date, _)) => date,
        None if time > today.time() => today.date(),
        None => today.date().tomorrow().ok()?,
    };
    let moment = zone.into_ambiguous_zoned_datetime(day.to_datetime(time));
    if matches!(moment.offset(), AmbiguousOffset::Gap { .. }) {
        return None;
    }
    seconds_of(&moment.later().ok()?)
}

/// Parses `Z`, `UTC`, `UTC+1`, `UTC-3:30`, `+01:00` and `+0100`.
fn parse_offset(text: &str) -> Option<Offset> {
    let text = text.trim_prefix("UTC");
    if ["", "Z"].contains(&text) {
        return Some(Offset::UTC);
    }
    let (sign, digits) = text.split_at_checked(1)?;
    let (hours, minutes) = digits.split_once(':').unwrap_or((digits, ""));
    let padded = format!("{sign}{hours:0>2}{minutes}");
    let mut formats = ["%z", "%:::z"].into_iter();
    formats.find_map(|format| strtime::parse(format, &padded).ok()?.offset())
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use jiff::tz::TimeZone;

    use super::{days_in, format_in, parse_in};

    fn berlin() -> TimeZone {
        TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap()
    }

    fn seconds(text: &str) -> u64 {
        let moment: Timestamp = text.parse().unwrap();
        moment.as_second().cast_unsigned()
    }

    #[test]
    fn days_follow_daylight_saving() {
        for (now, expected) in [
            ("2027-03-29 00:00+02", ["2027-03-28 23", "2027-03-29 24"]),
            ("2027-10-31 23:59+01", ["2027-10-30 24", "2027-10-31 25"]),
        ] {
            let days = days_in(&berlin(), 2, seconds(now));
            let hours = days
                .iter()
                .map(|(date, time)| format!("{date} {}", (time.end - time.start) / 3600));
            assert_eq!(Vec::from_iter(hours), expected);
        }
    }

    #[test]
    fn times_follow_daylight_saving() {
        let now = seconds("2027-03-27 12:00+01");
        for (text, expected) in [
            ("18:00", Some("2027-03-27 18:00 UTC+1")),
            ("12:00", Some("2027-03-28 12:00 UTC+2")),
            ("6:30", Some("2027-03-28 06:30 UTC+2")),
            ("06:30", Some("2027-03-28 06:30 UTC+2")),
            ("2027-10-31 02:30", Some("2027-10-31 02:30 UTC+1")),
            ("2027-4-1 8:00", Some("2027-04-01 08:00 UTC+2")),
            (" 18:00:00 ", Some("2027-03-27 18:00 UTC+1")),
            ("2027-03-27T18:00", Some("2027-03-27 18:00 UTC+1")),
            ("2027-03-27t17:00:00.5z", Some("2027-03-27 18:00 UTC+1")),
            ("2027-03-27 19:00:00 +0200", Some("2027-03-27 18:00 UTC+1")),
            ("2027-03-27 13:30 UTC-3:30", Some("2027-03-27 18:00 UTC+1")),
            ("2027-10-31 02:30 UTC+2", Some("2027-10-31 02:30 UTC+2")),
            ("17:00 UTC", Some("2027-03-27 18:00 UTC+1")),
            ("18:00 +01:00", Some("2027-03-27 18:00 UTC+1")),
            ("27-03-28 18:00", None),
            ("18:00 CET", None),
            ("6:00 pm", None),
            ("27.03.2027 18:00", None),
            ("2027-03-28 02:30", None),
            ("02:30", None),
            ("24:00", None),
            ("2027-02-30 18:00", None),
        ] {
            let parsed = parse_in(&berlin(), text, now);
            let shown = parsed.and_then(|at| format_in(&berlin(), at));
            assert_eq!(shown.as_deref(), expected, "{text}");
        }
        let west = format_in(&TimeZone::posix("NST3:30").unwrap(), 86_400).unwrap();
        assert_eq!(west, "1970-01-01 20:30 UTC-3:30");
        assert_eq!(format_in(&berlin(), u64::MAX), None);
    }

    #[test]
    fn days_are_read_as_people_write_them() {
        let now = super::parse_time("2026-12-08 12:00", 0).unwrap();
        let day = |text| super::parse_day(text, now);
        for text in ["7", "7d", "1w", "7 days", "2026-12-01", "2026-12-1"] {
            assert_eq!(day(text).as_deref(), Some("2026-12-01"), "{text}");
        }
        assert_eq!(day("0").as_deref(), Some("2026-12-08"));
        for text in ["", "5h", "-1", "1-12-26", "2026-02-30", "99999999999"] {
            assert_eq!(day(text), None, "{text}");
        }
    }
}

//! Dates for people, in the time zone of this host.

use std::ops::Range;

use time::macros::format_description;
use time::{Date, Duration, OffsetDateTime, PrimitiveDateTime, Time, UtcOffset};

/// Returns the offset from UTC at a moment.
type Zone<'a> = &'a dyn Fn(OffsetDateTime) -> UtcOffset;

/// Formats seconds since 1970 as `2026-12-28 18:00 UTC+1`.
pub fn local_time(seconds: u64) -> String {
    format_in(&own_zone, seconds).unwrap_or_else(|| "an unknown date".to_owned())
}

/// Converts seconds since 1970.
pub fn local_date_time(seconds: u64) -> Option<OffsetDateTime> {
    in_zone(&own_zone, seconds)
}

/// Parses `2026-12-28 18:00`, or `18:00` as the next such time after `now`. Seconds and a zone may follow, as in RFC 3339
/// or [`local_time`]. Of a local time that daylight saving repeats, it returns the later one; one that it skips is
/// invalid. Both numbers are seconds since 1970.
pub fn parse_time(text: &str, now: u64) -> Option<u64> {
    parse_in(&own_zone, text, now)
}

/// Returns the last days up to that of `now`, each with its date and its seconds since 1970.
pub fn local_days(n_days: u64, now: u64) -> Vec<(String, Range<u64>)> {
    days_in(&own_zone, n_days, now)
}

fn days_in(zone: Zone<'_>, n_days: u64, now: u64) -> Vec<(String, Range<u64>)> {
    // All zones differ from UTC by a multiple of it. Midnight itself does not exist on all days.
    const STEP: u64 = 15 * 60;
    let date = |seconds| in_zone(zone, seconds).map(OffsetDateTime::date);
    let mut end = now / STEP * STEP;
    while date(end).is_some() && date(end) == date(now) {
        end += STEP;
    }
    let mut days = Vec::new();
    for _ in 0..n_days {
        let Some(day) = end.checked_sub(STEP).and_then(date) else {
            break;
        };
        let mut start = end;
        while start.checked_sub(STEP).and_then(date) == Some(day) {
            start -= STEP;
        }
        days.push((day.to_string(), start..end));
        end = start;
    }
    days.reverse();
    days
}

fn own_zone(moment: OffsetDateTime) -> UtcOffset {
    UtcOffset::local_offset_at(moment).unwrap_or(UtcOffset::UTC)
}

fn in_zone(zone: Zone<'_>, seconds: u64) -> Option<OffsetDateTime> {
    let moment = OffsetDateTime::from_unix_timestamp(seconds.try_into().ok()?).ok()?;
    moment.checked_to_offset(zone(moment))
}

fn format_in(zone: Zone<'_>, seconds: u64) -> Option<String> {
    let local = in_zone(zone, seconds)?;
    let date = local.format(DATE_AND_TIME).ok()?;
    Some(match local.offset().as_hms() {
        (0, 0, _) => format!("{date} UTC"),
        (hours, 0, _) => format!("{date} UTC{hours:+}"),
        (hours, minutes, _) => format!("{date} UTC{hours:+}:{:02}", minutes.abs()),
    })
}

fn parse_in(local: Zone<'_>, text: &str, now: u64) -> Option<u64> {
    let text = text.trim().to_ascii_uppercase();
    let dated = text.split_once([' ', 'T']).and_then(|(date, rest)| {
        let format = format_description!("[year]-[month padding:none]-[day padding:none]");
        Some((Date::parse(date, format).ok()?, rest.trim_start()))
    });
    let rest = dated.map_or(text.as_str(), |(_, rest)| rest);
    let (time, offset) = rest.split_at(rest.find([' ', 'Z', 'U', '+', '-']).unwrap_or(rest.len()));
    let time = Time::parse(time, TIME).ok()?;
    let offset = match offset.trim_start() {
        "" => None,
        written => Some(parse_offset(written)?),
    };
    let zone = |moment| offset.unwrap_or_else(|| local(moment));
    let today = in_zone(&zone, now)?;
    let day = match dated {
        Some((date, _)) => date,
        None if time > today.time() => today.date(),
        None => today.date().next_day()?,
    };
    moment_of(&zone, day.with_time(time))
}

/// Parses `Z`, `UTC`, `UTC+1`, `UTC-3:30`, `+01:00` and `+0100`.
fn parse_offset(text: &str) -> Option<UtcOffset> {
    let text = text.trim_prefix("UTC");
    if ["", "Z"].contains(&text) {
        return Some(UtcOffset::UTC);
    }
    let formats = [
        format_description!("[offset_hour padding:none sign:mandatory]"),
        format_description!("[offset_hour padding:none sign:mandatory]:[offset_minute]"),
        format_description!("[offset_hour sign:mandatory][offset_minute]"),
    ];
    let parse = |format| UtcOffset::parse(text, format).ok();
    formats.into_iter().find_map(parse)
}

/// Returns the last moment at which the clocks of the zone show `local`.
fn moment_of(zone: Zone<'_>, local: PrimitiveDateTime) -> Option<u64> {
    let around = [-Duration::DAY, Duration::DAY].into_iter();
    let offsets = around.filter_map(|step| Some(zone(local.assume_utc().checked_add(step)?)));
    let moments = offsets.map(|offset| local.assume_offset(offset));
    let last = moments.filter(|it| zone(*it) == it.offset()).max()?;
    last.unix_timestamp().try_into().ok()
}

const DATE_AND_TIME: &[time::format_description::FormatItem<'_>] =
    format_description!("[year]-[month]-[day] [hour]:[minute]");
const TIME: &[time::format_description::FormatItem<'_>] = format_description!(
    version = 2,
    "[hour padding:none]:[minute][optional [:[second][optional [.[subsecond]]]]]"
);

#[cfg(test)]
mod tests {
    use time::macros::{datetime, offset};
    use time::{OffsetDateTime, UtcOffset};

    use super::{days_in, format_in, parse_in};

    fn berlin(moment: OffsetDateTime) -> UtcOffset {
        let summer = datetime!(2027-03-28 01:00 UTC)..datetime!(2027-10-31 01:00 UTC);
        if summer.contains(&moment) {
            offset!(+2)
        } else {
            offset!(+1)
        }
    }

    #[test]
    fn days_follow_daylight_saving() {
        for (now, expected) in [
            (
                datetime!(2027-03-29 00:00 +2),
                ["2027-03-28 23", "2027-03-29 24"],
            ),
            (
                datetime!(2027-10-31 23:59 +1),
                ["2027-10-30 24", "2027-10-31 25"],
            ),
        ] {
            let days = days_in(&berlin, 2, now.unix_timestamp().try_into().unwrap());
            let hours = days
                .iter()
                .map(|(date, time)| format!("{date} {}", (time.end - time.start) / 3600));
            assert_eq!(Vec::from_iter(hours), expected);
        }
    }

    #[test]
    fn times_follow_daylight_saving() {
        let now = datetime!(2027-03-27 12:00 +1).unix_timestamp();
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
            ("18:00 CET", None),
            ("6:00 pm", None),
            ("27.03.2027 18:00", None),
            ("2027-03-28 02:30", None),
            ("02:30", None),
            ("24:00", None),
            ("2027-02-30 18:00", None),
        ] {
            let parsed = parse_in(&berlin, text, now.cast_unsigned());
            let shown = parsed.and_then(|at| format_in(&berlin, at));
            assert_eq!(shown.as_deref(), expected, "{text}");
        }
        let west = format_in(&|_| offset!(-3:30), 86_400).unwrap();
        assert_eq!(west, "1970-01-01 20:30 UTC-3:30");
        assert_eq!(format_in(&berlin, u64::MAX), None);
    }
}

//! Dates for people, in the time zone of this host.

use time::macros::format_description;
use time::{Duration, OffsetDateTime, PrimitiveDateTime, Time, UtcOffset};

/// Returns the offset from UTC at a moment.
type Zone = fn(OffsetDateTime) -> UtcOffset;

/// Formats seconds since 1970 as `2026-12-28 18:00 UTC+1`.
pub fn local_time(seconds: u64) -> String {
    format_in(own_zone, seconds).unwrap_or_else(|| "an unknown date".to_owned())
}

/// Parses `2026-12-28 18:00`, or `18:00` as the next such time after `now`. Of a time that daylight saving repeats,
/// it returns the later one; one that it skips is invalid. Both numbers are seconds since 1970.
pub fn parse_local_time(text: &str, now: u64) -> Option<u64> {
    parse_in(own_zone, text, now)
}

fn own_zone(moment: OffsetDateTime) -> UtcOffset {
    UtcOffset::local_offset_at(moment).unwrap_or(UtcOffset::UTC)
}

fn in_zone(zone: Zone, seconds: u64) -> Option<OffsetDateTime> {
    let moment = OffsetDateTime::from_unix_timestamp(seconds.try_into().ok()?).ok()?;
    moment.checked_to_offset(zone(moment))
}

fn format_in(zone: Zone, seconds: u64) -> Option<String> {
    let local = in_zone(zone, seconds)?;
    let date = local.format(DATE_AND_TIME).ok()?;
    Some(match local.offset().as_hms() {
        (0, 0, _) => format!("{date} UTC"),
        (hours, 0, _) => format!("{date} UTC{hours:+}"),
        (hours, minutes, _) => format!("{date} UTC{hours:+}:{:02}", minutes.abs()),
    })
}

fn parse_in(zone: Zone, text: &str, now: u64) -> Option<u64> {
    if let Ok(local) = PrimitiveDateTime::parse(text, DATE_AND_TIME) {
        return moment_of(zone, local);
    }
    let time = Time::parse(text, format_description!("[hour padding:none]:[minute]")).ok()?;
    let today = in_zone(zone, now)?;
    let day = if time > today.time() {
        today.date()
    } else {
        today.date().next_day()?
    };
    moment_of(zone, day.with_time(time))
}

/// Returns the last moment at which the clocks of the zone show `local`.
fn moment_of(zone: Zone, local: PrimitiveDateTime) -> Option<u64> {
    let around = [-Duration::DAY, Duration::DAY].into_iter();
    let offsets = around.filter_map(|step| Some(zone(local.assume_utc().checked_add(step)?)));
    let moments = offsets.map(|offset| local.assume_offset(offset));
    let last = moments.filter(|it| zone(*it) == it.offset()).max()?;
    last.unix_timestamp().try_into().ok()
}

const DATE_AND_TIME: &[time::format_description::FormatItem<'_>] =
    format_description!("[year]-[month]-[day] [hour]:[minute]");

#[cfg(test)]
mod tests {
    use time::macros::{datetime, offset};
    use time::{OffsetDateTime, UtcOffset};

    use super::{format_in, parse_in};

    fn berlin(moment: OffsetDateTime) -> UtcOffset {
        let summer = datetime!(2027-03-28 01:00 UTC)..datetime!(2027-10-31 01:00 UTC);
        if summer.contains(&moment) {
            offset!(+2)
        } else {
            offset!(+1)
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
            ("2027-03-28 02:30", None),
            ("02:30", None),
            ("24:00", None),
            ("2027-02-30 18:00", None),
        ] {
            let parsed = parse_in(berlin, text, now.cast_unsigned());
            let shown = parsed.and_then(|at| format_in(berlin, at));
            assert_eq!(shown.as_deref(), expected, "{text}");
        }
        let west = format_in(|_| offset!(-3:30), 86_400).unwrap();
        assert_eq!(west, "1970-01-01 20:30 UTC-3:30");
        assert_eq!(format_in(berlin, u64::MAX), None);
    }
}

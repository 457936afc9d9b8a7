//! Times that return each week.

use jiff::ZonedDateTime;
use jiff::civil::Time;

/// The same hours on one or more days of the week, by the clock on the wall.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WeeklyPeriod {
    /// In minutes since the beginning of Monday.
    starts: Vec<i32>,
    minutes: i32,
}

impl WeeklyPeriod {
    /// Parses a text such as `Tue 10:00-12:00`, `Mon-Fri 8:30-9:15` or `Saturday 22:00-02:00`.
    pub fn parse(text: &str) -> Option<Self> {
        // Word processors replace hyphens.
        let text = text.to_lowercase().replace(['–', '—'], "-");
        let (days, hours) = text.split_at(text.find(|c: char| c.is_ascii_digit())?);
        let (first, last) = days.split_once('-').unwrap_or((days, days));
        let (first, last) = (weekday(first)?, weekday(last)?);
        let (from, until) = hours.split_once('-')?;
        let from = minute_of_day(from).filter(|from| *from < DAY)?;
        let minutes = match minute_of_day(until)? - from {
            0 => return None,
            minutes @ 1.. => minutes,
            backwards => backwards + DAY,
        };
        let days = first..=first + (last - first).rem_euclid(7);
        let starts = days.map(|day| day * DAY + from).collect();
        Some(Self { starts, minutes })
    }

    /// Returns whether it includes a moment from `first` to `last`, which are less than a week apart.
    pub fn overlaps(&self, first: &ZonedDateTime, last: &ZonedDateTime) -> bool {
        let [first, last] = [first, last].map(|moment| {
            let day = i32::from(moment.weekday().to_monday_zero_offset());
            day * DAY + minutes_of(moment.time())
        });
        let after = |earlier: i32, later: i32| (later - earlier).rem_euclid(7 * DAY);
        self.starts.iter().any(|&start| {
            after(start, first) < self.minutes || after(first, start) <= after(first, last)
        })
    }
}

/// Monday is 0.
fn weekday(text: &str) -> Option<i32> {
    let text = text.trim().trim_suffix('.');
    let names = "monday tuesday wednesday thursday friday saturday sunday".split(' ');
    let (_, day) = names.zip(0..).find(|(name, _)| name.starts_with(text))?;
    (text.len() >= 3).then_some(day)
}

fn minute_of_day(text: &str) -> Option<i32> {
    match text.trim() {
        "24:00" => Some(DAY),
        time => Time::strptime("%H:%M", time).ok().map(minutes_of),
    }
}

fn minutes_of(time: Time) -> i32 {
    i32::from(time.hour()) * 60 + i32::from(time.minute())
}

/// In minutes.
const DAY: i32 = 24 * 60;

#[cfg(test)]
mod tests {
    use jiff::tz::TimeZone;
    use jiff::{SignedDuration, Timestamp};

    use super::WeeklyPeriod;

    #[test]
    fn period_is_met_within_the_hour_before_it_and_until_its_end() {
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        // 2027-03-23 is a Tuesday, and summer time begins on the next Sunday.
        for (period, utc, expected) in [
            ("Tue 10:00-12:00", "03-23T07:59", false),
            ("Tue 10:00-12:00", "03-23T08:00", true),
            ("tuesday 10:00 – 12:00", "03-23T10:59", true),
            ("Tue 10:00-12:00", "03-23T11:00", false),
            ("Tue 10:00-12:00", "03-24T09:00", false),
            ("Tue 10:00-12:00", "03-30T07:00", true),
            ("Tue 10:00-12:00", "03-30T10:00", false),
            ("Mon-Fri 8:00-9:00", "03-26T07:30", true),
            ("Mon-Fri 8:00-9:00", "03-27T07:30", false),
            ("Sat-Mon 0:00-24:00", "03-22T22:59", true),
            ("Sat-Mon 0:00-24:00", "03-22T23:00", false),
            ("Sun 22:00-02:00", "03-22T00:30", true),
            ("Mon 0:15-1:00", "03-21T22:30", true),
            ("Sun 3:00-4:00", "03-28T00:00", true),
        ] {
            let now: Timestamp = format!("2027-{utc}Z").parse().unwrap();
            let [first, last] = [now, now + SignedDuration::from_hours(1)]
                .map(|moment| moment.to_zoned_datetime(berlin.clone()));
            let found = WeeklyPeriod::parse(period).unwrap().overlaps(&first, &last);
            assert_eq!(found, expected, "{period} at {utc}");
        }
    }

    #[test]
    fn other_texts_are_refused() {
        for text in "Tue|10:00-12:00|Tu 10:00-12:00|Di 10:00-12:00|Tue 10-12|Tue 10:00|Tue 10:00-10:00|Tue 10:00-25:00|Tue 10:00-2:00 pm".split('|') {
            assert_eq!(WeeklyPeriod::parse(text), None, "{text}");
        }
    }
}

//! Durations in files and on command lines.

use std::time::Duration;

use jiff::civil::{Date, date};
use jiff::fmt::friendly::SpanParser;

/// Parses whole seconds in a form such as `90s`, `1h30m` or `2 days`.
pub fn parse_duration(text: &str) -> Option<Duration> {
    // Some mean minutes by it, and others months.
    let mut units = text.split(|c: char| !c.is_alphabetic());
    if units.any(|unit| unit == "M") {
        return None;
    }
    let text = text.trim().to_lowercase();
    if text == "0" {
        return Some(Duration::ZERO);
    }
    // A sign makes no sense here, and with a colon or a comma, the text may mean something else.
    if text.contains(['+', '-', ':', ',']) {
        return None;
    }
    let span = SpanParser::new().parse_span(&text).ok()?;
    let duration = Duration::try_from(span.to_duration(LONGEST_FROM).ok()?).ok()?;
    (duration.subsec_nanos() == 0).then_some(duration)
}

/// Like [`parse_duration`], for settings in which a number alone means seconds.
pub fn parse_seconds(text: &str) -> Option<Duration> {
    let seconds = text.parse().ok().map(Duration::from_secs);
    seconds.or_else(|| parse_duration(text))
}

/// Months and years count from here, so a month has 31 days, and a year 366.
const LONGEST_FROM: Date = date(2000, 1, 1);

#[cfg(test)]
mod tests {
    use super::{parse_duration, parse_seconds};

    #[test]
    fn usual_spellings_are_understood() {
        for (seconds, spellings) in [
            (90, "90s|90 s|90 seconds|1m30s|1 min 30 sec| 90S "),
            (5400, "90m|90min|90 Minutes|1h30m|1h 30m|1.5h"),
            (86_400, "1d|1 d|1 day|24 hours|24H"),
            (1_209_600, "14d|2w|2 weeks"),
            (31 * 86_400, "1 month"),
            (366 * 86_400, "1y|1 year"),
            (0, "0|0s"),
        ] {
            for text in spellings.split('|') {
                let parsed = parse_duration(text).map(|it| it.as_secs());
                assert_eq!(parsed, Some(seconds), "{text}");
            }
        }
        for text in [
            "", "90", "-90s", "+9s", "1M", "1h30", "500ms", "1,5h", "h", "18:00", "1:30:00",
            "1h ago",
        ] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
        assert_eq!(parse_seconds("120"), parse_duration("2m"));
    }
}

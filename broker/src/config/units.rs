//! Values that people write with a unit.

use std::time::Duration;

use runtime::DAY;

use super::raw::RawConfig;

/// Reads [`KEEP_HISTORY`]. After an error, the broker still starts, and deletes nothing that the operator may have wanted to keep.
pub(super) fn keep_history(raw: &mut RawConfig<'_>) -> Duration {
    let text = raw.text("global", KEEP_HISTORY);
    if ["off", "no"]
        .iter()
        .any(|word| text.eq_ignore_ascii_case(word))
    {
        return Duration::ZERO;
    }
    // A small number more likely means days or hours.
    let has_clear_unit =
        |age: &Duration| text.parse::<u64>().is_err() || age.is_zero() || *age >= DAY;
    let age = times::parse_seconds(text).filter(has_clear_unit);
    age.filter(|age| *age <= MAX_HISTORY).unwrap_or_else(|| {
        if let Some(key) = raw.entry("global", KEEP_HISTORY) {
            let text = "write a duration with its unit, such as 7d or 12h, up to 366d, or off; until then, the history is kept for 366 days";
            raw.error(key, text);
        }
        MAX_HISTORY
    })
}

/// Parses an amount of memory such as `64`, `62.8 GB` or `1TiB`, and returns it in megabytes.
pub(super) fn megabytes(text: &str) -> Result<u64, &'static str> {
    const EXPECTED: &str = "this is not a size from 1 GB to 1000 TB; write it as 64GB, for example";
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let gigabytes = match unit.to_ascii_lowercase().as_str() {
        "m" | "mb" => 0.001,
        "mib" => 0.001_048_576,
        "" | "g" | "gb" => 1.0,
        "gib" => 1.073_741_824,
        "t" | "tb" => 1000.0,
        "tib" => 1_099.511_627_776,
        _ => return Err(EXPECTED),
    } * number.trim().parse::<f64>().or(Err(EXPECTED))?;
    if !(1.0..=1_000_000.0).contains(&gigabytes) {
        return Err(EXPECTED);
    }
    Ok(proto::v1::Resources::from_gb_and_cores(gigabytes, 0.0)
        .memory_mb
        .into())
}

pub(super) const KEEP_HISTORY: &str = "keep-history";
const MAX_HISTORY: Duration = DAY.saturating_mul(366);

#[cfg(test)]
mod tests {
    use super::{MAX_HISTORY, megabytes};
    use crate::config::tests::parse;

    #[test]
    fn history_is_never_shortened_by_a_guess() {
        let longest = MAX_HISTORY.as_secs();
        for (seconds, is_error, spellings) in [
            (604_800, false, "7d|7 days|1 week|604800"),
            (30, false, "30s"),
            (0, false, "0|off|No"),
            (longest, true, "7|30|86399|never|1M|2y|-1"),
        ] {
            for text in spellings.split('|') {
                let (config, problems) = parse(&format!("[global]\nkeep-history = {text}\n"));
                assert_eq!(config.keep_history.as_secs(), seconds, "{text}");
                assert_eq!(problems.concat().contains("such as 7d"), is_error, "{text}");
            }
        }
    }

    #[test]
    fn memory_may_have_a_unit() {
        for (expected, spellings) in [
            (Some(64_000), "64|64GB|64 GB|64g|64000 MB"),
            (Some(62_800), "62.8|62.8G"),
            (Some(68_719), "64GiB|65536MiB"),
            (Some(1_500_000), "1.5TB"),
            (None, "|0|-1|64 KB|GB|1e3|nan|62,8|1001TB"),
        ] {
            for text in spellings.split('|') {
                assert_eq!(megabytes(text).ok(), expected, "{text}");
            }
        }
    }
}

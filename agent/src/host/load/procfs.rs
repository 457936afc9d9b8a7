//! Parsers for load, memory and pressure in `/proc`.
//!
//! They return `None` if the text has an unexpected format.

/// Memory in units of 10^6 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Memory {
    pub(super) total_mb: u64,
    pub(super) used_mb: u64,
}

/// Returns the load averages of one and five minutes in `/proc/loadavg`, see proc_loadavg(5).
pub(super) fn load_averages(text: &str) -> Option<(f64, f64)> {
    let mut words = text.split_ascii_whitespace().map(str::parse);
    let mut next = || {
        words
            .next()?
            .ok()
            .filter(|load: &f64| load.is_finite() && *load >= 0.0)
    };
    Some((next()?, next()?))
}

/// The time of all processors since the start of the host, in ticks.
#[derive(Clone, Copy, Debug)]
pub(super) struct CpuTimes {
    pub(super) total: f64,
    /// Includes waiting for disks, which counts in the load average.
    pub(super) idle: f64,
}

/// Parses the first line of `/proc/stat`, see proc_stat(5).
pub(super) fn cpu_times(text: &str) -> Option<CpuTimes> {
    let words = text
        .lines()
        .next()?
        .strip_prefix("cpu ")?
        .split_ascii_whitespace();
    // Later numbers are parts of earlier ones.
    let ticks: Vec<f64> = words
        .take(8)
        .map(str::parse)
        .collect::<Result<_, _>>()
        .ok()?;
    Some(CpuTimes {
        total: ticks.iter().sum(),
        idle: ticks.get(3)? + ticks.get(4)?,
    })
}

/// Parses `/proc/meminfo`, see proc_meminfo(5).
pub(super) fn memory(text: &str) -> Option<Memory> {
    let kb = |name: &str| {
        let line = text
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
        line.trim()
            .strip_suffix("kB")?
            .trim_end()
            .parse::<u64>()
            .ok()
    };
    let total = kb("MemTotal")?;
    let available = kb("MemAvailable")?;
    let to_mb = |kb: u64| kb.checked_mul(1024).map(|bytes| bytes / 1_000_000);
    Some(Memory {
        total_mb: to_mb(total)?,
        used_mb: to_mb(total.saturating_sub(available))?,
    })
}

/// Parses a file of `/proc/pressure`. Returns the share of the last 10 s in which some task
/// waited, from 0 to 1.
pub(super) fn pressure(text: &str) -> Option<f64> {
    let percent: f64 = text
        .lines()
        .find_map(|line| line.strip_prefix("some "))?
        .split_ascii_whitespace()
        .find_map(|word| word.strip_prefix("avg10="))?
        .parse()
        .ok()?;
    (0.0..=100.0).contains(&percent).then_some(percent / 100.0)
}

#[cfg(test)]
mod tests {
    use super::{Memory, load_averages, memory, pressure};

    #[test]
    fn load_averages_are_parsed() {
        let rows = [
            ("0.23 0.31 0.24 1/91 17787\n", Some((0.23, 0.31))),
            ("181.50 96.00 44.02 97/4012 991\n", Some((181.5, 96.0))),
            ("", None),
            ("0.5", None),
            ("x y z", None),
            ("-1.0 0.5 0.5", None),
            ("inf nan 0.5", None),
        ];
        for (text, expected) in rows {
            assert_eq!(load_averages(text), expected, "{text:?}");
        }
    }

    #[test]
    fn memory_is_in_millions_of_bytes() {
        let gb = |total_mb, used_mb| Some(Memory { total_mb, used_mb });
        let rows = [
            (
                "MemTotal: 16000000 kB\nMemFree: 1 kB\nMemAvailable: 12000000 kB\n",
                gb(16384, 4096),
            ),
            ("MemTotal: 100 kB\nMemAvailable: 200 kB\n", gb(0, 0)),
            ("MemTotal: 100 kB\n", None),
            ("MemAvailable: 100 kB\n", None),
            (
                "MemTotal: 99999999999999999999 kB\nMemAvailable: 1 kB\n",
                None,
            ),
            (
                "MemTotal: 18446744073709551615 kB\nMemAvailable: 1 kB\n",
                None,
            ),
            ("", None),
        ];
        for (text, expected) in rows {
            assert_eq!(memory(text), expected, "{text:?}");
        }
    }

    #[test]
    fn pressure_is_parsed_as_a_share() {
        let full = "full avg10=9.00 avg60=0.00 avg300=0.00 total=0\n";
        let rows = [
            (
                "some avg10=12.50 avg60=1.25 avg300=1.49 total=20712357\n",
                Some(0.125),
            ),
            (
                "some avg10=100.00 avg60=1.25 avg300=1.49 total=20712357\n",
                Some(1.0),
            ),
            ("some avg10=100.01 avg60=0.00\n", None),
            ("some avg60=1.25\n", None),
            ("some avg10=x\n", None),
            ("", None),
        ];
        for (text, expected) in rows {
            assert_eq!(pressure(&format!("{text}{full}")), expected, "{text:?}");
        }
    }
}

//! Parsers for load, memory and pressure in `/proc`.
//!
//! They return `None` if the text has an unexpected format.

/// The memory of the machine, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HostMemory {
    pub total: u64,
    /// What is free, or in caches that give way.
    pub available: u64,
    /// What is only in swap.
    pub swapped: u64,
    /// The RAM in which zswap and zram keep a part of that.
    pub compressed: u64,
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
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CpuTimes {
    pub total: f64,
    /// Includes waiting for disks, which counts in the load average.
    pub idle: f64,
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
pub(super) fn memory(text: &str) -> Option<HostMemory> {
    let bytes = |name: &str| {
        let line = text
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
        let kb: u64 = line.trim().strip_suffix("kB")?.trim_end().parse().ok()?;
        kb.checked_mul(1024)
    };
    let or_zero = |name| bytes(name).unwrap_or(0);
    let swap_in_use = or_zero("SwapTotal").saturating_sub(or_zero("SwapFree"));
    Some(HostMemory {
        total: bytes("MemTotal")?,
        available: bytes("MemAvailable")?,
        swapped: swap_in_use.saturating_sub(or_zero("SwapCached")),
        compressed: or_zero("Zswap"),
    })
}

/// Parses `/proc/spl/kstat/zfs/arcstats`. Returns the bytes that ZFS's cache gives up on demand, down to its minimum size.
/// `MemAvailable` does not include them.
pub(super) fn reclaimable_arc(text: &str) -> Option<u64> {
    let value = |name: &str| {
        text.lines().find_map(|line| {
            // The columns are the name, a type and the value.
            let mut words = line.split_ascii_whitespace();
            (words.next()? == name).then(|| words.nth(1)?.parse::<u64>().ok())?
        })
    };
    Some(value("size")?.saturating_sub(value("c_min")?))
}

/// Parses the `mm_stat` of a zram device, see the kernel's admin-guide/blockdev/zram.rst. Returns the bytes of RAM that
/// the device takes.
pub(super) fn zram_use(text: &str) -> Option<u64> {
    text.split_ascii_whitespace().nth(2)?.parse().ok()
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
    use super::{load_averages, memory, pressure};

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
    fn memory_needs_its_total_and_available_size() {
        let rows = [
            (
                "MemTotal: 16000000 kB\nMemFree: 1 kB\nMemAvailable: 12000000 kB\n",
                Some((16_384_000_000, 12_288_000_000)),
            ),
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
            let sizes = memory(text).map(|memory| (memory.total, memory.available));
            assert_eq!(sizes, expected, "{text:?}");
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

//! Comparison of measured values with their performance targets.

use std::fmt;
use std::process::ExitCode;
use std::time::Duration;

/// The performance targets of a bench and whether they were met.
#[derive(Debug)]
pub struct PerformanceTargets {
    subject: &'static str,
    n_met: usize,
    missed: Vec<String>,
}

impl PerformanceTargets {
    /// Starts without results. `subject` says what the bench measures.
    pub fn new(subject: &'static str) -> Self {
        Self {
            subject,
            n_met: 0,
            missed: Vec::new(),
        }
    }

    /// Compares a duration with its upper limit.
    pub fn at_most(&mut self, what: &str, measured: Duration, limit: Duration) {
        let result = format!("{} (target: at most {})", ms(measured), ms(limit));
        self.record(what, &result, measured <= limit);
    }

    /// Compares a memory size in KiB with its upper limit in MB.
    pub fn at_most_mb(&mut self, what: &str, measured_kib: u64, limit_mb: u64) {
        let result = format!("{} (target: at most {limit_mb} MB)", mb(measured_kib));
        self.record(what, &result, measured_kib * 1024 <= limit_mb * 1_000_000);
    }

    /// Compares a number with its upper limit.
    pub fn at_most_n(&mut self, what: &str, measured: usize, limit: usize) {
        let result = format!("{measured} (target: at most {limit})");
        self.record(what, &result, measured <= limit);
    }

    /// Compares the ratio of two durations with its upper limit.
    pub fn at_most_times(&mut self, what: &str, measured: Duration, base: Duration, limit: f64) {
        let times = measured.div_duration_f64(base);
        let result = format!(
            "{} is {times:.2} times {} (target: at most {limit} times)",
            ms(measured),
            ms(base)
        );
        self.record(what, &result, times <= limit);
    }

    /// Compares a rate with its lower limit.
    pub fn at_least_per_second(&mut self, what: &str, measured: f64, limit: f64) {
        let result = format!("{measured:.0}/s (target: at least {limit:.0}/s)");
        self.record(what, &result, measured >= limit);
    }

    /// Prints a summary. Returns exit code 0 if all targets were met, else 1.
    pub fn finish(self) -> ExitCode {
        let Self {
            subject,
            n_met,
            missed,
        } = self;
        println!();
        if missed.is_empty() {
            println!("All {n_met} performance targets of {subject} were met.");
            return ExitCode::SUCCESS;
        }
        println!("MISSED performance targets of {subject}:");
        for line in missed {
            println!("  {line}");
        }
        ExitCode::FAILURE
    }

    fn record(&mut self, what: &str, result: &str, is_met: bool) {
        let line = format!("{what}: {result}");
        println!("  {} {line}", if is_met { "ok    " } else { "MISSED" });
        if is_met {
            self.n_met += 1;
        } else {
            self.missed.push(line);
        }
    }
}

/// Prints a heading.
pub fn headline(text: impl fmt::Display) {
    println!("\n{text}");
}

/// Prints a remark or a value without a target.
pub fn note(text: impl fmt::Display) {
    println!("  {text}");
}

/// Returns the median of several measurements.
pub fn median(
    n_times: usize,
    mut measure: impl FnMut() -> anyhow::Result<Duration>,
) -> anyhow::Result<Duration> {
    let times = (0..n_times).map(|_| measure());
    let mut times = times.collect::<anyhow::Result<Vec<_>>>()?;
    times.sort_unstable();
    Ok(times.get(n_times / 2).copied().unwrap_or_default())
}

/// Describes this machine and its current load, which influences all results.
pub fn machine() -> String {
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load = load.split(' ').next().unwrap_or_default();
    format!("{cores} cores, load average {load} at the start")
}

/// Returns the limit of open files. Each simulated server needs a listener and some connections.
pub fn max_open_files() -> anyhow::Result<u64> {
    let limits = std::fs::read_to_string("/proc/self/limits")?;
    let mut lines = limits.lines();
    let line = lines.find(|line| line.starts_with("Max open files"));
    let soft = line.and_then(|line| line.split_whitespace().nth(3));
    Ok(soft.and_then(|soft| soft.parse().ok()).unwrap_or(u64::MAX))
}

/// Formats a duration in milliseconds.
pub fn ms(time: Duration) -> String {
    format!("{:.2} ms", time.as_secs_f64() * 1000.0)
}

/// Formats a size in KiB as megabytes (10^6 bytes).
pub fn mb(kib: u64) -> String {
    let tenths = kib * 1024 / 100_000;
    format!("{}.{} MB", tenths / 10, tenths % 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_include_their_limits() {
        let second = Duration::from_secs(1);
        let mut targets = PerformanceTargets::new("a test");
        targets.at_most("a time at its limit", second, second);
        targets.at_most_mb("a size at its limit", 15_625, 16);
        targets.at_least_per_second("a rate at its limit", 5.0, 5.0);
        targets.at_most_times("a ratio at its limit", second * 2, second, 2.0);
        assert_eq!((targets.n_met, targets.missed.len()), (4, 0));
        targets.at_most("a time above it", second * 2, second);
        targets.at_most_mb("a size above it", 15_626, 16);
        targets.at_least_per_second("a rate below it", 4.9, 5.0);
        targets.at_most_times("a ratio above it", second * 3, second, 2.0);
        assert_eq!((targets.n_met, targets.missed.len()), (4, 4));
    }

    #[test]
    fn sizes_are_formatted_in_megabytes() {
        assert_eq!(mb(58_594), "60.0 MB");
        assert_eq!(mb(0), "0.0 MB");
    }
}

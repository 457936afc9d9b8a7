//! Process information from `/proc`, see proc(5).

use std::time::Duration;

/// Returns the child processes of a process.
pub(super) fn children(parent: u32) -> Vec<u32> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let parent = parent.to_string();
    // The parent is field 4 of the line, the second after the command name.
    pids.filter(|pid| stat_fields(*pid).is_some_and(|fields| fields.get(1) == Some(&parent)))
        .collect()
}

/// Returns the resident memory in KiB, or `None` if the process has exited.
pub(super) fn resident_kb(pid: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Returns the CPU time, user and system, or `None` if the process has exited.
pub(super) fn cpu_time(pid: u32) -> Option<Duration> {
    let fields = stat_fields(pid)?;
    // Fields 14 and 15 of the line, in ticks of 1/100 s.
    let ticks = |idx: usize| fields.get(idx).and_then(|field| field.parse::<u64>().ok());
    Some(Duration::from_millis((ticks(11)? + ticks(12)?) * 10))
}

/// Returns the CPU time of the descendants that have exited and were waited for, or `None` if the
/// process itself has exited.
pub(super) fn cpu_time_of_children(pid: u32) -> Option<Duration> {
    let fields = stat_fields(pid)?;
    // Fields 16 and 17 of the line.
    let ticks = |idx: usize| fields.get(idx).and_then(|field| field.parse::<u64>().ok());
    Some(Duration::from_millis((ticks(13)? + ticks(14)?) * 10))
}

/// Returns the fields of `/proc/PID/stat` after the command name. The first one is the state.
fn stat_fields(pid: u32) -> Option<Vec<String>> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name is in parentheses and can contain any character.
    let (_, rest) = stat.rsplit_once(')')?;
    Some(rest.split_whitespace().map(str::to_owned).collect())
}

/// Returns how long the threads of a process were ready to run but had no CPU, or `None` if the process has exited
/// or the kernel does not count this.
pub(super) fn time_without_cpu(pid: u32) -> Option<Duration> {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).ok()?;
    let delays = threads.flatten().filter_map(|thread| {
        let counters = std::fs::read_to_string(thread.path().join("schedstat")).ok()?;
        counters.split(' ').nth(1)?.parse().ok()
    });
    delays
        .map(Duration::from_nanos)
        .reduce(|sum, delay| sum + delay)
}

/// Returns whether a thread of the process runs, or sleeps until an event.
pub(super) fn can_run(pid: u32) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten()
        .flatten();
    let mut stats =
        threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("stat")).ok());
    stats.any(|stat| {
        stat.rsplit_once(") ")
            .is_some_and(|(_, rest)| rest.starts_with(['R', 'S']))
    })
}

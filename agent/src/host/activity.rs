//! Samples of the processes that start a session, from `/proc`.
//!
//! These are x2gostartagent, and the processes of its user that are younger than its turn. For a browser, they include the
//! login files and the screen, which have no common ancestor that the agent knows.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};
use tokio::sync::Semaphore;

/// Selects the processes of one start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StartProcesses {
    pub(crate) uid: u32,
    pub(crate) since: Instant,
}

/// The state of these processes at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ActivitySample {
    /// Includes the children that have ended.
    pub(crate) cpu_time: Duration,
    /// Whether one of them runs, or waits for a processor or for x2goserver's SQLite database.
    pub(crate) is_busy: bool,
}

/// Fields of proc_pid_stat(5).
#[derive(Debug, PartialEq, Eq)]
struct ProcessStat<'a> {
    name: &'a str,
    is_runnable: bool,
    cpu_time: Duration,
    /// Since the boot.
    started: Duration,
}

/// Returns a sample for each start, or None if `/proc` hides the processes of other users.
pub(crate) async fn sample(starts: Vec<StartProcesses>) -> Option<Vec<ActivitySample>> {
    // The thread of `look` may hang on the file server for which these starts wait.
    static SAMPLING: Semaphore = Semaphore::const_new(1);
    super::on_thread(&SAMPLING, move || read_processes(&starts)).await?
}

/// Blocks.
fn read_processes(starts: &[StartProcesses]) -> Option<Vec<ActivitySample>> {
    fs::File::open("/proc/1/stat").ok()?;
    let uptime = Duration::try_from(clock_gettime(ClockId::Boottime)).ok()?;
    // The kernel rounds the start of a process down to a tick.
    let earliest = |start: &StartProcesses| uptime.saturating_sub(start.since.elapsed() + TICK);
    let mut samples = Vec::from_iter(
        starts
            .iter()
            .map(|start| (start.uid, earliest(start), ActivitySample::default())),
    );
    for process in fs::read_dir("/proc").ok()?.flatten() {
        let owner = process.metadata().map(|metadata| metadata.uid()).ok();
        if !starts.iter().any(|start| Some(start.uid) == owner) {
            continue;
        }
        // A process chooses its name, which need not be UTF-8.
        let bytes = fs::read(process.path().join("stat")).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let Some(stat) = ProcessStat::parse(&text) else {
            continue;
        };
        for (uid, earliest, sample) in &mut samples {
            if Some(*uid) == owner && (stat.started >= *earliest || stat.name == SCRIPT) {
                sample.cpu_time += stat.cpu_time;
                sample.is_busy |= stat.is_runnable || stat.name == DATABASE_PROGRAM;
            }
        }
    }
    Some(samples.into_iter().map(|(_, _, sample)| sample).collect())
}

impl<'a> ProcessStat<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (name, fields) = text.split_once('(')?.1.rsplit_once(')')?;
        let fields = Vec::from_iter(fields.split_whitespace());
        let time = |idx: usize| {
            let ticks: u64 = fields.get(idx)?.parse().ok()?;
            Some(Duration::from_millis(ticks.checked_mul(TICK_MS)?))
        };
        Some(Self {
            name,
            is_runnable: *fields.first()? == "R",
            // utime, stime, cutime and cstime.
            cpu_time: (11..15).map(time).sum::<Option<_>>()?,
            started: time(19)?,
        })
    }
}

const SCRIPT: &str = "x2gostartagent";
/// All starts share its lock, and fail if they wait two seconds for it. The kernel keeps 15 bytes of a name.
const DATABASE_PROGRAM: &str = "libx2go-server-";
/// The unit of times in `/proc`.
const TICK_MS: u64 = 10;
const TICK: Duration = Duration::from_millis(TICK_MS);

#[cfg(test)]
mod tests {
    use super::{ProcessStat, TICK};

    #[test]
    fn name_of_a_process_can_look_like_further_fields() {
        let text = "7 (a) R (b) S 1 7 7 0 -1 4194304 90 0 0 0 1 2 30 400 20 0 1 0 5000 8192 200\n";
        let expected = ProcessStat {
            name: "a) R (b",
            is_runnable: false,
            cpu_time: TICK * 433,
            started: TICK * 5000,
        };
        assert_eq!(ProcessStat::parse(text), Some(expected));
        assert_eq!(ProcessStat::parse("7 (a) R 1"), None);
    }
}

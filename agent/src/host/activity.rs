//! Samples of the processes that start a session, from `/proc`.
//!
//! These are x2gostartagent, and the processes of its user that are younger than its turn. For a browser, they include the
//! login files and the screen, which have no common ancestor that the agent knows.

use std::time::{Duration, Instant};

use runtime::procfs::{self, TICK};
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

/// Returns a sample for each start, or None if `/proc` hides the processes of other users.
pub(crate) async fn sample(starts: Vec<StartProcesses>) -> Option<Vec<ActivitySample>> {
    // The thread of `look` may hang on the file server for which these starts wait.
    static SAMPLING: Semaphore = Semaphore::const_new(1);
    super::on_thread(&SAMPLING, move || read_processes(&starts)).await?
}

/// Blocks.
fn read_processes(starts: &[StartProcesses]) -> Option<Vec<ActivitySample>> {
    procfs::shows_all().then_some(())?;
    let uptime = Duration::try_from(clock_gettime(ClockId::Boottime)).ok()?;
    // The kernel rounds the start of a process down to a tick.
    let earliest = |start: &StartProcesses| uptime.saturating_sub(start.since.elapsed() + TICK);
    let mut samples = Vec::from_iter(
        starts
            .iter()
            .map(|start| (start.uid, earliest(start), ActivitySample::default())),
    );
    for process in procfs::processes().ok()? {
        let owner = process.owner();
        if !starts.iter().any(|start| Some(start.uid) == owner) {
            continue;
        }
        let Some(stat) = process.stat() else {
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

const SCRIPT: &str = "x2gostartagent";
/// All starts share its lock, and fail if they wait two seconds for it. The kernel keeps 15 bytes of a name.
const DATABASE_PROGRAM: &str = "libx2go-server-";

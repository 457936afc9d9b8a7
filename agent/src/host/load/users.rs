//! The memory and CPU time that the processes of each user take, measured when an operator asks.
//!
//! The memory is that of the user's slice, as in the warning `memory-short`. The processes in `/proc` give the CPU time, and the
//! memory of users without a slice.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use runtime::locked;
use runtime::procfs::{self, Stat, Status, TICK};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until};

use super::cgroup::Cgroup;

/// Measures the load of users. Callers share measurements.
#[derive(Debug)]
pub struct UserMeter {
    /// The permit to read all processes.
    reading: Semaphore,
    last: Mutex<Option<Arc<Measurement>>>,
}

/// What the processes of one user take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UserLoad {
    pub memory_mb: u64,
    /// Of one core.
    pub cpu_percent: u32,
}

#[derive(Debug)]
struct Measurement {
    sample: Sample,
    by_uid: BTreeMap<u32, UserLoad>,
}

#[derive(Clone, Debug)]
struct Sample {
    taken_at: Instant,
    by_uid: BTreeMap<u32, Counters>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Counters {
    memory_kb: u64,
    /// In hundredths of a second. It includes ended children, so that short programs count, too.
    cpu_ticks: u64,
}

impl Default for UserMeter {
    fn default() -> Self {
        Self {
            reading: Semaphore::new(1),
            last: Mutex::default(),
        }
    }
}

impl UserMeter {
    /// Returns the load of each user ID that has processes.
    pub async fn measure(&self) -> BTreeMap<u32, UserLoad> {
        // The semaphore is never closed.
        let _permit = self.reading.acquire().await;
        let last = locked(&self.last).clone();
        let before = match last {
            Some(last) if last.sample.taken_at.elapsed() < SHARED_FOR => {
                return last.by_uid.clone();
            }
            Some(last) if last.sample.taken_at.elapsed() < LONGEST_PERIOD => last.sample.clone(),
            _ => Sample::take().await,
        };
        sleep_until(before.taken_at + SHORTEST_PERIOD).await;
        let sample = Sample::take().await;
        let by_uid = sample.since(&before);
        let measurement = Measurement {
            sample,
            by_uid: by_uid.clone(),
        };
        *locked(&self.last) = Some(Arc::new(measurement));
        by_uid
    }
}

impl Sample {
    async fn take() -> Self {
        Self {
            taken_at: Instant::now(),
            by_uid: spawn_blocking(read_processes).await.unwrap_or_default(),
        }
    }

    fn since(&self, before: &Self) -> BTreeMap<u32, UserLoad> {
        let milliseconds = runtime::milliseconds(self.taken_at - before.taken_at).max(1);
        let load = |(uid, now): (&u32, &Counters)| {
            let earlier = before
                .by_uid
                .get(uid)
                .map_or(0, |earlier| earlier.cpu_ticks);
            // The sum falls when a process ends whose parent is another user's.
            let percent = now.cpu_ticks.saturating_sub(earlier) * 1000 / milliseconds;
            let load = UserLoad {
                memory_mb: now.memory_kb * 1024 / 1_000_000,
                cpu_percent: u32::try_from(percent).unwrap_or(u32::MAX),
            };
            (*uid, load)
        };
        self.by_uid.iter().map(load).collect()
    }
}

/// Blocks.
fn read_processes() -> BTreeMap<u32, Counters> {
    let mut by_uid: BTreeMap<u32, Counters> = BTreeMap::new();
    for process in procfs::processes().into_iter().flatten() {
        let files = process.status().zip(process.stat());
        if let Some((uid, counters)) = files.and_then(|(status, stat)| counters_of(&status, &stat))
        {
            let sum = by_uid.entry(uid).or_default();
            sum.memory_kb += counters.memory_kb;
            sum.cpu_ticks += counters.cpu_ticks;
        }
    }
    prefer_slices(&mut by_uid, Path::new("/sys/fs/cgroup"));
    by_uid
}

/// The sum over processes counts shared memory several times, and lacks what is in swap or in a tmpfs.
fn prefer_slices(by_uid: &mut BTreeMap<u32, Counters>, cgroups: &Path) {
    let all_users = Cgroup::root(cgroups).child("user.slice");
    for (uid, counters) in by_uid {
        if let Some(memory) = all_users.child(&format!("user-{uid}.slice")).memory() {
            counters.memory_kb = memory.needed() / 1024;
        }
    }
}

/// Returns the real user ID and the counters of a process.
fn counters_of(status: &Status, stat: &Stat) -> Option<(u32, Counters)> {
    let sizes = ["RssAnon", "RssShmem"].map(|name| status.number(name));
    let counters = Counters {
        memory_kb: sizes.into_iter().flatten().sum(),
        cpu_ticks: runtime::milliseconds(stat.cpu_time) / runtime::milliseconds(TICK),
    };
    Some((status.number("Uid")?.try_into().ok()?, counters))
}

/// The kernel counts in steps of 10 ms, so this gives steps of 2 %.
const SHORTEST_PERIOD: Duration = Duration::from_millis(500);
/// The operator page asks more often, and so never waits.
const LONGEST_PERIOD: Duration = Duration::from_secs(15);
/// Bounds the work that callers can cause.
const SHARED_FOR: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use super::{Sample, Stat, Status, UserLoad, counters_of};

    #[test]
    fn memory_is_that_of_the_slice_if_there_is_one() {
        let cgroups = tempfile::tempdir().unwrap();
        let slice = cgroups.path().join("user.slice/user-1000.slice");
        std::fs::create_dir_all(&slice).unwrap();
        for (name, text) in [
            ("stat", "active_file 1024\n"),
            ("current", "4096\n"),
            ("swap.current", "2048\n"),
        ] {
            std::fs::write(slice.join(format!("memory.{name}")), text).unwrap();
        }
        let of_processes = super::Counters {
            memory_kb: 99,
            cpu_ticks: 0,
        };
        let mut by_uid = [(1000, of_processes), (1001, of_processes)].into();
        super::prefer_slices(&mut by_uid, cgroups.path());
        assert_eq!(
            Vec::from_iter(by_uid.values().map(|it| it.memory_kb)),
            [5, 99]
        );
    }

    #[test]
    fn load_is_private_memory_and_the_cpu_time_between_two_samples() {
        let status = "Name:\tUid: 0\nUid:\t1000\t0\t0\t0\nRssAnon:\t  900000 kB\nRssFile:\t5000 kB\nRssShmem:\t100000 kB\n";
        let begun = Instant::now();
        let sample = |seconds, times: &str| Sample {
            taken_at: begun + Duration::from_secs(seconds),
            by_uid: counters_of(
                &Status(status.to_owned()),
                &Stat::parse(&format!(
                    "7 (a) 1 (b) S 1 7 7 0 -1 0 9 9 9 9 {times} 20 0 1 0 5000"
                ))
                .unwrap(),
            )
            .into_iter()
            .collect(),
        };
        let (first, second) = (sample(0, "100 0 0 0"), sample(2, "200 50 100 50"));
        let load = |cpu_percent| UserLoad {
            memory_mb: 1024,
            cpu_percent,
        };
        assert_eq!(second.since(&first), [(1000, load(150))].into());
        assert_eq!(
            sample(4, "1 0 0 0").since(&second),
            [(1000, load(0))].into()
        );
    }
}

//! Reads the load of this server from the kernel's files every three seconds.
//!
//! Optional values that can't be read are none in the [`Load`]. If a required value can't be
//! read, the last load stays, which is logged once.

mod cgroup;
mod cpu;
mod procfs;
pub mod users;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use proto::{Load, Username};
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use crate::host;
use crate::inventory::{ActiveSession, Inventory};
use cgroup::Prediction;
pub(crate) use cpu::{MAX_MHZ, MIN_MHZ};

/// Reads the load of this server, and keeps the state of the CPU prediction.
#[derive(Debug)]
pub struct LoadReader {
    root: PathBuf,
    mhz: Option<u32>,
    prediction: Prediction,
    uids: BTreeMap<Username, Option<u32>>,
    last_times: Option<procfs::CpuTimes>,
}

impl LoadReader {
    /// Creates a reader for the files below `root`, which is `/` except in tests.
    /// `capacity_mhz` overrides the detected processor speed.
    pub fn new(root: PathBuf, capacity_mhz: Option<u32>) -> Self {
        Self {
            root,
            mhz: capacity_mhz,
            prediction: Prediction::default(),
            uids: BTreeMap::new(),
            last_times: None,
        }
    }

    /// Reads the load. Returns none if the load averages, the memory or the number of
    /// processors can't be read. Blocks.
    pub fn read(&mut self, sessions: &[ActiveSession]) -> Option<Load> {
        let (load1, load5) = procfs::load_averages(&self.text("proc/loadavg")?)?;
        let memory = procfs::memory(&self.text("proc/meminfo")?)?;
        let cores = self.cores()?;
        let mhz = self.mhz();
        Some(Load {
            cores,
            mhz,
            memory_total_mb: memory.total_mb,
            memory_used_mb: memory.used_mb,
            predicted: self.predicted(sessions, mhz),
            load1,
            load5,
            pressure_cpu: self.pressure("cpu"),
            pressure_memory: self.pressure("memory"),
            busy: self.busy(),
        })
    }

    fn busy(&mut self) -> Option<f64> {
        let times = procfs::cpu_times(&self.text("proc/stat")?)?;
        let last = self.last_times.replace(times)?;
        let total = times.total - last.total;
        (total > 0.0).then(|| (1.0 - (times.idle - last.idle) / total).clamp(0.0, 1.0))
    }

    fn cores(&self) -> Option<u32> {
        cpu::online(&self.text("sys/devices/system/cpu/online")?)
    }

    /// Returns the speed of one core, which is detected only once.
    fn mhz(&mut self) -> u32 {
        if let Some(mhz) = self.mhz {
            return mhz;
        }
        let found = self
            .cpufreq()
            .or_else(|| cpu::from_cpuinfo(&self.text("proc/cpuinfo")?));
        if found.is_none() {
            let mhz = cpu::DEFAULT_MHZ;
            tracing::info!(
                mhz,
                "processor frequency is unknown, using the default; set capacity_mhz to change it"
            );
        }
        let mhz = found.unwrap_or(cpu::DEFAULT_MHZ);
        self.mhz = Some(mhz);
        mhz
    }

    fn cpufreq(&self) -> Option<u32> {
        let file = |n| format!("sys/devices/system/cpu/cpu{n}/cpufreq/cpuinfo_max_freq");
        let texts: Vec<String> = (0..cpu::MAX_CORES)
            .map_while(|n| self.text(&file(n)))
            .collect();
        cpu::from_cpufreq(texts.iter().map(String::as_str))
    }

    fn pressure(&self, of: &str) -> Option<f64> {
        procfs::pressure(&self.text(&format!("proc/pressure/{of}"))?)
    }

    /// Predicts the CPU demand of `sessions`. None if no cgroup counts the CPU time of users.
    fn predicted(&mut self, sessions: &[ActiveSession], mhz: u32) -> Option<f64> {
        let slice = USER_SLICES
            .iter()
            .map(|slice| self.root.join(slice))
            .find(|slice| cpu_time(slice).is_some())?;
        let mut usage = BTreeMap::new();
        for session in sessions {
            if let Some(uid) = self.uid(&session.user)
                && let Some(used) = cpu_time(&slice.join(format!("user-{uid}.slice")))
            {
                usage.insert(session.user.clone(), used);
            }
        }
        self.uids
            .retain(|user, _| sessions.iter().any(|session| session.user == *user));
        Some(self.prediction.predict(sessions, &usage, mhz))
    }

    /// Returns the uid of a user. Caches it, since name services can be slow.
    fn uid(&mut self, user: &Username) -> Option<u32> {
        *self
            .uids
            .entry(user.clone())
            .or_insert_with(|| host::uid_of(user))
    }

    fn text(&self, path: &str) -> Option<String> {
        fs::read_to_string(self.root.join(path)).ok()
    }
}

/// Returns the CPU time that a cgroup of version 2 or 1 has used.
fn cpu_time(group: &Path) -> Option<Duration> {
    let read = |name| fs::read_to_string(group.join(name)).ok();
    let of_version_2 = read("cpu.stat").and_then(|text| cgroup::cpu_usage(&text));
    of_version_2.or_else(|| {
        let nanoseconds = read("cpuacct.usage")?.trim().parse().ok()?;
        Some(Duration::from_nanos(nanoseconds))
    })
}

/// Sends the load to the inventory until `stop`.
pub async fn run(mut reader: LoadReader, inventory: Inventory, stop: CancellationToken) {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut was_readable = true;
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            _ = ticks.tick() => {}
        }
        let sessions = inventory.active_sessions();
        // The thread takes the reader, and gives it back with the load.
        let reading = tokio::task::spawn_blocking(move || {
            let load = reader.read(&sessions);
            (reader, load)
        });
        // Only a stopping runtime drops the task.
        let Ok((returned, load)) = reading.await else {
            return;
        };
        reader = returned;
        if was_readable != load.is_some() {
            was_readable = load.is_some();
            if was_readable {
                tracing::info!("load can be read again");
            } else {
                tracing::warn!("load can't be read: /proc/loadavg, /proc/meminfo or processors");
            }
        }
        if let Some(load) = load {
            inventory.set_load(load);
        }
    }
}

/// Each reading is sent to all replicas, which count new logins until the next one.
const INTERVAL: Duration = Duration::from_secs(3);

/// The parent of all users' slices, with cgroup v2, both versions, or version 1.
const USER_SLICES: [&str; 3] = [
    "sys/fs/cgroup/user.slice",
    "sys/fs/cgroup/unified/user.slice",
    "sys/fs/cgroup/cpu,cpuacct/user.slice",
];

#[cfg(test)]
mod tests;

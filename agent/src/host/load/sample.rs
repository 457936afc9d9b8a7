//! One reading of the kernel's figures.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::mem;
use std::path::PathBuf;
use std::time::Duration;

use nix::unistd::{Uid, User};
use proto::{Load, Username};

use super::cgroup::{Cgroup, GroupMemory};
use super::cpu;
use super::procfs::{self, CpuTimes, HostMemory};
use crate::host;

/// The figures of the machine, of the groups that contain all users, and of each user.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sample {
    /// The number of online processors.
    pub cores: u32,
    pub mhz: u32,
    pub memory: HostMemory,
    pub cpu_times: Option<CpuTimes>,
    pub load1: f64,
    pub load5: f64,
    pub pressure_cpu: Option<f64>,
    pub pressure_memory: Option<f64>,
    /// The root group, which in a container can have limits.
    pub root: GroupSample,
    /// `user.slice`.
    pub all_users: GroupSample,
    /// The slice of each user who has one.
    pub users: BTreeMap<Username, GroupSample>,
}

/// The figures of a control group. Those that the kernel does not provide are None.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct GroupSample {
    pub cpu_time: Option<Duration>,
    /// The number of cores that it may use. Not read for single users.
    pub core_limit: Option<f64>,
    pub memory: Option<GroupMemory>,
}

/// Reads samples from the kernel's files.
#[derive(Debug)]
pub struct SampleReader {
    root: PathBuf,
    mhz: Option<u32>,
    /// Both are cached, since name services can be slow.
    uids: BTreeMap<Username, Option<u32>>,
    names: BTreeMap<u32, Option<Username>>,
}

impl Sample {
    /// Returns the speed of a core in reference cores.
    pub(super) fn speed(&self) -> f64 {
        f64::from(self.mhz) / Load::REFERENCE_MHZ
    }
}

impl SampleReader {
    /// Creates a reader for the files below `root`, which is `/` except in tests.
    /// `capacity_mhz` overrides the detected processor speed.
    pub fn new(root: PathBuf, capacity_mhz: Option<u32>) -> Self {
        Self {
            root,
            mhz: capacity_mhz,
            uids: BTreeMap::new(),
            names: BTreeMap::new(),
        }
    }

    /// Reads a sample. `with_sessions` are the users who have sessions. Returns none if the load averages, the memory or
    /// the number of processors can't be read. Blocks.
    pub fn read(&mut self, with_sessions: &BTreeSet<&Username>) -> Option<Sample> {
        let (load1, load5) = procfs::load_averages(&self.text("proc/loadavg")?)?;
        let root = Cgroup::root(&self.root.join("sys/fs/cgroup"));
        let all_users = root.child("user.slice");
        let with_limits = |group: &Cgroup| GroupSample {
            cpu_time: group.cpu_time(),
            core_limit: group.core_limit(),
            memory: group.memory(),
        };
        Some(Sample {
            cores: cpu::online(&self.text("sys/devices/system/cpu/online")?)?,
            mhz: self.mhz(),
            memory: self.memory(&root)?,
            cpu_times: self
                .text("proc/stat")
                .and_then(|text| procfs::cpu_times(&text)),
            load1,
            load5,
            pressure_cpu: self.pressure("cpu"),
            pressure_memory: self.pressure("memory"),
            root: with_limits(&root),
            all_users: with_limits(&all_users),
            users: self.users(&all_users, with_sessions),
        })
    }

    /// The accounts of recordings don't exist on this machine.
    #[cfg(test)]
    pub(super) fn set_name(&mut self, uid: u32, name: Username) {
        self.names.insert(uid, Some(name));
    }

    fn memory(&self, root: &Cgroup) -> Option<HostMemory> {
        let mut memory = procfs::memory(&self.text("proc/meminfo")?)?;
        // In a container, ZFS and zram show the host's figures, while lxcfs gives /proc/meminfo those of the container.
        if root.is_nested() || self.root.join("run/systemd/container").exists() {
            return Some(memory);
        }
        let arc = self.text("proc/spl/kstat/zfs/arcstats");
        let cache = arc.and_then(|text| procfs::reclaimable_arc(&text));
        memory.available = memory.available.saturating_add(cache.unwrap_or(0));
        if memory.swapped > 0 {
            let devices = (0..MAX_ZRAM_DEVICES)
                .map_while(|n| self.text(&format!("sys/block/zram{n}/mm_stat")));
            let in_zram = devices.filter_map(|text| procfs::zram_use(&text));
            memory.compressed = in_zram.fold(memory.compressed, u64::saturating_add);
        }
        Some(memory)
    }

    /// Reads the slices of these users, and of those without a session, who may run jobs over SSH.
    fn users(
        &mut self,
        all_users: &Cgroup,
        with_sessions: &BTreeSet<&Username>,
    ) -> BTreeMap<Username, GroupSample> {
        let (mut uids, mut names) = (mem::take(&mut self.uids), mem::take(&mut self.names));
        let mut by_uid = BTreeMap::new();
        for &user in with_sessions {
            let uid = uids.remove(user).unwrap_or_else(|| host::uid_of(user));
            self.uids.insert(user.clone(), uid);
            by_uid.extend(uid.map(|uid| (uid, user.clone())));
        }
        for uid in all_users.user_ids().take(MAX_SLICES) {
            if !by_uid.contains_key(&uid) {
                let name = names.remove(&uid).unwrap_or_else(|| name_of(uid));
                self.names.insert(uid, name.clone());
                by_uid.extend(name.map(|name| (uid, name)));
            }
        }
        let read = |(uid, user)| {
            let slice = all_users.child(&format!("user-{uid}.slice"));
            let sample = GroupSample {
                cpu_time: slice.cpu_time(),
                core_limit: None,
                memory: slice.memory(),
            };
            (user, sample)
        };
        by_uid.into_iter().map(read).collect()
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

    fn text(&self, path: &str) -> Option<String> {
        fs::read_to_string(self.root.join(path)).ok()
    }
}

/// Asks the name service, so it may block.
fn name_of(uid: u32) -> Option<Username> {
    Username::parse(&User::from_uid(Uid::from_raw(uid)).ok()??.name).ok()
}

/// Several times the users of a large server.
const MAX_SLICES: usize = 5_000;

/// Some distributions create one for each processor.
const MAX_ZRAM_DEVICES: u32 = 256;

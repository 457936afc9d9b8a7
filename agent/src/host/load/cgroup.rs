//! Reads the use and the limits of control groups, of version 2 or 1. See the kernel's admin-guide/cgroup-v2.rst.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::cpu;

/// One control group. Version 1 has a tree for each controller, so a group has several directories.
#[derive(Clone, Debug)]
pub(super) struct Cgroup {
    cpu: PathBuf,
    memory: PathBuf,
    cpuset: PathBuf,
}

/// The memory of a control group, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupMemory {
    /// What it has in RAM, without caches that the kernel can drop.
    pub resident: u64,
    /// What it has only in swap. None if the kernel does not count that.
    pub swapped: Option<u64>,
    pub limit: Option<u64>,
}

impl Cgroup {
    /// Returns the root group below `mount`, which is `/sys/fs/cgroup`. In a container, it can have limits.
    pub(super) fn root(mount: &Path) -> Self {
        let tree = |names: &[&str]| {
            let mut trees = names.iter().map(|name| mount.join(name));
            let found = trees.find(|tree| tree.is_dir());
            found.unwrap_or_else(|| mount.to_owned())
        };
        Self {
            cpu: tree(&["cpu,cpuacct", "unified"]),
            memory: tree(&["memory"]),
            cpuset: tree(&["cpuset"]),
        }
    }

    pub(super) fn child(&self, name: &str) -> Self {
        Self {
            cpu: self.cpu.join(name),
            memory: self.memory.join(name),
            cpuset: self.cpuset.join(name),
        }
    }

    /// Returns the IDs of the users who have a slice in this group.
    pub(super) fn user_ids(&self) -> impl Iterator<Item = u32> {
        let entries = fs::read_dir(&self.memory).into_iter().flatten().flatten();
        entries.filter_map(|entry| {
            let name = entry.file_name();
            let uid = name.to_str()?.strip_prefix("user-")?;
            uid.strip_suffix(".slice")?.parse().ok()
        })
    }

    /// Returns the CPU time that the group has used.
    pub(super) fn cpu_time(&self) -> Option<Duration> {
        let stat = read(&self.cpu, "cpu.stat").unwrap_or_default();
        let of_version_2 = stat_value(&stat, "usage_usec").map(Duration::from_micros);
        of_version_2.or_else(|| number(&self.cpu, "cpuacct.usage").map(Duration::from_nanos))
    }

    /// Returns how many cores the group may use, by its quota and its set of processors.
    pub(super) fn core_limit(&self) -> Option<f64> {
        let text = read(&self.cpu, "cpu.max").or_else(|| {
            let quota = read(&self.cpu, "cpu.cfs_quota_us")?;
            Some(quota + " " + &read(&self.cpu, "cpu.cfs_period_us")?)
        });
        let allowed = read(&self.cpuset, "cpuset.cpus.effective")
            .or_else(|| read(&self.cpuset, "cpuset.effective_cpus"));
        let n_allowed = allowed.and_then(|list| cpu::online(&list)).map(f64::from);
        let limits = [text.and_then(|text| quota(&text)), n_allowed];
        limits.into_iter().flatten().reduce(f64::min)
    }

    /// Returns the memory of the group. None without the memory controller.
    pub(super) fn memory(&self) -> Option<GroupMemory> {
        let stat = read(&self.memory, "memory.stat")?;
        let value = |key| stat_value(&stat, key);
        if let Some(anonymous) = value("total_rss") {
            return Some(GroupMemory {
                resident: anonymous.saturating_add(value("total_shmem").unwrap_or(0)),
                swapped: value("total_swap"),
                limit: value("hierarchical_memory_limit"),
            });
        }
        // Pages in zswap are counted as swapped.
        let not_resident = ["active_file", "inactive_file", "slab_reclaimable", "zswap"];
        let current = number(&self.memory, "memory.current")?;
        let resident = not_resident
            .into_iter()
            .filter_map(value)
            .fold(current, u64::saturating_sub);
        let limits = ["memory.max", "memory.high"].map(|name| number(&self.memory, name));
        // The pages of the swap cache are in RAM and in swap.
        let in_both = value("swapcached").unwrap_or(0);
        Some(GroupMemory {
            resident,
            swapped: number(&self.memory, "memory.swap.current")
                .map(|bytes| bytes.saturating_sub(in_both)),
            limit: limits.into_iter().flatten().min(),
        })
    }

    /// Returns whether the kernel can limit this group, which is not so for the real root.
    pub(super) fn is_nested(&self) -> bool {
        self.memory.join("memory.max").exists()
    }
}

impl GroupMemory {
    /// Returns what the group needs with all its pages in RAM.
    pub(super) fn needed(&self) -> u64 {
        self.resident.saturating_add(self.returning().unwrap_or(0))
    }

    /// Returns the part in swap that may return to RAM. What exceeds the group's limit stays in swap.
    pub(super) fn returning(&self) -> Option<u64> {
        let room = self.limit.unwrap_or(u64::MAX).saturating_sub(self.resident);
        Some(self.swapped?.min(room))
    }
}

fn read(directory: &Path, name: &str) -> Option<String> {
    fs::read_to_string(directory.join(name)).ok()
}

/// Returns None also for `max`.
fn number(directory: &Path, name: &str) -> Option<u64> {
    read(directory, name)?.trim().parse().ok()
}

/// Returns a value from lines of the form `KEY VALUE`.
pub(super) fn stat_value(stat: &str, key: &str) -> Option<u64> {
    let mut values = stat.lines().filter_map(|line| line.strip_prefix(key));
    values.find_map(|rest| rest.strip_prefix(' ')?.trim().parse().ok())
}

/// Parses `QUOTA PERIOD`, and returns the number of cores. No limit is written as `max` or `-1`.
pub(super) fn quota(text: &str) -> Option<f64> {
    let mut numbers = text.split_ascii_whitespace().map(str::parse::<u32>);
    let (quota, period) = (numbers.next()?.ok()?, numbers.next()?.ok()?);
    (quota > 0 && period > 0).then(|| f64::from(quota) / f64::from(period))
}

//! The memory and the cores that users really have: those of the machine, or less under a limit of a control group.

use super::cgroup::GroupMemory;
use super::sample::{GroupSample, Sample};

/// The amount of a resource, in bytes or cores.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Room {
    pub(super) total: f64,
    /// Negative if sessions in swap would not fit.
    free: f64,
}

impl Room {
    /// Returns the memory. Sessions in swap count with their full size, since they will be resumed.
    pub(super) fn memory(sample: &Sample) -> Self {
        let host = &sample.memory;
        let returning = bytes(returning_from_swap(sample));
        // zram and zswap keep pages in RAM. That part is free again when the pages return.
        let compression = (bytes(host.compressed) / bytes(host.swapped.max(1))).min(1.0);
        let machine = Self {
            total: bytes(host.total),
            free: bytes(host.available.min(host.total)) - returning * (1.0 - compression),
        };
        let under_limit = |group: &GroupSample| {
            let memory = group.memory?;
            let total = bytes(memory.limit.filter(|limit| *limit < host.total)?);
            let free = total - bytes(memory.resident) - returning;
            Some(Self { total, free })
        };
        let limits = [&sample.root, &sample.all_users].map(under_limit);
        limits.into_iter().flatten().fold(machine, Self::within)
    }

    /// Returns the cores, with their mean use between two samples that are `seconds` apart. Time that a hypervisor has
    /// withheld counts as used. None if the use is unknown.
    pub(super) fn cores(before: &Sample, sample: &Sample, seconds: f64) -> Option<Self> {
        let earlier = before.cpu_times?;
        let times = sample.cpu_times?;
        let ticks = Some(times.total - earlier.total).filter(|ticks| *ticks > 0.0)?;
        let total = f64::from(sample.cores);
        let free = total * ((times.idle - earlier.idle) / ticks).clamp(0.0, 1.0);
        let under_limit = |(before, group): (&GroupSample, &GroupSample)| {
            let limit = group.core_limit.filter(|limit| *limit < total)?;
            let used = cores_used(before, group, seconds).unwrap_or(0.0);
            Some(Self {
                total: limit,
                free: (limit - used).max(0.0),
            })
        };
        let groups = [
            (&before.root, &sample.root),
            (&before.all_users, &sample.all_users),
        ];
        let limits = groups.into_iter().filter_map(under_limit);
        Some(limits.fold(Self { total, free }, Self::within))
    }

    pub(super) fn used(self) -> f64 {
        self.total - self.free
    }

    /// Returns the share that is in use. It can exceed 1.
    pub(super) fn utilisation(self) -> f64 {
        self.used() / self.total.max(f64::MIN_POSITIVE)
    }

    fn within(self, other: Self) -> Self {
        Self {
            total: self.total.min(other.total),
            free: self.free.min(other.free),
        }
    }
}

/// Returns the number of cores that users may use. A quota can be a fraction.
pub(super) fn core_limit(sample: &Sample) -> f64 {
    let limits = [sample.root.core_limit, sample.all_users.core_limit];
    let online = f64::from(sample.cores);
    limits.into_iter().flatten().fold(online, f64::min)
}

/// Returns the mean number of cores that a group has used between two samples.
pub(super) fn cores_used(before: &GroupSample, group: &GroupSample, seconds: f64) -> Option<f64> {
    // A slice that was created anew counts from zero.
    let used = group.cpu_time?.checked_sub(before.cpu_time?)?;
    (seconds > 0.0).then(|| used.as_secs_f64() / seconds)
}

/// Returns the memory that a user needs with all pages in RAM, in bytes.
pub(super) fn memory_needed(user: &GroupSample) -> Option<f64> {
    Some(bytes(user.memory?.needed()))
}

/// Returns what users have in swap. If their slices don't tell, that is all that is in swap.
fn returning_from_swap(sample: &Sample) -> u64 {
    let is_counted = |memory: GroupMemory| memory.swapped.is_some();
    if !sample.all_users.memory.is_some_and(is_counted) {
        return sample.memory.swapped;
    }
    let users = sample.users.values();
    users
        .filter_map(|user| user.memory?.returning())
        .fold(0, u64::saturating_add)
}

#[expect(
    clippy::cast_precision_loss,
    reason = "a few bytes in petabytes don't matter"
)]
fn bytes(count: u64) -> f64 {
    count as f64
}

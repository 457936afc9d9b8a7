//! Score of a server: its predicted load with one more session.

use std::fmt;

use proto::{Counts, Load, NodeState};

use super::averages::Averages;
use super::load::{memory_capacity_gb, memory_used_gb, sane};

/// Score for comparing servers. Smaller is better, and 1 means full.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Score {
    /// Predicted CPU utilisation after this login.
    pub cpu: f64,
    /// Predicted memory utilisation after this login.
    pub memory: f64,
    /// Pending and recent logins per reference core (2400 MHz), weighted by cost: a login costs more than a
    /// running session. This also keeps an empty server from getting all logins.
    pub logins: f64,
    /// Whether the server is under pressure. Such servers are selected only if all others are, too.
    pub under_pressure: bool,
    /// Whether the server had its share of new sessions. It gets another one only if the others are
    /// under pressure.
    pub over_share: bool,
    /// Whether sessions do not start there, in general or for this user. Such a server is the last choice.
    pub starts_fail: bool,
}

impl Score {
    /// Returns the score of a server with this state. If its load is unknown, only the logins count, as
    /// if it had one core.
    pub fn of(state: &NodeState, averages: &Averages) -> Self {
        let pending = f64::from(state.counts.reserved);
        let recent = f64::from(state.counts.recently_started);
        let unused = f64::from(state.counts.unused_places.min(MAX_UNUSED));
        let logins = LOGIN_PENDING * pending + LOGIN_RECENT * (recent + unused);
        let starts_fail = state.counts.failed_starts > 0 || state.counts.unexplained_starts > 0;
        let Some(load) = &state.load else {
            return Self {
                logins,
                starts_fail,
                ..Self::default()
            };
        };
        let capacity = load.capacity();
        let cpu = cpu_demand(load, &state.counts, averages.cpu_per_session);
        let per_session_gb = averages.memory_per_session_gb;
        let memory_gb = memory_used_gb(load)
            + per_session_gb * (pending + 1.0)
            + RECENT_SESSION_MEMORY_SHARE * per_session_gb * recent;
        let memory = memory_gb / memory_capacity_gb(load);
        Self {
            cpu: cpu / capacity,
            memory,
            logins: logins / capacity,
            under_pressure: is_pressed(load) || memory > FULL_MEMORY,
            over_share: false,
            starts_fail,
        }
    }

    /// Returns the number that is compared.
    pub fn total(&self) -> f64 {
        let mut total = self.demand();
        if self.under_pressure || self.over_share {
            total += PRESSURE_PENALTY;
        }
        if self.starts_fail {
            total += FAILURE_PENALTY;
        }
        total
    }

    /// Returns the number without penalties. The logins are added instead of being part of the
    /// maximum, where they would mask the memory during a burst of logins.
    pub(super) fn demand(&self) -> f64 {
        self.cpu.max(self.memory) + SECONDARY * self.cpu.min(self.memory) + self.logins
    }
}

impl fmt::Display for Score {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            cpu,
            memory,
            logins,
            under_pressure,
            over_share,
            starts_fail,
        } = self;
        let total = self.total();
        write!(
            f,
            "{total:.2} (cpu {cpu:.2}, memory {memory:.2}, logins {logins:.2}"
        )?;
        let end = if *starts_fail {
            ", sessions do not start)"
        } else if *over_share {
            ", over its share)"
        } else if *under_pressure {
            ", busy)"
        } else {
            ")"
        };
        f.write_str(end)
    }
}

/// Returns the CPU demand in reference cores, including pending logins and this one.
fn cpu_demand(load: &Load, counts: &Counts, per_session: f64) -> f64 {
    let pending = f64::from(counts.reserved);
    if let Some(predicted) = load.predicted {
        return sane(predicted)
            + SUSPENDED_CPU * per_session * f64::from(counts.suspended)
            + per_session * (pending + 1.0);
    }
    let load5 = sane(load.load5) * f64::from(load.mhz) / Load::REFERENCE_MHZ;
    LOAD5_SHARE * load5
        + (1.0 - LOAD5_SHARE) * per_session * f64::from(counts.active)
        + per_session * (LOAD5_SHARE * f64::from(counts.recently_started) + pending + 1.0)
}

/// Whether tasks wait for CPU or memory. If the kernel provides no pressure figures, this uses the
/// load average for the CPU and ignores the memory.
fn is_pressed(load: &Load) -> bool {
    let cpu = match load.pressure_cpu {
        Some(pressure) => sane(pressure) > MAX_CPU_PRESSURE,
        None => sane(load.load1) > MAX_LOAD1_PER_CORE * f64::from(load.cores),
    };
    cpu || load
        .pressure_memory
        .is_some_and(|pressure| sane(pressure) > MAX_MEMORY_PRESSURE)
}

/// Weight of the smaller one of CPU and memory.
const SECONDARY: f64 = 0.1;

/// Cost of a pending login, and of a login within the last 30 s, in reference cores.
const LOGIN_PENDING: f64 = 0.5;
const LOGIN_RECENT: f64 = 0.25;

/// Users who never came count up to this number. So they weigh much less than pressure.
const MAX_UNUSED: u32 = 4;

/// A session started in the last 30 s will still allocate this share of its memory.
const RECENT_SESSION_MEMORY_SHARE: f64 = 0.5;

/// CPU demand of a suspended session relative to an active one, since it may be resumed.
const SUSPENDED_CPU: f64 = 0.1;

/// Weight of the load average in the CPU demand if there is no prediction. The rest is estimated
/// from the session count.
const LOAD5_SHARE: f64 = 0.75;

/// A server is under pressure if tasks waited for a CPU, or for memory, in more than this share of the last
/// 10 s.
const MAX_CPU_PRESSURE: f64 = 0.5;
const MAX_MEMORY_PRESSURE: f64 = 0.1;
/// If the kernel has no figure for the CPU, a server is under pressure above this load average per core.
const MAX_LOAD1_PER_CORE: f64 = 1.5;
/// A server is also under pressure if the new session would bring the use of its memory above this share.
const FULL_MEMORY: f64 = 0.95;

/// More than the usual score of a server without pressure.
const PRESSURE_PENALTY: f64 = 10.0;

/// More than the score of any server under pressure: a slow session is better than none.
const FAILURE_PENALTY: f64 = 1000.0;

#[cfg(test)]
mod tests;

//! Score of a server: its expected load with one more session.

use std::cmp::Ordering;
use std::fmt;

use proto::{NodeState, Resources, SessionProfileId};

use super::estimates::Estimates;
use super::forecast::{Forecast, NEARLY_FULL, Shortage};

/// Score for comparing servers.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Score {
    /// Expected CPU utilisation when this session and all others have grown.
    pub cpu: f64,
    /// The same for memory.
    pub memory: f64,
    /// The risk that young sessions grow more than expected. It spreads a burst of logins by free capacity.
    pub growth: f64,
    /// Pending and recent logins per reference core (2400 MHz), weighted by cost: a login costs more than a
    /// running session.
    pub logins: f64,
    /// A server that will lack something is selected only if all others will, too.
    pub shortage: Shortage,
    /// Whether it will have no memory to spare. That is worse than a lack of cores, since a slow session is better than a killed one.
    pub is_nearly_full: bool,
    /// Whether sessions do not start there, in general or for this user. Such a server is the last choice.
    pub starts_fail: bool,
}

impl Score {
    /// Returns the score of a server for a session of this profile. If its load is unknown, only the logins count, as
    /// if it had one core.
    pub fn from_state(
        state: &NodeState,
        profile: Option<&SessionProfileId>,
        estimates: &Estimates,
    ) -> Self {
        let pending = f64::from(state.counts.reserved);
        let recent = f64::from(state.counts.recently_started);
        let unused = f64::from(state.counts.unused_places.min(MAX_UNUSED));
        let logins = LOGIN_PENDING * pending + LOGIN_RECENT * (recent + unused);
        let starts_fail = state.counts.failed_starts > 0 || state.counts.unexplained_starts > 0;
        let need = estimates.get(profile).need();
        let (Some(load), Some(forecast)) = (
            &state.load,
            Forecast::new(state, profile, |it| estimates.likely(it)),
        ) else {
            return Self {
                logins,
                starts_fail,
                ..Self::default()
            };
        };
        let Forecast { memory, cpu } = forecast.with_new(1, need);
        let by_memory = memory.with_margin(MARGIN.memory_gb()).part_of_free();
        let by_cpu = cpu.with_margin(MARGIN.cores()).part_of_free();
        // The largest session says whether this one may fit, but overstates the sum of many.
        let known = Forecast::new(state, profile, |it| estimates.known(it));
        let known = known.unwrap_or(forecast).with_new(1, need);
        let is_nearly_full = known.memory.exceeds(NEARLY_FULL);
        Self {
            cpu: cpu.utilisation(),
            memory: memory.utilisation(),
            growth: GROWTH
                * if is_nearly_full {
                    by_memory
                } else {
                    by_memory.max(by_cpu)
                },
            logins: logins / load.capacity(),
            shortage: known.shortage(),
            is_nearly_full,
            starts_fail,
        }
    }

    /// Returns the number that is compared among servers with the same drawback. The growth and the logins are added
    /// instead of being part of the maximum, where they would mask the utilisation during a burst of logins.
    pub fn load(&self) -> f64 {
        let (first, second) = if self.is_nearly_full || self.memory > self.cpu {
            (self.memory, self.cpu)
        } else {
            (self.cpu, self.memory)
        };
        let utilisation = first + SECONDARY * second;
        utilisation + self.growth + self.logins
    }

    /// Compares two servers on which sessions start. The better one is less.
    pub(super) fn order(&self, other: &Self) -> Ordering {
        let by_load = || self.load().total_cmp(&other.load());
        self.rank().cmp(&other.rank()).then_with(by_load)
    }

    fn rank(&self) -> u8 {
        match self.shortage {
            Shortage::Memory => 3,
            _ if self.is_nearly_full => 2,
            Shortage::Cores => 1,
            Shortage::None => 0,
        }
    }

    /// Returns why the server comes after others with a higher load.
    pub(super) fn drawback(&self) -> Option<&'static str> {
        match self.shortage {
            _ if self.starts_fail => Some("sessions do not start"),
            Shortage::Memory => Some("short of memory"),
            _ if self.is_nearly_full => Some("no memory to spare"),
            Shortage::Cores => Some("short of cores"),
            Shortage::None => None,
        }
    }
}

impl fmt::Display for Score {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            cpu,
            memory,
            growth,
            logins,
            ..
        } = self;
        let load = self.load();
        write!(
            f,
            "{load:.2} (cpu {cpu:.2}, memory {memory:.2}, growth {growth:.2}, logins {logins:.2}"
        )?;
        match self.drawback() {
            Some(drawback) => write!(f, ", {drawback})"),
            None => f.write_str(")"),
        }
    }
}

/// Weight of the smaller one of CPU and memory.
const SECONDARY: f64 = 0.1;

/// Weight of the part of the free capacity that young sessions will take. With less, a class that needs several times its
/// profile's usual size overfills the emptiest server. With more, a server that returns empty fills too slowly.
const GROWTH: f64 = 4.0;

/// Any young session may start a large program, however light its profile usually is. With fewer cores, a class overloads
/// servers that have much memory for their cores; with more, the reverse.
const MARGIN: Resources = Resources {
    memory_mb: 2000,
    millicores: 400,
};

/// Cost of a pending login, and of a login within the last 30 s, in reference cores.
const LOGIN_PENDING: f64 = 1.0;
const LOGIN_RECENT: f64 = 0.5;

/// Users who never came count up to this number.
const MAX_UNUSED: u32 = 4;

#[cfg(test)]
mod tests;

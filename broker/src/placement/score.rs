//! Score of a server: its expected load with one more session.

use std::cmp::Ordering;
use std::fmt;

use proto::{NodeState, Resources, SessionProfileId};

use super::estimates::Estimates;
use super::forecast::{Forecast, Shortage};

/// Score for comparing servers.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Score {
    /// Expected CPU utilisation when this session and all young ones have grown.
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
        let need = |profile: Option<&_>| estimates.get(profile).need();
        let (Some(load), Some(forecast)) = (&state.load, Forecast::new(state, profile, need))
        else {
            return Self {
                logins,
                starts_fail,
                ..Self::default()
            };
        };
        let Forecast { memory, cpu } = forecast.with_new(1, need(profile));
        let by_memory = memory.with_margin(MARGIN.memory_gb()).part_of_free();
        let by_cpu = cpu.with_margin(MARGIN.cores()).part_of_free();
        // The largest session says whether this one may fit, but overstates the sum of many.
        let known = Forecast::new(state, profile, |it| estimates.get(it).known_need());
        let shortage = known.map(|known| known.with_new(1, need(profile)).shortage());
        Self {
            cpu: cpu.utilisation(),
            memory: memory.utilisation(),
            growth: GROWTH * by_memory.max(by_cpu),
            logins: logins / load.capacity(),
            shortage: shortage.unwrap_or_default(),
            starts_fail,
        }
    }

    /// Returns the number that is compared among servers with the same shortage. The growth and the logins are added
    /// instead of being part of the maximum, where they would mask the utilisation during a burst of logins.
    pub fn load(&self) -> f64 {
        let utilisation = self.cpu.max(self.memory) + SECONDARY * self.cpu.min(self.memory);
        utilisation + self.growth + self.logins
    }

    /// Compares two servers on which sessions start. The better one is less.
    pub(super) fn order(&self, other: &Self) -> Ordering {
        let by_load = || self.load().total_cmp(&other.load());
        self.shortage.cmp(&other.shortage).then_with(by_load)
    }

    /// Returns why the server comes after others with a higher load.
    pub(super) fn drawback(&self) -> Option<&'static str> {
        match self.shortage {
            _ if self.starts_fail => Some("sessions do not start"),
            Shortage::Memory => Some("short of memory"),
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

/// Any young session may start a large program, however light its profile usually is.
const MARGIN: Resources = Resources {
    memory_mb: 2000,
    millicores: 200,
};

/// Cost of a pending login, and of a login within the last 30 s, in reference cores.
const LOGIN_PENDING: f64 = 1.0;
const LOGIN_RECENT: f64 = 0.5;

/// Users who never came count up to this number.
const MAX_UNUSED: u32 = 4;

#[cfg(test)]
mod tests;

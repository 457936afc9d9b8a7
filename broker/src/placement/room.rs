//! Whether a server has room for another session, and for how many.

use proto::{NodeState, Resources, SessionProfileId};

use super::estimates::{Estimate, Estimates};
use super::forecast::{Forecast, Shortage};

/// How many more sessions of a profile a server can take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Room {
    /// So many fit into its memory.
    pub by_memory: u32,
    /// So many fit on its cores.
    pub by_cores: u32,
}

impl Room {
    /// Returns the room that is left when the young sessions have grown. None if the load is unknown.
    pub fn from_state(
        state: &NodeState,
        profile: Option<&SessionProfileId>,
        estimates: &Estimates,
    ) -> Option<Self> {
        let need = |profile: Option<&_>| estimates.get(profile).need();
        let (by_memory, by_cores) = Forecast::new(state, profile, need)?.room_for(need(profile));
        Some(Self {
            by_memory,
            by_cores,
        })
    }

    pub fn sessions(self) -> u32 {
        self.by_memory.min(self.by_cores)
    }
}

/// Returns whether a server certainly has no memory for another session. Guesses don't count.
pub fn lacks_memory(
    state: &NodeState,
    profile: Option<&SessionProfileId>,
    estimates: &Estimates,
) -> bool {
    known_forecast(state, profile, estimates)
        .is_some_and(|forecast| forecast.shortage() == Shortage::Memory)
}

/// Returns whether a preferred server takes another session before other servers do. Guesses don't count.
pub(super) fn is_below_overflow(
    state: &NodeState,
    profile: Option<&SessionProfileId>,
    estimates: &Estimates,
) -> bool {
    known_forecast(state, profile, estimates)
        .is_some_and(|Forecast { memory, cpu }| !memory.exceeds(OVERFLOW) && !cpu.exceeds(OVERFLOW))
}

/// Returns whether a server has room to spare for its young sessions and another one. Only its own report counts, so that
/// no other server can change the answer.
pub(super) fn has_room_to_spare(state: &NodeState, profile: Option<&SessionProfileId>) -> bool {
    let estimates = Estimates::from_states(&[state]);
    let generous_need = |profile: Option<&_>| {
        let (need, spare_gb) = match estimates.get(profile) {
            Estimate::Measured(need) => (need, SPARE_GB),
            Estimate::Guess(need) => (need, SPARE_GB_UNMEASURED),
        };
        Resources::from_gb_and_cores(need.memory_gb() + spare_gb, need.cores())
    };
    with_new_session(state, profile, generous_need)
        .is_some_and(|forecast| forecast.shortage() == Shortage::None)
}

/// Returns the forecast with another session, from measured needs alone.
fn known_forecast(
    state: &NodeState,
    profile: Option<&SessionProfileId>,
    estimates: &Estimates,
) -> Option<Forecast> {
    let need = |profile: Option<&_>| estimates.get(profile).known_need();
    with_new_session(state, profile, need)
}

fn with_new_session(
    state: &NodeState,
    profile: Option<&SessionProfileId>,
    need: impl Fn(Option<&SessionProfileId>) -> Resources,
) -> Option<Forecast> {
    Some(Forecast::new(state, profile, &need)?.with_new(1, need(profile)))
}

/// The utilisation up to which preferred servers are filled. The rest is for sessions that need more than is typical.
const OVERFLOW: f64 = 0.8;

/// The memory that a server must have to spare for each young session, beyond what it expects.
const SPARE_GB: f64 = 4.0;

/// The same if it has not measured the profile yet, which may be that of a class with a large program.
const SPARE_GB_UNMEASURED: f64 = 8.0;

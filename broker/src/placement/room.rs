//! Whether a server has room for another session, and for how many.

use proto::{NodeState, Resources, SessionProfileId};

use super::estimates::{Estimate, Estimates};
use super::forecast::{Forecast, NEARLY_FULL, Outlook, Shortage};

/// How many more sessions of a profile a server can take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Room {
    /// So many fit into its memory.
    pub by_memory: u32,
    /// So many fit on its cores.
    pub by_cores: u32,
}

impl Room {
    /// Returns the room that is left when its sessions have grown. None if the load is unknown.
    pub fn from_state(
        state: &NodeState,
        profile: Option<&SessionProfileId>,
        estimates: &Estimates,
    ) -> Option<Self> {
        let forecast = Forecast::new(state, profile, |profile| estimates.likely(profile))?;
        let (by_memory, by_cores) = forecast.room_for(estimates.get(profile).need());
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
    with_new_session(state, profile, |profile| estimates.known(profile))
        .is_some_and(|forecast| forecast.shortage() == Shortage::Memory)
}

/// Returns whether a preferred server takes another session before other servers do. The first session of a profile fits
/// wherever an ordinary desktop does.
pub(super) fn is_below_overflow(
    state: &NodeState,
    profile: Option<&SessionProfileId>,
    estimates: &Estimates,
) -> bool {
    let forecast = Forecast::new(state, profile, |profile| estimates.cautious(profile));
    forecast.is_some_and(|forecast| {
        let Forecast { memory, cpu } = forecast.with_new(1, estimates.known(profile).need);
        !memory.exceeds(NEARLY_FULL) && !cpu.exceeds(NEARLY_FULL)
    })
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
        Outlook {
            need: Resources::from_gb_and_cores(need.memory_gb() + spare_gb, need.cores()),
            ..estimates.likely(profile)
        }
    };
    with_new_session(state, profile, generous_need)
        .is_some_and(|forecast| forecast.shortage() == Shortage::None)
}

fn with_new_session(
    state: &NodeState,
    profile: Option<&SessionProfileId>,
    outlook: impl Fn(Option<&SessionProfileId>) -> Outlook,
) -> Option<Forecast> {
    Some(Forecast::new(state, profile, &outlook)?.with_new(1, outlook(profile).need))
}

/// The memory that a server must have to spare for each young session, beyond what it expects.
const SPARE_GB: f64 = 4.0;

/// The same if it has not measured the profile yet, which may be that of a class with a large program.
const SPARE_GB_UNMEASURED: f64 = 8.0;

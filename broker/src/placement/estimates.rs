//! What a session of each profile will need, combined from the current reports of all servers.
//!
//! Nothing is remembered here, so brokers with the same view have the same estimates.

use std::collections::HashMap;
use std::fmt;

use proto::{
    MAX_MEASURED_USERS, NodeState, ProfileDemand, Resources, SessionProfileId, robust_mean,
};

use super::forecast::{cpu_in_use, memory_used_gb};

/// The needs of all profiles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Estimates {
    /// Of any grown session.
    average: Resources,
    profiles: HashMap<SessionProfileId, Estimate>,
}

/// What one session of a profile will need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Estimate {
    /// The mean of enough users.
    Measured(Resources),
    /// The profile's largest session so far, or an average session if that is more. It only ranks servers.
    Guess(Resources),
}

impl Estimates {
    pub fn from_states(states: &[&NodeState]) -> Self {
        let average = average(states);
        let mut reports = HashMap::<_, Vec<_>>::new();
        for row in states.iter().flat_map(|state| rows(state)) {
            if let Some(profile) = &row.profile {
                reports.entry(profile).or_default().push(row);
            }
        }
        let estimate = |(profile, rows): (&SessionProfileId, Vec<_>)| {
            (profile.clone(), Estimate::from_reports(&rows, average))
        };
        Self {
            average,
            profiles: reports.into_iter().map(estimate).collect(),
        }
    }

    /// Returns the estimate for a profile. None stands for sessions without one.
    pub fn get(&self, profile: Option<&SessionProfileId>) -> Estimate {
        let known = profile.and_then(|profile| self.profiles.get(profile));
        known.copied().unwrap_or(Estimate::Guess(self.average))
    }
}

impl Default for Estimates {
    fn default() -> Self {
        Self {
            average: ORDINARY_DESKTOP,
            profiles: HashMap::new(),
        }
    }
}

impl Estimate {
    fn from_reports(rows: &[&ProfileDemand], average: Resources) -> Self {
        let means = Vec::from_iter(rows.iter().map(|row| (row.typical, row.measured_users)));
        let n_users = means.iter().map(|(_, n)| *n).fold(0, u32::saturating_add);
        if n_users >= MIN_MEASURED_USERS {
            return Self::Measured(Resources::robust_mean(&means).max(LEAST));
        }
        let largest = rows.iter().map(|row| row.largest);
        Self::Guess(largest.fold(average, Resources::max))
    }

    pub fn need(self) -> Resources {
        match self {
            Self::Measured(need) | Self::Guess(need) => need,
        }
    }

    /// Returns the need without guessing: until it is measured, that of an ordinary desktop.
    pub(super) fn known_need(self) -> Resources {
        match self {
            Self::Measured(need) => need,
            Self::Guess(_) => ORDINARY_DESKTOP,
        }
    }
}

impl fmt::Display for Estimate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = match self {
            Self::Measured(_) => "typically needs",
            Self::Guess(_) => "may need",
        };
        let (memory_gb, cores) = (self.need().memory_gb(), self.need().cores());
        write!(f, "{verb} {memory_gb:.1} GB and {cores:.2} cores")
    }
}

fn rows(state: &NodeState) -> &[ProfileDemand] {
    state.demand.as_deref().unwrap_or_default()
}

/// Returns the need of an average session. Young sessions are left out, since a class would dilute it.
fn average(states: &[&NodeState]) -> Resources {
    let (mut memory, mut cpu) = (Vec::new(), Vec::new());
    for state in states {
        let Some(load) = &state.load else { continue };
        let young = || rows(state).iter();
        let n_young = young().map(|row| row.young).fold(0, u32::saturating_add);
        let young_use: Resources = young().map(|row| row.young_use).sum();
        let per_session = |amount: f64, n_sessions: u32| {
            let n_grown = n_sessions.saturating_sub(n_young);
            let mean = amount.max(0.0) / f64::from(n_grown.max(1));
            (mean, n_grown.min(MAX_MEASURED_USERS))
        };
        let counts = &state.counts;
        memory.push(per_session(
            memory_used_gb(load) - young_use.memory_gb(),
            counts.active.saturating_add(counts.suspended),
        ));
        cpu.push(per_session(
            cpu_in_use(load) - young_use.cores(),
            counts.active,
        ));
    }
    let memory_gb = robust_mean(memory).unwrap_or(ORDINARY_DESKTOP.memory_gb());
    let cores = robust_mean(cpu).unwrap_or(ORDINARY_DESKTOP.cores());
    Resources::from_gb_and_cores(memory_gb.min(MOST.memory_gb()), cores.min(MOST.cores()))
        .max(LEAST)
}

/// With fewer users, one of them would decide the mean.
const MIN_MEASURED_USERS: u32 = 5;

/// A desktop with a browser and an office program.
const ORDINARY_DESKTOP: Resources = Resources {
    memory_mb: 720,
    millicores: 200,
};

/// No session is free.
const LEAST: Resources = Resources {
    memory_mb: 50,
    millicores: 20,
};

/// A higher average comes from other work on the servers, not from their sessions.
const MOST: Resources = Resources {
    memory_mb: 8000,
    millicores: 2000,
};

#[cfg(test)]
mod tests;

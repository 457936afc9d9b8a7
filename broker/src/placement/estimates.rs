//! What a session of each profile will need, combined from the current reports of all servers.
//!
//! Nothing is remembered here, so brokers with the same view have the same estimates.

use std::collections::HashMap;
use std::fmt;

use proto::{
    EARLY_STAGES, MAX_MEASURED_USERS, MeanNeed, N_STAGES, NodeState, ProfileDemand, Resources,
    SessionProfileId, robust_mean,
};

use super::forecast::{Outlook, cpu_in_use, memory_used_gb};

/// The needs of all profiles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Estimates {
    /// Of any grown session.
    average: Resources,
    /// With the megabytes by which a session grows in each stage.
    profiles: HashMap<SessionProfileId, (Estimate, [u32; N_STAGES])>,
}

/// What one session of a profile will need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Estimate {
    /// The mean of enough users, with the memory that their sessions reach.
    Measured(Resources),
    /// The profile's largest session so far, or an average session if that is more. It refuses nobody, and causes no warning.
    Guess(Resources),
}

impl Estimates {
    pub fn from_states(states: &[&NodeState]) -> Self {
        let average = average(states);
        let mut reports = HashMap::<_, Vec<_>>::new();
        for row in states.iter().flat_map(|state| rows(state)) {
            if let Some(profile) = &row.profile
                && row.largest.memory_mb > 0
            {
                reports.entry(profile).or_default().push(row);
            }
        }
        let estimate = |(profile, rows): (&SessionProfileId, Vec<_>)| {
            let estimate = Estimate::from_reports(&rows, average);
            (profile.clone(), (estimate, growth(&rows, estimate.need())))
        };
        Self {
            average,
            profiles: reports.into_iter().map(estimate).collect(),
        }
    }

    /// Returns the estimate for a profile. None stands for sessions without one.
    pub fn get(&self, profile: Option<&SessionProfileId>) -> Estimate {
        let known = profile.and_then(|profile| self.profiles.get(profile));
        known.map_or(Estimate::Guess(self.average), |(estimate, _)| *estimate)
    }

    /// Returns how the sessions of a profile will develop. `unmeasured` gets the guess for one that has no measured need, and
    /// whether any agent measures it.
    fn outlook(
        &self,
        profile: Option<&SessionProfileId>,
        unmeasured: impl Fn(Resources, bool) -> Outlook,
    ) -> Outlook {
        match profile.and_then(|profile| self.profiles.get(profile)) {
            Some(&(Estimate::Measured(need), growth_mb)) => Outlook { need, growth_mb },
            Some(&(Estimate::Guess(need), _)) => unmeasured(need, true),
            None => unmeasured(self.average, false),
        }
    }

    /// Returns the outlook with the guess, if there is nothing better.
    pub(super) fn likely(&self, profile: Option<&SessionProfileId>) -> Outlook {
        self.outlook(profile, |guess, _| guess.into())
    }

    /// Returns the outlook without guessing: until a profile is measured, that of an ordinary desktop.
    pub(super) fn known(&self, profile: Option<&SessionProfileId>) -> Outlook {
        self.outlook(profile, |_, _| ORDINARY_DESKTOP.into())
    }

    /// Like [`Self::known`], but the first sessions of a profile may still start a large program until they are measured.
    pub(super) fn cautious(&self, profile: Option<&SessionProfileId>) -> Outlook {
        self.outlook(profile, |guess, will_be_measured| {
            let mut outlook = Outlook::from(ORDINARY_DESKTOP);
            if will_be_measured {
                outlook.need.memory_mb = guess.memory_mb.max(LARGE_PROGRAM_MB);
                outlook.growth_mb[EARLY_STAGES - 1] = outlook.need.memory_mb;
            }
            outlook
        })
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
        let (n_users, mean) = mean_of_users(rows);
        if n_users >= MIN_MEASURED_USERS {
            let memory_mb = bounded_by_servers(mean.memory_mb, rows, |need| need.memory_mb);
            let millicores = match mean.millicores {
                0 => average.millicores,
                known => bounded_by_servers(known, rows, |need| need.millicores),
            };
            return Self::Measured(
                Resources {
                    memory_mb,
                    millicores,
                }
                .max(LEAST),
            );
        }
        let largest = rows.iter().map(|row| row.largest);
        Self::Guess(largest.fold(average, Resources::max))
    }

    pub fn need(self) -> Resources {
        match self {
            Self::Measured(need) | Self::Guess(need) => need,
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

/// Returns a number of users that is never too high, and their mean. Someone who was measured on several servers counts once.
fn mean_of_users(rows: &[&ProfileDemand]) -> (u32, Resources) {
    let mut by_tag = [MeanNeed::default(); 256];
    for user in rows.iter().flat_map(|row| &row.users) {
        if let Some(mean) = by_tag.get_mut(usize::from(user.tag)) {
            mean.add(user.need, 1);
        }
    }
    let tagged = by_tag
        .iter()
        .filter(|mean| !mean.is_empty())
        .map(|mean| (mean.get(), 1));
    let untagged = rows
        .iter()
        .filter_map(|row| crate::previous_release::untagged_users(row));
    let n_tagged = tagged.clone().map(|(_, n)| n).sum();
    let n_users = untagged.clone().map(|(_, n)| n).fold(n_tagged, u32::max);
    (n_users, tagged.chain(untagged).collect::<MeanNeed>().get())
}

/// Among three or more servers, a single one cannot move a mean beyond twice the largest of the others, or below half the smallest.
fn bounded_by_servers(mean: u32, rows: &[&ProfileDemand], amount: fn(Resources) -> u32) -> u32 {
    // A server that lists users counts, whatever mean it claims.
    let has_measured = |row: &&&ProfileDemand| {
        amount(row.typical) > 0 || row.users.iter().any(|user| amount(user.need) > 0)
    };
    let mut means = Vec::from_iter(
        rows.iter()
            .filter(has_measured)
            .map(|row| amount(row.typical)),
    );
    means.sort_unstable();
    match means[..] {
        [_, second, .., _] => {
            let second_last = means.iter().nth_back(1).unwrap_or(&second);
            mean.clamp(second / 2, second_last.saturating_mul(2))
        }
        _ => mean,
    }
}

/// Returns the megabytes by which a session grows in each stage. Whatever a server claims, they add up to at most its need.
fn growth(rows: &[&ProfileDemand], need: Resources) -> [u32; N_STAGES] {
    let mut left = need.memory_mb;
    std::array::from_fn(|stage| {
        let reports = rows.iter().filter_map(|row| row.stages.get(stage));
        let sample = |it: &proto::Stage| {
            let grown = Resources {
                memory_mb: it.typical_mb,
                millicores: 0,
            };
            (grown, it.measured_sessions.min(MAX_MEASURED_USERS))
        };
        let mean = reports
            .map(sample)
            .collect::<MeanNeed>()
            .get()
            .memory_mb
            .min(left);
        left -= mean;
        mean
    })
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

/// What a class may need for each user.
const LARGE_PROGRAM_MB: u32 = 8000;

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

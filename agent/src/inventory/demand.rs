//! The last measurement of this server, and the report for brokers that follows from it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use proto::{
    Demand, Load, MAX_DEMAND_PROFILES, N_STAGES, Problem, ProfileDemand, Resources, SessionId,
    SessionProfileId, Stage, Username, stage_at,
};

/// A session, as input for measurements.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveSession {
    pub id: SessionId,
    pub user: Username,
    pub profile: Option<SessionProfileId>,
    /// The time since its start.
    pub age: Duration,
    /// Its total running time, without suspensions. None while it is suspended.
    pub active: Option<Duration>,
}

/// What was measured on this server.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Measurement {
    pub load: Load,
    /// What each young session uses now.
    pub young: BTreeMap<SessionId, Resources>,
    /// The stage of each older session, and the megabytes by which it has grown in it.
    pub grown: BTreeMap<SessionId, (usize, u32)>,
    /// What the sessions of each profile need. The numbers of current sessions and reservations are zero.
    pub profiles: Vec<ProfileDemand>,
    /// The problem, if memory has been short for a while.
    pub shortage: Option<Problem>,
}

impl Measurement {
    /// Returns the report for brokers. `sessions` are the current ones with their profiles and ages, and `reserved` has
    /// the profile of each reservation. Both may be newer than this measurement.
    pub fn demand<'a>(
        &'a self,
        sessions: impl Iterator<Item = (&'a SessionId, Option<&'a SessionProfileId>, Duration)>,
        reserved: impl Iterator<Item = Option<&'a SessionProfileId>>,
    ) -> Demand {
        let known = self.profiles.iter();
        let mut rows = BTreeMap::from_iter(known.map(|row| (row.profile.as_ref(), row.clone())));
        let new_row = |profile: &Option<&SessionProfileId>| ProfileDemand {
            profile: profile.cloned(),
            ..ProfileDemand::default()
        };
        let by_stage = sessions.map(|(id, profile, age)| (id, profile, stage_at(age)));
        for (id, profile, stage) in by_stage.filter(|(.., stage)| *stage != Some(N_STAGES)) {
            let row = rows.entry(profile).or_insert_with_key(new_row);
            let Some(stage) = stage else {
                let in_use = self.young.get(id).copied().unwrap_or_default();
                row.young += 1;
                row.young_use = [row.young_use, in_use].into_iter().sum();
                continue;
            };
            row.stages
                .resize(row.stages.len().max(stage + 1), Stage::default());
            if let Some(same_age) = row.stages.get_mut(stage) {
                let grown = self
                    .grown
                    .get(id)
                    .filter(|(measured_in, _)| *measured_in == stage);
                same_age.sessions += 1;
                same_age.grown_mb = same_age.grown_mb.saturating_add(grown.map_or(0, |it| it.1));
            }
        }
        for profile in reserved {
            rows.entry(profile).or_insert_with_key(new_row).reserved += 1;
        }
        let mut rows = Vec::from_iter(rows.into_values());
        if rows.len() > MAX_DEMAND_PROFILES {
            rows.sort_by_key(|row| Reverse((row.young + row.reserved, row.measured_users)));
            rows.truncate(MAX_DEMAND_PROFILES);
        }
        rows.into()
    }
}

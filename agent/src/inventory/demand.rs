//! The last measurement of this server, and the report for brokers that follows from it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use proto::{
    Demand, GROWTH_TIME, Load, MAX_DEMAND_PROFILES, Problem, ProfileDemand, Resources, SessionId,
    SessionProfileId, Username,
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
    /// What the sessions of each profile need. The numbers of young sessions and reservations are zero.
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
        for (id, profile, _) in sessions.filter(|(_, _, age)| *age < GROWTH_TIME) {
            let row = rows.entry(profile).or_insert_with_key(new_row);
            let in_use = self.young.get(id).copied().unwrap_or_default();
            row.young += 1;
            row.young_use = [row.young_use, in_use].into_iter().sum();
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

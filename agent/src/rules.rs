//! The limits and groups in force: those in this server's file, and otherwise those that the brokers agree on.
//!
//! [`reload`] follows the file, [`policies`] keeps what root on each broker has signed, and [`keeper`] combines both.

pub(crate) mod keeper;
pub(crate) mod policies;
pub(crate) mod reload;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use proto::policy::{DEFAULT_OPERATORS, Limits, Policy, StaffGroups, common_groups, common_limits};
use proto::{Code, Problem, SessionProfileId, Username};
use runtime::{DAY, LogLimit};
use tokio::sync::watch;

use crate::config::{Config, SessionLimits};
use crate::host;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rules {
    pub(crate) idle: SessionLimits,
    pub(crate) suspended: SessionLimits,
    pub(crate) staff: StaffGroups,
}

pub(crate) type RulesWatch = watch::Receiver<Arc<Rules>>;

/// A session, or one that a user may start.
#[derive(Debug)]
pub(crate) struct Limited {
    pub(crate) user: Username,
    /// The profiles that it may have.
    pub(crate) profiles: Vec<Option<SessionProfileId>>,
}

impl Rules {
    pub(crate) fn new(config: &Config, policies: &[&Policy]) -> Self {
        let limits = common_limits(policies.iter().copied());
        let with_brokers = |own: &SessionLimits, kind: fn(Limits) -> Option<Duration>| {
            let mut all = own.clone();
            let of_kind = limits
                .iter()
                .filter_map(|(id, it)| Some((id.clone(), kind(*it)?)));
            all.of_brokers = of_kind.collect();
            all
        };
        let groups = common_groups(policies.iter().copied());
        Self {
            idle: with_brokers(&config.idle_limits, Limits::idle),
            suspended: with_brokers(&config.suspended_limits, Limits::suspended),
            staff: StaffGroups {
                operators: config.file.operators.clone().unwrap_or(groups.operators),
                help_desk: config.file.help_desk.clone().unwrap_or(groups.help_desk),
            },
        }
    }

    pub(crate) fn has_limits(&self) -> bool {
        self.idle.shortest().or(self.suspended.shortest()).is_some()
    }

    /// Returns the limits of each session. One that depends on groups that can't be looked up counts as none.
    pub(crate) async fn limits_of(&self, sessions: &[Limited]) -> Vec<Limits> {
        let users = BTreeSet::from_iter(sessions.iter().map(|session| session.user.clone()));
        let of_kind = async |limits: &SessionLimits| {
            let groups = groups_of(users.clone(), limits).await;
            Vec::from_iter(sessions.iter().map(|session| {
                limits.longest(&session.profiles, groups.get(&session.user)?, false)
            }))
        };
        let (idle, suspended) = (of_kind(&self.idle).await, of_kind(&self.suspended).await);
        let both = idle.into_iter().zip(suspended);
        both.map(|(idle, suspended)| Limits::new(idle, suspended))
            .collect()
    }

    /// Returns lines for operators.
    pub(crate) fn describe(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if self.staff.operators != DEFAULT_OPERATORS {
            let group = Some(&*self.staff.operators).filter(|name| !name.is_empty());
            lines.push(format!("operators: {}", group.unwrap_or("nobody")));
        }
        if !self.staff.help_desk.is_empty() {
            lines.push(format!("help desk: {}", self.staff.help_desk));
        }
        for (kind, limits) in self.kinds() {
            let mut described = limits.describe();
            described.truncate(MAX_DESCRIBED);
            if described.is_empty() {
                described.push("none".to_owned());
            }
            lines.extend(described.iter().map(|it| format!("{kind} limit: {it}")));
        }
        lines
    }

    /// Returns a note for each kind of limit in which this server differs from the profiles.
    fn overrides(&self) -> impl Iterator<Item = Problem> {
        self.kinds().into_iter().filter_map(|(kind, limits)| {
            let own = Some(limits.overrides().join(", ")).filter(|own| !own.is_empty())?;
            let text = format!(
                "this server's own {kind} limit differs from that in the session profiles: {own}"
            );
            Some(Problem {
                key: Some(format!("{kind}_session_limit")),
                ..Problem::new(Code::LimitOverridden, text).with_cause(own)
            })
        })
    }

    fn kinds(&self) -> [(&'static str, &SessionLimits); 2] {
        [("idle", &self.idle), ("suspended", &self.suspended)]
    }
}

/// Returns those groups of each user that have a limit. Omits users whose groups are not known.
pub(crate) async fn groups_of(
    users: BTreeSet<Username>,
    limits: &SessionLimits,
) -> BTreeMap<Username, BTreeSet<String>> {
    static LINES: LogLimit<Username> = LogLimit::new(DAY);
    let named = limits.groups();
    if named.is_empty() || users.is_empty() {
        return users.into_iter().map(|it| (it, BTreeSet::new())).collect();
    }
    let found = host::memberships(users.clone(), named).await;
    for user in users.iter().filter(|user| !found.contains_key(user)) {
        if LINES.record(user.clone()).is_some() {
            tracing::warn!(%user, "a limit does not apply to this user: this server does not know the user, or a group that has a limit");
        }
    }
    found
}

/// Lines for each kind of limit.
const MAX_DESCRIBED: usize = 48;

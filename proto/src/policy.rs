//! The rules that brokers give to all servers: the limits of profiles, and the groups of staff.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::SessionProfileId;
use crate::v1::ProfileLimits;
pub use crate::v1::{Limits, Policy, SignedPolicy, StaffGroups};

/// The profiles that have a limit.
pub type LimitsByProfile = BTreeMap<SessionProfileId, Limits>;

/// The operators of a server unless it, or the brokers, name another group.
pub const DEFAULT_OPERATORS: &str = "x2gobroker-operators";
/// A broker signs its policy again after this time.
pub const POLICY_RENEWAL: Duration = Duration::from_hours(1);
/// An agent accepts no policy whose date differs more from its own clock. It keeps the ones that it has.
pub const POLICY_LIFE: Duration = Duration::from_hours(3);
/// Room for about 3,000 profiles with limits, in a request to an agent.
pub const MAX_POLICY_BYTES: usize = 60_000;
/// A check of a login asks for the limits of so many profiles.
pub const MAX_CHECKED_PROFILES: usize = 200;

impl Limits {
    /// A limit of more than a century counts as none.
    pub fn new(idle: Option<Duration>, suspended: Option<Duration>) -> Self {
        let seconds = |limit: Option<Duration>| u32::try_from(limit?.as_secs()).ok();
        Self {
            idle_seconds: seconds(idle).unwrap_or(0),
            suspended_seconds: seconds(suspended).unwrap_or(0),
        }
    }

    pub fn idle(self) -> Option<Duration> {
        duration(self.idle_seconds)
    }

    pub fn suspended(self) -> Option<Duration> {
        duration(self.suspended_seconds)
    }

    pub fn is_empty(self) -> bool {
        self == Self::default()
    }

    /// Returns the longer limit of each kind.
    #[must_use]
    pub fn longer(self, other: Self) -> Self {
        let longer = |a: Option<Duration>, b: Option<Duration>| Some(a?.max(b?));
        Self::new(
            longer(self.idle(), other.idle()),
            longer(self.suspended(), other.suspended()),
        )
    }
}

/// Such as `idle limit 1h, suspended limit 14d`.
impl fmt::Display for Limits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [idle, suspended] = [self.idle(), self.suspended()].map(limit_text);
        write!(f, "idle limit {idle}, suspended limit {suspended}")
    }
}

/// Returns a limit as it can be written in a file.
pub fn limit_text(limit: Option<Duration>) -> String {
    let Some(seconds) = limit.map(|limit| limit.as_secs()) else {
        return "off".to_owned();
    };
    let mut units = [(86_400, 'd'), (3600, 'h'), (60, 'm')].into_iter();
    let fitting = units.find(|(length, _)| seconds.is_multiple_of(*length));
    let (length, unit) = fitting.unwrap_or((1, 's'));
    format!("{}{unit}", seconds / length)
}

fn duration(seconds: u32) -> Option<Duration> {
    (seconds > 0).then(|| Duration::from_secs(seconds.into()))
}

impl Policy {
    pub fn by_profile(&self) -> LimitsByProfile {
        let entries = self.limits.iter().flat_map(|entry| {
            let ids = entry.profiles.iter();
            ids.filter_map(|id| Some((SessionProfileId::parse(id).ok()?, entry.limits?)))
        });
        entries.collect()
    }

    pub fn set_limits(&mut self, by_profile: &LimitsByProfile) {
        let mut entries = BTreeMap::<_, ProfileLimits>::new();
        for (id, limits) in by_profile {
            let key = (limits.idle_seconds, limits.suspended_seconds);
            let entry = entries.entry(key).or_default();
            entry.limits = Some(*limits);
            entry.profiles.push(id.to_string());
        }
        self.limits = entries.into_values().collect();
    }

    /// Returns by how much its date differs from a time since 1970.
    pub fn age(&self, now: Duration) -> Duration {
        Duration::from_millis(self.issued).abs_diff(now)
    }
}

/// Returns the limits that hold if brokers have these policies: the longest ones.
pub fn common_limits<'a>(policies: impl Iterator<Item = &'a Policy>) -> LimitsByProfile {
    let common = policies
        .map(Policy::by_profile)
        .reduce(|mut common, other| {
            common.retain(|id, limits| {
                *limits = limits.longer(other.get(id).copied().unwrap_or_default());
                !limits.is_empty()
            });
            common
        });
    common.unwrap_or_default()
}

/// Returns the groups that all these policies name. [`DEFAULT_OPERATORS`] need not be named.
pub fn common_groups<'a>(policies: impl Iterator<Item = &'a Policy>) -> StaffGroups {
    let all = Vec::from_iter(policies.map(|it| it.groups.clone().unwrap_or_default()));
    let common = |name_in: fn(&StaffGroups) -> &str| {
        let first = all.first().map_or("", name_in);
        let is_common = all.iter().all(|groups| name_in(groups) == first);
        if is_common { first } else { "" }.to_owned()
    };
    let is_default = |groups: &StaffGroups| ["", DEFAULT_OPERATORS].contains(&&*groups.operators);
    StaffGroups {
        operators: if all.iter().all(is_default) {
            DEFAULT_OPERATORS.to_owned()
        } else {
            common(|groups| &groups.operators)
        },
        help_desk: common(|groups| &groups.help_desk),
    }
}

#[cfg(test)]
mod tests {
    use super::{
        DEFAULT_OPERATORS, Limits, Policy, SessionProfileId, StaffGroups, common_groups,
        common_limits,
    };

    #[test]
    fn longer_limit_counts_and_none_is_the_longest() {
        let policy = |rows: &[(&str, u32, u32)]| {
            let limits = rows.iter().map(|&(id, idle_seconds, suspended_seconds)| {
                let limits = Limits {
                    idle_seconds,
                    suspended_seconds,
                };
                (SessionProfileId::parse(id).unwrap(), limits)
            });
            let mut policy = Policy::default();
            policy.set_limits(&limits.collect());
            policy
        };
        let first = policy(&[("a", 60, 86_400), ("b", 60, 90), ("c", 60, 90)]);
        let second = policy(&[("a", 3600, 7200), ("b", 0, 90), ("d", 60, 90)]);
        let common = common_limits([&first, &second].into_iter());
        assert_eq!(
            Vec::from_iter(common.iter().map(|(id, limits)| format!("{id}: {limits}"))),
            [
                "a: idle limit 1h, suspended limit 1d",
                "b: idle limit off, suspended limit 90s"
            ]
        );
    }

    #[test]
    fn only_a_group_that_all_brokers_name_counts() {
        const USUAL: &str = DEFAULT_OPERATORS;
        for (named, expected) in [
            (&[][..], [USUAL, ""]),
            (&[["ops", "desk"], ["ops", "desk"]], ["ops", "desk"]),
            (&[["ops", "desk"], ["ops", ""]], ["ops", ""]),
            (&[["ops", "desk"], ["admins", "desk"]], ["", "desk"]),
            (&[["ops", "desk"], ["", ""]], ["", ""]),
            (&[[USUAL, "desk"], ["", ""]], [USUAL, ""]),
            (&[[USUAL, ""], ["ops", ""]], ["", ""]),
        ] {
            let policies = Vec::from_iter(named.iter().map(|[operators, help_desk]| Policy {
                groups: Some(StaffGroups {
                    operators: (*operators).to_owned(),
                    help_desk: (*help_desk).to_owned(),
                }),
                ..Policy::default()
            }));
            let found = common_groups(policies.iter());
            assert_eq!([found.operators, found.help_desk], expected, "{named:?}");
        }
    }
}

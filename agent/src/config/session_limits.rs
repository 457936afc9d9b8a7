//! How long X2Go sessions may stay suspended, or idle.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use proto::SessionProfileId;
use proto::policy::limit_text;

/// The limits of one kind on this server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionLimits {
    /// For sessions without another limit in this server's file.
    pub usual: Option<Duration>,
    /// Replaces `usual` while the server is full.
    pub if_full: Option<Duration>,
    /// The time between the limit of a session and its end.
    pub notice: Duration,
    of_profiles: BTreeMap<SessionProfileId, Duration>,
    of_groups: BTreeMap<String, Duration>,
    /// For sessions of which this server's file says nothing.
    pub of_brokers: BTreeMap<SessionProfileId, Duration>,
}

impl SessionLimits {
    /// Stands for `off` in this server's file, which overrides a limit of the brokers.
    pub(crate) const OFF: Duration = Duration::MAX;

    /// Adds the limit of a `group NAME` or `profile ID`. None stands for `off`.
    pub(crate) fn add(&mut self, whose: &str, limit: Option<Duration>) -> Result<(), String> {
        let limit = limit.unwrap_or(Self::OFF);
        match whose.split_once(' ') {
            Some(("group", name)) if !name.trim().is_empty() => {
                self.of_groups.insert(name.trim().to_owned(), limit);
            }
            Some(("profile", id)) => {
                let id = SessionProfileId::parse(id.trim()).map_err(|error| error.to_string())?;
                self.of_profiles.insert(id, limit);
            }
            _ => {
                return Err(format!(
                    "{whose:?} is neither \"group NAME\" nor \"profile ID\""
                ));
            }
        }
        Ok(())
    }

    /// Returns the shortest limit; none if no session has one.
    pub fn shortest(&self) -> Option<Duration> {
        let of_some = self.of_profiles.values().chain(self.of_groups.values());
        let all = self.usual.iter().chain(&self.if_full).chain(of_some);
        unless_off(*all.chain(self.of_brokers.values()).min()?)
    }

    /// The profiles with limits in this server's file.
    pub fn profiles(&self) -> Vec<String> {
        self.of_profiles.keys().map(ToString::to_string).collect()
    }

    /// The groups with limits of their own.
    pub fn groups(&self) -> Vec<String> {
        self.of_groups.keys().cloned().collect()
    }

    /// Returns the longest limit of the profiles that a session may have.
    pub(crate) fn longest(
        &self,
        profiles: &[Option<SessionProfileId>],
        groups: &BTreeSet<String>,
        is_full: bool,
    ) -> Option<Duration> {
        let mut profiles = profiles.iter();
        profiles.try_fold(Duration::ZERO, |longest, profile| {
            Some(longest.max(self.limit(profile.as_ref(), groups, is_full)?))
        })
    }

    /// Returns the limit of a session, by its profile and the groups of its user.
    pub fn limit(
        &self,
        profile: Option<&SessionProfileId>,
        groups: &BTreeSet<String>,
        is_full: bool,
    ) -> Option<Duration> {
        let of_user = self.of_groups.iter();
        let of_user = of_user.filter_map(|(group, limit)| groups.contains(group).then_some(*limit));
        profile
            .and_then(|profile| in_any_case(&self.of_profiles, profile))
            .or_else(|| of_user.max())
            .or(self.if_full.filter(|_| is_full))
            .or(self.usual)
            .or_else(|| self.of_brokers.get(profile?).copied())
            .and_then(unless_off)
    }

    /// Describes each limit, the one that takes precedence first.
    pub(crate) fn describe(&self) -> Vec<String> {
        let own = self
            .own()
            .map(|(whose, limit)| (whose, limit, "this server"));
        let mut by_limit = BTreeMap::<Duration, Vec<&str>>::new();
        for (id, limit) in self.of_brokers.iter().filter(|_| self.usual.is_none()) {
            if in_any_case(&self.of_profiles, id).is_none() {
                by_limit.entry(*limit).or_default().push(id.as_str());
            }
        }
        let of_brokers = by_limit
            .into_iter()
            .map(|(limit, ids)| (Whose::Profiles(ids), limit, "the brokers"));
        let line = |(whose, limit, source)| format!("{} for {whose}, set by {source}", text(limit));
        own.chain(of_brokers).map(line).collect()
    }

    /// Describes the limits in this server's file that differ from those of the profiles.
    pub(crate) fn overrides(&self) -> Vec<String> {
        let differs = |(whose, own): &(Whose<'_>, Duration)| match whose {
            Whose::Profile(id) => in_any_case(&self.of_brokers, id).unwrap_or(Self::OFF) != *own,
            Whose::All if self.of_brokers.is_empty() => *own != Self::OFF,
            // No profile can say this.
            Whose::AllIfFull => false,
            _ => self.of_brokers.values().any(|limit| limit != own),
        };
        let line = |(whose, limit)| format!("{} for {whose}", text(limit));
        self.own().filter(differs).map(line).collect()
    }

    fn own(&self) -> impl Iterator<Item = (Whose<'_>, Duration)> {
        let of_profiles = self.of_profiles.iter();
        let of_groups = self.of_groups.iter();
        (of_profiles.map(|(id, limit)| (Whose::Profile(id), *limit)))
            .chain(of_groups.map(|(name, limit)| (Whose::Group(name), *limit)))
            .chain(self.if_full.map(|limit| (Whose::AllIfFull, limit)))
            .chain(self.usual.map(|limit| (Whose::All, limit)))
    }
}

/// The sessions to which a limit applies.
enum Whose<'a> {
    Profile(&'a SessionProfileId),
    Profiles(Vec<&'a str>),
    Group(&'a str),
    AllIfFull,
    All,
}

impl fmt::Display for Whose<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Profile(id) => write!(f, "profile {id}"),
            Self::Profiles(ids) => match ids.split_at_checked(MAX_NAMED) {
                Some((first, more @ [_, ..])) => {
                    write!(f, "profile {} and {} more", first.join(", "), more.len())
                }
                _ => write!(f, "profile {}", ids.join(", ")),
            },
            Self::Group(name) => write!(f, "group {name}"),
            Self::AllIfFull => f.write_str("all profiles while the server is full"),
            Self::All => f.write_str("all profiles"),
        }
    }
}

/// Operators also write an ID as the name of the profile has it.
fn in_any_case(
    limits: &BTreeMap<SessionProfileId, Duration>,
    profile: &SessionProfileId,
) -> Option<Duration> {
    let wanted = profile.as_str().to_lowercase();
    let meant = limits
        .iter()
        .filter(|(id, _)| id.as_str().to_lowercase() == wanted);
    meant.map(|(_, limit)| *limit).max()
}

fn unless_off(limit: Duration) -> Option<Duration> {
    (limit != SessionLimits::OFF).then_some(limit)
}

fn text(limit: Duration) -> String {
    limit_text(unless_off(limit))
}

/// Profiles in a line.
const MAX_NAMED: usize = 20;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::SessionProfileId;

    use super::SessionLimits;

    const fn days(n: u64) -> Option<Duration> {
        Some(Duration::from_secs(n * 24 * 3600))
    }

    #[test]
    fn profile_comes_before_groups_and_these_before_the_usual_limit() {
        let mut limits = SessionLimits {
            usual: days(14),
            if_full: days(5),
            ..SessionLimits::default()
        };
        for (whose, limit) in [
            ("group students", days(3)),
            ("group domain users", days(7)),
            ("group staff", None),
            ("profile cad", days(30)),
            ("profile kiosk", days(1)),
        ] {
            limits.add(whose, limit).unwrap();
        }
        for (profile, groups, is_full, expected) in [
            ("", &[][..], false, days(14)),
            ("", &[], true, days(5)),
            ("mate", &["others"], false, days(14)),
            ("", &["students"], false, days(3)),
            ("", &["students"], true, days(3)),
            ("", &["students", "domain users"], false, days(7)),
            ("", &["students", "staff"], true, None),
            ("kiosk", &["staff"], false, days(1)),
            ("cad", &["students"], true, days(30)),
        ] {
            let profile = SessionProfileId::parse(profile).ok();
            let groups = groups.iter().map(ToString::to_string).collect();
            let limit = limits.limit(profile.as_ref(), &groups, is_full);
            assert_eq!(limit, expected, "{profile:?} {groups:?} {is_full}");
        }
        assert_eq!(limits.shortest(), days(1));
        assert_eq!(SessionLimits::default().shortest(), None);
        for wrong in ["students", "group", "group ", "profile ", "user ann"] {
            limits.add(wrong, days(1)).unwrap_err();
        }
    }

    #[test]
    fn each_limit_of_this_server_comes_before_that_of_the_brokers() {
        let cad = SessionProfileId::parse("cad").unwrap();
        let groups = ["students".to_owned()].into();
        for (whose, own, expected, note) in [
            ("group staff", days(7), days(7), ""),
            ("profile mate", None, days(7), ""),
            ("profile CAD", days(7), days(7), ""),
            ("profile CAD", days(1), days(1), "1d for profile CAD"),
            ("group students", None, None, "off for group students"),
            ("", days(30), days(30), "30d for all profiles"),
            ("", None, None, "off for all profiles"),
        ] {
            let mut limits = SessionLimits::default();
            limits.of_brokers.insert(cad.clone(), days(7).unwrap());
            assert_eq!(limits.limit(None, &groups, false), None);
            match whose {
                "" => limits.usual = own.or(Some(SessionLimits::OFF)),
                whose => limits.add(whose, own).unwrap(),
            }
            assert_eq!(
                limits.limit(Some(&cad), &groups, false),
                expected,
                "{whose}"
            );
            assert_eq!(limits.overrides().join(", "), note, "{whose}");
        }
    }
}

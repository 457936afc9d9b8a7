//! How long X2Go sessions may stay suspended, or idle.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::SessionProfileId;

/// The limits of this server. None stands for no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionLimits {
    /// For sessions without another limit.
    pub usual: Option<Duration>,
    /// Replaces `usual` while the server is full.
    pub if_full: Option<Duration>,
    /// The time between the limit of a session and its end.
    pub notice: Duration,
    of_profiles: BTreeMap<SessionProfileId, Option<Duration>>,
    of_groups: BTreeMap<String, Option<Duration>>,
}

impl SessionLimits {
    /// Adds the limit of a `group NAME` or `profile ID`.
    pub(crate) fn add(&mut self, whose: &str, limit: Option<Duration>) -> Result<(), String> {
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
        let all = [&self.usual, &self.if_full].into_iter().chain(of_some);
        all.flatten().min().copied()
    }

    /// The profiles with limits of their own.
    pub fn profiles(&self) -> Vec<String> {
        self.of_profiles.keys().map(ToString::to_string).collect()
    }

    /// The groups with limits of their own.
    pub fn groups(&self) -> Vec<String> {
        self.of_groups.keys().cloned().collect()
    }

    /// Returns the limit of a session, by its profile and the groups of its user.
    pub fn limit(
        &self,
        profile: Option<&SessionProfileId>,
        groups: &BTreeSet<String>,
        is_full: bool,
    ) -> Option<Duration> {
        // Operators also write the ID as the name of the profile has it.
        let is_meant = |id: &SessionProfileId| {
            profile.is_some_and(|own| id.as_str().to_lowercase() == own.as_str().to_lowercase())
        };
        let of_profile = self.of_profiles.iter().filter(|(id, _)| is_meant(id));
        if let Some(limit) = longest(of_profile.map(|(_, limit)| *limit)) {
            return limit;
        }
        let of_user = self
            .of_groups
            .iter()
            .filter(|(group, _)| groups.contains(*group));
        match longest(of_user.map(|(_, limit)| *limit)) {
            Some(limit) => limit,
            None if is_full => self.if_full.or(self.usual),
            None => self.usual,
        }
    }
}

/// Returns None if there are no limits to choose from.
#[expect(clippy::option_option, reason = "the inner None stands for no limit")]
fn longest(limits: impl Iterator<Item = Option<Duration>>) -> Option<Option<Duration>> {
    limits.max_by_key(|limit| limit.unwrap_or(Duration::MAX))
}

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
}

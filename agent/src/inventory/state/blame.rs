//! Decides whose fault failed starts are: that of their users, of their profile, or of this server.

use std::time::{Duration, Instant};

use proto::{Elsewhere, FailedStart, SessionProfileId, Username};

/// Failed starts that their users do not explain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blame {
    pub culprit: Culprit,
    pub users: Vec<Username>,
}

/// The probable cause of failed starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Culprit {
    /// The program of this profile. Only its users get other servers.
    Profile(SessionProfileId),
    /// This server, unless the users turn out to fail on other servers, too. All users get other servers meanwhile.
    Unknown,
    /// This server. It is also shown as not ready.
    Server,
}

/// A failed start, with what only this agent knows of it.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) start: FailedStart,
    pub(super) begun: Instant,
    pub(super) sign: Sign,
}

/// What shows that a start has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sign {
    /// The reservation has expired. Most such users have cancelled.
    NeverCame,
    /// The user still wanted a session while the reservation lasted.
    AskedAgain,
    /// No client has connected to the session.
    NoPicture,
    /// The session has ended within seconds.
    Ended,
}

impl Blame {
    /// Judges the failures since the last session that lasted. `has_worked` says whether a session of a profile has ever
    /// lasted here.
    pub(super) fn find(
        in_a_row: &[&Failure],
        has_worked: impl Fn(&SessionProfileId) -> bool,
        now: Instant,
    ) -> Option<Self> {
        let mut open = in_a_row.to_vec();
        open.retain(|failure| {
            !failure.start.has_known_cause && failure.start.elsewhere != Elsewhere::Fails
        });
        if weigh(&open, |_| true) < PROOF {
            // If several servers are broken, their users fail elsewhere, too.
            let culprit = sole_profile(in_a_row)
                .cloned()
                .map_or(Culprit::Unknown, Culprit::Profile);
            return (weigh(in_a_row, |_| true) >= 3 * PROOF).then(|| Self::new(culprit, in_a_row));
        }
        let of_witnesses = weigh(&open, |failure| failure.start.elsewhere == Elsewhere::Works);
        let main_profile = main_profile(&open);
        let of_unexplained = weigh(&open, |failure| {
            now >= failure.begun + EXPLAINED_WITHIN && !failure.may_be_caused_by(main_profile)
        });
        let culprit = match sole_profile(&open) {
            // Without another server, there are no witnesses.
            _ if of_witnesses >= PROOF || of_unexplained >= 2 * PROOF => Culprit::Server,
            Some(profile) if of_witnesses == 0 && !has_worked(profile) => {
                Culprit::Profile(profile.clone())
            }
            Some(_) | None => Culprit::Unknown,
        };
        Some(Self::new(culprit, &open))
    }

    fn new(culprit: Culprit, failures: &[&Failure]) -> Self {
        let users = failures.iter().map(|failure| failure.start.user.clone());
        Self {
            culprit,
            users: users.collect(),
        }
    }

    /// Returns whether a session of this profile would probably fail, too.
    pub(super) fn concerns(&self, profile: Option<&SessionProfileId>) -> bool {
        match &self.culprit {
            Culprit::Profile(failing) => profile == Some(failing),
            Culprit::Unknown | Culprit::Server => true,
        }
    }
}

impl Failure {
    fn may_be_caused_by(&self, profile: Option<&SessionProfileId>) -> bool {
        self.sign == Sign::Ended && profile.is_some() && self.start.profile.as_ref() == profile
    }
}

/// Returns the profile whose program could explain the most of these failures.
fn main_profile<'a>(failures: &[&'a Failure]) -> Option<&'a SessionProfileId> {
    let profiles = failures
        .iter()
        .filter_map(|failure| failure.start.profile.as_ref());
    profiles
        .max_by_key(|profile| weigh(failures, |failure| failure.may_be_caused_by(Some(profile))))
}

/// Returns the profile whose program could explain all these failures, apart from a user who has given up.
fn sole_profile<'a>(failures: &[&'a Failure]) -> Option<&'a SessionProfileId> {
    let profile = main_profile(failures);
    profile.filter(|_| weigh(failures, |failure| !failure.may_be_caused_by(profile)) < PROOF / 2)
}

/// Returns the weight of the selected failures. One user never reaches [`PROOF`], also with many attempts: some close the
/// dialog of their client, or log out at once.
fn weigh(failures: &[&Failure], is_selected: impl Fn(&Failure) -> bool) -> u32 {
    let selected = failures.iter().filter(|failure| is_selected(failure));
    let weights = selected.map(|failure| match failure.sign {
        Sign::NeverCame => PROOF / 12,
        Sign::AskedAgain => PROOF / 3,
        // Unless it works with another server, the user's computer is the likely cause. A class may have many alike.
        Sign::NoPicture if failure.start.elsewhere != Elsewhere::Works => 0,
        Sign::NoPicture | Sign::Ended => PROOF / 2,
    });
    weights.sum()
}

/// The weight of failed starts that is no coincidence.
const PROOF: u32 = 12;
/// Time for users to try another server, for login checks to examine them, and for the sessions of others to last.
const EXPLAINED_WITHIN: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::{AttemptStage, Elsewhere, FailedStart, SessionProfileId, Username};

    use super::{Blame, Culprit, Failure, Sign};

    #[test]
    fn server_is_at_fault_only_if_users_and_profiles_explain_nothing() {
        let now = tokio::time::Instant::now().into_std() + Duration::from_secs(30);
        // Each word is a user. The start ended after seconds (`e`), with another request (`a`), had no picture (`p`),
        // or was cancelled (`c`).
        // Elsewhere, the user fails (`F`), works (`W`) or both (`B`). `K`: a known cause; `o`: 30 s old; `n`: with a
        // profile that has never worked here; `2`: with a second one that has.
        let failure = |word: &str| {
            let profile = if word.contains('n') {
                "new"
            } else if word.contains('2') {
                "second"
            } else {
                "first"
            };
            let findings = [
                ('F', Elsewhere::Fails),
                ('W', Elsewhere::Works),
                ('B', Elsewhere::Both),
            ];
            let finding = findings
                .into_iter()
                .find(|(letter, _)| word.contains(*letter));
            Failure {
                start: FailedStart {
                    user: Username::parse("alice").unwrap(),
                    profile: SessionProfileId::parse(profile).ok(),
                    time: 0,
                    lasted: None,
                    elsewhere: finding.map_or(Elsewhere::Unknown, |(_, finding)| finding),
                    has_known_cause: word.contains('K'),
                    stage: AttemptStage::Unspecified,
                    is_resume: false,
                },
                begun: now - Duration::from_secs(if word.contains('o') { 30 } else { 29 }),
                sign: match &word[..1] {
                    "c" => Sign::NeverCame,
                    "a" => Sign::AskedAgain,
                    "p" => Sign::NoPicture,
                    _ => Sign::Ended,
                },
            }
        };
        for (failures, expected) in [
            ("", "nobody"),
            ("a a", "nobody"),
            ("a a a", "unknown"),
            ("c c c c c c c c c c c", "nobody"),
            ("c c c c c c c c c c c c", "unknown"),
            ("po po po po po po po po pF pF pF pB", "nobody"),
            ("pW pW", "server"),
            ("eW", "nobody"),
            ("e a", "nobody"),
            ("e e", "unknown"),
            ("e eF", "nobody"),
            ("eW eK", "nobody"),
            ("aWK aWK aWK", "nobody"),
            ("eW e", "unknown"),
            ("eW eW", "server"),
            ("aW aW aW", "server"),
            ("eB eB", "unknown"),
            ("en en", "new"),
            ("en en a", "new"),
            ("en en e", "unknown"),
            ("an an an", "unknown"),
            ("enW en", "unknown"),
            ("enW enW", "server"),
            ("eo eo eo eo eo", "unknown"),
            ("eo eo eo ao ao", "unknown"),
            ("eo eo eo eo eo eo2 eo2 eo2 e2", "unknown"),
            ("eo eo eo eo eo2 eo2 eo2 eo2", "server"),
            ("ao ao ao ao ao", "unknown"),
            ("ao ao ao ao ao ao", "server"),
            ("eF eF eF eF eF", "nobody"),
            ("eF eF eF eF eF eF", "first"),
            ("eoF eoF eoF eoF eoF eoF2", "unknown"),
        ] {
            let all: Vec<Failure> = failures.split_whitespace().map(failure).collect();
            let blame = Blame::find(
                &Vec::from_iter(&all),
                |profile| profile.as_str() != "new",
                now,
            );
            let found = match blame.as_ref().map(|blame| &blame.culprit) {
                None => "nobody",
                Some(Culprit::Unknown) => "unknown",
                Some(Culprit::Server) => "server",
                Some(Culprit::Profile(profile)) => profile.as_str(),
            };
            assert_eq!(found, expected, "{failures}");
        }
    }
}

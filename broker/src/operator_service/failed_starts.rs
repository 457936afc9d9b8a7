//! Tells operators about failed starts that are the fault of a profile or of a user. Agents report those of servers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::{
    AttemptStage, Code, Elsewhere, FailedStart, NodeId, Problem, SessionProfileId, Step, StepResult,
};

use crate::farm::failed_starts;
use crate::farm::names::first_names;
use crate::farm::view::FarmView;

/// How a client logs in to a server, which decides what may have stopped it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServerLogin {
    /// X2Go Client sends the password that the user has typed for the broker.
    BrokerPassword,
    /// X2Go Client asks for a password.
    OwnPassword,
    Key,
    Browser,
}

/// How an attempt has fallen short of a desktop.
#[derive(Debug)]
pub(super) struct Shortfall {
    pub(super) symptom: String,
    pub(super) stage: AttemptStage,
    /// What the attempts of this user and of others suggest; may be empty.
    pub(super) hint: &'static str,
}

impl Shortfall {
    pub(super) fn new(symptom: &str, stage: AttemptStage) -> Self {
        Self {
            symptom: format!("{symptom}{}", stage.remark()),
            stage,
            hint: "",
        }
    }

    pub(super) fn of_failed_start(view: &FarmView, start: &FailedStart) -> Self {
        let is_failing =
            |profile: &&SessionProfileId| find_failing_profiles(view).contains_key(profile);
        let (cause, hint) = match (start.profile.as_ref().filter(is_failing), start.elsewhere) {
            _ if start.has_known_cause => (", while another check failed".to_owned(), ""),
            (Some(profile), _) => (
                format!(", like other users' sessions of {profile}"),
                "check the command of that profile; ",
            ),
            (None, Elsewhere::Fails) => (
                ", and other servers failed, too".to_owned(),
                "suspect the user's own computer, account or startup files; ",
            ),
            (None, Elsewhere::Works | Elsewhere::Both) => {
                (", but another server worked".to_owned(), "")
            }
            (None, Elsewhere::Unknown) => (String::new(), ""),
        };
        let symptom = format!(
            "in the user's last attempt here, {}{cause}",
            start.symptom()
        );
        Self {
            hint,
            ..Self::new(&symptom, start.stage)
        }
    }

    /// Returns the result of [`Step::Start`]. Its remedy lists what lies before the next stage.
    pub(super) fn into_step(self, server: &NodeId, login: ServerLogin) -> StepResult {
        let is_before_login = self.stage < AttemptStage::LoggedIn;
        let credentials = match login {
            _ if !is_before_login => "",
            ServerLogin::BrokerPassword => {
                "the password there (usebrokerpass needs the broker's, with ASCII characters only), "
            }
            ServerLogin::OwnPassword => "the password there (X2Go Client needs ASCII characters), ",
            ServerLogin::Key | ServerLogin::Browser => "",
        };
        let (innocent, log) = match self.stage {
            AttemptStage::Connected => ("logged out", "the user's ~/.xsession-x2go-*-errors"),
            _ => (
                "cancelled",
                "journalctl -t sshd -t sshd-session --since -1h",
            ),
        };
        let hint = self.hint;
        let suspects = self.stage.suspects();
        StepResult {
            remedy: format!(
                "{hint}the user may have {innocent}; otherwise look at {credentials}{suspects}; on {server}, see: {log}"
            ),
            ..Step::Start.warning(Code::StartFailed, self.symptom)
        }
    }
}

/// Returns a warning for each profile whose sessions end at once, wherever and for whomever they start.
pub(super) fn of_profiles(view: &FarmView) -> Vec<Problem> {
    let problem = |(profile, users): (&SessionProfileId, BTreeSet<&str>)| {
        let users = first_names(users.into_iter());
        let text = format!("its sessions end within seconds on several servers, for {users}");
        Problem {
            section: Some(profile.to_string()),
            ..Problem::new(Code::ProfileFails, text)
        }
    };
    find_failing_profiles(view)
        .into_iter()
        .map(problem)
        .collect()
}

/// Returns the profiles that fail for several users and on several servers, and have lately worked for nobody.
fn find_failing_profiles(view: &FarmView) -> BTreeMap<&SessionProfileId, BTreeSet<&str>> {
    let mut failed = BTreeMap::<&SessionProfileId, Vec<(&NodeId, &FailedStart)>>::new();
    for (server, start) in failed_starts::all(view) {
        if let Some(profile) = &start.profile
            && start.lasted.is_some()
            && start.elsewhere == Elsewhere::Fails
            && !start.has_known_cause
        {
            failed
                .entry(profile)
                .or_default()
                .push((&server.node, start));
        }
    }
    let failing = failed.into_iter().filter_map(|(profile, starts)| {
        let users: BTreeSet<&str> = starts
            .iter()
            .map(|(_, start)| start.user.as_str())
            .collect();
        let last = starts.iter().map(|(_, start)| start.time).max()?;
        let servers: BTreeSet<&NodeId> = starts.iter().map(|(node, _)| *node).collect();
        let earliest = last.saturating_sub(runtime::milliseconds(STILL_WORKS));
        let mut worked = view
            .nodes()
            .filter_map(|server| server.starts.working.get(profile));
        (users.len() > 1 && servers.len() > 1 && worked.all(|time| *time < earliest))
            .then_some((profile, users))
    });
    failing.collect()
}

/// If a profile has worked this long before a failure, the user is the more likely cause.
const STILL_WORKS: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use proto::{Elsewhere, FailedStart, SessionProfileId};
    use tokio::time::Instant;

    use super::{Shortfall, of_profiles};
    use crate::farm::view::testing::{failed_start, node, server_with_starts, view_with};

    #[test]
    fn profile_is_blamed_if_it_fails_for_several_users_and_works_for_none() {
        for (users, worked_at, is_of_profile) in [
            (&["alice"][..], None, false),
            (&["alice", "bob"], None, true),
            (&["alice", "bob"], Some(399_999), true),
            (&["alice", "bob"], Some(400_000), false),
        ] {
            let failed = users.iter().map(|name| FailedStart {
                elsewhere: Elsewhere::Fails,
                ..failed_start(name, "tool")
            });
            let mut servers =
                ["s1", "s2"].map(|name| server_with_starts(name, failed.clone().collect(), vec![]));
            let working = worked_at.map(|time| (SessionProfileId::parse("tool").unwrap(), time));
            servers[1]
                .snapshot
                .starts
                .as_mut()
                .unwrap()
                .working
                .extend(working);
            let view = view_with(servers.into(), Instant::now());
            assert_eq!(
                of_profiles(&view).len(),
                usize::from(is_of_profile),
                "{users:?} {worked_at:?}"
            );
            let s1 = view.node(&node("s1")).unwrap();
            let remedy = Shortfall::of_failed_start(&view, &s1.starts.failed[0]).hint;
            let expected = if is_of_profile {
                "the command"
            } else {
                "startup files"
            };
            assert!(remedy.contains(expected), "{remedy}");
        }
    }
}

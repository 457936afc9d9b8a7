//! Tells operators about failed starts that are the fault of a profile or of a user. Agents report those of servers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::{
    Code, Elsewhere, FailedStart, NodeId, Problem, SessionProfileId, Step, StepResult, Username,
};

use crate::farm::failed_starts;
use crate::farm::names::first_names;
use crate::farm::view::{FarmView, NodeView};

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

impl ServerLogin {
    /// Lists what no member can check.
    pub(super) fn advice(self, server: &NodeId) -> String {
        let credentials = match self {
            Self::BrokerPassword => {
                "the password there (usebrokerpass needs the broker's, with ASCII characters only), "
            }
            Self::OwnPassword => "the password there (X2Go Client needs ASCII characters), ",
            Self::Key | Self::Browser => "",
        };
        let source = if self == Self::Browser {
            "broker"
        } else {
            "client"
        };
        format!(
            "the user may have cancelled; not checked from here: {credentials}sshd's other settings, PAM's rules, \
             login files, x2goserver's installation, and the network from the {source}; on {server}, see: journalctl -t sshd -t sshd-session --since -1h"
        )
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

/// Returns the result of [`Step::Start`] if the last start of a user on a server has failed.
pub(crate) fn of_user(
    view: &FarmView,
    server: &NodeView,
    user: &Username,
    login: ServerLogin,
) -> Option<StepResult> {
    let start = server
        .starts
        .failed
        .iter()
        .find(|start| start.user == *user)?;
    let what = match start.lasted {
        None => "the user's last login here started no session".to_owned(),
        Some(seconds) => format!("the user's last session here ended after {seconds} s"),
    };
    let is_failing =
        |profile: &&SessionProfileId| find_failing_profiles(view).contains_key(profile);
    let (cause, remedy) = match (start.profile.as_ref().filter(is_failing), start.elsewhere) {
        _ if start.has_known_cause => (", while another check failed".to_owned(), ""),
        (Some(profile), _) => (
            format!(", like other users' sessions of {profile}"),
            "check the command of that profile",
        ),
        (None, Elsewhere::Fails) => (
            ", and other servers failed, too".to_owned(),
            "check the user's startup files, such as ~/.bashrc and ~/.profile, and ~/.xsession-x2go-*-errors",
        ),
        (None, Elsewhere::Works | Elsewhere::Both) => {
            (", but another server worked".to_owned(), "")
        }
        (None, Elsewhere::Unknown) => (String::new(), ""),
    };
    let advice = match start.lasted {
        None => login.advice(&server.node),
        Some(_) => format!(
            "the user may have logged out; not checked from here: the program, login files, and x2goserver's installation; on {}, \
             see the user's ~/.xsession-x2go-*-errors",
            server.node
        ),
    };
    Some(StepResult {
        remedy: if remedy.is_empty() {
            advice
        } else {
            format!("{remedy}; {advice}")
        },
        ..Step::Start.warning(Code::StartFailed, what + &cause)
    })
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

    use super::{ServerLogin, of_profiles, of_user};
    use crate::farm::view::testing::{failed_start, node, server_with_starts, user, view_with};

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
            let remedy = of_user(&view, s1, &user("alice"), ServerLogin::Key)
                .unwrap()
                .remedy;
            let expected = if is_of_profile {
                "the command"
            } else {
                "startup files"
            };
            assert!(remedy.contains(expected), "{remedy}");
            assert_eq!(of_user(&view, s1, &user("carol"), ServerLogin::Key), None);
        }
    }
}

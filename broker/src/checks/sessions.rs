//! Sessions that the broker should have prevented: second desktops, and more than a limit allows. Also the users
//! who wait instead.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::{Code, NodeId, Problem, Session, Username};
use tokio::time::Instant;

use crate::farm::names::first_names;
use crate::farm::view::{FarmView, NodeView};
use crate::live_config::Settings;
use crate::profiles::SessionProfiles;

/// Returns a warning for each server with second desktops or waiting users, and for each exceeded limit. `now` is since 1970.
pub fn unwanted(settings: &Settings, view: &FarmView, now: Duration) -> Vec<Problem> {
    let Some(backend) = settings.backend("inifile") else {
        return Vec::new();
    };
    let max_of_user = backend.accounts.max_sessions.unwrap_or(u32::MAX);
    let mut over_limit = Vec::new();
    let mut second = BTreeMap::<&NodeId, Vec<String>>::new();
    for user in view.users() {
        let desktops: Vec<_> = view.desktops_of(user, now).collect();
        if let Some([first, node]) = two_servers(&backend.profiles, view, &desktops) {
            let line = format!("{user} (the first is on {first})");
            second.entry(node).or_default().push(line);
        }
        if desktops.len() > max_of_user as usize {
            over_limit.push(user.as_str());
        }
    }
    let mut problems = full_profiles(&backend.profiles, view);
    if !over_limit.is_empty() {
        let users = first_names(over_limit.into_iter());
        let text = format!("the limit of {max_of_user} is exceeded by {users}");
        problems.push(exceeded("max-sessions-per-user", text));
    }
    problems.extend(second.into_iter().map(|(node, users)| {
        let users = first_names(users.iter().map(String::as_str));
        Problem::new(
            Code::SecondDesktop,
            format!("users have a second desktop here: {users}"),
        )
        .on_host(node.as_str())
    }));
    let patience = backend.accounts.other_server_after;
    problems.extend(view.nodes().filter_map(|it| waiting(view, it, patience)));
    problems
}

fn waiting(view: &FarmView, server: &NodeView, patience: Duration) -> Option<Problem> {
    let users = view.waiting_users(server, patience, Instant::now());
    let users = Vec::from_iter(users.map(Username::as_str));
    (!users.is_empty()).then(|| {
        let node = &server.node;
        let users = first_names(users.into_iter());
        let remedy = format!(
            "repair this server, or give them new desktops elsewhere with: x2gobrokerctl stop-waiting {node}"
        );
        let text = format!("users wait for their desktops here: {users}");
        Problem::new(Code::UsersWait, text)
            .with_remedy(remedy)
            .on_host(node.as_str())
    })
}

fn full_profiles(profiles: &SessionProfiles, view: &FarmView) -> Vec<Problem> {
    let full = profiles.iter().filter_map(|profile| {
        let max = profile.max_sessions?;
        let n = view.n_sessions_of(&profile.id, Instant::now());
        (n > max).then(|| Problem {
            section: Some(profile.id.to_string()),
            ..exceeded(
                "broker-max-sessions",
                format!("the limit of {max} is exceeded by {}", n - max),
            )
        })
    });
    full.collect()
}

fn exceeded(key: &str, text: String) -> Problem {
    Problem {
        key: Some(key.to_owned()),
        ..Problem::new(Code::LimitExceeded, text)
    }
}

/// Finds a desktop that was started although its profile had an older one on another server. Returns the servers of
/// both, the older one first.
fn two_servers<'a>(
    profiles: &SessionProfiles,
    view: &FarmView,
    desktops: &[(&'a NodeId, &Session)],
) -> Option<[&'a NodeId; 2]> {
    desktops.iter().find_map(|(node, second)| {
        let profile = profiles.get(second.profile.as_ref()?.as_str())?;
        let (first_node, _) = desktops.iter().find(|(other, first)| {
            // A desktop and several applications may run on different servers.
            let are_desktops = !first.is_rootless() && !second.is_rootless();
            other != node
                && (are_desktops || first.program() == second.program())
                && first.started() <= second.started()
                && view.servers_of(profile).position(other).is_some()
        })?;
        Some([*first_node, *node])
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use gossip::Members;
    use proto::{Session, SessionProfileId};
    use tokio::time::Instant;

    use super::two_servers;
    use crate::farm::view::testing::{member, session, user, view_after};
    use crate::profiles::SessionProfiles;

    #[test]
    fn desktop_is_a_second_one_if_its_profile_could_have_resumed_the_older_one() {
        let text = "[farm]\nhost=s1,s2\n[cad]\nhost=s2\n";
        let (profiles, _) = SessionProfiles::parse("profiles", text).unwrap();
        let started = |at: u64, profile: &str| Session {
            profile: SessionProfileId::parse(profile).ok(),
            ..session("alice", &format!("alice-50-{at}_stDMATE_dp24"))
        };
        for (of_older, of_newer, expected) in [
            ("farm", "farm", Some("s2")),
            ("", "farm", Some("s2")),
            ("farm", "cad", None),
            ("farm", "", None),
        ] {
            let members = Members::from_iter(["s1", "s2"].map(|name| member(name, true)));
            let sessions = vec![
                ("s1", vec![started(1_795_000_000, of_older)]),
                ("s2", vec![started(1_795_000_001, of_newer)]),
            ];
            let (view, alice) = (
                view_after(&[members], sessions, Instant::now()),
                user("alice"),
            );
            let desktops: Vec<_> = view.desktops_of(&alice, Duration::ZERO).collect();
            let found = two_servers(&profiles, &view, &desktops);
            let host = found.map(|[_, second]| second.as_str());
            assert_eq!(host, expected, "{of_older}, {of_newer}");
        }
    }
}

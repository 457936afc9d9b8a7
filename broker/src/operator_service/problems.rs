//! What is wrong with the X2Go servers: what their agents report, and what this replica sees of them.

use std::time::Duration;

use gossip::{Member, Members};
use pki::Role;
use proto::{Code, NodeId, Problem, Readiness};
use runtime::{Clock, OLDEST_MEMBER, is_too_old};
use tokio::time::Instant;

use super::failed_starts;
use super::report::{Moment, list};
use crate::farm::names::first_names;
use crate::farm::view::{FarmView, NodeView};

/// Returns the problems of servers and profiles that a view shows. `replica` is this one.
pub fn problems_in(
    view: &FarmView,
    replica: &NodeId,
    members: &Members,
    clock: &Clock,
) -> Vec<Problem> {
    let now = Moment {
        instant: Instant::now(),
        unix: clock.since_epoch().as_secs(),
    };
    let mut problems = of_servers(replica, view, members, now);
    let live = members.iter().filter(|member| member.live);
    problems.extend(live.filter_map(|member| too_old(member)));
    let of_profiles = failed_starts::of_profiles(view).into_iter();
    problems.extend(of_profiles.map(|problem| problem.on_host(replica.as_str())));
    problems
}

fn of_servers(replica: &NodeId, view: &FarmView, members: &Members, now: Moment) -> Vec<Problem> {
    let mut problems = Vec::new();
    for server in view.nodes() {
        if server.reachability.is_live() {
            problems.extend_from_slice(&server.problems);
        }
        let node = &server.node;
        let seen = match broken_link(replica, server, now) {
            Some((problem, since)) => lasting(problem, since, RECONNECT, now),
            None => seen(view, server, now),
        };
        let found = [
            seen,
            slow(replica, server, now),
            refused_proofs(server, now),
            duplicate(members, node),
        ]
        .into_iter();
        problems.extend(
            found
                .flatten()
                .map(|problem| problem.on_host(node.as_str())),
        );
    }
    problems
}

/// Returns a problem and its start if another replica reaches a server, and only the network keeps this one from it.
fn broken_link(replica: &NodeId, server: &NodeView, now: Moment) -> Option<(Problem, Instant)> {
    let broken = server.reachability.broken_link()?;
    let is_outdated = now.instant.saturating_duration_since(broken.confirmed_at) >= RECONNECT;
    let unreachable = server.reachability.unreachable();
    let has_other_cause =
        unreachable.is_some_and(|failure| !failure.why.code.may_be_network_fault());
    if is_outdated || has_other_cause {
        return None;
    }
    let port = server.address.port();
    let text = "broken, although other brokers reach this server";
    let remedy = format!("check the routes and firewalls between them, for port {port}");
    let problem = Problem {
        // Each replica has its own link.
        key: Some(format!("link from {replica}")),
        ..Problem::new(Code::LinkBroken, text).with_remedy(remedy)
    };
    Some((problem, broken.since))
}

/// Returns what this replica sees of a server.
fn seen(view: &FarmView, server: &NodeView, now: Moment) -> Option<Problem> {
    let since = view.unchanged_since(server)?;
    let readiness = &server.state.readiness;
    if server.is_leaving() && server.was_drained {
        return None;
    }
    if server.is_stopped() {
        let remedy = format!("on {}, run: systemctl start x2gobroker-agentd", server.node);
        let stopped = Problem::new(Code::ServerStopped, "the agent of this server was stopped");
        return lasting(stopped.with_remedy(remedy), since, UPDATE, now);
    }
    // Gossip was silent for a while before the server counts as down.
    let patience = if server.reachability.is_live() {
        RESTART
    } else {
        Duration::ZERO
    };
    if let Some(unreachable) = server.reachability.unreachable() {
        return lasting(unreachable.why.clone(), unreachable.since, patience, now);
    }
    if !server.reachability.is_live() {
        let down = Problem::new(Code::ServerDown, "this server went down without notice");
        return lasting(down, since, patience, now);
    }
    let names_cause = |it: &Problem| matches!(it.code, Code::SessionsUnreadable | Code::NoRoom);
    if let Readiness::NotReady { reason } = readiness
        && !server.problems.iter().any(names_cause)
    {
        let not_ready = Problem::new(Code::ServerNotReady, format!("not ready: {reason}"));
        let remedy = "see: journalctl -eu x2gobroker-agentd";
        return lasting(not_ready.with_remedy(remedy), since, START, now);
    }
    None
}

/// Returns a problem if it has lasted for `patience`.
fn lasting(problem: Problem, since: Instant, patience: Duration, now: Moment) -> Option<Problem> {
    let lasts = now.instant.saturating_duration_since(since);
    if lasts < patience {
        return None;
    }
    Some(Problem {
        since: now.unix.saturating_sub(lasts.as_secs()),
        ..problem
    })
}

/// Returns a problem if the agent is connected, but keeps missing the deadline for logins.
fn slow(replica: &NodeId, server: &NodeView, now: Moment) -> Option<Problem> {
    let time = &server.response_time;
    let since = time
        .slow_since(now.instant)
        .filter(|_| server.reachability.is_streaming())?;
    let text = format!(
        "its agent keeps missing the deadline of {} ms, with a round trip of {} ms",
        time.deadline().as_millis(),
        time.round_trip().as_millis()
    );
    let problem = Problem {
        key: Some(format!("link from {replica}")),
        ..Problem::new(Code::ServerSlow, text)
    };
    lasting(problem, since, Duration::ZERO, now)
}

/// Returns a problem if the agent has lately refused to act for users. They are told only that there is no server.
fn refused_proofs(server: &NodeView, now: Moment) -> Option<Problem> {
    let refused = server.refused_users.without_proof();
    let recent = refused.filter(|(_, at)| now.instant < *at + RECENT);
    let users: Vec<&str> = recent.map(|(user, _)| user.as_str()).collect();
    (!users.is_empty()).then(|| {
        let users = first_names(users.into_iter());
        let text = format!("its agent does not accept the logins of {users}");
        Problem::new(Code::ProofRefused, text)
    })
}

fn too_old(member: &Member) -> Option<Problem> {
    let role = member.role;
    let version = &member.advert.software;
    is_too_old(version).then(|| {
        let version = runtime::printable(version);
        let text = format!(
            "its {role} has version {version}, but this farm needs {OLDEST_MEMBER} or later"
        );
        Problem::new(Code::VersionTooOld, text).on_host(member.node.as_str())
    })
}

/// Returns a problem if several hosts use the name of a server.
fn duplicate(members: &Members, server: &NodeId) -> Option<Problem> {
    let hosts = members.hosts(Role::Agent, server);
    if hosts.is_empty() {
        return None;
    }
    let text = format!("several hosts use this name: {}", list(hosts));
    Some(Problem::new(Code::DuplicateName, text))
}

/// How long a failed login shows a problem. Without another login, nothing would show its end.
const RECENT: Duration = Duration::from_secs(60);
/// Replicas connect to an agent within this time of each other.
const RECONNECT: Duration = Duration::from_secs(10);
/// An agent that is restarted is back sooner.
const RESTART: Duration = Duration::from_secs(30);
/// An agent that has started reads its sessions in this time, and a system that starts allows logins.
const START: Duration = Duration::from_secs(20);
/// A server that an operator updates or reboots is back sooner.
const UPDATE: Duration = Duration::from_secs(120);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use gossip::Members;
    use proto::{Code, NodeState, Problem, Readiness};
    use tokio::time::Instant;

    use super::{NodeView, START, of_servers, seen};
    use crate::farm::view::testing::{member, node, state, view_of};
    use crate::operator_service::report::Moment;

    #[test]
    fn member_before_the_previous_release_is_named() {
        let with = |version: &str| {
            let mut member = gossip::Member::clone(&member("s1", true));
            version.clone_into(&mut member.advert.software);
            super::too_old(&member).map(|problem| problem.code)
        };
        assert_eq!(with("0.5.0+46f98cf0"), Some(Code::VersionTooOld));
        assert_eq!(with(runtime::OLDEST_MEMBER), None);
    }

    #[test]
    fn servers_are_reported_only_while_they_need_an_operator() {
        let is_live = |name: &str| !matches!(name, "s2" | "s3");
        let gossip = [true, false].map(|is_first| {
            let names = ["s1", "s2", "s3", "s4"].into_iter();
            Members::from_iter(names.map(|name| member(name, is_first || is_live(name))))
        });
        let with = |readiness| NodeState {
            readiness,
            ..state(1, 1, 0)
        };
        let starting = Readiness::NotReady {
            reason: "starting".to_owned(),
        };
        let reports = vec![
            ("s1", state(1, 1, 0), vec![]),
            ("s2", with(Readiness::Leaving), vec![]),
            ("s3", state(1, 1, 0), vec![]),
            ("s4", with(starting), vec![]),
        ];
        let begun = Instant::now();
        let view = view_of(&gossip, reports, begun);
        for (seconds, expected) in [
            (5, &["s3 server-down"][..]),
            (60, &["s3 server-down", "s4 server-not-ready"]),
            (
                300,
                &["s2 server-stopped", "s3 server-down", "s4 server-not-ready"],
            ),
        ] {
            let now = Moment {
                instant: begun + Duration::from_secs(seconds),
                unix: 1_000_000,
            };
            let found = of_servers(&node("b1"), &view, &gossip[1], now);
            let place = |problem: &Problem| format!("{} {}", problem.host, problem.code);
            let found: Vec<String> = found.iter().map(place).collect();
            assert_eq!(found, expected, "after {seconds} s");
        }
    }

    #[test]
    fn unrelated_error_does_not_hide_why_a_server_is_not_ready() {
        let reason = "/etc/nologin exists".to_owned();
        let not_ready = NodeState {
            readiness: Readiness::NotReady { reason },
            ..state(1, 1, 0)
        };
        let gossip = [Members::from_iter([member("s1", true)])];
        let begun = Instant::now();
        let view = view_of(&gossip, vec![("s1", not_ready, vec![])], begun);
        let now = Moment {
            instant: begun + START,
            unix: 1_000_000,
        };
        let beside = |code| {
            let mut server = NodeView::clone(view.node(&node("s1")).unwrap());
            let error = Problem::new(code, "broken");
            assert!(error.is_error());
            server.problems = [error].into();
            seen(&view, &server, now).map(|problem| problem.code)
        };
        assert_eq!(beside(Code::DuplicateName), Some(Code::ServerNotReady));
        assert_eq!(beside(Code::SessionsUnreadable), None);
    }
}

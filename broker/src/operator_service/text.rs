//! States, times and problems in the words that operators read.

use std::collections::{BTreeMap, BTreeSet};

use pki::CaOutage;
use proto::operator::{PlannedDrain, ProfileCapacity, Replica, Server, Session};
use proto::policy::Limits;
use proto::{Code, DrainOrder, NodeState, Problem, Readiness, Subject};
use times::local_time;

use crate::farm::names::first_names;

/// Returns why a server is in its state, and what happens at the deadline of a drain or at a shutdown: the text after the
/// state, such as ` "new disks", suspends in 2 hours (2026-12-28 18:00 UTC)`.
pub fn details(server: &Server, now: u64) -> String {
    // A time that is not set is 0.
    let times = [
        (action(&server.at_deadline), server.deadline),
        ("ends", server.until),
        ("shuts down", server.shutdown),
    ];
    let times = times.map(|(what, at)| {
        let left = span(at.checked_sub(now)?);
        Some(format!(", {what} in {left} ({})", local_time(at)))
    });
    let ahead = server.planned.as_ref().filter(|plan| plan.from > now);
    let plan = ahead.map(|it| format!(", drain planned {}", plan(it)));
    quoted(&server.reason) + &String::from_iter(times.into_iter().chain([plan]).flatten())
}

/// Returns a text such as `from 2027-01-19 08:00 UTC until 2027-01-19 12:00 UTC "new disks"`.
pub fn plan(plan: &PlannedDrain) -> String {
    let mut text = format!("from {}", local_time(plan.from));
    if plan.until > 0 {
        text += &format!(" until {}", local_time(plan.until));
    }
    text += &quoted(&plan.reason);
    if plan.deadline > 0 {
        text += &format!(
            ", {} at {}",
            action(&plan.at_deadline),
            local_time(plan.deadline)
        );
    }
    text
}

/// Says so if an agent of version 0.6.0 has taken a drain without its end.
pub fn ignored_end(order: &DrainOrder, state: &NodeState) -> Option<&'static str> {
    let (DrainOrder::Start(wanted), Readiness::Draining(taken)) = (order, &state.readiness) else {
        return None;
    };
    (state.planned.is_none() && taken.until != wanted.until)
        .then_some("its agent is too old for an end after a deadline, so it stays drained until an operator ends that")
}

/// Returns the limits that apply to a session, if it has any.
pub fn limits(session: &Session) -> Option<String> {
    let limits = Limits {
        idle_seconds: session.idle_limit,
        suspended_seconds: session.suspended_limit,
    };
    (!limits.is_empty()).then(|| limits.to_string())
}

fn action(at_deadline: &str) -> &'static str {
    match at_deadline {
        "suspend" => "suspends",
        "terminate" => "terminates",
        _ => "ends",
    }
}

fn quoted(reason: &str) -> String {
    match reason {
        "" => String::new(),
        reason => format!(" \"{reason}\""),
    }
}

/// Returns what a session of a profile needs, such as `1.5 GB, 0.20 cores`.
pub fn session_need(profile: &ProfileCapacity) -> String {
    let memory_gb = f64::from(profile.memory_mb) / 1000.0;
    let cores = f64::from(profile.millicores) / 1000.0;
    let remark = if profile.is_measured {
        ""
    } else {
        " (a guess)"
    };
    format!("{memory_gb:.1} GB, {cores:.2} cores{remark}")
}

/// Returns the time since `then`; `-` if that is unknown.
pub fn ago(then: u64, now: u64) -> String {
    match then {
        0 => "-".to_owned(),
        then => span(now.saturating_sub(then)),
    }
}

/// Returns the days until a certificate expires; `-` if its end is unknown.
pub fn remaining(end: u64, now: u64) -> String {
    if end == 0 {
        return "-".to_owned();
    }
    match end.checked_sub(now) {
        Some(seconds) => format!("{} d", seconds / DAY),
        None => "expired".to_owned(),
    }
}

/// Leaves one problem for each replica that does not run. Each member that has tried to reach it reports another.
pub fn without_consequences(mut problems: Vec<Problem>, replicas: &[Replica]) -> Vec<Problem> {
    for Replica { node, address, .. } in replicas {
        // The most helpful one first.
        let daemon = Some(Subject::Unit("x2gobroker-daemon.service".to_owned()));
        let rank = |problem: &Problem| match problem.code {
            _ if problem.host != *node => None,
            Code::ServiceDown if problem.subject == daemon => Some(0),
            Code::ReplicaDown => Some(1),
            Code::ReplicaSilent => Some(2),
            _ => None,
        };
        let Some(best) = problems.iter().filter_map(rank).min() else {
            continue;
        };
        let is_about_seed = |problem: &Problem| match &problem.subject {
            Some(Subject::Seed(seed)) => seed == address || has_host_name(seed, node),
            Some(Subject::Unit(_)) | None => false,
        };
        problems.retain(|problem| {
            rank(problem).is_none_or(|rank| rank == best) && !is_about_seed(problem)
        });
    }
    problems
}

/// Returns whether `HOST:PORT` names this host, with or without its domain.
fn has_host_name(seed: &str, name: &str) -> bool {
    seed.strip_prefix(name)
        .is_some_and(|rest| rest.starts_with([':', '.']))
}

/// Returns each problem with the names of all hosts that have it, errors first. A problem counts as an error if it
/// is one on any of its hosts.
pub fn by_hosts<'a>(problems: impl IntoIterator<Item = &'a Problem>) -> Vec<(String, &'a Problem)> {
    let mut groups = BTreeMap::new();
    for problem in problems {
        // An outage of the CA is one problem, although each host has its own date. The first one is shown.
        let key = CaOutage::facts_in(problem)
            .map(|(address, _deadline)| address)
            .ok_or((problem.place_on_host(), &problem.text, &problem.remedy));
        let (worst, hosts) = groups.entry(key).or_insert((problem, BTreeSet::new()));
        if (CaOutage::facts_in(problem), problem.severity)
            < (CaOutage::facts_in(worst), worst.severity)
        {
            *worst = problem;
        }
        hosts.insert(problem.host.as_str());
    }
    let mut listed: Vec<(String, &Problem)> = groups
        .into_values()
        .map(|(problem, hosts)| (first_names(hosts.into_iter()), problem))
        .collect();
    listed.sort_by_cached_key(|(hosts, problem)| {
        (problem.severity, hosts.clone(), problem.to_string())
    });
    listed
}

/// Like [`by_hosts`], with a line for each host.
pub fn each_host(problems: &[Problem]) -> Vec<(String, &Problem)> {
    let mut listed = Vec::from_iter(
        problems
            .iter()
            .map(|problem| (problem.host.clone(), problem)),
    );
    listed.sort_by_key(|(_, problem)| (problem.severity, problem.place()));
    listed.dedup_by(|(_, a), (_, b)| a.is_same(b) && a.text == b.text);
    listed
}

/// Returns a text such as `browser from 192.0.2.7`.
pub fn client(session: &Session) -> String {
    match (session.client.as_str(), session.address.as_str()) {
        ("", "") => "-".to_owned(),
        (text, "") | ("", text) => text.to_owned(),
        (kind, address) => format!("{kind} from {address}"),
    }
}

/// Returns whether each word of a search is a part of something that lists show of a session, in any case.
pub fn is_found_by(session: &Session, search: &str) -> bool {
    let Session {
        user,
        node,
        state,
        profile,
        client,
        address,
        ..
    } = session;
    search
        .split_whitespace()
        .map(str::to_lowercase)
        .all(|word| {
            [user, node, state, profile, client, address]
                .iter()
                .any(|text| text.to_lowercase().contains(&word))
        })
}

/// Returns what to do about a session that hangs.
pub fn hang(session: &Session) -> Option<String> {
    let Session { user, node, .. } = session;
    session.hangs.then(|| {
        format!("The desktop of {user} on {node} does not answer. If that lasts, end the session.")
    })
}

/// Returns the memory and the CPU share that the user of a session takes.
pub fn user_load(session: &Session) -> [String; 2] {
    let memory = session.memory_mb.map(|megabytes| match megabytes {
        ..10_000 => format!("{megabytes} MB"),
        _ => format!("{} GB", megabytes / 1000),
    });
    let cpu = session.cpu_percent.map(|percent| format!("{percent} %"));
    [memory, cpu].map(|value| value.unwrap_or_else(|| "-".to_owned()))
}

/// Returns a number of seconds in its largest unit.
pub(crate) fn span(seconds: u64) -> String {
    let (count, unit) = match seconds {
        1 => (1, "second"),
        seconds if seconds < 2 * MINUTE => (seconds, "seconds"),
        seconds if seconds < 2 * HOUR => (seconds / MINUTE, "minutes"),
        seconds if seconds < 2 * DAY => (seconds / HOUR, "hours"),
        seconds => (seconds / DAY, "days"),
    };
    format!("{count} {unit}")
}

pub const OLD_AGENT: &str = "the agent is too old for this; update x2gobroker-agent there";
pub const MINUTE: u64 = 60;
pub const HOUR: u64 = 60 * MINUTE;
pub const DAY: u64 = 24 * HOUR;

#[cfg(test)]
mod tests {
    use proto::{Code, Problem, Subject};

    use super::{Replica, by_hosts, without_consequences};

    #[test]
    fn problem_of_many_hosts_is_listed_once() {
        let everywhere = Problem::new(Code::SettingUnknown, "the key is unknown");
        let mut problems: Vec<Problem> = (1..=7)
            .map(|number| everywhere.clone().on_host(&format!("s{number}")))
            .collect();
        // As another replica reports it.
        problems.push(everywhere.on_host("s3"));
        problems.push(Problem::new(Code::ServerDown, "it is down").on_host("s9"));
        let lines: Vec<String> = by_hosts(&problems)
            .into_iter()
            .map(|(hosts, problem)| format!("{hosts}: {problem}"))
            .collect();
        let expected = [
            "s9: it is down",
            "s1, s2, s3, s4, s5 and 2 more: the key is unknown",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn stopped_replica_is_one_problem() {
        let replica = Replica {
            node: "b2".to_owned(),
            address: "10.0.0.2:7465".to_owned(),
            ..Replica::default()
        };
        let of_seed = |seed: &str, host| {
            Problem::new(Code::PortClosed, "no connection")
                .about(Subject::Seed(seed.to_owned()))
                .on_host(host)
        };
        let of_other_seed = of_seed("b20:7465", "s1");
        let down = Problem::new(Code::ReplicaDown, "this broker is down").on_host("b2");
        let mut problems = vec![
            of_other_seed.clone(),
            of_seed("b2:7465", "s1"),
            of_seed("b2.example:7465", "s2"),
            of_seed("10.0.0.2:7465", "b1"),
            Problem::new(Code::ReplicaSilent, "no answer").on_host("b2"),
            down.clone(),
        ];
        let replicas = [replica];
        let left = without_consequences(problems.clone(), &replicas);
        assert_eq!(left, [of_other_seed, down]);
        // A replica that runs is not the cause.
        problems.truncate(4);
        assert_eq!(without_consequences(problems.clone(), &replicas), problems);
    }
}

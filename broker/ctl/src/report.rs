//! The farm as text for operators.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use broker::farm::names::first_names;
use broker::operator_service::summary;
use broker::operator_service::text::{
    ago, client, details, hang, is_found_by, limits, remaining, session_need, user_load,
};
use broker::operator_service::{ServerState, live_state, planned_drain};
use clap::{Args, ValueEnum};
use proto::NodeState;
use proto::operator::{ProfileCapacity, Server, Session, SessionsRequest};

use crate::farm::{FarmStatus, ReplicaStatus};
use crate::output::table;
use crate::when;

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct SessionsOptions {
    /// List only this user's sessions.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,

    /// List only the sessions on this X2Go server, given by name or address.
    #[arg(long, value_name = "SERVER")]
    server: Option<String>,

    /// List only sessions that have been suspended for at least this long, for example 30m, 2h or
    /// 1d.
    #[arg(long, value_name = "DURATION", value_parser = when::duration)]
    idle: Option<Duration>,

    /// List only sessions that have each of these words in their user, server, state, profile, kind of
    /// client or address.
    #[arg(long, value_name = "WORDS")]
    search: Option<String>,

    /// List the sessions of the users who take most of this first [default: by server and user].
    #[arg(long, value_name = "RESOURCE", value_enum)]
    sort: Option<Resource>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Resource {
    Memory,
    Cpu,
}

impl SessionsOptions {
    pub(crate) fn suspended_for(idle: Duration) -> Self {
        Self {
            idle: Some(idle),
            ..Self::default()
        }
    }

    pub(crate) fn request(&self) -> SessionsRequest {
        SessionsRequest {
            user: self.user.clone().unwrap_or_default(),
            server: self.server.clone().unwrap_or_default(),
            id: String::new(),
            with_load: true,
        }
    }

    /// Applies `--idle`, `--search` and `--sort`, which replicas do not know.
    pub(crate) fn select(&self, mut sessions: Vec<Session>, now: Duration) -> Vec<Session> {
        if let Some(idle) = self.idle {
            let latest = now.saturating_sub(idle).as_secs();
            sessions.retain(|session| {
                let has_time = session.since != 0;
                session.state == "suspended" && has_time && session.since <= latest
            });
        }
        sessions.retain(|session| is_found_by(session, self.search.as_deref().unwrap_or_default()));
        match self.sort {
            Some(Resource::Memory) => sessions.sort_by_key(|session| Reverse(session.memory_mb)),
            Some(Resource::Cpu) => sessions.sort_by_key(|session| Reverse(session.cpu_percent)),
            None => {}
        }
        sessions
    }
}

/// Describes the servers and replicas of the farm.
pub(crate) fn status(farm: &FarmStatus, now: Duration) -> String {
    let now = now.as_secs();
    let heading = [
        "SERVER", "STATE", "SESSIONS", "LOAD", "CERT", "SINCE", "VERSION", "LABELS",
    ];
    let servers = farm.servers.iter().map(|server| server_row(server, now));
    let mut text = table(heading, servers) + &authors_of_drains(&farm.servers);
    if !farm.replicas.is_empty() {
        let replicas = farm
            .replicas
            .iter()
            .map(|replica| replica_row(replica, farm, now));
        text += "\n";
        text += &table(["BROKER", "STATE", "CERT", "VERSION"], replicas);
    }
    text += &profiles(&farm.profiles);
    let mut problems = summary(&farm.problems);
    problems.retain(|(_, problem)| !problem.is_note());
    if problems.is_empty() {
        return text;
    }
    text += "\nPROBLEMS (for what to do, run x2gobrokerctl doctor)\n";
    for (hosts, problem) in problems.iter().take(MAX_PROBLEMS) {
        text += &format!("{hosts}: {problem:#}\n");
    }
    match problems.len().saturating_sub(MAX_PROBLEMS) {
        0 => text,
        n_more => text + &format!("and {n_more} more\n"),
    }
}

fn authors_of_drains(servers: &[Server]) -> String {
    let mut drained = BTreeMap::<&str, Vec<&str>>::new();
    for server in servers.iter().filter(|it| !it.drained_by.is_empty()) {
        drained
            .entry(&server.drained_by)
            .or_default()
            .push(&server.node);
    }
    let line = |(by, nodes): (&str, Vec<&str>)| {
        format!("Drained by {by}: {}\n", first_names(nodes.into_iter()))
    };
    drained.into_iter().map(line).collect()
}

fn profiles(profiles: &[ProfileCapacity]) -> String {
    if profiles.is_empty() {
        return String::new();
    }
    let rows = profiles.iter().take(MAX_PROFILES).map(|profile| {
        [
            profile.profile.clone(),
            profile.sessions.to_string(),
            profile.room.to_string(),
            session_need(profile),
        ]
    });
    let table = table(["PROFILE", "SESSIONS", "ROOM FOR", "A SESSION NEEDS"], rows);
    match profiles.len().saturating_sub(MAX_PROFILES) {
        0 => format!("\n{table}"),
        n_more => format!("\n{table}and {n_more} more; --json lists them\n"),
    }
}

/// Describes the state that an agent reports.
pub(crate) fn state(state: &NodeState, now: Duration) -> String {
    let server = Server {
        planned: planned_drain(state),
        ..live_state(&state.readiness)
    };
    format!("{}{}", server.state, details(&server, now.as_secs()))
}

/// Returns a line for each session, with what the table lacks.
pub(crate) fn session_details(sessions: &[Session], now: Duration) -> String {
    let mut text = String::new();
    for session in sessions {
        let profile = if session.profile.is_empty() {
            "-"
        } else {
            &session.profile
        };
        let age = ago(session.started, now.as_secs());
        text += &format!(
            "on {}: profile {profile}, age {age}, client {}\n",
            session.node,
            client(session)
        );
        text.extend(limits(session).map(|limits| limits + "\n"));
        text.extend(hang(session).map(|advice| advice + "\n"));
    }
    text
}

pub(crate) fn sessions(sessions: &[Session], now: Duration) -> String {
    if sessions.is_empty() {
        return "no sessions\n".to_owned();
    }
    let heading = [
        "USER", "SERVER", "STATE", "SINCE", "MEMORY", "CPU", "SESSION",
    ];
    let rows = sessions.iter().map(|session| {
        let server = if session.server_down {
            format!("{} (down)", session.node)
        } else {
            session.node.clone()
        };
        let [memory, cpu] = user_load(session);
        [
            session.user.clone(),
            server,
            session.state.clone(),
            ago(session.since, now.as_secs()),
            memory,
            cpu,
            session.id.clone(),
        ]
    });
    table(heading, rows)
}

fn server_row(server: &Server, now: u64) -> [String; 8] {
    let Server {
        node,
        state,
        running,
        suspended,
        ..
    } = server;
    let counts = format!("{running} + {suspended}");
    let (state, sessions) = if ServerState::of(server).is_live() {
        (format!("{state}{}", details(server, now)), counts)
    } else {
        (format!("{state} (last seen: {counts})"), "-".to_owned())
    };
    // The resource that is short decides about the placement of sessions.
    let load = match server.cpu_percent.max(server.memory_percent) {
        Some(percent) => format!("{percent} %"),
        None => "-".to_owned(),
    };
    [
        node.clone(),
        state,
        sessions,
        load,
        remaining(server.certificate_end, now),
        ago(server.since, now),
        version(&server.version),
        server.labels.clone(),
    ]
}

fn replica_row(status: &ReplicaStatus, farm: &FarmStatus, now: u64) -> [String; 4] {
    let replica = &status.replica;
    let n_servers = farm.servers.len();
    let refuses_clients = farm.problems.iter().any(|problem| {
        problem.host == replica.node
            && [
                proto::Code::ReplicaCutOff,
                proto::Code::ReplicaWithoutLogins,
            ]
            .contains(&problem.code)
    });
    let state = match status.servers_seen {
        Some(n_seen) if refuses_clients => {
            format!("refuses clients, sees {n_seen} of {n_servers} servers")
        }
        Some(n_seen) => format!("ready, sees {n_seen} of {n_servers} servers"),
        None if replica.live => "does not answer".to_owned(),
        None => "down".to_owned(),
    };
    [
        replica.node.clone(),
        state,
        remaining(replica.certificate_end, now),
        version(&replica.version),
    ]
}

/// A replica does not know the version of a server that has been down since it started.
fn version(advertised: &str) -> String {
    if advertised.is_empty() {
        "-"
    } else {
        advertised
    }
    .to_owned()
}

/// More would hide the table of servers.
const MAX_PROBLEMS: usize = 10;
const MAX_PROFILES: usize = 20;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use expect_test::expect;
    use proto::Problem;
    use proto::operator::{Replica, Server, Session};

    use super::{SessionsOptions, sessions, status};
    use crate::farm::{FarmStatus, ReplicaStatus};
    use broker::operator_service::text::{DAY, HOUR, MINUTE};

    const NOW: u64 = 1_795_885_200;

    fn server(node: &str, state: &str, counts: (u32, u32), since: u64) -> Server {
        Server {
            node: node.to_owned(),
            state: state.to_owned(),
            since: NOW - since,
            running: counts.0,
            suspended: counts.1,
            certificate_end: NOW + 9 * DAY + 5,
            ..Server::default()
        }
    }

    fn replica(node: &str, servers_seen: Option<usize>) -> ReplicaStatus {
        ReplicaStatus {
            replica: Replica {
                node: node.to_owned(),
                live: true,
                certificate_end: NOW - 1,
                version: "0.1.0".to_owned(),
                ..Replica::default()
            },
            servers_seen,
            warnings: Vec::new(),
        }
    }

    #[test]
    fn status_shows_servers_and_replicas() {
        let farm = FarmStatus {
            n_without_spare: 0,
            profiles: Vec::new(),
            servers: vec![
                Server {
                    cpu_percent: Some(41),
                    memory_percent: Some(20),
                    labels: "gpu=yes rack=b".to_owned(),
                    version: "0.2.0+0b986489".to_owned(),
                    ..server("s1", "ready", (12, 3), 9 * DAY)
                },
                server("s2", "down", (8, 2), 16 * MINUTE),
                Server {
                    reason: "new disks".to_owned(),
                    deadline: NOW + 2 * HOUR,
                    at_deadline: "suspend".to_owned(),
                    cpu_percent: Some(2),
                    memory_percent: Some(20),
                    ..server("s3", "draining", (4, 0), 2 * HOUR)
                },
            ],
            replicas: vec![replica("broker1", Some(2)), replica("broker2", None)],
            problems: vec![
                Problem::new(proto::Code::DiskFull, "the disk is full")
                    .with_remedy("")
                    .on_host("s1"),
            ],
        };
        expect![[r#"
            SERVER  STATE                                                             SESSIONS  LOAD  CERT  SINCE       VERSION         LABELS
            s1      ready                                                             12 + 3    41 %  9 d   9 days      0.2.0+0b986489  gpu=yes rack=b
            s2      down (last seen: 8 + 2)                                           -         -     9 d   16 minutes  -
            s3      draining "new disks", suspends in 2 hours (2026-11-28 19:00 UTC)  4 + 0     20 %  9 d   2 hours     -

            BROKER   STATE                       CERT     VERSION
            broker1  ready, sees 2 of 3 servers  expired  0.1.0
            broker2  does not answer             expired  0.1.0

            PROBLEMS (for what to do, run x2gobrokerctl doctor)
            s1: the disk is full
        "#]]
        .assert_eq(&status(&farm, Duration::from_secs(NOW)));
    }

    #[test]
    fn sessions_are_listed_with_their_servers() {
        let session = |user: &str, node: &str, state: &str, since: u64| Session {
            id: format!("{user}-50-1795886231_stDMATE_dp24"),
            user: user.to_owned(),
            node: node.to_owned(),
            state: state.to_owned(),
            since: NOW - since,
            server_down: node == "s2",
            memory_mb: (node == "s1").then_some(31_700),
            cpu_percent: (node == "s1").then_some(180),
            ..Session::default()
        };
        let all = vec![
            session("alice", "s1", "running", 3 * HOUR),
            session("bob", "s2", "suspended", 50),
            session("carol", "s2", "suspended", 3 * HOUR),
        ];
        let now = Duration::from_secs(NOW);
        expect![[r#"
            USER   SERVER     STATE      SINCE       MEMORY  CPU    SESSION
            alice  s1         running    3 hours     31 GB   180 %  alice-50-1795886231_stDMATE_dp24
            bob    s2 (down)  suspended  50 seconds  -       -      bob-50-1795886231_stDMATE_dp24
            carol  s2 (down)  suspended  3 hours     -       -      carol-50-1795886231_stDMATE_dp24
        "#]]
        .assert_eq(&sessions(&all, now));
        let idle = SessionsOptions {
            idle: Some(Duration::from_secs(2 * HOUR)),
            ..SessionsOptions::default()
        };
        let idle = idle.select(all, now);
        let users: Vec<&str> = idle.iter().map(|session| session.user.as_str()).collect();
        assert_eq!(users, ["carol"]);
        assert_eq!(sessions(&[], now), "no sessions\n");
    }
}

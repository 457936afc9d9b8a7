//! Queries all legacy servers of a profile for the sessions of one user. A legacy server has an agent of
//! x2gobroker 0.0.4.3.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use proto::{NodeId, NodeState, SessionRecord, Username};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::agent::{LegacyAgent, LegacyHost, Transport, host_has_name};
use super::agents::LegacyAgents;
use super::call::Call;
use super::caller::CallError;
use super::deadlines::{LIST_TIMEOUT, SLOW_TIMEOUT};
use super::{answer, figures};
use crate::farm::view::PlacedSession;
use crate::profiles::ProfileHost;

/// The user's sessions, as listed by each agent that answered.
#[derive(Debug, Default)]
pub struct Responses(HashMap<LegacyAgent, Vec<SessionRecord>>);

/// A legacy server as seen by one login.
#[derive(Debug)]
pub struct LegacyServer<'p> {
    pub host: &'p ProfileHost,
    pub agent: LegacyAgent,
    pub node: NodeId,
    /// An estimate from the agent's figures, for placement.
    pub state: NodeState,
    /// The user's sessions on the server, suspended ones first. None if the agent did not answer. The login does not
    /// ask a legacy server for admission: any `Some`, even an empty list, means that the server accepts the user.
    pub sessions: Option<Vec<SessionRecord>>,
}

impl Responses {
    /// Returns the user's sessions on these hosts.
    pub fn placed(&self, hosts: &[LegacyHost<'_>]) -> Vec<PlacedSession> {
        let mut placed = Vec::new();
        for host in hosts {
            for record in self.sessions(host).unwrap_or_default() {
                placed.push(PlacedSession {
                    node: host.node.clone(),
                    session: record.summary(),
                });
            }
        }
        placed
    }

    /// Returns the user's sessions on a host, or None if its agent did not answer.
    fn sessions(&self, host: &LegacyHost<'_>) -> Option<Vec<SessionRecord>> {
        let listed = self.0.get(&host.agent)?;
        Some(sessions_on(host.host, &host.agent, listed))
    }
}

/// Returns the sessions in `listed` that run on `host`.
///
/// With PostgreSQL, each agent lists the whole farm, so the server name in a record decides. An SQLite database
/// contains only the sessions of one server, and x2golistsessions(8) prints two more fields from it. So a record
/// with these two fields belongs to the host on which the agent runs, whatever server name the record has.
fn sessions_on(
    host: &ProfileHost,
    agent: &LegacyAgent,
    listed: &[SessionRecord],
) -> Vec<SessionRecord> {
    // In LOCAL mode, the agent runs on the broker host, not on `host`.
    let agent_runs_on_host = matches!(agent.transport, Transport::Ssh(_));
    let belongs_to_host = |record: &&SessionRecord| {
        let is_from_sqlite = record.tekictrl_and_tekidata_ports.is_some();
        let record_names_host =
            NodeId::parse(&record.server).is_ok_and(|server| host_has_name(host, &server));
        record_names_host || (agent_runs_on_host && is_from_sqlite)
    };
    listed.iter().filter(belongs_to_host).cloned().collect()
}

/// Queries the agents of these hosts concurrently for the user's sessions, each agent once.
/// Agents that did not answer recently are skipped.
pub(crate) async fn ask_all(
    agents: &LegacyAgents,
    hosts: &[LegacyHost<'_>],
    user: &Username,
) -> Responses {
    let answering = hosts
        .iter()
        .map(|host| &host.agent)
        .filter(|agent| !agents.connection(agent).state().is_silent);
    let listed = list_all(agents, answering, user, LIST_TIMEOUT)
        .join_all()
        .await;
    Responses(listed.into_iter().flatten().collect())
}

/// Repeats the query to the servers that have not answered, for at most [`SLOW_TIMEOUT`]. Returns
/// the first server whose agent answers, and the user's sessions there.
pub(crate) async fn first_answer<'s, 'p>(
    agents: &LegacyAgents,
    servers: &'s [LegacyServer<'p>],
    user: &Username,
) -> Option<(&'s LegacyServer<'p>, Vec<SessionRecord>)> {
    let slow: Vec<&'s LegacyServer<'p>> = servers
        .iter()
        .filter(|server| server.sessions.is_none())
        .collect();
    let slow_agents = slow.iter().map(|server| &server.agent);
    let mut asked = list_all(agents, slow_agents, user, SLOW_TIMEOUT);
    while let Some(answer) = asked.join_next().await {
        if let Ok(Some((agent, listed))) = answer {
            // In LOCAL mode, one agent answers for all servers. Choose the server with most sessions of the user.
            return slow
                .into_iter()
                .filter(|server| server.agent == agent)
                .map(|server| (server, sessions_on(server.host, &agent, &listed)))
                .max_by_key(|(_, sessions)| sessions.len());
        }
    }
    None
}

/// Asks each of these agents once for the user's sessions. A task returns None if its call fails.
fn list_all<'a>(
    agents: &LegacyAgents,
    to_ask: impl Iterator<Item = &'a LegacyAgent>,
    user: &Username,
    limit: Duration,
) -> JoinSet<Option<(LegacyAgent, Vec<SessionRecord>)>> {
    let mut listing = JoinSet::new();
    let mut asked = HashSet::new();
    for agent in to_ask.filter(|agent| asked.insert(*agent)) {
        let agents = agents.clone();
        let agent = agent.clone();
        let user = user.clone();
        listing.spawn(async move {
            // Errors are already logged.
            let listed = list(&agents, &agent, &user, limit).await.ok()?;
            Some((agent, listed))
        });
    }
    listing
}

/// Lists the user's sessions on all servers that the agent knows. The local agent is also asked
/// for session counts, because it does not report the load of the servers: placement has only these counts.
pub(super) async fn list(
    agents: &LegacyAgents,
    agent: &LegacyAgent,
    user: &Username,
    limit: Duration,
) -> Result<Vec<SessionRecord>, CallError> {
    let listing = agents.call(agent, Call::ListSessions(user.clone()), limit);
    let listed = match agent.transport {
        Transport::Ssh(_) => listing.await?,
        Transport::Local => {
            let (listed, ()) = tokio::join!(listing, count_sessions(agents, agent, user));
            listed?
        }
    };
    agents.connection(agent).state().known_user = Some(user.clone());
    Ok(answer::sessions(&listed, user).unwrap_or_default())
}

/// Updates the session counts of all servers that the agent knows. The user must have an account
/// there. On failure the previous counts remain.
pub(super) async fn count_sessions(agents: &LegacyAgents, agent: &LegacyAgent, user: &Username) {
    let counted = agents
        .call(agent, Call::GetServers(user.clone()), LIST_TIMEOUT)
        .await;
    if let Ok(counts) = counted
        && let Some(servers) = answer::servers(&counts)
    {
        agents.connection(agent).state().figures.sessions = servers;
    }
}

/// Queries these hosts for the user's sessions, and returns them as a login sees them.
pub(crate) async fn list_servers<'p>(
    agents: &LegacyAgents,
    hosts: &[LegacyHost<'p>],
    user: &Username,
) -> Vec<LegacyServer<'p>> {
    let responses = ask_all(agents, hosts, user).await;
    let server = |host: &LegacyHost<'p>| LegacyServer {
        host: host.host,
        node: host.node.clone(),
        agent: host.agent.clone(),
        state: estimate_state(agents, host),
        sessions: responses.sessions(host),
    };
    hosts.iter().map(server).collect()
}

fn estimate_state(agents: &LegacyAgents, host: &LegacyHost<'_>) -> NodeState {
    let now = Instant::now();
    let connection = agents.connection(&host.agent);
    let state = connection.state();
    let load = match host.agent.transport {
        Transport::Ssh(_) => state.figures.load(now),
        // The local agent reports the load of the broker host, which says nothing about the server.
        Transport::Local => None,
    };
    let n_sessions = state
        .figures
        .n_sessions(|name| host_has_name(host.host, name));
    figures::state(load, n_sessions, state.in_flight(&host.node, now))
}

/// Records that a user was sent to this server for a new session.
pub(crate) fn record_placement(agents: &LegacyAgents, server: &LegacyServer<'_>) {
    let connection = agents.connection(&server.agent);
    let node = &server.node;
    connection.state().record_placement(node, Instant::now());
}

#[cfg(test)]
mod tests {
    use proto::{SessionRecord, SessionState, Username};

    use super::{LegacyAgents, LegacyHost, Responses, ask_all, first_answer, list_servers};
    use crate::legacy_agents::agent::testing::{legacy_hosts_of, profile, program};
    use crate::profiles::AgentQueryMode::{self, Local, Ssh};

    const SQLITE: &str = "|-1|-1";

    fn record(number: u32, server: &str, state: char, more: &str) -> SessionRecord {
        let line = format!(
            "22|alice-{number}-1_stD_dp24|{number}|{server}|{state}|2026-11-22T06:00:17|2a|10.0.0.1\
             |1|2|2026-11-22T06:00:23|alice|63|3{more}"
        );
        SessionRecord::parse(&line).unwrap()
    }

    /// Returns the sessions that are assigned to each host. `None` is an agent without an answer.
    fn found(hosts: &str, mode: AgentQueryMode, answers: &[Option<Vec<SessionRecord>>]) -> String {
        let profile = profile(&format!("host={hosts}"));
        let hosts = legacy_hosts_of(&profile, mode);
        let answered = hosts
            .iter()
            .zip(answers)
            .filter_map(|(host, listed)| Some((host.agent.clone(), listed.as_ref()?.clone())));
        let responses = Responses(answered.collect());
        let ids = |host: &LegacyHost<'_>| {
            let Some(sessions) = responses.sessions(host) else {
                return format!("{}: ?", host.node);
            };
            let ids = sessions
                .iter()
                .map(|session| format!(" {}", session.display));
            format!("{}:{}", host.node, ids.collect::<String>())
        };
        hosts.iter().map(ids).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn sessions_are_assigned_to_their_servers() {
        let all = vec![
            record(51, "s2", 'S', ""),
            record(52, "s1", 'S', ""),
            record(50, "s1", 'R', ""),
            record(53, "elsewhere", 'S', ""),
        ];
        let shared = [Some(all.clone()), Some(all.clone()), Some(all.clone())];
        let expected = "s1: 52 50, s2: 51, 10.0.0.3:";
        assert_eq!(found("s1,s2,10.0.0.3", Ssh, &shared), expected);
        // One local agent answers for all servers.
        assert_eq!(
            found("s1,s2,10.0.0.3", Local, &[Some(all.clone())]),
            expected
        );
        assert_eq!(found("s1,s2", Ssh, &[None, Some(all)]), "s1: ?, s2: 51");
        // With SQLite, the listing server is the one of the session, whatever its name.
        let own = [
            Some(vec![record(50, "s1", 'S', SQLITE)]),
            Some(vec![record(50, "s3", 'R', SQLITE)]),
        ];
        assert_eq!(found("s1,10.0.0.3", Ssh, &own), "s1: 50, 10.0.0.3: 50");
    }

    #[tokio::test]
    async fn silent_agents_are_asked_again_only_as_last_resort() {
        let session = "22|alice-50-1_stD_dp24|50|s2|S|2026-11-22T06:00:17|2a|10.0.0.1|1|2|\
                       2026-11-22T06:00:23|alice|63|3";
        let (_folder, command) = program(&format!("echo OK; echo '{session}'"));
        let profile = profile("host=s1,s2");
        let mut hosts = legacy_hosts_of(&profile, Local);
        for host in &mut hosts {
            host.agent.command = command.as_str().into();
        }
        let agents = LegacyAgents::new("/none".into());
        let alice = Username::parse("alice").unwrap();
        let connection = agents.connection(&hosts[0].agent);
        connection.state().is_silent = true;
        let servers = list_servers(&agents, &hosts, &alice).await;
        assert!(servers.iter().all(|server| server.sessions.is_none()));
        let (server, sessions) = first_answer(&agents, &servers, &alice).await.unwrap();
        assert_eq!((server.host.name.as_str(), sessions.len()), ("s2", 1));
        // The answer has shown that the agent works.
        let placed = ask_all(&agents, &hosts, &alice).await.placed(&hosts);
        assert_eq!(placed[0].session.state, SessionState::Suspended);
        assert_eq!((placed.len(), placed[0].node.as_str()), (1, "s2"));
    }
}

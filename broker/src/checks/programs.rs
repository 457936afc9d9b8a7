//! Programs of session profiles that their servers lack. Only the agents know which exist there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use proto::{NodeId, Problem};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use crate::farm::agents::AgentLink;
use crate::farm::view::FarmView;
use crate::farm::view::feed::FeedHandle;
use crate::live_config::SettingsWatch;
use crate::profiles::SessionProfiles;

/// The check for the profiles of one broker.
#[derive(Debug)]
pub(crate) struct ProgramCheck {
    settings: SettingsWatch,
    feed: FeedHandle,
    runtime: Handle,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The last server that was asked.
    last: Option<NodeId>,
    /// The last answer of each server: the commands that it can't start.
    missing: BTreeMap<NodeId, Vec<String>>,
}

/// A server of session profiles, and what they start there.
struct Server {
    link: AgentLink,
    commands: BTreeSet<String>,
}

impl ProgramCheck {
    pub(crate) fn new(settings: SettingsWatch, feed: FeedHandle) -> Self {
        Self {
            settings,
            feed,
            runtime: Handle::current(),
            state: Mutex::default(),
        }
    }

    /// Asks the next servers, and returns a problem for each server that lacks programs. Blocks.
    pub(crate) fn run(&self) -> Vec<Problem> {
        // Cloned: during a borrow, new settings must wait, and all requests wait for them.
        let settings = Arc::clone(&self.settings.borrow());
        let servers = match settings.profiles() {
            Some(profiles) => servers_of(profiles, &self.feed.view()),
            None => BTreeMap::new(),
        };
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.missing.retain(|node, _| servers.contains_key(node));
        let next = next_servers(&servers, state.last.as_ref());
        state.last = next.last().cloned();
        let mut calls = JoinSet::new();
        for node in next {
            if let Some(Server { link, commands }) = servers.get(&node) {
                let (link, commands) = (link.clone(), commands.iter().cloned().collect());
                let call = async move { (node, link.missing_programs(commands).await) };
                calls.spawn_on(call, &self.runtime);
            }
        }
        for (node, answer) in self.runtime.block_on(calls.join_all()) {
            // Agents of earlier versions can't answer. If another is too busy, its last answer still counts.
            if let Ok(missing) = answer {
                state.missing.insert(node, missing);
            }
        }
        let mut problems = Vec::new();
        for (node, server) in &servers {
            // The profiles may have changed since the answer.
            let missing: Vec<&str> = state
                .missing
                .get(node)
                .into_iter()
                .flatten()
                .filter(|command| server.commands.contains(*command))
                .map(String::as_str)
                .collect();
            if !missing.is_empty() {
                problems.push(problem(node, &missing));
            }
        }
        problems
    }
}

/// Returns the servers of all profiles that start a command, if their agents are live.
fn servers_of(profiles: &SessionProfiles, view: &FarmView) -> BTreeMap<NodeId, Server> {
    let mut servers = BTreeMap::new();
    for profile in profiles.iter().filter(|profile| !profile.is_published()) {
        for host in profile.hosts.iter() {
            if let Some((node, link)) = view.agent_of(host) {
                let server = servers.entry(node.clone()).or_insert_with(|| Server {
                    link: link.clone(),
                    commands: BTreeSet::new(),
                });
                server.commands.insert(profile.command.clone());
            }
        }
    }
    servers
}

/// Returns the servers to ask now: those after `last`, and then from the beginning.
fn next_servers<T>(servers: &BTreeMap<NodeId, T>, last: Option<&NodeId>) -> Vec<NodeId> {
    let is_later = |node: &&NodeId| last.is_none_or(|last| *node > last);
    let (later, earlier): (Vec<_>, Vec<_>) = servers.keys().partition(is_later);
    later
        .into_iter()
        .chain(earlier)
        .take(MAX_ASKED)
        .cloned()
        .collect()
}

fn problem(node: &NodeId, commands: &[&str]) -> Problem {
    let text = format!(
        "session profiles start programs here that are not installed: {}",
        commands.join(", ")
    );
    let remedy = "install them, or correct command or host of these profiles";
    let problem = Problem::error("program-missing", text).with_remedy(remedy);
    problem.on_host(node.as_str())
}

/// The servers that are asked at once. So the check of a large farm takes some runs.
const MAX_ASKED: usize = 100;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proto::NodeId;

    use super::{MAX_ASKED, next_servers};

    #[test]
    fn all_servers_are_asked_in_turn() {
        let node = |number: usize| NodeId::parse(&format!("s{number:03}")).unwrap();
        let servers: BTreeMap<NodeId, ()> = (0..150).map(|number| (node(number), ())).collect();
        let first = next_servers(&servers, None);
        assert_eq!(first, (0..MAX_ASKED).map(node).collect::<Vec<_>>());
        let second = next_servers(&servers, first.last());
        let expected: Vec<NodeId> = (MAX_ASKED..150).chain(0..50).map(node).collect();
        assert_eq!(second, expected);
    }
}

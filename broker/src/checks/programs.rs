//! Tells the servers what the session profiles need there, for the steps of a login. Also finds limits there for
//! profiles that do not exist.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use logins::pam_stack::{SERVICES, factors};
use proto::v1::{BrokerFactors, MissingProgramsRequest, MissingProgramsResponse, SshMethods};
use proto::{Code, NodeId, PamPolicy, Problem};
use runtime::nearest;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use super::{names, pam, staff_groups};
use crate::auth::pam::Pam;
use crate::autologin::methods;
use crate::config::{Mechanism, OperatorsConfig};
use crate::farm::agents::AgentLink;
use crate::farm::names::first_names;
use crate::farm::view::FarmView;
use crate::farm::view::feed::FeedHandle;
use crate::live_config::{Settings, SettingsWatch};
use crate::profiles::{BrowserLogin, ProfileHost, SessionProfile};

/// The check for the profiles of all brokers.
#[derive(Debug)]
pub(crate) struct ProgramCheck {
    settings: Vec<SettingsWatch>,
    feed: FeedHandle,
    pam: Pam,
    operators: Option<OperatorsConfig>,
    runtime: Handle,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The last server that was asked.
    last: Option<NodeId>,
    /// The last answer of each server.
    answers: BTreeMap<NodeId, MissingProgramsResponse>,
    /// The servers whose name for clients is in doubt, with this name.
    doubtful: BTreeMap<NodeId, String>,
}

/// A server of session profiles, and what they need there.
struct Server {
    link: AgentLink,
    commands: BTreeSet<String>,
    ports: BTreeSet<u32>,
    /// The names of the server itself that clients get.
    names: BTreeSet<String>,
    keys: KeyUse,
    /// How X2Go Client can authenticate with each profile.
    methods: Vec<SshMethods>,
    /// The ports that lead to its sshd from outside, in profiles for which PAM checks the login.
    exposed_ports: BTreeSet<u16>,
}

/// How profiles use temporary keys.
#[derive(Clone, Copy, Debug, Default)]
struct KeyUse {
    /// The weakest check before a key that must not skip a factor. None if there is no such key.
    check: Option<Check>,
    browsers_have_only_keys: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Check {
    Password,
    Pam,
}

impl Check {
    fn of(settings: &Settings) -> Self {
        let auth = settings.backend("inifile").map(|backend| &backend.auth);
        if auth
            .is_some_and(|auth| matches!(auth.mechanism, Mechanism::Pam) && auth.require_password)
        {
            Self::Pam
        } else {
            Self::Password
        }
    }
}

impl KeyUse {
    fn of(profile: &SessionProfile, settings: &Settings, provider_has_factor: bool) -> Self {
        let Some(backend) = settings.backend("inifile") else {
            return Self::default();
        };
        let browser = profile
            .browser
            .as_ref()
            .ok()
            .filter(|_| settings.frontends.novnc.is_some());
        let login = browser.map(|options| options.login);
        let browsers_have_factor =
            provider_has_factor && !settings.frontends.login_methods.has_password();
        let has_keys = profile.keys.wanted.unwrap_or(backend.autologin.enabled)
            || login.is_some_and(|login| login != BrowserLogin::Password && !browsers_have_factor);
        let check = Check::of(settings);
        Self {
            check: (has_keys && !backend.autologin.may_skip_factors).then_some(check),
            browsers_have_only_keys: login == Some(BrowserLogin::Key),
        }
    }

    fn add(&mut self, other: Self) {
        self.check = self.check.into_iter().chain(other.check).min();
        self.browsers_have_only_keys |= other.browsers_have_only_keys;
    }
}

impl ProgramCheck {
    pub(crate) fn new(
        settings: Vec<SettingsWatch>,
        feed: FeedHandle,
        pam: Pam,
        operators: Option<OperatorsConfig>,
    ) -> Self {
        Self {
            settings,
            feed,
            pam,
            operators,
            runtime: Handle::current(),
            state: Mutex::default(),
        }
    }

    /// Asks the next servers, and returns a problem for each server that lacks programs. Blocks.
    pub(crate) fn run(&self) -> Vec<Problem> {
        // Cloned: during a borrow, new settings must wait, and all requests wait for them.
        let all: Vec<_> = self
            .settings
            .iter()
            .map(|it| Arc::clone(&it.borrow()))
            .collect();
        let profiles: Vec<&SessionProfile> = all
            .iter()
            .filter_map(|it| it.profiles())
            .flat_map(|it| it.iter())
            .collect();
        // Only the authservice knows its PAM service, and can read all of its files.
        let policy = self.runtime.block_on(self.pam.policy());
        let policy = policy.unwrap_or_else(|| PamPolicy {
            factors: factors(&SERVICES.map(PathBuf::from), pam::SERVICE),
            ..PamPolicy::default()
        });
        let servers = servers_of(&all, &self.feed.view(), policy.sign_on_replaces_factors);
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.answers.retain(|node, _| servers.contains_key(node));
        state.doubtful.retain(|node, _| servers.contains_key(node));
        let next = next_servers(&servers, state.last.as_ref());
        state.last = next.last().cloned();
        // Agents that run no steps have no use for this.
        let wants_name = |node: &&NodeId| state.answers.get(*node).is_some_and(|it| it.runs_steps);
        let named: Vec<&NodeId> = next.iter().filter(wants_name).collect();
        let for_clients = named.iter().filter_map(|node| servers.get(*node));
        let for_clients: Vec<&str> = for_clients
            .flat_map(|it| &it.names)
            .map(String::as_str)
            .collect();
        let own: Vec<&str> = named.iter().map(|node| node.as_str()).collect();
        let resolved = self.runtime.block_on(names::resolve(&for_clients, &own));
        let mut calls = JoinSet::new();
        for node in next {
            if let Some(server) = servers.get(&node) {
                let link = server.link.clone();
                let needs = server.needs(&resolved.certain, &policy);
                match server.names.intersection(&resolved.doubtful).next() {
                    Some(name) => state.doubtful.insert(node.clone(), name.clone()),
                    None => state.doubtful.remove(&node),
                };
                let call = async move { (node, link.missing_programs(needs).await) };
                calls.spawn_on(call, &self.runtime);
            }
        }
        for (node, answer) in self.runtime.block_on(calls.join_all()) {
            // If an agent is too busy, its last answer still counts.
            if let Ok(answer) = answer {
                state.answers.insert(node, answer);
            }
        }
        let mut problems = Vec::from_iter(doubtful_names(&state.doubtful));
        // Without PAM, the page has no proofs, so the servers take none of its orders anyway.
        let has_proofs = all
            .first()
            .is_some_and(|main| Check::of(main) == Check::Pam);
        let page = self.operators.as_ref().filter(|_| has_proofs);
        for (node, server) in &servers {
            let Some(answer) = state.answers.get(node) else {
                continue;
            };
            if let Some((page, groups)) = page.zip(answer.staff_groups.as_ref()) {
                problems.extend(staff_groups::compare(page, node, groups));
            }
            // Errors in a file can hide profiles.
            if !all.iter().any(|settings| settings.are_old) {
                for (table, ids) in [
                    ("suspended_session_limits", &answer.limited_profiles),
                    ("idle_session_limits", &answer.idle_limited_profiles),
                ] {
                    let limited = ids.iter().take(MAX_LIMITED);
                    problems.extend(
                        limited.filter_map(|id| unknown_profile(node, table, id, &profiles)),
                    );
                }
            }
            // The profiles may have changed since the answer.
            let missing: Vec<&str> = answer
                .missing
                .iter()
                .filter(|command| server.commands.contains(*command))
                .map(String::as_str)
                .collect();
            if !missing.is_empty() && !answer.runs_steps {
                problems.push(problem(node, &missing));
            }
        }
        problems
    }
}

impl Server {
    fn new(link: &AgentLink) -> Self {
        Self {
            link: link.clone(),
            commands: BTreeSet::new(),
            ports: BTreeSet::new(),
            names: BTreeSet::new(),
            keys: KeyUse::default(),
            methods: Vec::new(),
            exposed_ports: BTreeSet::new(),
        }
    }

    fn needs(
        &self,
        resolved: &BTreeMap<String, bool>,
        policy: &PamPolicy,
    ) -> MissingProgramsRequest {
        // One that works keeps the server useful.
        let names = self
            .names
            .iter()
            .filter_map(|name| resolved.get_key_value(name));
        let name = names.max_by_key(|(_, resolves)| **resolves);
        MissingProgramsRequest {
            commands: self.commands.iter().cloned().collect(),
            ports: self.ports.iter().copied().collect(),
            name: name.map(|(name, _)| name.clone()).unwrap_or_default(),
            name_resolves: name.map(|(_, resolves)| *resolves),
            factors: self.keys.check.map(|check| BrokerFactors {
                modules: policy
                    .factors
                    .iter()
                    .filter(|_| check == Check::Pam)
                    .map(|factor| factor.module.clone())
                    .collect(),
            }),
            browsers_have_only_keys: self.keys.browsers_have_only_keys,
            methods: self.methods.clone(),
            exposed_ports: self
                .exposed_ports
                .iter()
                .filter(|_| policy.has_second_factor())
                .map(|port| u32::from(*port))
                .collect(),
        }
    }
}

/// Returns the servers and jump hosts of all profiles, if their agents are live.
fn servers_of(
    all: &[Arc<Settings>],
    view: &FarmView,
    provider_has_factor: bool,
) -> BTreeMap<NodeId, Server> {
    let mut servers = BTreeMap::new();
    let profiles = all.iter().flat_map(|settings| {
        let profiles = settings.profiles().into_iter().flat_map(|it| it.iter());
        profiles.map(move |profile| (profile, settings))
    });
    for (profile, settings) in profiles {
        let keys = KeyUse::of(profile, settings, provider_has_factor);
        let backend = settings.backend("inifile");
        let methods =
            backend.and_then(|backend| methods::of_x2go_client(profile, &backend.autologin));
        if Check::of(settings) == Check::Pam {
            for (host, port) in exposed_hosts(profile, view) {
                if let Some((node, link)) = view.agent_of(host) {
                    let server = servers
                        .entry(node.clone())
                        .or_insert_with(|| Server::new(link));
                    server.exposed_ports.insert(port);
                }
            }
        }
        for host in profile.hosts.iter() {
            if let Some((node, link)) = view.agent_of(host) {
                let server = servers
                    .entry(node.clone())
                    .or_insert_with(|| Server::new(link));
                server.keys.add(keys);
                if let Some(methods) = methods.as_ref().filter(|new| !server.methods.contains(new))
                {
                    server.methods.push(methods.clone());
                }
                let target = view.target_of(profile, host);
                server.commands.insert(target.command);
                if target.port != 0 {
                    server.ports.insert(target.port);
                }
                // An SSH proxy has its own resolver, and an address needs none.
                let name = host.target();
                if target.port != 0
                    && profile.keys.proxy.is_none()
                    && name.parse::<IpAddr>().is_err()
                {
                    server.names.insert(name.to_owned());
                }
            }
        }
    }
    servers
}

/// Returns the hosts whose sshd must stop clients from outside, each with the port that these use.
fn exposed_hosts<'a>(profile: &'a SessionProfile, view: &FarmView) -> Vec<(&'a ProfileHost, u16)> {
    let hosts = profile.hosts.iter();
    let hosts = hosts.map(|host| (host, host.port.unwrap_or(profile.sshport)));
    let is_forwarded = |(host, port): &(&ProfileHost, u16)| {
        let has_other_address = view.target_of(profile, host).port == 0;
        has_other_address || (host.address.is_some() && *port != profile.sshport)
    };
    match &profile.keys.proxy {
        Some(proxy) if view.agent_of(&proxy.host).is_some() => vec![(&proxy.host, proxy.port)],
        // Nothing is known about this jump host.
        Some(_) => hosts.collect(),
        None => hosts.filter(is_forwarded).collect(),
    }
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
    let problem = Problem::new(Code::ProgramMissing, text);
    problem.on_host(node.as_str())
}

fn doubtful_names(names: &BTreeMap<NodeId, String>) -> Option<Problem> {
    let listed = first_names(names.values().map(String::as_str));
    let text =
        format!("this broker can resolve none of the server names that clients get: {listed}");
    (!names.is_empty()).then(|| Problem::new(Code::NameDoubtful, text))
}

/// Returns a warning if no profile has the ID in a limit of a server.
fn unknown_profile(
    node: &NodeId,
    table: &str,
    id: &str,
    profiles: &[&SessionProfile],
) -> Option<Problem> {
    let id = proto::reason_line(id);
    let is_meant = |text: &str| text.to_lowercase() == id.to_lowercase();
    if profiles.iter().any(|profile| is_meant(profile.id.as_str())) {
        return None;
    }
    let by_name = profiles.iter().find(|profile| is_meant(&profile.name));
    let ids = profiles.iter().map(|profile| profile.id.as_str());
    let remedy = match by_name
        .map(|profile| profile.id.as_str())
        .or_else(|| nearest(&id, ids))
    {
        Some(near) => format!("did you mean \"profile {near}\"?"),
        None => Code::ProfileUnknown.remedy().to_owned(),
    };
    let problem = Problem {
        key: Some(format!("{table} \"profile {id}\"")),
        ..Problem::new(
            Code::ProfileUnknown,
            "there is no such session profile, so this limit has no effect",
        )
    };
    Some(problem.with_remedy(remedy).on_host(node.as_str()))
}

/// Each is compared with all profiles.
const MAX_LIMITED: usize = 100;
/// The servers that are asked at once. So the check of a large farm takes some runs.
const MAX_ASKED: usize = 100;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proto::NodeId;

    use super::{MAX_ASKED, next_servers, unknown_profile};
    use crate::profiles::SessionProfiles;

    #[test]
    fn limit_for_a_profile_that_does_not_exist_is_reported() {
        let (profiles, _) =
            SessionProfiles::parse("profiles", "[cad]\nname=Design\nhost=s1").unwrap();
        let profiles = Vec::from_iter(profiles.iter());
        for (id, expected) in [
            ("CAD", None),
            ("design", Some("did you mean \"profile cad\"?")),
            (
                "office",
                Some("write the name of its section in the session profiles"),
            ),
        ] {
            let found = unknown_profile(
                &NodeId::parse("s1").unwrap(),
                "suspended_session_limits",
                id,
                &profiles,
            );
            assert_eq!(found.map(|it| it.remedy).as_deref(), expected, "{id}");
        }
    }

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

//! Selects the legacy agent (x2gobroker 0.0.4.3) for each host of a profile.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use proto::{HostNames, NodeId};
use runtime::LogLimit;
use tokio::time::Instant;
use tracing::warn;

use crate::config::LegacyAgentsConfig;
use crate::farm::names::{HostIndex, Resolved};
use crate::farm::routes::{Route, Routes};
use crate::farm::view::FarmView;
use crate::profiles::{AgentQueryMode, HostKey, HostKeyPolicy, ProfileHost, SessionProfile};

/// An agent of x2gobroker 0.0.4.3 and how to reach it. Agents that differ only in host key policy
/// or account count as different agents, with separate connections.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LegacyAgent {
    /// Full path of the program on its host.
    pub(super) command: Arc<str>,
    pub(super) transport: Transport,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Transport {
    /// Runs on this host.
    Local,
    /// Runs on another host, through SSH.
    Ssh(Arc<SshLogin>),
}

/// Parameters of an SSH login.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct SshLogin {
    pub(super) routes: Routes,
    pub(super) user: String,
    pub(super) policy: HostKeyPolicy,
    /// Directory of the broker's key and `known_hosts`.
    pub(super) directory: PathBuf,
}

/// A host of a profile that has a legacy agent.
#[derive(Clone, Debug)]
pub struct LegacyHost<'p> {
    pub host: &'p ProfileHost,
    /// Its node name, as used by placement.
    pub node: NodeId,
    pub agent: LegacyAgent,
}

/// Returns the hosts of a profile that have a legacy agent. In the modes `LOCAL` and `SSH`, these
/// are the hosts unknown to the mesh, once this broker has run for `warm_up`.
pub fn legacy_hosts<'p>(
    profile: &'p SessionProfile,
    mode: AgentQueryMode,
    config: &LegacyAgentsConfig,
    view: &FarmView,
    warm_up: Duration,
) -> Vec<LegacyHost<'p>> {
    let is_local = match mode {
        AgentQueryMode::Mesh | AgentQueryMode::None => return Vec::new(),
        AgentQueryMode::Local => true,
        AgentQueryMode::Ssh => false,
    };
    if profile.is_shadow() {
        return Vec::new();
    }
    // Each login would repeat the warning.
    static WARNINGS: LogLimit<String> = LogLimit::new(Duration::from_secs(600));
    let policy = profile.host_key_policy.unwrap_or(config.host_key_policy);
    let mut found: Vec<LegacyHost<'p>> = Vec::new();
    let now = Instant::now();
    for host in view.unknown_hosts(profile) {
        if !view.is_outside(host, warm_up, now) {
            continue;
        }
        let Some(node) = node_of(host) else { continue };
        if found.iter().any(|known| known.node == node) {
            continue;
        }
        if found.len() >= MAX_HOSTS {
            if WARNINGS.record(profile.id.to_string()).is_some() {
                warn!(
                    profile = %profile.id,
                    "only the first {MAX_HOSTS} hosts with a legacy agent are used; install x2gobroker-agentd on the \
                     others"
                );
            }
            break;
        }
        let agent = if is_local {
            LegacyAgent::local(config)
        } else {
            LegacyAgent::over_ssh(Routes::by_name(host, profile.sshport), policy, config)
        };
        found.push(LegacyHost { host, node, agent });
    }
    found
}

impl LegacyAgent {
    /// Returns the agent of this host.
    pub fn local(config: &LegacyAgentsConfig) -> Self {
        Self {
            command: config.command.as_str().into(),
            transport: Transport::Local,
        }
    }

    /// Returns the agent of a remote server, with this policy for its host key.
    pub fn over_ssh(routes: Routes, policy: HostKeyPolicy, config: &LegacyAgentsConfig) -> Self {
        Self {
            command: config.command.as_str().into(),
            transport: Transport::Ssh(Arc::new(SshLogin {
                routes,
                user: config.user.clone(),
                policy,
                directory: config.ssh_directory.clone(),
            })),
        }
    }

    /// Returns the first route to its SSH server. None for the agent of this host.
    pub fn server(&self) -> Option<&Route> {
        match &self.transport {
            Transport::Local => None,
            Transport::Ssh(login) => Some(login.routes.first()),
        }
    }
}

/// Returns whether `name`, from a session record or a server list, means this host. As in the mesh, a
/// short name and a full name match if their first labels are equal.
pub(super) fn host_has_name(host: &ProfileHost, name: &NodeId) -> bool {
    let no_names = HostNames::default();
    let index = HostIndex::build(std::iter::once((name, &no_names)));
    index.look_up(host) == Resolved::Node(name)
}

impl fmt::Display for LegacyAgent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.transport {
            Transport::Local => f.write_str("agent of this host"),
            Transport::Ssh(login) => write!(f, "{}@{}", login.user, login.routes.first()),
        }
    }
}

/// Returns the name of a host, or a name derived from its address.
fn node_of(host: &ProfileHost) -> Option<NodeId> {
    match host.keys().0 {
        HostKey::Name(node) => Some(node.clone()),
        HostKey::Address(address) => {
            let text = address.to_string().replace(':', "-");
            NodeId::parse(text.trim_matches('-')).ok()
        }
    }
}

/// All of them are asked at the same time. A larger farm needs the mesh.
const MAX_HOSTS: usize = 64;

#[cfg(test)]
pub(crate) mod testing {
    use std::os::unix::fs::PermissionsExt;
    use std::time::Duration;

    use tokio::time::Instant;

    use super::{LegacyAgent, LegacyHost, legacy_hosts};
    use crate::config::LegacyAgentsConfig;
    use crate::farm::view::testing::view_after;
    use crate::profiles::{AgentQueryMode, HostKeyPolicy, SessionProfile, SessionProfiles};

    fn config() -> LegacyAgentsConfig {
        LegacyAgentsConfig {
            host_key_policy: HostKeyPolicy::Reject,
            user: "x2gobroker".to_owned(),
            command: "/agent".to_owned(),
            ssh_directory: "/ssh".into(),
        }
    }

    pub(crate) fn profile(keys: &str) -> SessionProfile {
        let text = format!("[p]\nname=P\n{keys}\n");
        let (profiles, _) = SessionProfiles::parse("file", &text).unwrap();
        profiles.get("p").unwrap().clone()
    }

    /// Returns the agent of this host with this program.
    pub(crate) fn agent(command: String) -> LegacyAgent {
        LegacyAgent::local(&LegacyAgentsConfig {
            command,
            ..config()
        })
    }

    /// Writes an agent program with this shell script. It exists as long as the returned directory.
    pub(crate) fn program(script: &str) -> (tempfile::TempDir, String) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("agent");
        std::fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o700)).unwrap();
        (folder, path.to_str().unwrap().to_owned())
    }

    pub(crate) fn legacy_hosts_of(
        profile: &SessionProfile,
        mode: AgentQueryMode,
    ) -> Vec<LegacyHost<'_>> {
        let view = view_after(&[], vec![], Instant::now());
        legacy_hosts(profile, mode, &config(), &view, Duration::ZERO)
    }
}

#[cfg(test)]
mod tests {
    use proto::NodeId;

    use super::testing::{legacy_hosts_of, profile};
    use super::{LegacyHost, host_has_name};
    use crate::profiles::AgentQueryMode;

    fn names(found: &[LegacyHost<'_>]) -> Vec<String> {
        found.iter().map(|found| found.node.to_string()).collect()
    }

    #[test]
    fn legacy_hosts_are_unique_and_depend_on_the_mode() {
        let profile = profile("host=s1,S1,10.0.0.2,s3 (10.0.0.3:2222),fd77::101");
        let found = |mode| legacy_hosts_of(&profile, mode);
        assert!(found(AgentQueryMode::Mesh).is_empty());
        assert!(found(AgentQueryMode::None).is_empty());
        let expected = ["s1", "10.0.0.2", "s3", "fd77--101"];
        assert_eq!(names(&found(AgentQueryMode::Ssh)), expected);
        let local = found(AgentQueryMode::Local);
        assert!(local.iter().all(|found| found.agent == local[0].agent));
    }

    #[test]
    fn policy_and_port_distinguish_agents() {
        let agents = |keys: &str| {
            let profile = profile(keys);
            let found = legacy_hosts_of(&profile, AgentQueryMode::Ssh);
            found[0].agent.clone()
        };
        let plain = agents("host=s1");
        assert_eq!(plain, agents("host=s1\ncommand=KDE"));
        assert_ne!(plain, agents("host=s1\nsshport=2222"));
        let policy = "host=s1\nbroker-agent-hostkey-policy=AutoAddPolicy";
        assert_ne!(plain, agents(policy));
        let unreadable = "host=s1\nbroker-agent-hostkey-policy=Any";
        assert_eq!(plain, agents(unreadable));
    }

    #[test]
    fn shadow_profiles_have_no_legacy_hosts() {
        let profile = profile("host=s1\ncommand=SHADOW");
        assert!(legacy_hosts_of(&profile, AgentQueryMode::Ssh).is_empty());
    }

    #[test]
    fn hosts_match_by_short_or_full_name() {
        let profile = profile("host=s1.lab.test,s2,10.0.0.3");
        let found = legacy_hosts_of(&profile, AgentQueryMode::Ssh);
        let called = |name: &str| -> Vec<String> {
            let name = NodeId::parse(name).unwrap();
            found
                .iter()
                .filter(|found| host_has_name(found.host, &name))
                .map(|found| found.node.to_string())
                .collect()
        };
        assert_eq!(called("s1"), ["s1.lab.test"]);
        assert_eq!(called("s1.lab.test"), ["s1.lab.test"]);
        assert_eq!(called("s2.elsewhere.test"), ["s2"]);
        // As in the original: a host without a name can't be found by name.
        assert!(called("s3").is_empty());
    }
}

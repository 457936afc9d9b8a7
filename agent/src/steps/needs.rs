//! The steps that depend on session profiles, which only brokers know: [`Step::Name`], [`Step::Port`] and
//! [`Step::Desktop`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::v1::LoginTarget;
use proto::{Code, NodeId, Step, StepResult};
use tokio::time::Instant;

use super::ssh_methods::Methods;
use crate::host::{programs, sockets};

/// What one profile needs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Target {
    /// None if clients come through another address.
    pub(crate) port: Option<u16>,
    /// Empty if it starts no program of its own.
    pub(crate) command: String,
    /// None if the broker does not tell them.
    pub(crate) methods: Option<Methods>,
    pub(crate) is_for_browser: bool,
}

/// What all profiles with this server need.
#[derive(Clone, Debug, Default)]
pub(crate) struct Needs {
    pub(crate) ports: BTreeSet<u16>,
    pub(crate) commands: BTreeSet<String>,
    /// The name that clients get, and whether the replica can resolve it. None if the replica can't tell.
    pub(crate) name: Option<(String, bool)>,
    /// The PAM modules with which brokers ask for more than a password. None if keys are not in use, or may skip factors.
    pub(crate) factors: Option<BTreeSet<String>>,
    pub(crate) browsers_have_only_keys: bool,
    /// The ports that clients use from outside, if a broker asks for a second factor.
    pub(crate) exposed_ports: BTreeSet<u16>,
    /// How X2Go Client can authenticate with each profile.
    pub(crate) methods: Vec<Methods>,
}

/// The last report of each replica.
#[derive(Debug, Default)]
pub(super) struct Reports(BTreeMap<NodeId, (Needs, Instant)>);

impl From<Option<LoginTarget>> for Target {
    fn from(wire: Option<LoginTarget>) -> Self {
        let wire = wire.unwrap_or_default();
        Self {
            port: port_of(wire.port),
            command: wire.command,
            methods: wire
                .methods
                .as_ref()
                .and_then(Methods::from_wire)
                .map(|mut methods| {
                    methods.is_browser = wire.is_for_browser;
                    methods
                }),
            is_for_browser: wire.is_for_browser,
        }
    }
}

pub(crate) fn port_of(number: u32) -> Option<u16> {
    u16::try_from(number).ok().filter(|port| *port != 0)
}

impl Target {
    /// For a browser, the broker connects to a port on which sshd is set to listen, whatever the profile says.
    pub(super) fn with_ports_of_sshd(self, ports: &BTreeSet<u16>) -> Self {
        let is_replaced =
            self.is_for_browser && self.port.is_some_and(|port| !ports.contains(&port));
        Self {
            port: ports.first().copied().filter(|_| is_replaced).or(self.port),
            ..self
        }
    }

    /// Blocks.
    pub(super) fn steps(self) -> Vec<StepResult> {
        let needs = Needs {
            ports: self.port.into_iter().collect(),
            commands: [self.command].into(),
            ..Needs::default()
        };
        needs.steps(&BTreeSet::new())
    }
}

impl Needs {
    /// Returns whether a broker asks for temporary keys after a password alone.
    pub(super) fn gives_keys_for_passwords(&self) -> bool {
        self.factors.as_ref().is_some_and(BTreeSet::is_empty)
    }

    /// Each step fails if no profile works, and warns if only some do. If no port is known, one of `ports_of_sshd` is
    /// enough. Blocks.
    pub(super) fn steps(&self, ports_of_sshd: &BTreeSet<u16>) -> Vec<StepResult> {
        let port = match sockets::tcp_ports() {
            Ok(open) if self.ports.is_empty() && !open.is_disjoint(ports_of_sshd) => {
                Step::Port.passed("sshd listens")
            }
            Ok(open) if self.ports.is_empty() => of_ports(ports_of_sshd, &open),
            Ok(open) => of_ports(&self.ports, &open),
            Err(error) => {
                Step::Port.unknown(format!("the kernel does not list its sockets: {error}"))
            }
        };
        let mut results = vec![port, self.of_programs(programs::is_missing)];
        results.extend(self.check_desktops_of_client());
        results
    }

    fn check_desktops_of_client(&self) -> Option<StepResult> {
        let reasons = Vec::from_iter(
            self.commands
                .iter()
                .filter_map(|command| programs::fails_only_in_client(command)),
        );
        let text = format!(
            "X2Go Client will fail here, although browsers work: {}",
            reasons.join("; ")
        );
        (!reasons.is_empty()).then(|| Step::Desktop.warning(Code::ProgramOnlyInBrowsers, text))
    }

    fn of_programs(&self, is_missing: impl Fn(&str) -> bool) -> StepResult {
        let commands = self.commands.iter().map(String::as_str);
        let missing = commands.filter(|command| is_missing(command));
        let missing = Vec::from_iter(missing.map(programs::describe_missing));
        let text = format!(
            "session profiles start programs here that are not installed: {}",
            missing.join(", ")
        );
        match missing.len() {
            0 => Step::Desktop.passed("no program is known to be missing"),
            n_missing if n_missing < self.commands.len() => {
                Step::Desktop.warning(Code::ProgramMissing, text)
            }
            _ => Step::Desktop.failed(Code::ProgramMissing, text),
        }
    }
}

fn of_ports(wanted: &BTreeSet<u16>, open: &BTreeSet<u16>) -> StepResult {
    let list = |ports: &BTreeSet<u16>| Vec::from_iter(ports.iter().map(u16::to_string)).join(", ");
    let closed = wanted - open;
    let text = format!("no sshd listens on port {}", list(&closed));
    if wanted.is_empty() {
        Step::Port.unknown("the port behind the address in the profile is unknown")
    } else if closed.is_empty() {
        Step::Port.passed(format!("port {} is open", list(wanted)))
    } else if closed.len() < wanted.len() {
        Step::Port.warning(Code::SshPortClosed, text)
    } else {
        Step::Port.failed(Code::SshPortClosed, text)
    }
}

impl Reports {
    pub(super) fn add(&mut self, replica: NodeId, needs: Needs, now: Instant) {
        self.0.retain(|_, (_, at)| now - *at < OUTDATED_AFTER);
        self.0.insert(replica, (needs, now));
    }

    /// Replicas send no reports to a server that is in no profile.
    pub(super) fn forget_old(&mut self, now: Instant) {
        self.0.retain(|_, (_, at)| now - *at < FORGOTTEN_AFTER);
    }

    /// Returns what all replicas need, without a name.
    pub(super) fn needs(&self) -> Needs {
        let mut all = Needs::default();
        for (needs, _) in self.0.values() {
            all.ports.extend(&needs.ports);
            all.exposed_ports.extend(&needs.exposed_ports);
            all.commands.extend(needs.commands.iter().cloned());
            all.methods.extend(needs.methods.iter().cloned());
            all.browsers_have_only_keys |= needs.browsers_have_only_keys;
            // The weakest broker counts.
            all.factors = match (all.factors.take(), &needs.factors) {
                (Some(so_far), Some(factors)) => Some(&so_far & factors),
                (so_far, factors) => so_far.or_else(|| factors.clone()),
            };
        }
        all
    }

    /// If one replica can resolve the name, the others have a fault of their own.
    pub(super) fn name(&self) -> StepResult {
        let names = self.0.values().filter_map(|(needs, _)| needs.name.as_ref());
        match names.max_by_key(|(_, resolves)| *resolves) {
            Some((name, true)) => Step::Name.passed(format!("brokers can resolve {name}")),
            Some((name, false)) => Step::Name.failed(
                Code::NameUnresolved,
                format!("clients get the name {name}, which brokers can't resolve"),
            ),
            None => Step::Name.unknown("brokers can't tell whether clients resolve the name"),
        }
    }
}

/// Replicas report every ten seconds, in large farms less often.
const OUTDATED_AFTER: Duration = Duration::from_secs(25);
/// For the newest report. It is enough for a farm of 2,000 servers.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(300);

#[cfg(test)]
mod tests {
    use proto::NodeId;
    use tokio::time::Instant;

    use super::{FORGOTTEN_AFTER, Needs, OUTDATED_AFTER, Reports, of_ports};

    #[test]
    fn step_fails_only_if_no_profile_works() {
        assert_eq!(
            of_ports(&[22].into(), &[22, 80].into()).outcome.name(),
            "ok"
        );
        assert_eq!(
            of_ports(&[22, 2222].into(), &[22].into()).outcome.name(),
            "warning"
        );
        assert_eq!(
            of_ports(&[22].into(), &[49222].into()).outcome.name(),
            "failed"
        );
        assert_eq!(of_ports(&[].into(), &[].into()).outcome.name(), "unknown");
        let needs = Needs {
            commands: ["MATE", "XFCE"].map(str::to_owned).into(),
            ..Needs::default()
        };
        assert_eq!(
            needs.of_programs(|it| it == "MATE").outcome.name(),
            "warning"
        );
        assert_eq!(needs.of_programs(|_| true).outcome.name(), "failed");
    }

    #[test]
    fn name_fails_only_if_no_current_replica_resolves_it() {
        let now = Instant::now();
        let mut reports = Reports::default();
        for (replica, resolves, at, expected) in [
            ("b1", None, now, "unknown"),
            ("b2", Some(false), now, "failed"),
            ("b1", Some(true), now, "ok"),
            ("b2", Some(false), now + OUTDATED_AFTER, "failed"),
        ] {
            let needs = Needs {
                name: resolves.map(|resolves| ("s1".to_owned(), resolves)),
                ..Needs::default()
            };
            reports.add(NodeId::parse(replica).unwrap(), needs, at);
            assert_eq!(reports.name().outcome.name(), expected, "{replica}");
        }
        reports.forget_old(now + OUTDATED_AFTER + FORGOTTEN_AFTER);
        assert_eq!(reports.name().outcome.name(), "unknown");
    }
}

//! The plan with which a host joins a farm in one role.

use anyhow::{Context as _, Result};
use runtime::files::{self, PUBLIC};

use crate::change::{Change, TokenSource};
use crate::host::{AGENT_CONFIG, AGENT_PROGRAM, Host, Owner, SETUP_PROGRAM};
use crate::journal::Journal;
use crate::plan::{AgentPart, BrokerPart, OnFailure, Part, Plan, Transaction};
use crate::systemd::{self, units_for};
use pki::ca::{member_directory, roles_of_host};
use pki::store::{LEAF_CERTIFICATE, ROOTS};
use pki::{NodeName, Role};

#[derive(Clone, Copy, Debug)]
pub struct JoinFacts {
    role: Role,
    has_systemd: bool,
    has_agent_config: bool,
    /// Whether this is the first join of an X2Go server, or completes it.
    is_new_server: bool,
    /// Whether this join first makes the host both a broker and an X2Go server.
    combines_roles: bool,
}

#[derive(Debug)]
pub struct JoinRequest {
    pub node: NodeName,
    pub token: TokenSource,
    pub tuning: Tuning,
    /// For a join that gets no certificates.
    pub on_refusal: OnFailure,
}

/// Whether a new server's x2goserver is prepared for simultaneous starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tuning {
    Apply,
    Skip,
}

impl JoinFacts {
    /// Fails if the role's package is missing, so that no token is spent.
    pub fn read(host: &Host, role: Role) -> Result<Self> {
        for &needed in roles_of_host(role) {
            owner_of(host, needed)?;
        }
        // This also counts a certificate that has expired, or is of another farm.
        let has_certificate =
            files::exists(&host.path(member_directory(role).join(LEAF_CERTIFICATE)))?;
        let has_role = |role| host.exists(member_directory(role).join(LEAF_CERTIFICATE));
        let has_other_role = match role {
            Role::Agent => has_role(Role::Broker),
            Role::Broker => has_role(Role::Agent),
            _ => false,
        };
        Ok(Self {
            // On a host that has had both roles, the operator may have chosen the shared account.
            combines_roles: has_other_role
                && !host.exists(member_directory(role).join(ROOTS))
                && host.exists(AGENT_PROGRAM)
                && host.exists(SETUP_PROGRAM),
            role,
            has_systemd: systemd::is_booted(host),
            has_agent_config: host.path(AGENT_CONFIG).symlink_metadata().is_ok(),
            is_new_server: role == Role::Agent
                && (!has_certificate || Journal::read(host)?.is_unfinished(NEW_SERVER)),
        })
    }

    pub fn role(self) -> Role {
        self.role
    }
}

pub fn plan_join(facts: JoinFacts, request: JoinRequest) -> Plan {
    let JoinFacts {
        role,
        is_new_server,
        ..
    } = facts;
    let mut plan = Plan::default();
    if facts.combines_roles && facts.has_systemd {
        plan.include(Part::Broker(BrokerPart::AddAgent), OnFailure::Stop);
    }
    if is_new_server && facts.has_systemd {
        plan.apply([Change::begin(NEW_SERVER)], "");
    }
    plan.add(Transaction {
        changes: vec![Change::Join {
            role,
            node: request.node,
            token: request.token,
        }],
        on_failure: request.on_refusal,
        ..Transaction::default()
    });
    if role == Role::Agent && !facts.has_agent_config {
        plan.apply([Change::write(AGENT_CONFIG, NEW_AGENT_CONFIG, PUBLIC)], "");
    }
    if !facts.has_systemd {
        return plan;
    }
    if role == Role::Agent {
        let part = match request.tuning {
            _ if !is_new_server => AgentPart::Rejoin,
            Tuning::Apply => AgentPart::FirstJoin,
            Tuning::Skip => AgentPart::FirstJoinUntuned,
        };
        let consequence = "sshd and x2goserver are not prepared".to_owned();
        plan.include(Part::Agent(part), OnFailure::ContinueWith(consequence));
    }
    plan.add(Transaction {
        changes: vec![Change::StartRole(role)],
        report: units_for(role)
            .iter()
            .map(|unit| format!("Started {unit}\n"))
            .collect(),
        on_failure: OnFailure::StopWith(
            "the host is a member of the farm, but its services do not run".to_owned(),
        ),
        ..Transaction::default()
    });
    plan
}

/// Returns the account of the service with this role.
pub(crate) fn owner_of(host: &Host, role: Role) -> Result<Owner> {
    let (name, package) = match role {
        Role::Agent => (host.agent_account().name(), "x2gobroker-agent"),
        Role::Broker => ("x2gobroker", "x2gobroker-daemon"),
        Role::Gateway => ("x2gobroker-gateway", "x2gobroker-daemon"),
        Role::Operator | Role::Auth | Role::Ca => ("root", "x2gobroker-common"),
    };
    host.account(name)?.with_context(|| {
        format!("there is no user {name} on this host; install the package {package} first")
    })
}

/// An agent does not start without a configuration.
pub const NEW_AGENT_CONFIG: &str = "# See x2gobroker-agentd.toml(5).\n";
/// The task of a server's first join. The agent's part finishes it.
pub const NEW_SERVER: &str = "new-server";

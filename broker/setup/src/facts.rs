//! The roles and services of a broker host before a run changes it, and the steps that first and further brokers share.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use broker::cli::options::SourceOptions;
use broker::cli::sources::{self, without_warnings};
use broker::config::load::Origin;
use broker::config::{Config, OwnSettings};
use pki::{NodeName, ROOTS, Role, member_directory};
use provision::systemd::{self, BROKER_UNIT, CA_UNIT, UnitAction};
use provision::{
    AGENT_PROGRAM, BrokerPart, Change, Host, JoinFacts, JoinRequest, Journal, OnFailure, Part,
    Plan, TokenSource, Tuning, plan_join,
};
use runtime::files;

pub(crate) struct BrokerFacts {
    pub(crate) node: NodeName,
    pub(crate) origin: Origin,
    pub(crate) config: Config,
    pub(crate) journal: Journal,
    /// The value of the last `--address`.
    pub(crate) address: Option<String>,
    /// The roles that this host has never had. A role that it has had may be revoked, given up or disabled on purpose.
    pub(crate) missing_roles: Vec<JoinFacts>,
    pub(crate) runs_broker: bool,
    /// The addresses of this optional unit replace the configured ones.
    has_socket: bool,
}

impl BrokerFacts {
    pub(crate) async fn read(host: &Host) -> Result<Self> {
        require_systemd(host)?;
        require(host, "/usr/sbin/x2gobroker-renew", "x2gobroker-common")?;
        let journal = Journal::read(host)?;
        let mut missing_roles = Vec::new();
        for role in possible_roles(host) {
            if journal.is_unfinished(role.as_str())
                || !files::exists(&host.path(member_directory(role).join(ROOTS)))?
            {
                missing_roles.push(JoinFacts::read(host, role)?);
            }
        }
        Ok(Self {
            node: host.name()?,
            origin: origin(host)?,
            config: configuration(host)?,
            journal,
            address: stored_address(host)?,
            missing_roles,
            runs_broker: systemd::is_active(host, BROKER_UNIT).await,
            has_socket: systemd::is_active(host, BROKER_SOCKET).await,
        })
    }

    pub(crate) fn is_in_farm(&self) -> bool {
        self.missing_roles
            .iter()
            .all(|missing| missing.role() != Role::Broker)
    }

    /// `hint` is for a refusal.
    pub(crate) fn plan_joins(
        &self,
        joins: Vec<(JoinFacts, TokenSource)>,
        tuning: Tuning,
        hint: &str,
    ) -> Plan {
        let mut plan = Plan::default();
        plan.apply(
            joins
                .iter()
                .map(|(facts, _)| Change::begin(facts.role().as_str())),
            "",
        );
        for (facts, token) in joins {
            let role = facts.role();
            // The facts of the join are older than the broker's certificate.
            if role == Role::Agent && !self.is_in_farm() {
                plan.include(Part::Broker(BrokerPart::AddAgent), OnFailure::Stop);
            }
            let on_refusal =
                OnFailure::StopWith(format!("this host can't join with the role {role}{hint}"));
            plan.append(plan_join(
                facts,
                JoinRequest {
                    node: self.node.clone(),
                    token,
                    tuning,
                    on_refusal,
                },
            ));
            plan.apply([Change::finish(role.as_str())], "");
        }
        plan
    }

    /// Finishes the task [`RESTART`]. A broker that the operator has stopped stays off.
    pub(crate) fn plan_restart(&self, https: Option<SocketAddr>) -> Plan {
        let mut plan = Plan::default();
        if self.runs_broker {
            let restart = Change::units(UnitAction::TryRestart, &[BROKER_UNIT]);
            let check = https
                .filter(|_| !self.has_socket)
                .map(Change::CheckBrokerPort);
            plan.apply(
                [restart].into_iter().chain(check),
                format!("Restarted {BROKER_UNIT}\n"),
            );
        }
        plan.apply([Change::finish(RESTART)], "");
        plan
    }
}

pub(crate) fn start_ca() -> [Change; 2] {
    [UnitAction::Enable, UnitAction::Start].map(|action| Change::units(action, &[CA_UNIT]))
}

pub(crate) fn possible_roles(host: &Host) -> impl Iterator<Item = Role> {
    ROLES
        .into_iter()
        .filter(|role| *role != Role::Agent || host.exists(AGENT_PROGRAM))
}

pub(crate) fn origin(host: &Host) -> Result<Origin> {
    let options = if host.is_local() {
        SourceOptions::default()
    } else {
        SourceOptions::below(host.root())
    };
    sources::origin(&options, None, false)
}

pub(crate) fn configuration(host: &Host) -> Result<Config> {
    without_warnings(origin(host)?.read())
}

/// Returns what a broker with this configuration does not share.
pub(crate) fn own_settings(host: &Host, origin: &Origin, config: &Config) -> OwnSettings {
    OwnSettings {
        config_file: host.name_of(&origin.config_file),
        defaults_file: host.name_of(&origin.defaults_file),
        parts: config.own_parts.clone(),
        files: Vec::new(),
    }
}

pub(crate) fn stored_address(host: &Host) -> Result<Option<String>> {
    Ok(host.text(ADDRESS_FILE)?.lines().next().map(str::to_owned))
}

pub(crate) fn require(host: &Host, program: &str, package: &str) -> Result<()> {
    ensure!(
        host.exists(program),
        "{program} is missing; install the package {package}"
    );
    Ok(())
}

pub(crate) fn require_systemd(host: &Host) -> Result<()> {
    ensure!(
        systemd::is_booted(host),
        "this needs systemd; without it, use x2gobroker-ca and x2gobroker-join"
    );
    Ok(())
}

/// In the order in which a host joins.
pub(crate) const ROLES: [Role; 3] = [Role::Broker, Role::Operator, Role::Agent];
/// The task of restarting the broker with its new settings.
pub(crate) const RESTART: &str = "restart";
pub(crate) const BROKER_SOCKET: &str = "x2gobroker-daemon.socket";
pub(crate) const ADDRESS_FILE: &str = "/var/lib/x2gobroker-setup/address";

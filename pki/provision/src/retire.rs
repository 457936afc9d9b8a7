//! `x2gobroker-retire`: ends all roles of this host, and removes the farm's keys from it.

use std::path::PathBuf;
use std::process::{Command, ExitCode};

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use runtime::{Clock, process};

use crate::change::Change;
use crate::executor::{Executor, RunOptions, fetch};
use crate::host::{AGENT_PROGRAM, Host, SETUP_PROGRAM};
use crate::journal::Journal;
use crate::plan::{AgentPart, BrokerPart, OnFailure, Part, Plan};
use crate::systemd::{self, CA_UNIT, RENEW_UNIT, UnitAction, units_for};
use pki::Role;
use pki::ca::{StoredCa, member_directory};
use pki::renewal::{CertificateStatus, certificate_status};
use pki::store::{DEFAULT_NODE_DIR, ROOTS};

/// Take this host out of its X2Go farm for good.
///
/// Run this as root on the host itself. An X2Go server is drained first, as with `x2gobrokerctl leave`. Then the command
/// disables all services, undoes the changes of x2gobroker-join and x2gobroker-setup, deletes a spare or superseded CA, and has
/// the host's certificates revoked. Your configuration files and the farm's join tokens stay.
///
/// A host that has joined with a token, or has the CA's key, is changed only if the CA answers on another host.
/// If the command is interrupted, run it again.
#[derive(Debug, Parser)]
#[command(name = PROGRAM, version = runtime::version())]
pub struct Cli {
    /// On an X2Go server, warn the users, and terminate the sessions that remain after this time, such as 90s, 30m or 2h
    /// [default: wait for all sessions].
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    deadline: Option<String>,
    #[command(flatten)]
    run: RunOptions,
}

struct RetireFacts {
    /// The roles in which this host has ever joined.
    roles: Vec<(Role, CertificateStatus)>,
    /// Each copy of a CA's key, and whether that CA answers on another host.
    cas: Vec<(PathBuf, bool)>,
    /// The plans that the programs of these roles make.
    parts: Vec<Part>,
    units: Vec<&'static str>,
    runs_ca: bool,
    journal: Journal,
}

/// Runs the program.
pub fn main() -> ExitCode {
    let cli = Cli::parse();
    process::finish(
        PROGRAM,
        process::block_on(retire(&cli)).map(|()| String::new()),
    )
}

async fn retire(cli: &Cli) -> Result<()> {
    let host = cli.run.host();
    ensure!(host.is_privileged(), "run this as root");
    // Nobody should be sent away, and wait for hours, for a command that can't succeed.
    let facts = RetireFacts::read(&host).await.context(UNCHANGED)?;
    plan(&facts).context(UNCHANGED)?;
    for &part in &facts.parts {
        fetch(&host, part).await.context(UNCHANGED)?;
    }
    let mut steps = Plan::default();
    if facts.needs_drain() {
        if cli.run.dry_run {
            steps.say(
                "Drain this server, wait until it has no sessions, and have its usage saved\n",
            );
        } else {
            leave_as_server(&host, cli.deadline.as_deref())?;
        }
    }
    let executor = Executor::new(PROGRAM, &cli.run).await?;
    let facts = RetireFacts::read(&host).await?;
    ensure!(
        cli.run.dry_run || !facts.needs_drain(),
        "the X2Go server is still a member; run this command again"
    );
    steps.append(plan(&facts)?);
    executor.finish(steps).await
}

#[expect(
    clippy::disallowed_methods,
    reason = "it waits for the users, and tells the operator meanwhile"
)]
fn leave_as_server(host: &Host, deadline: Option<&str>) -> Result<()> {
    let mut leave = Command::new(host.path(AGENT_PROGRAM));
    leave
        .arg("--leave")
        .args(deadline.map(|time| format!("--deadline={time}")));
    let status = leave
        .status()
        .with_context(|| format!("{AGENT_PROGRAM} can't be started"))?;
    ensure!(
        status.success(),
        "the X2Go server has not left, so this host keeps its other roles"
    );
    Ok(())
}

impl RetireFacts {
    async fn read(host: &Host) -> Result<Self> {
        let clock = Clock::system();
        let mut roles = Vec::new();
        for role in ROLES {
            let dir = host.path(member_directory(role));
            if dir.join(ROOTS).exists() {
                roles.push((role, certificate_status(&dir, &clock).await?));
            }
        }
        let mut cas = Vec::new();
        for (path, ca) in StoredCa::find_all(host.root())? {
            cas.push((
                host.name_of(&path),
                ca.find_successor(host.root(), &clock).await.is_some(),
            ));
        }
        let mut parts = Vec::new();
        let mut units = vec![CA_UNIT, RENEW_UNIT];
        for (role, _) in &roles {
            match role {
                Role::Agent if host.exists(AGENT_PROGRAM) => {
                    parts.push(Part::Agent(AgentPart::Retire));
                }
                Role::Broker if host.exists(SETUP_PROGRAM) => {
                    parts.push(Part::Broker(BrokerPart::Retire));
                }
                _ => units.extend(units_for(*role).iter().filter(|unit| **unit != RENEW_UNIT)),
            }
        }
        Ok(Self {
            roles,
            cas,
            parts,
            units: systemd::in_use(host, &units).await?,
            runs_ca: systemd::is_active(host, CA_UNIT).await,
            journal: Journal::read(host)?,
        })
    }

    fn needs_drain(&self) -> bool {
        self.is_server() && self.parts.iter().any(|part| matches!(part, Part::Agent(_)))
    }

    fn is_server(&self) -> bool {
        self.roles
            .iter()
            .any(|role| matches!(role, (Role::Agent, CertificateStatus::Accepted)))
    }
}

fn plan(facts: &RetireFacts) -> Result<Plan> {
    let mut plan = Plan::default();
    // A broker that has never joined can be serving users with legacy agents.
    if facts.roles.is_empty() && facts.cas.is_empty() && !facts.journal.is_unfinished(RETIRE) {
        plan.say("This host is not a member of a farm\n");
        return Ok(plan);
    }
    ensure!(
        !facts.runs_ca || !facts.cas.is_empty(),
        "this host runs a CA outside the usual directory; move that CA to another host, and disable it here"
    );
    ensure!(
        !facts.is_server() || facts.needs_drain(),
        "this host is still an X2Go server of the farm, but x2gobroker-agent is not installed. Install it, so that the \
         server can be drained, and its usage exported"
    );
    let has_broker_part = facts
        .parts
        .iter()
        .any(|part| matches!(part, Part::Broker(_)));
    if !has_broker_part && facts.roles.iter().any(|(role, _)| *role == Role::Broker) {
        plan.warn(SECRETS_OF_BROKER);
    }
    plan.apply([Change::begin(RETIRE)], "");
    for &part in &facts.parts {
        plan.include(part, OnFailure::Stop);
    }
    plan.apply([Change::units(UnitAction::Disable, &facts.units)], "");
    // Before the certificates, since the CA takes their return to mean that the key is gone.
    for (path, answers_elsewhere) in &facts.cas {
        let place = path.display();
        ensure!(
            answers_elsewhere,
            "no other host answers in place of the CA in {place}, so this may be its only key. Promote a spare on another \
             broker first. If you are sure that the key is not needed here, remove that directory yourself"
        );
        plan.apply(
            [Change::Delete(path.clone())],
            format!("Deleted the CA's key in {place}\n"),
        );
    }
    for &(role, status) in &facts.roles {
        let dir = member_directory(role);
        match status {
            CertificateStatus::Accepted => {
                plan.apply(
                    [Change::GiveUpCertificate(dir.clone())],
                    format!("Gave up the role {role}\n"),
                );
            }
            // The server has left.
            CertificateStatus::Missing if role == Role::Agent => {}
            CertificateStatus::Missing | CertificateStatus::Unusable => {
                plan.warn(format!(
                    "the certificate for the role {role} can't be given up. {REVOKE}"
                ));
                if role == Role::Agent {
                    plan.warn(NOT_DRAINED);
                }
            }
        }
        plan.apply([Change::Delete(dir)], "");
    }
    plan.apply([Change::RemoveIfEmpty(DEFAULT_NODE_DIR.into())], "");
    if facts.roles.iter().any(|(role, _)| *role == Role::Broker) {
        plan.warn(root_login_advice("this host"));
    }
    let tasks = facts
        .journal
        .tasks()
        .filter(|task| *task != RETIRE)
        .chain([RETIRE]);
    plan.apply(
        tasks.map(Change::finish),
        "This host is retired. You can now remove its x2gobroker packages\n",
    );
    Ok(plan)
}

/// For keys that the admin has installed. Setup's own key is of no use to a removed broker.
#[must_use]
pub fn root_login_advice(host: &str) -> String {
    format!(
        "{host} may still log in as root wherever you have installed an SSH key of it. On the other brokers and the CA host, \
         remove such a key from /root/.ssh/authorized_keys, and from any account with sudo"
    )
}

fn duration(text: &str) -> Result<String, String> {
    times::parse_duration(text)
        .map(|_| text.to_owned())
        .ok_or_else(|| format!("{text:?} is not a duration such as 90s, 30m or 2h"))
}

const PROGRAM: &str = "x2gobroker-retire";
const ROLES: [Role; 5] = [
    Role::Agent,
    Role::Gateway,
    Role::Broker,
    Role::Auth,
    Role::Operator,
];
const RETIRE: &str = "retire";
const UNCHANGED: &str = "nothing was changed";
const REVOKE: &str = "If x2gobrokerctl members still lists this host, and no other host has taken its name, run there: \
    x2gobrokerctl revoke HOST";
const NOT_DRAINED: &str = "sessions on this server go on, and its usage is not exported; a purge deletes the usage history";
const SECRETS_OF_BROKER: &str = "x2gobroker-daemon is not installed, so the broker's HTTPS key, its sign-on.toml and shared \
    SSH host keys stay; delete those that are left in /etc/x2go/broker and /etc/ssh";

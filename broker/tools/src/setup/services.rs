//! The roles of this host in its farm, and their services. It runs the programs that an operator would run.

use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use broker::cli::terminal::print;
use broker::config::HttpsConfig;
use pki::{NodeName, ROOTS, Role, load_identity_as_root, member_directory};
use runtime::{Clock, files, program};

use super::state::SetupState;

/// Returns the roles that a broker host can have.
pub(super) fn roles_of_this_host() -> Vec<Role> {
    let is_possible = |role: &Role| *role != Role::Agent || Path::new(AGENT).exists();
    ROLES.into_iter().filter(is_possible).collect()
}

/// Returns the roles that this host has never had. One that it has had may be revoked, given up or disabled on purpose.
pub(super) fn missing_roles(state: &SetupState) -> Result<Vec<Role>> {
    let mut missing = Vec::new();
    for role in roles_of_this_host() {
        if state.is_unfinished(role.as_str())?
            || !files::exists(&member_directory(role).join(ROOTS))?
        {
            missing.push(role);
        }
    }
    Ok(missing)
}

/// Joins with a token, and starts the services of its role.
pub(super) async fn join(
    role: Role,
    token: &str,
    arguments: &[&str],
    state: &SetupState,
) -> Result<()> {
    state.begin(role.as_str())?;
    // Not as an argument, which all users can see. It is far smaller than the buffer of a pipe.
    let (input, mut writer) = io::pipe()?;
    writer.write_all(token.as_bytes())?;
    drop(writer);
    let report = program::run(JOIN, arguments, input.into(), RUN_TIMEOUT).await;
    print(&report.with_context(|| format!("this host can't join with the role {role}"))?)?;
    Ok(state.finish(role.as_str())?)
}

/// Says which roles this host does not have at present, and how it gets them.
pub(super) async fn idle_roles(node: &NodeName) -> String {
    let mut text = String::new();
    for role in roles_of_this_host() {
        let has_certificate =
            load_identity_as_root(&member_directory(role), &Clock::system()).is_ok();
        let is_running = match role {
            Role::Broker => is_active("x2gobroker-daemon").await || is_active(SOCKET).await,
            Role::Agent => is_active("x2gobroker-agentd").await,
            _ => true,
        };
        if !has_certificate || !is_running {
            text += &format!(
                "The role {role} is off on this host, and stays off. To change that, join with: x2gobroker-ca token \
                 --role {role} --node {node}\n"
            );
        }
    }
    if !Path::new(AGENT).exists() && Path::new(X2GOSERVER).exists() {
        text += "For sessions on this host, install x2gobroker-agent, and run this command again\n";
    }
    text
}

/// Returns the arguments of x2gobroker-ca for a token with which a host joins at once. Only one with a `node` can replace
/// a member.
pub(super) fn token_arguments(role: Role, node: Option<&NodeName>) -> Vec<&str> {
    let mut arguments = vec!["token", "--role", role.as_str(), "--valid", "10m"];
    match node {
        Some(node) => arguments.extend(["--node", node.as_str()]),
        None => arguments.push("--any-node"),
    }
    arguments
}

/// Returns the output of `x2gobroker-ca token`, which contains a secret.
pub(super) async fn create_token(arguments: &[&str], address: Option<&str>) -> Result<String> {
    let mut arguments = arguments.to_vec();
    arguments.extend(address.into_iter().flat_map(|host| ["--address", host]));
    run(CA, &arguments).await
}

/// Restarts the broker if a change has asked for that, unless the operator has stopped it.
pub(super) async fn restart_if_needed(
    https: Option<&HttpsConfig>,
    state: &SetupState,
) -> Result<()> {
    if state.is_unfinished(RESTART)? && is_active("x2gobroker-daemon").await {
        run("systemctl", &["try-restart", "x2gobroker-daemon"])
            .await
            .context(SEE_JOURNAL)?;
        // The addresses of this optional unit replace those in the configuration.
        if let Some(https) = https
            && !is_active(SOCKET).await
        {
            connect(https.bind)?;
        }
        print("Restarted x2gobroker-daemon.service\n")?;
    }
    Ok(state.finish(RESTART)?)
}

fn connect(mut address: SocketAddr) -> Result<()> {
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)
        .with_context(|| format!("the broker does not answer at {address} ({SEE_JOURNAL})"))?;
    Ok(())
}

pub(super) async fn is_active(unit: &str) -> bool {
    run("systemctl", &["is-active", unit]).await.is_ok()
}

pub(super) fn require(program: &str, package: &str) -> Result<()> {
    ensure!(
        Path::new(program).exists(),
        "{program} is missing; install the package {package}"
    );
    Ok(())
}

pub(super) async fn run(name: &str, arguments: &[&str]) -> Result<String> {
    let output = program::run(name, arguments, Stdio::null(), RUN_TIMEOUT).await;
    output.with_context(|| format!("\"{name} {}\" failed", arguments.join(" ")))
}

/// In the order in which a host joins.
pub(super) const ROLES: [Role; 3] = [Role::Broker, Role::Operator, Role::Agent];
/// The step of [`restart_if_needed`] in the [`SetupState`].
pub(super) const RESTART: &str = "restart";

pub(super) const CA: &str = "/usr/sbin/x2gobroker-ca";
pub(super) const JOIN: &str = "/usr/sbin/x2gobroker-join";
pub(super) const AGENT: &str = "/usr/sbin/x2gobroker-agentd";
const X2GOSERVER: &str = "/usr/bin/x2gostartagent";
const SOCKET: &str = "x2gobroker-daemon.socket";
const SEE_JOURNAL: &str = "see journalctl -u x2gobroker-daemon";

/// Longer than x2gobroker-join waits for systemd.
const RUN_TIMEOUT: Duration = Duration::from_secs(600);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

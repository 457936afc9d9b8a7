//! Runs commands as root on other brokers, with the operator's own `ssh`. Their words need no quoting.

use std::collections::BTreeMap;
use std::io::{Read, Write as _};
use std::net::ToSocketAddrs as _;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use pki::{CaOutage, Role, listed_brokers, member_directory};
use provision::Host;
use provision::systemd::{self, RENEW_UNIT};

use crate::bundle::{MAX_BYTES, ensure_only_root_writes};
use crate::facts::configuration;
use crate::output::warn;

/// Returns a destination for each other broker that the CA lists, by its name.
pub(crate) async fn other_brokers(host: &Host) -> Result<BTreeMap<String, String>> {
    // With the broker's own list, a broker process could choose who gets the keys.
    let directory = host.path(member_directory(Role::Auth));
    let listed = listed_brokers(&directory);
    ensure!(!listed.is_empty(), NO_LIST);
    ensure_only_root_writes(&directory)?;
    // Changes and renewals must also be possible while the CA is down.
    if CaOutage::read(&directory).is_some() || !systemd::is_active(host, RENEW_UNIT).await {
        warn(
            "x2gobroker-renew has no connection to the CA, so this uses the last known list of brokers",
        );
    }
    let own_names = [host.name()?, configuration(host)?.mesh.node];
    let mut destinations = BTreeMap::new();
    for broker in listed {
        let node = broker.node.context(NO_LIST)?;
        if !own_names.contains(&node) {
            let is_known = (node.as_str(), 0).to_socket_addrs().is_ok();
            destinations.insert(
                node.to_string(),
                if is_known {
                    node.to_string()
                } else {
                    broker.address.to_string()
                },
            );
        }
    }
    Ok(destinations)
}

pub(crate) fn as_user(user: Option<&str>, host: &str) -> String {
    user.map_or_else(|| host.to_owned(), |user| format!("{user}@{host}"))
}

pub(crate) fn user_in(destination: &str) -> Option<&str> {
    destination.rsplit_once('@').map(|(user, _)| user)
}

/// Returns the output of a command.
pub(crate) fn run_on(destination: &str, command: &[&str]) -> Result<String> {
    let mut child = start(destination, command, Stdio::null(), Stdio::piped())?;
    let output = child.stdout.take().map(read_limited);
    finish(child, destination, command)?;
    output.context("ssh has no output")?
}

/// Runs a command with this input. Its output goes to the operator.
pub(crate) fn send_to(destination: &str, command: &[&str], input: &str) -> Result<()> {
    let mut child = start(destination, command, Stdio::piped(), Stdio::inherit())?;
    let sent = child
        .stdin
        .take()
        .map(|mut pipe| pipe.write_all(input.as_bytes()));
    finish(child, destination, command)?;
    sent.transpose()
        .map(drop)
        .context("ssh has not read its input")
}

#[expect(
    clippy::disallowed_methods,
    reason = "ssh needs the operator's agent, and waits for the operator's answers"
)]
fn start(destination: &str, command: &[&str], input: Stdio, output: Stdio) -> Result<Child> {
    let mut ssh = Command::new("ssh");
    ssh.args(["-o", "ConnectTimeout=30", "-o", "ServerAliveInterval=15"]);
    ssh.args(["-T", "--", destination]);
    if user_in(destination).is_some_and(|user| user != "root") {
        ssh.args(["sudo", "--non-interactive"]);
    }
    ssh.args(command).stdin(input).stdout(output);
    ssh.spawn()
        .context("ssh can't be started; install the OpenSSH client")
}

fn finish(mut child: Child, destination: &str, command: &[&str]) -> Result<()> {
    let status = child.wait().context("ssh failed")?;
    let advice = match status.code() {
        Some(SSH_ERROR) => ". If root can't log in there, see EXAMPLES in x2gobroker-setup(8)",
        Some(USAGE_ERROR) => ". If an option is unknown there, update that host",
        _ => "",
    };
    ensure!(
        status.success(),
        "\"{}\" failed on {destination}{advice}",
        command.join(" ")
    );
    Ok(())
}

pub(crate) fn read_limited(input: impl Read) -> Result<String> {
    let mut bytes = Vec::new();
    let mut limited = input.take(2 * MAX_BYTES as u64);
    limited
        .read_to_end(&mut bytes)
        .context("the input can't be read")?;
    Ok(String::from_utf8_lossy_owned(bytes))
}

const SSH_ERROR: i32 = 255;
const USAGE_ERROR: i32 = 2;
const NO_LIST: &str = "this host has no current list of brokers from the CA; check that it has joined a farm with a token, and \
    that x2gobroker-renew reaches the CA; until then, run x2gobroker-setup --from BROKER on each other broker";

//! Runs commands as root on other brokers, with `ssh` and the operator's settings for it. Their words need no quoting.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{BufRead as _, BufReader, Read, Write as _};
use std::net::ToSocketAddrs as _;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use broker::cli::terminal::print;
use pki::{CaOutage, Role, listed_brokers, member_directory};
use provision::Host;
use provision::systemd::{self, RENEW_UNIT};

use crate::bundle::{MAX_BYTES, SAME_FILES, ensure_only_root_writes};
use crate::facts::configuration;
use crate::output::warn;

/// A login with one key, in place of the operator's own keys and known hosts. It never asks a question.
#[derive(Clone, Copy)]
pub(crate) struct KeyLogin<'a> {
    pub(crate) key: &'a Path,
    /// None accepts any host.
    pub(crate) known_hosts: Option<&'a Path>,
}

/// How another broker's files compare with these after a push.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Files {
    Same,
    /// It has named a difference, or has version 0.6.0, which removes no file.
    MayDiffer,
}

/// ssh, or the command on the other host, has failed.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) code: Option<i32>,
    text: String,
}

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
    read_from(destination, command, read_limited)
}

/// Lets `read` take the output of a command.
pub(crate) fn read_from<T>(
    destination: &str,
    command: &[&str],
    read: impl FnOnce(ChildStdout) -> Result<T>,
) -> Result<T> {
    let mut ssh = prepare(None, destination, command);
    let mut child = start(ssh.stdin(Stdio::null()).stdout(Stdio::piped()))?;
    let output = child.stdout.take().map(read);
    finish(child, destination, command)?;
    output.context("ssh has no output")?
}

/// Runs a command with this input. Its output goes to the operator, except for the line that says how the files compare.
pub(crate) fn send_to(
    login: Option<KeyLogin<'_>>,
    destination: &str,
    command: &[&str],
    input: &str,
) -> Result<Files> {
    let mut ssh = prepare(login, destination, command);
    let mut child = start(ssh.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
    let sent = write_input(&mut child, input);
    let mut files = Files::MayDiffer;
    let output = child.stdout.take().context("ssh has no output")?;
    let lines = BufReader::new(output.take(MAX_BYTES as u64)).split(b'\n');
    for line in lines.map_while(Result::ok) {
        match &*String::from_utf8_lossy(&line) {
            SAME_FILES => files = Files::Same,
            // A closed terminal must not interrupt the other broker.
            line => drop(print(&format!("{line}\n"))),
        }
    }
    finish(child, destination, command)?;
    sent.map(|()| files)
}

/// Returns the output of a command with a short input. Prints nothing: the error has the last line of its messages.
pub(crate) fn ask(
    login: KeyLogin<'_>,
    destination: &str,
    command: &[&str],
    input: &str,
) -> Result<String> {
    let (reader, writer) = std::io::pipe().context("ssh can't be started")?;
    let mut ssh = prepare(Some(login), destination, command);
    ssh.stderr(writer.try_clone().context("ssh can't be started")?);
    let mut child = start(ssh.stdin(Stdio::piped()).stdout(writer))?;
    // Otherwise, the pipe would never end.
    drop(ssh);
    let sent = write_input(&mut child, input);
    let output = read_limited(reader)?;
    let code = child.wait().context("ssh failed")?.code();
    if code != Some(0) {
        let text = output.lines().next_back().unwrap_or_default().to_owned();
        return Err(Failure { code, text }.into());
    }
    sent.map(|()| output)
}

#[expect(
    clippy::disallowed_methods,
    reason = "ssh needs the operator's agent, and waits for the operator's answers"
)]
fn prepare(login: Option<KeyLogin<'_>>, destination: &str, command: &[&str]) -> Command {
    let mut ssh = Command::new("ssh");
    ssh.args(["-o", "ConnectTimeout=30", "-o", "ServerAliveInterval=15"]);
    if let Some(KeyLogin { key, known_hosts }) = login {
        ssh.arg("-i").arg(key).args(["-l", "root"]);
        let (file, is_strict) =
            known_hosts.map_or((Path::new("/dev/null"), "no"), |it| (it, "yes"));
        ssh.arg(format!("-oUserKnownHostsFile={}", file.display()));
        ssh.arg(format!("-oStrictHostKeyChecking={is_strict}"));
        ssh.args(KEY_LOGIN.map(|option| format!("-o{option}")));
    }
    ssh.args(["-T", "--", destination]);
    if user_in(destination).is_some_and(|user| user != "root") {
        ssh.args(["sudo", "--non-interactive"]);
    }
    ssh.args(command);
    ssh
}

fn start(ssh: &mut Command) -> Result<Child> {
    ssh.spawn()
        .context("ssh can't be started; install the OpenSSH client")
}

fn write_input(child: &mut Child, input: &str) -> Result<()> {
    let mut pipe = child.stdin.take().context("ssh has no input")?;
    pipe.write_all(input.as_bytes())
        .context("ssh has not read its input")
}

fn finish(mut child: Child, destination: &str, command: &[&str]) -> Result<()> {
    let code = child.wait().context("ssh failed")?.code();
    let advice = match code {
        Some(0) => return Ok(()),
        Some(SSH_ERROR) => ". If root can't log in there, see EXAMPLES in x2gobroker-setup(8)",
        Some(USAGE_ERROR) => ". If an option is unknown there, update that host",
        _ => "",
    };
    let text = format!("\"{}\" failed on {destination}{advice}", command.join(" "));
    Err(Failure { code, text }.into())
}

impl Failure {
    pub(crate) fn is_of_login(&self) -> bool {
        self.code == Some(SSH_ERROR)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Failure {}

pub(crate) fn read_limited(input: impl Read) -> Result<String> {
    let mut bytes = Vec::new();
    let mut limited = input.take(2 * MAX_BYTES as u64);
    limited
        .read_to_end(&mut bytes)
        .context("the input can't be read")?;
    Ok(String::from_utf8_lossy_owned(bytes))
}

/// Overrides the operator's settings that would give an unknown host anything, or accept another host key.
const KEY_LOGIN: [&str; 12] = [
    "BatchMode=yes",
    "IdentitiesOnly=yes",
    "IdentityAgent=none",
    "PreferredAuthentications=publickey",
    "ForwardAgent=no",
    "ForwardX11=no",
    "ClearAllForwardings=yes",
    "ControlPath=none",
    "GlobalKnownHostsFile=/dev/null",
    "VerifyHostKeyDNS=no",
    "UpdateHostKeys=no",
    "LogLevel=ERROR",
];
const SSH_ERROR: i32 = 255;
const USAGE_ERROR: i32 = 2;
const NO_LIST: &str = "this host has no current list of brokers from the CA; check that it has joined a farm with a token, and \
    that x2gobroker-renew reaches the CA; until then, run x2gobroker-setup --from BROKER on each other broker";

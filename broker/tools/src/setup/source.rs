//! Gets the files and tokens for this broker from another host, with the operator's own `ssh`.

use std::io::{self, Read};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use pki::provision::{CA_PROGRAM, SETUP_PROGRAM, TokenSource};
use pki::{NodeName, Role};

use super::bundle::{Bundle, MAX_BYTES};

/// Returns the files of the broker at an SSH destination, or on standard input for `-`.
pub(super) fn fetch(source: &str, options: &[&str]) -> Result<Bundle> {
    if source == "-" {
        return Bundle::parse(&read_limited(io::stdin().lock())?);
    }
    let mut command = vec![SETUP_PROGRAM, "--export"];
    command.extend(options);
    Bundle::parse(&run_on(source, &command)?)
}

/// Returns a copy of the CA at an SSH destination.
pub(super) fn fetch_ca(ca: &str) -> Result<String> {
    run_on(ca, &[CA_PROGRAM, "export"])
}

/// Returns a token from the CA at an SSH destination.
pub(super) fn fetch_token(ca: &str, role: Role, node: Option<&NodeName>) -> Result<String> {
    let output = run_on(
        ca,
        &[&[CA_PROGRAM][..], &TokenSource::arguments(role, node)].concat(),
    )?;
    // Without what a login shell prints.
    let line = output
        .lines()
        .rfind(|line| line.contains("x2gobroker-join "));
    Ok(line
        .with_context(|| format!("{ca} has sent no token"))?
        .to_owned())
}

/// Runs a command as root on another host. Its words need no quoting.
#[expect(
    clippy::disallowed_methods,
    reason = "ssh needs the operator's agent, and waits for the operator's answers"
)]
fn run_on(destination: &str, command: &[&str]) -> Result<String> {
    let mut ssh = Command::new("ssh");
    ssh.args([
        "-o",
        "ConnectTimeout=30",
        "-o",
        "ServerAliveInterval=15",
        "-T",
        "--",
        destination,
    ]);
    if destination
        .rsplit_once('@')
        .is_some_and(|(user, _)| user != "root")
    {
        ssh.args(["sudo", "--non-interactive"]);
    }
    let mut child = ssh
        .args(command)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .context("ssh can't be started; install the OpenSSH client")?;
    let output = child.stdout.take().map(read_limited);
    let status = child.wait().context("ssh failed")?;
    ensure!(
        status.success(),
        "\"{}\" failed on {destination}. If root can't log in there, see EXAMPLES in x2gobroker-setup(8); if an \
         option is unknown there, update that host",
        command.join(" ")
    );
    output.context("ssh has no output")?
}

fn read_limited(input: impl Read) -> Result<String> {
    let mut bytes = Vec::new();
    let mut limited = input.take(2 * MAX_BYTES as u64);
    limited
        .read_to_end(&mut bytes)
        .context("the input can't be read")?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

//! The programs that show a session, and how they are run.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use tokio::process::Command;

/// Creates a command with the environment of the user's login, and without the streams of the browser. Dropping its
/// `Child` kills the process.
#[expect(
    clippy::disallowed_methods,
    reason = "a session needs the environment of the login"
)]
pub(super) fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.stdin(Stdio::null()).kill_on_drop(true);
    command.stdout(Stdio::null()).stderr(Stdio::null());
    command
}

/// Like [`command`], for one of the programs that x2goserver keeps outside the search path.
pub(super) async fn internal_command(program: &str) -> Result<Command> {
    let mut find = command("x2gopath");
    find.arg("libexec");
    let folder = run(find, &[]).await?;
    Ok(command(&format!("{folder}/{program}")))
}

/// Runs a command with this input, and returns what it prints.
pub(super) async fn run(mut command: Command, input: &[u8]) -> Result<String> {
    let name = command.as_std().get_program().display().to_string();
    command.process_group(0);
    let output = runtime::program::run_isolated(command, input, RUN_TIMEOUT).await;
    let output = output.with_context(|| format!("{name} failed"))?;
    if !output.status.success() {
        let why = output.stderr.lines().last().unwrap_or("no reason given");
        bail!("{name} failed: {why}");
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// x2gostartagent takes two seconds on an idle server.
const RUN_TIMEOUT: Duration = Duration::from_secs(60);

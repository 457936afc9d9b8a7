//! The programs that show a session, and how they are run.

use std::fs;
use std::path::Path;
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
pub(super) fn user_command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.stdin(Stdio::null()).kill_on_drop(true);
    command.stdout(Stdio::null()).stderr(Stdio::null());
    command
}

/// Like [`user_command`], with the system's programs and libraries, whatever `~/.bashrc` has selected.
pub(super) fn command(program: &str) -> Command {
    let mut command = user_command(program);
    command
        .env("PATH", SYSTEM_PATH)
        .env_remove("LD_LIBRARY_PATH");
    command
}

/// Like [`command`], for a server. It gets SIGTERM when its `Child` is dropped or awaited, or this process is killed.
pub(super) fn tethered(program: &str) -> Command {
    let mut shell = command("/bin/sh");
    shell.args(["-c", TETHER, "sh", program]);
    shell.stdin(Stdio::piped()).kill_on_drop(false);
    shell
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
    Ok(String::from_utf8_lossy_owned(output.stdout))
}

/// Returns the last line of a log that has any words.
pub(super) fn last_log_line(log: &Path) -> String {
    let text = fs::read_to_string(log).unwrap_or_default();
    let mut lines = text
        .lines()
        .map(|line| line.trim_start_matches("(EE)").trim());
    let last = lines.rfind(|line| !line.is_empty());
    last.unwrap_or("no reason given").to_owned()
}

/// X2Go Client sets this for all commands except the desktop's.
pub(super) const SYSTEM_PATH: &str = "/usr/local/bin:/usr/bin:/bin";
/// Signals the program when standard input ends.
const TETHER: &str =
    r#"exec 3<&0; { read -r _ <&3; kill $$; } >/dev/null 2>&1 & exec "$@" </dev/null 3<&-"#;
/// x2gostartagent takes two seconds on an idle server.
pub(super) const RUN_TIMEOUT: Duration = Duration::from_secs(60);

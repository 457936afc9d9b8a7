//! Runs each PAM request in its own process.
//!
//! The process runs this same program, so a PAM module that crashes, leaks or hangs affects
//! one login only. The request goes to standard input and the verdict comes from standard
//! output, so arguments and environment contain no passwords.

use std::io::{self, Read, Write};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use proto::{MAX_PAM_MESSAGE, PamAnswer, PamQuestion, PamRefusal, PamVerdict};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};
use tracing::error;
use zeroize::Zeroizing;

use crate::pam::{self, PamOptions};

/// Starts PAM processes.
#[derive(Clone, Debug)]
pub struct Conversations {
    /// The PAM service and its options.
    pub pam: PamOptions,
    /// Timeout of one request.
    pub deadline: Duration,
}

impl Conversations {
    /// Runs the request in `message`. Returns after the process has ended, so a permit held during
    /// the call limits the number of processes.
    pub async fn ask(&self, message: &[u8]) -> PamAnswer {
        self.converse(message).await.unwrap_or_else(|error| {
            error!("the PAM request failed: {error:#}");
            PamVerdict::Unavailable.into()
        })
    }

    async fn converse(&self, message: &[u8]) -> Result<PamAnswer> {
        let mut child = self.start().context("the PAM process can't be started")?;
        let answer = tokio::time::timeout(self.deadline, exchange(&mut child, message)).await;
        kill_all(child).await;
        let answer = answer
            .context("PAM did not answer in time")?
            .context("the pipes to the PAM process failed")?;
        verdict_of(&answer).context("the PAM process gave no valid verdict")
    }

    /// `/proc/self/exe` is the running program, even after an upgrade replaced the file.
    #[expect(
        clippy::disallowed_methods,
        reason = "each PAM request runs in its own process"
    )]
    fn start(&self) -> io::Result<Child> {
        let mut command = Command::new("/proc/self/exe");
        command.args(["--conversation", "--pam-service", &self.pam.service]);
        if let Some(separator) = self.pam.code_separator {
            command.arg(format!("--code-separator={separator}"));
        }
        command
            .env_clear()
            .env("PATH", PATH)
            .current_dir("/")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
    }
}

async fn exchange(child: &mut Child, message: &[u8]) -> io::Result<Vec<u8>> {
    let closed = || io::Error::from(io::ErrorKind::BrokenPipe);
    let mut input = child.stdin.take().ok_or_else(closed)?;
    let mut output = child.stdout.take().ok_or_else(closed)?.take(MAX_OUTPUT);
    input.write_all(message).await?;
    drop(input);
    let mut answer = Vec::new();
    output.read_to_end(&mut answer).await?;
    Ok(answer)
}

/// Parses the output. Anything that a PAM module prints makes it invalid.
fn verdict_of(output: &[u8]) -> Option<PamAnswer> {
    let name = std::str::from_utf8(output).ok()?;
    let refusal = PamRefusal::from_str_name(name).map(PamAnswer::from);
    refusal.or_else(|| PamVerdict::from_str_name(name).map(PamAnswer::from))
}

/// Kills the process and its descendants, such as helpers of PAM modules.
async fn kill_all(mut child: Child) {
    if let Some(id) = child.id().and_then(|id| i32::try_from(id).ok()) {
        for process in with_descendants(id) {
            // An error means that the process has already ended.
            let _ = kill(Pid::from_raw(process), Signal::SIGKILL);
        }
    }
    if let Err(error) = child.wait().await {
        error!(error = %error, "waiting for the PAM process failed");
    }
}

/// Returns a process and its descendants. Killing the process group is not enough, since
/// `pam_exec` starts a new session.
fn with_descendants(id: i32) -> Vec<i32> {
    let mut found = vec![id];
    // Also looks up the children of processes that it adds.
    for idx in 0..MAX_HELPERS {
        let Some(id) = found.get(idx) else {
            break;
        };
        let children =
            std::fs::read_to_string(format!("/proc/{id}/task/{id}/children")).unwrap_or_default();
        found.extend(
            children
                .split_whitespace()
                .filter_map(|id| id.parse::<i32>().ok()),
        );
    }
    found
}

/// The child process: reads the request from standard input, runs PAM, and writes the name of the
/// verdict, or of the cause of a refusal, to standard output.
pub fn answer(options: &PamOptions) -> io::Result<()> {
    let question = read_question(&mut io::stdin().lock())?;
    let answer = pam::ask(options, &question);
    let name = match answer.refusal {
        PamRefusal::Unspecified => answer.verdict.as_str_name(),
        known => known.as_str_name(),
    };
    let mut output = io::stdout().lock();
    output.write_all(name.as_bytes())?;
    output.flush()
}

fn read_question(input: &mut impl Read) -> io::Result<PamQuestion> {
    // Growing would leave a copy of the password in memory.
    let mut message = Zeroizing::new(Vec::with_capacity(MAX_PAM_MESSAGE));
    input
        .take(MAX_PAM_MESSAGE as u64)
        .read_to_end(&mut message)?;
    PamQuestion::read(&message).map_err(io::Error::other)
}

/// `PATH` for helpers that PAM modules start.
const PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin";

/// Maximum number of processes whose children are looked up. Modules start one or two helpers.
const MAX_HELPERS: usize = 64;

/// Maximum output size: longer than the name of any verdict.
const MAX_OUTPUT: u64 = 1024;

#[cfg(test)]
mod tests {
    use proto::PamVerdict;

    use super::verdict_of;

    #[test]
    fn output_must_be_exactly_one_verdict() {
        let granted = PamVerdict::Granted.as_str_name();
        assert_eq!(
            verdict_of(granted.as_bytes()),
            Some(PamVerdict::Granted.into())
        );
        let printed = format!("You have mail.\n{granted}");
        let twice = granted.repeat(2);
        for output in [printed.as_str(), &twice, &granted[1..], ""] {
            assert_eq!(verdict_of(output.as_bytes()), None, "{output:?}");
        }
    }
}

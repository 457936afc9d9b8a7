//! Runs each PAM request in its own process.
//!
//! The process runs this same program, so a PAM module that crashes, leaks or hangs affects
//! one login only. Frames on standard input carry the request and the answers to prompts, and those on standard
//! output the prompts and the verdict. So arguments and environment contain no passwords.

use std::io::{self, Write as _};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, User};
use proto::{
    AccountCheck, MAX_PAM_MESSAGE, PamAnswer, PamQuestion, PamRefusal, PamVerdict, Prompt,
};
use runtime::frames::{frame, read_frame_blocking};
use tokio::io::AsyncWriteExt as _;
use tokio::process::{Child, Command};
use tokio::time::timeout;
use tracing::error;
use zeroize::Zeroizing;

use crate::dialogue::{Dialogue, read_step};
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
    pub(crate) async fn ask(&self, message: &[u8], dialogue: Option<Dialogue<'_>>) -> PamAnswer {
        let answer = async {
            let mut child = self.start().context("the PAM process can't be started")?;
            let answer = self.exchange(&mut child, message, dialogue).await;
            kill_all(child).await;
            answer
        };
        answer.await.unwrap_or_else(|error| {
            error!("the PAM request failed: {error:#}");
            PamVerdict::Unavailable.into()
        })
    }

    async fn exchange(
        &self,
        child: &mut Child,
        message: &[u8],
        dialogue: Option<Dialogue<'_>>,
    ) -> Result<PamAnswer> {
        let pipes = child.stdin.take().zip(child.stdout.take());
        let (mut input, mut output) = pipes.context("the PAM process has no pipes")?;
        // It is smaller than the buffer of a pipe.
        input.write_all(&frame(message)?).await?;
        if let Some(dialogue) = dialogue {
            return dialogue.relay(input, output, self.deadline).await;
        }
        drop(input);
        let answer = timeout(self.deadline, read_step(&mut output)).await;
        let answer = answer.context("PAM did not answer in time")??;
        ensure!(answer.prompt.is_none(), "nobody can answer a prompt");
        Ok(answer)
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

/// The child process: runs PAM for the request on standard input.
pub fn answer(options: &PamOptions) -> io::Result<()> {
    let question = PamQuestion::read(&receive()?).map_err(io::Error::other)?;
    let has_password = question.account_check == AccountCheck::Unspecified;
    // Here, a name service that hangs blocks only this process.
    let has_account = has_password && matches!(User::from_name(&question.user), Ok(Some(_)));
    let prompter = |prompt: Prompt| {
        let needs_answer = prompt.needs_answer();
        let step = PamAnswer {
            prompt: Some(prompt),
            is_user: has_account,
            ..PamVerdict::Unavailable.into()
        };
        send(&step).ok()?;
        needs_answer.then(receive)?.ok()
    };
    let mut answer = pam::ask(options, &question, &prompter);
    let was_right = matches!(
        answer.refusal,
        PamRefusal::AccountStep | PamRefusal::AccountExpired
    ) || matches!(
        answer.verdict,
        PamVerdict::Granted | PamVerdict::Changed | PamVerdict::PasswordExpired
    );
    answer.is_user = has_account || (has_password && was_right);
    send(&answer)
}

fn receive() -> io::Result<Zeroizing<Vec<u8>>> {
    read_frame_blocking(&mut io::stdin().lock(), MAX_PAM_MESSAGE)
}

fn send(step: &PamAnswer) -> io::Result<()> {
    let mut output = io::stdout().lock();
    output.write_all(&frame(&step.to_bytes())?)?;
    output.flush()
}

/// `PATH` for helpers that PAM modules start.
const PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin";

/// Maximum number of processes whose children are looked up. Modules start one or two helpers.
const MAX_HELPERS: usize = 64;

//! A single run of the setuid program.

use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use runtime::{AgentAccount, printable};
use tokio::net::UnixStream;
use tokio::process::Child;

use super::child::{RunOutput, end_of_child, start_child};
use super::error::{RUN_TIMEOUT, ShimError};
use super::job::{Job, Kind};
use super::unit;

/// Where the program runs.
#[derive(Clone, Debug)]
pub(super) enum Launcher {
    /// As a child of the agent.
    Child,
    /// In a new unit, which systemd starts for each connection to this socket.
    Unit(PathBuf),
}

/// A run that has started.
#[derive(Debug)]
pub(super) enum Run {
    Child(Child),
    Unit(UnixStream),
}

/// Runs the program and returns the result, after [`RUN_TIMEOUT`] at the latest. Also returns
/// the run if it has not ended by then. Without `input`, the program reads an empty file.
pub(super) async fn to_end(
    launcher: &Launcher,
    program: &Path,
    job: &Job,
    input: Option<OwnedFd>,
) -> (Result<Vec<u8>, ShimError>, Option<Run>) {
    let mut run = match Run::start(launcher, program, &job.operands, input).await {
        Ok(run) => run,
        Err(error) => {
            let error = match launcher {
                Launcher::Child => ShimError::Start(error),
                Launcher::Unit(_) => ShimError::Socket(error),
            };
            return (Err(error), None);
        }
    };
    let result = match tokio::time::timeout(RUN_TIMEOUT, run.end()).await {
        Err(_elapsed) => return (Err(ShimError::TimedOut), Some(run)),
        // The unit was refused or killed, so the effect of the run is unknown.
        Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
            Err(ShimError::InvalidAnswer)
        }
        Ok(Err(error)) => Err(ShimError::Start(error)),
        Ok(Ok(output)) if output.status.success() => Ok(output.out),
        Ok(Ok(output)) => Err(ShimError::Failed {
            status: output.status,
            text: first_line(&output.err),
        }),
    };
    (result, None)
}

impl Launcher {
    /// Returns where a job runs. xpra sessions start in units of their own kind, which have no time limit.
    pub(super) fn for_job(&self, job: &Job) -> Self {
        match (self, job.kind) {
            (Self::Unit(_), Kind::Start) => Self::Unit(XPRA_SOCKET.into()),
            _ => self.clone(),
        }
    }

    /// Returns the task that starts an xpra session. A login needs systemd, and runs in the slice of its user.
    /// There it would escape the limits that an admin has given to `x2gobroker-xpra@.service`.
    pub(super) fn xpra_task(&self) -> &'static str {
        let drop_ins = std::fs::read_dir(format!("{XPRA_UNIT}.d"));
        let is_changed = Path::new(XPRA_UNIT).exists()
            || match drop_ins {
                Ok(files) => files
                    .flatten()
                    .any(|file| file.file_name() != AgentAccount::DROP_IN),
                Err(error) => error.kind() != io::ErrorKind::NotFound,
            };
        match self {
            Self::Unit(_) if !is_changed => "startxpralogin",
            _ => "startxpra",
        }
    }
}

impl Run {
    async fn start(
        launcher: &Launcher,
        program: &Path,
        operands: &[String],
        input: Option<OwnedFd>,
    ) -> io::Result<Self> {
        match launcher {
            Launcher::Child => start_child(program, operands, input).map(Self::Child),
            Launcher::Unit(socket) => unit::request(socket, operands, input).await.map(Self::Unit),
        }
    }

    /// Waits for the end of the run.
    async fn end(&mut self) -> io::Result<RunOutput> {
        match self {
            Self::Child(child) => end_of_child(child).await,
            Self::Unit(stream) => unit::read_answer(stream).await,
        }
    }

    /// Waits for the end of a run that did not end in time. The agent can't kill a child after it
    /// has switched to the user, who can delay its end by stopping it. systemd kills a unit.
    pub(super) async fn wait(self) {
        match self {
            Self::Child(mut child) => {
                let _may_fail = child.start_kill();
                let _status = child.wait().await;
            }
            Self::Unit(mut stream) => {
                let _closed = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
            }
        }
    }
}

/// Returns the first line without control characters, shortened for the log.
fn first_line(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let line = text.lines().next().unwrap_or_default();
    printable(line).chars().take(MAX_ERROR_CHARS).collect()
}

/// The path in `x2gobroker-xpra.socket`.
const XPRA_SOCKET: &str = "/run/x2gobroker-xpra.sock";
/// What `systemctl edit --full` writes. Drop-ins are in a folder beside it.
const XPRA_UNIT: &str = "/etc/systemd/system/x2gobroker-xpra@.service";
/// How long a run that timed out may still change the key file. The setuid program ends itself and
/// its children after 60 s. A user can delay that by stopping the process, but it changes only
/// the user's own file.
pub const LATE_EFFECT_TIMEOUT: Duration = Duration::from_secs(75);
/// Maximum number of characters of an error text in [`ShimError::Failed`].
pub(super) const MAX_ERROR_CHARS: usize = 200;

//! Why a task of the setuid program failed.

use std::io;
use std::process::ExitStatus;
use std::time::Duration;

/// Reason why a task failed.
#[derive(Debug, thiserror::Error)]
pub enum ShimError {
    #[error("the same task is already running")]
    AlreadyRunning,
    #[error("too many tasks are running on this server; try again")]
    Busy,
    #[error("earlier tasks for this user have not ended yet; try again")]
    Unfinished,
    #[error("can't start x2gobroker-agent")]
    Start(#[source] io::Error),
    /// No unit can be started for the program.
    #[error("the socket for privileged tasks does not work")]
    Socket(#[source] io::Error),
    #[error("x2gobroker-agent ended with {status}: {text:?}")]
    Failed { status: ExitStatus, text: String },
    #[error("x2gobroker-agent did not end within {RUN_TIMEOUT:?}")]
    TimedOut,
    /// The program succeeded, but did not print OK: it does not know the task.
    #[error("x2gobroker-agent did not answer OK")]
    InvalidAnswer,
    #[error("the agent is stopping")]
    Stopping,
}

impl ShimError {
    /// Returns whether the program refused the user or the operands. It has changed nothing, and
    /// a retry won't help.
    pub fn is_refusal(&self) -> bool {
        matches!(self, Self::Failed { status, .. } if status.code() == Some(REFUSED))
    }

    /// Returns whether the key file or its folder could not be opened or created.
    pub(super) fn is_about_key_file(&self) -> bool {
        let code = Some(i32::from(shim::error::CANT_CREATE));
        matches!(self, Self::Failed { status, .. } if status.code() == code)
    }

    /// Returns whether the run certainly did not change the key file, and will not change it
    /// later. A retry may help.
    pub fn is_without_effect(&self) -> bool {
        match self {
            Self::Busy | Self::Unfinished | Self::Start(_) | Self::Socket(_) => true,
            Self::Failed { status, .. } => status
                .code()
                .is_some_and(|code| WITHOUT_EFFECT.contains(&code)),
            Self::AlreadyRunning | Self::TimedOut | Self::InvalidAnswer | Self::Stopping => false,
        }
    }
}

/// x2gosuspend-session normally takes a second or two. It starts a hundred processes, so on an
/// overloaded server it takes ten seconds.
pub(super) const RUN_TIMEOUT: Duration = Duration::from_secs(16);
/// Exit code of the program if it refuses the request or the user.
const REFUSED: i32 = 255;
/// Exit codes that mean that the key file is unchanged: refused, process state not safe (71), key
/// file not accessible (73) or locked (75), caller not authorised (77), installation wrong (78).
const WITHOUT_EFFECT: [i32; 6] = [REFUSED, 71, 73, 75, 77, 78];

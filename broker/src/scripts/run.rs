//! Runs one script.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use runtime::program::{self, ProgramError};

/// Why a script gave no result.
#[derive(Debug, thiserror::Error)]
pub enum ScriptError {
    /// For example, the file does not exist.
    #[error("{path} can't be read")]
    Read { path: PathBuf, source: io::Error },
    /// Users other than root can modify or replace the script.
    #[error("{path} is not safe to run; {part} must belong to root and be writable by root only")]
    Writable { path: PathBuf, part: PathBuf },
    /// The script could not be run to its end.
    #[error(transparent)]
    Program(#[from] ProgramError),
    /// The script exited with an error.
    #[error("the script ended with {status}: {stderr}")]
    Failed {
        status: ExitStatus,
        /// The start of its standard error.
        stderr: String,
    },
    /// The output is not a valid answer at this stage.
    #[error("its output is invalid: {0}")]
    Output(String),
    /// The script was not started.
    #[error("too many scripts are running; gave up waiting after {0:?}")]
    Busy(Duration),
    /// The task panicked.
    #[error("the task that ran the script ended early")]
    Broken,
}

/// Runs a script with `input` and returns its output. On return, the script has ended.
pub(super) async fn run(
    path: &Path,
    input: &[u8],
    limit: Duration,
) -> Result<Vec<u8>, ScriptError> {
    let script = path.to_owned();
    // Not on an async thread: the directory may be on a slow disk.
    tokio::task::spawn_blocking(move || check(&script))
        .await
        .unwrap_or(Err(ScriptError::Broken))?;
    let output = program::run_isolated(program::isolated(path), input, limit).await?;
    if !output.status.success() {
        return Err(ScriptError::Failed {
            status: output.status,
            stderr: output.stderr,
        });
    }
    Ok(output.stdout)
}

/// Checks that only root can modify the script, since its answer decides about logins. Blocks.
pub fn check(path: &Path) -> Result<(), ScriptError> {
    let untrusted = runtime::untrusted_part(path, &[0]).map_err(|source| ScriptError::Read {
        path: path.to_owned(),
        source,
    })?;
    untrusted.map_or(Ok(()), |part| {
        Err(ScriptError::Writable {
            path: path.to_owned(),
            part,
        })
    })
}

//! Runs other programs, with limits on time and output.

use std::ffi::OsStr;
use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};

/// The result of a program that has ended.
pub(crate) struct Output {
    pub(crate) status: ExitStatus,
    /// Must not be logged: that of agents contains session cookies.
    pub(crate) stdout: Vec<u8>,
    /// The start of standard error.
    pub(crate) stderr: String,
}

/// Why a program gave no result.
#[derive(Debug, thiserror::Error)]
pub enum ProgramError {
    /// For example, the file does not exist.
    #[error("the program can't be started")]
    Start(#[source] io::Error),
    /// Reading or writing its pipes failed.
    #[error("the pipes to the program failed")]
    Pipe(#[from] io::Error),
    /// The output is larger than 512 KB.
    #[error("the program wrote more than 512 KB")]
    OutputTooLarge,
    /// The program ran into its timeout and was killed.
    #[error("no answer within {0:?}")]
    Timeout(Duration),
}

/// Creates a command with a clean environment. Dropping its `Child` kills the process.
#[expect(
    clippy::disallowed_methods,
    reason = "replicas start no other programs than hook scripts, and those for legacy agents"
)]
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command
        .env_clear()
        .env("PATH", "/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin")
        .env("LANG", "C.UTF-8")
        .current_dir("/")
        .process_group(0)
        .kill_on_drop(true);
    command
}

/// Runs a program with `input`. On return, the program has ended. After an error, all processes in
/// its process group have been killed too.
pub(crate) async fn run(
    mut command: Command,
    input: &[u8],
    limit: Duration,
) -> Result<Output, ProgramError> {
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().map_err(ProgramError::Start)?;
    let output = tokio::time::timeout(limit, exchange(&mut child, input))
        .await
        .unwrap_or(Err(ProgramError::Timeout(limit)));
    // After an error, the program may still run, and might never end by itself.
    if output.is_err() {
        kill_all(&child);
        let _ = child.wait().await;
    }
    output
}

/// Kills the process group. Must run before `wait`: afterwards the system can reuse the process ID.
fn kill_all(child: &Child) {
    let group = child.id().and_then(|id| i32::try_from(id).ok());
    if let Some(group) = group {
        // An error means that the group has already ended.
        let _ = killpg(Pid::from_raw(group), Signal::SIGKILL);
    }
}

/// Writes the input, reads standard output and the start of standard error, and waits for the end.
async fn exchange(child: &mut Child, input: &[u8]) -> Result<Output, ProgramError> {
    let no_pipe = || io::Error::from(io::ErrorKind::BrokenPipe);
    let mut stdin = child.stdin.take().ok_or_else(no_pipe)?;
    let stdout = child.stdout.take().ok_or_else(no_pipe)?;
    let mut stderr = child.stderr.take().ok_or_else(no_pipe)?;
    let write = async move {
        match stdin.write_all(input).await {
            // The program may ignore its input.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            written => written,
        }
    };
    let read_output = async move {
        let mut output = Vec::new();
        // One byte more than allowed shows that the output is too large.
        let mut bounded = stdout.take(MAX_OUTPUT_BYTES + 1);
        bounded.read_to_end(&mut output).await?;
        if bounded.limit() == 0 {
            return Err(ProgramError::OutputTooLarge);
        }
        Ok(output)
    };
    let read_errors = async move {
        let mut errors = Vec::new();
        let mut bounded = (&mut stderr).take(MAX_ERROR_BYTES);
        bounded.read_to_end(&mut errors).await?;
        // Discard the rest, so that the program does not block on a full pipe.
        tokio::io::copy(&mut stderr, &mut tokio::io::sink()).await?;
        Ok::<_, io::Error>(errors)
    };
    let (written, stdout, stderr) = tokio::join!(write, read_output, read_errors);
    written?;
    let stdout = stdout?;
    Ok(Output {
        status: child.wait().await?,
        stdout,
        stderr: String::from_utf8_lossy(&stderr?).trim().to_owned(),
    })
}

/// Enough for the list of a thousand sessions.
const MAX_OUTPUT_BYTES: u64 = 512 << 10;
/// Standard error is only logged.
const MAX_ERROR_BYTES: u64 = 1 << 10;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Output, ProgramError, command, run};

    async fn shell(script: &str) -> Result<Output, ProgramError> {
        let mut command = command("/bin/sh");
        command.args(["-c", script]);
        run(command, b"input", Duration::from_secs(60)).await
    }

    #[tokio::test]
    async fn output_and_exit_code_are_returned() {
        let output = shell("cat; echo bad >&2; exit 3").await.unwrap();
        assert_eq!(output.status.code(), Some(3));
        assert_eq!((&*output.stdout, &*output.stderr), (&b"input"[..], "bad"));
    }

    #[tokio::test]
    async fn output_is_limited() {
        let output = shell("head -c 100000 /dev/zero >&2").await.unwrap();
        assert_eq!(output.stderr.len(), 1024);
        let endless = shell("exec cat /dev/zero").await;
        assert!(matches!(endless, Err(ProgramError::OutputTooLarge)));
    }

    #[tokio::test]
    async fn environment_is_cleared() {
        let output = shell("env | cut -d= -f1").await.unwrap();
        // The shell itself adds some.
        let known = ["LANG", "PATH", "PWD", "_", "SHLVL", "OLDPWD"];
        for name in String::from_utf8(output.stdout).unwrap().lines() {
            assert!(known.contains(&name), "{name}");
        }
    }
}

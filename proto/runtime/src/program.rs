//! Runs other programs with a deadline: programs of the system with [`run`], others with [`run_isolated`].

use std::ffi::OsStr;
use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::text::printable_lines;

/// The result of a program that has ended.
#[expect(
    missing_debug_implementations,
    reason = "the output can contain secrets"
)]
pub struct Output {
    pub status: ExitStatus,
    /// Must not be logged: that of agents contains session cookies.
    pub stdout: Vec<u8>,
    /// The start of standard error.
    pub stderr: String,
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

/// How much is read of standard output and standard error.
#[derive(Clone, Copy)]
struct MaxBytes {
    output: u64,
    errors: u64,
}

/// Runs a program of the system for at most `limit`, without the environment of this one. Returns what it
/// prints, or fails with its errors. The processes that it has started continue.
pub async fn run(
    program: &str,
    arguments: &[&str],
    input: Stdio,
    limit: Duration,
) -> io::Result<String> {
    let mut command = command(program, SYSTEM_PATH);
    command.args(arguments).stdin(input);
    let running = async { wait(&mut start(&mut command)?, &[], limit, UNLIMITED).await };
    let output = running.await.map_err(|error| {
        io::Error::other(match error {
            ProgramError::Start(error) | ProgramError::Pipe(error) => {
                format!("{program} can't be started: {error}")
            }
            ProgramError::Timeout(_) => format!("{program} did not end within {limit:?}"),
            ProgramError::OutputTooLarge => error.to_string(),
        })
    })?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy_owned(output.stdout));
    }
    Err(io::Error::other(match output.stderr.as_str() {
        "" => format!("{program} ended with {}", output.status),
        errors => printable_lines(errors),
    }))
}

/// Creates a command for [`run_isolated`], with a clean environment and its own process group.
pub fn isolated(program: impl AsRef<OsStr>) -> Command {
    let mut command = command(program, ISOLATED_PATH);
    command.env("LANG", "C.UTF-8").process_group(0);
    command
}

/// Runs a command of [`isolated`] with `input`, and limits its output. On return, the program has ended.
/// After an error, all processes in its process group have been killed too.
pub async fn run_isolated(
    mut command: Command,
    input: &[u8],
    limit: Duration,
) -> Result<Output, ProgramError> {
    let mut child = start(command.stdin(Stdio::piped()))?;
    let output = wait(&mut child, input, limit, ISOLATED_BYTES).await;
    // After an error, the program may still run, and might never end by itself.
    if output.is_err() {
        kill_all(&child);
        let _ = child.wait().await;
    }
    output
}

/// Creates a command with a clean environment. Dropping its `Child` kills the process.
#[expect(
    clippy::disallowed_methods,
    reason = "these programs run with a deadline"
)]
fn command(program: impl AsRef<OsStr>, search_path: &str) -> Command {
    let mut command = Command::new(program);
    command.env_clear().env("PATH", search_path);
    command.current_dir("/").kill_on_drop(true);
    command
}

fn start(command: &mut Command) -> Result<Child, ProgramError> {
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().map_err(ProgramError::Start)
}

async fn wait(
    child: &mut Child,
    input: &[u8],
    limit: Duration,
    max: MaxBytes,
) -> Result<Output, ProgramError> {
    timeout(limit, exchange(child, input, max))
        .await
        .unwrap_or(Err(ProgramError::Timeout(limit)))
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
async fn exchange(child: &mut Child, input: &[u8], max: MaxBytes) -> Result<Output, ProgramError> {
    let no_pipe = || io::Error::from(io::ErrorKind::BrokenPipe);
    let stdin = child.stdin.take();
    let stdout = child.stdout.take().ok_or_else(no_pipe)?;
    let mut stderr = child.stderr.take().ok_or_else(no_pipe)?;
    let write = async move {
        let Some(mut stdin) = stdin else {
            return Ok(());
        };
        match stdin.write_all(input).await {
            // The program may ignore its input.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            written => written,
        }
    };
    let read_output = async move {
        let mut output = Vec::new();
        // One byte more than allowed shows that the output is too large.
        let mut bounded = stdout.take(max.output.saturating_add(1));
        bounded.read_to_end(&mut output).await?;
        if bounded.limit() == 0 {
            return Err(ProgramError::OutputTooLarge);
        }
        Ok(output)
    };
    let read_errors = async move {
        let mut errors = Vec::new();
        // Keeps the end, since the reason of a failure follows the warnings.
        let kept = usize::try_from(max.errors).unwrap_or(usize::MAX);
        while stderr.read_buf(&mut errors).await? > 0 {
            errors.drain(..errors.len().saturating_sub(kept));
        }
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

const SYSTEM_PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin";
const ISOLATED_PATH: &str = "/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin";

const ISOLATED_BYTES: MaxBytes = MaxBytes {
    // Enough for the list of a thousand sessions.
    output: 512 << 10,
    // Standard error is only logged.
    errors: 1 << 10,
};
/// Programs of the system are trusted.
const UNLIMITED: MaxBytes = MaxBytes {
    output: u64::MAX,
    errors: u64::MAX,
};

#[cfg(test)]
mod tests {
    use std::process::Stdio;
    use std::time::Duration;

    use super::{Output, ProgramError, isolated, run, run_isolated};

    #[tokio::test]
    async fn long_errors_keep_their_end() {
        let output = shell("seq 5000 >&2; echo the reason >&2").await.unwrap();
        assert!(output.stderr.ends_with("5000\nthe reason"));
        assert!(output.stderr.len() <= 1024);
    }

    #[tokio::test]
    async fn program_fails_with_its_errors() {
        for (script, expected) in [
            ("echo yes; echo no >&2", Ok("yes\n")),
            ("echo yes; echo no >&2; exit 1", Err("no")),
            ("exit 3", Err("sh ended with exit status: 3")),
            ("sleep 60", Err("sh did not end within 5s")),
        ] {
            let limit = Duration::from_secs(5);
            let ended = run("sh", &["-c", script], Stdio::null(), limit).await;
            let ended = ended.map_err(|error| error.to_string());
            assert_eq!(ended.as_deref().map_err(String::as_str), expected);
        }
    }

    async fn shell(script: &str) -> Result<Output, ProgramError> {
        let mut command = isolated("/bin/sh");
        command.args(["-c", script]);
        run_isolated(command, b"input", Duration::from_secs(60)).await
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

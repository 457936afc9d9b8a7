//! Runs other programs.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

use crate::text::printable_lines;

/// Runs a program for at most `limit`, without the environment of this one. Returns what it prints, or fails with
/// its errors.
#[expect(
    clippy::disallowed_methods,
    reason = "the callers run programs of the system"
)]
pub async fn run(
    program: &str,
    arguments: &[&str],
    input: Stdio,
    limit: Duration,
) -> io::Result<String> {
    let mut command = Command::new(program);
    command.args(arguments).stdin(input).current_dir("/");
    command.env_clear().env("PATH", PATH).kill_on_drop(true);
    let output = timeout(limit, command.output())
        .await
        .map_err(|_elapsed| io::Error::other(format!("{program} did not end within {limit:?}")))?
        .map_err(|error| io::Error::other(format!("{program} can't be started: {error}")))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(match errors.trim() {
        "" => format!("{program} ended with {}", output.status),
        errors => printable_lines(errors),
    }))
}

const PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin";

#[cfg(test)]
mod tests {
    use std::process::Stdio;
    use std::time::Duration;

    use super::run;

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
}

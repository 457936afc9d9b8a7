//! Runs the commands of x2goserver as X2Go Client does: each in `bash -l`, which reads the login files.
//!
//! The VNC server, nxproxy and the sound server take the place of programs on the client's computer. So they don't get
//! the libraries and limits that login files set.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::time::timeout;

use crate::commands::{RUN_TIMEOUT, last_log_line, user_command};

/// Runs a line of bash, and returns what it prints. Only the user may have access to `folder`.
///
/// If a login file ends or replaces the shell, as with `exec zsh`, the line runs without these files.
pub(crate) async fn run(name: &str, line: &str, folder: &Path) -> Result<String> {
    // Pipes would also carry the output of the login files, and stay open as long as their background jobs.
    let files = tempfile::tempdir_in(folder)?;
    let [output, errors] = ["output", "errors"].map(|name| files.path().join(name));
    let script = format!(
        "exec >{} 2>{}; export TERM=dumb; {line}",
        quote(&[&output.to_string_lossy()]),
        quote(&[&errors.to_string_lossy()]),
    );
    for mode in ["--login", "--norc"] {
        let mut bash = user_command("bash");
        bash.args([mode, "-c", &script]).process_group(0);
        let mut bash = bash.spawn().context("bash can't be started")?;
        let Ok(status) = timeout(RUN_TIMEOUT, bash.wait()).await else {
            if let Some(group) = bash.id() {
                let _has_ended = killpg(Pid::from_raw(group.try_into()?), Signal::SIGKILL);
            }
            ensure!(
                output.exists(),
                "a login file such as ~/.bash_profile takes over a minute"
            );
            bail!("{name} takes over a minute");
        };
        if let Ok(printed) = fs::read(&output) {
            ensure!(
                status?.success(),
                "{name} failed: {}",
                last_log_line(&errors)
            );
            return Ok(String::from_utf8_lossy_owned(printed));
        }
    }
    bail!("{name} can't write to {}", folder.display())
}

/// Returns a text in which bash finds exactly these words.
pub(crate) fn quote(words: &[&str]) -> String {
    let quoted = words
        .iter()
        .map(|word| format!("'{}'", word.replace('\'', r"'\''")));
    Vec::from_iter(quoted).join(" ")
}

#[cfg(test)]
mod tests {
    use super::quote;
    use crate::commands::{command, run};

    #[tokio::test]
    async fn shell_interprets_nothing_in_quoted_words() {
        let words = ["", "a b", "it's", "$(id) `id` $HOME", "\\'\n;*", "'"];
        let mut shell = command("sh");
        shell.args(["-c", &format!("printf '%s|' {}", quote(&words))]);
        assert_eq!(run(shell, &[]).await.unwrap(), words.join("|") + "|");
    }
}

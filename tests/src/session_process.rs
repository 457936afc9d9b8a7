//! Processes that look to the agent like the x2goagent of a session.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use anyhow::Context as _;

use crate::process::command;

/// A process with the command line of a session's x2goagent. It ends when this value is dropped,
/// or when the owner of this value dies.
#[derive(Debug)]
pub struct SessionProcess {
    child: Child,
    pid: u32,
}

impl SessionProcess {
    /// Starts the process of the session `id` on `display`.
    pub fn start(id: &str, display: u32) -> anyhow::Result<Self> {
        Self::start_with(command("bash"), id, display)
    }

    /// Like [`Self::start`], with a command that runs bash, for example on a host of a lab.
    pub fn start_with(mut bash: Command, id: &str, display: u32) -> anyhow::Result<Self> {
        // The shell waits for input until the pipe is closed.
        let script = r#"exec -a x2goagent sh -c 'echo $$; read -r _' -name "$@""#;
        bash.args(["-c", script, "bash"]);
        bash.args([format!("X2GO-{id}"), format!(":{display}")]);
        let child = bash.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let child = child.context("starting a session process")?;
        let mut process = Self { child, pid: 0 };
        // The kernel shows the command line some time after it has started the program.
        let output = process
            .child
            .stdout
            .as_mut()
            .context("there is no output")?;
        let mut line = String::new();
        BufReader::new(output).read_line(&mut line)?;
        process.pid = line
            .trim()
            .parse()
            .context("waiting for a session process")?;
        Ok(process)
    }

    /// Returns the process ID on its host.
    pub fn pid(&self) -> u32 {
        self.pid
    }
}

impl Drop for SessionProcess {
    fn drop(&mut self) {
        let _already_ended = self.child.kill();
        let _status = self.child.wait();
    }
}

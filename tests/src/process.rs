//! Child processes that are killed with their owner, with access to their logs.

mod proc;
#[cfg(test)]
mod tests;

use std::ffi::OsStr;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};

use crate::wait::{Progress, TIMEOUT, wait_for};
use proc::{children, cpu_time, cpu_time_of_children, resident_kb};

/// Returns the CPU time that this process has used so far, user and system.
pub fn own_cpu() -> anyhow::Result<Duration> {
    cpu_time(std::process::id()).context("/proc has no data about this process")
}

/// Returns the CPU time of the processes that this one has started and waited for.
pub fn own_cpu_of_children() -> anyhow::Result<Duration> {
    cpu_time_of_children(std::process::id()).context("/proc has no data about this process")
}

/// A child process that writes its output to a log file.
///
/// Dropping this value kills and reaps the process. During a panic it also prints the end of the log,
/// so tests need not show it when they fail.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    /// The process that is signalled and measured: the child itself, or the child of a wrapper
    /// such as nsenter.
    target: u32,
    log: PathBuf,
    exit_status: Option<ExitStatus>,
}

impl Process {
    /// Starts `command` without input. Appends standard output and standard error to `log`.
    pub fn start(name: &str, command: &mut Command, log: &Path) -> anyhow::Result<Self> {
        Self::start_with(name, command.stdin(Stdio::null()), log)
    }

    /// Like [`Self::start`], but standard input is a pipe that closes when this process ends, even
    /// by SIGKILL. A program that exits at the end of its input can't outlive the test.
    pub fn start_tied(name: &str, command: &mut Command, log: &Path) -> anyhow::Result<Self> {
        Self::start_with(name, command.stdin(Stdio::piped()), log)
    }

    fn start_with(name: &str, command: &mut Command, log: &Path) -> anyhow::Result<Self> {
        let output = File::options()
            .create(true)
            .append(true)
            .open(log)
            .with_context(|| format!("opening the log {}", log.display()))?;
        let child = command
            .stdout(output.try_clone().context("sharing the log")?)
            .stderr(output)
            .process_group(0)
            .spawn()
            .with_context(|| format!("starting {name}: {command:?}"))?;
        let target = child.id();
        let log = log.to_owned();
        Ok(Self {
            name: name.to_owned(),
            child,
            target,
            log,
            exit_status: None,
        })
    }

    /// Signals and measures the child of this process from now on. For wrappers such as nsenter
    /// or unshare.
    pub fn unwrap_child(mut self) -> anyhow::Result<Self> {
        let wrapper = self.child.id();
        let found = wait_for(TIMEOUT, || {
            if let Some(status) = self.poll() {
                return Progress::Failed(format!("{} exited: {status}", self.name));
            }
            match children(wrapper).first() {
                Some(child) => Progress::Ready(*child),
                None => Progress::NotYet(format!("{} has no child yet", self.name)),
            }
        });
        self.target = found.with_context(|| self.diagnostics())?;
        Ok(self)
    }

    /// Returns the name given at the start.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the process ID in the PID namespace of the caller.
    pub fn pid(&self) -> u32 {
        self.target
    }

    /// Returns the path of the log file.
    pub fn log_path(&self) -> &Path {
        &self.log
    }

    /// Returns whether the process is still running.
    pub fn is_running(&mut self) -> bool {
        self.poll().is_none()
    }

    /// Sends SIGTERM.
    pub fn terminate(&self) -> anyhow::Result<()> {
        self.signal("TERM")
    }

    /// Sends a signal (`TERM`, `HUP`, `STOP`, …), unless the process has exited.
    pub fn signal(&self, name: &str) -> anyhow::Result<()> {
        if self.exit_status.is_some() {
            return Ok(());
        }
        send_signal(self.target, name).with_context(|| format!("signalling {}", self.name))?;
        if name == "KILL" && self.target != self.child.id() {
            // nsenter stops when its child stops, and would then never notice its end.
            send_signal(self.child.id(), "CONT")?;
        }
        if name == "STOP" {
            // One thread stops the others, so they go on until that one gets a CPU.
            wait_for(TIMEOUT, || {
                Progress::when(!proc::can_run(self.target), || {
                    format!("{} still runs", self.name)
                })
            })?;
        }
        Ok(())
    }

    /// Sends SIGKILL and waits until the process has exited.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        if self.poll().is_none() {
            self.signal("KILL")?;
            self.wait_exit()?;
        }
        Ok(())
    }

    /// Waits until the process exits by itself. The error contains the end of its log.
    pub fn wait_exit(&mut self) -> anyhow::Result<ExitStatus> {
        let ended = wait_for(TIMEOUT, || match self.poll() {
            Some(status) => Progress::Ready(status),
            None => Progress::NotYet(format!("{} is still running", self.name)),
        });
        ended.with_context(|| self.diagnostics())
    }

    /// Waits for a log line that contains all of `words`, and returns the first one.
    /// The error contains the end of its log.
    pub fn wait_for_log(&mut self, words: &[&str]) -> anyhow::Result<String> {
        let seen = wait_for(TIMEOUT, || {
            let running = self.is_running();
            match self.log_lines(words).into_iter().next() {
                Some(line) => Progress::Ready(line),
                None if running => {
                    Progress::NotYet(format!("{} has not logged {words:?}", self.name))
                }
                None => Progress::Failed(format!("{} exited without logging {words:?}", self.name)),
            }
        });
        seen.with_context(|| self.diagnostics())
    }

    /// Waits for a log line that contains `words`, and returns the address in its field `name`.
    pub fn logged_address(&mut self, words: &str, name: &str) -> anyhow::Result<SocketAddr> {
        let line = self.wait_for_log(&[words])?;
        let address: Result<SocketAddr, _> = field(&line, name).parse();
        address.with_context(|| format!("no address in {line:?}"))
    }

    /// Returns the log lines that contain all of `words`.
    pub fn log_lines(&self, words: &[&str]) -> Vec<String> {
        let bytes = std::fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let wanted = |line: &&str| words.iter().all(|word| line.contains(word));
        text.lines().filter(wanted).map(str::to_owned).collect()
    }

    /// Returns the end of the log.
    pub fn log_tail(&self) -> String {
        tail(&self.log).unwrap_or_else(|error| format!("(can't read the log: {error})"))
    }

    /// Returns the name of the process and the end of its log, for error messages.
    pub fn diagnostics(&self) -> String {
        format!(
            "--- last log lines of {} ---\n{}\n---",
            self.name,
            self.log_tail().trim_end()
        )
    }

    /// Returns the resident memory in KiB.
    pub fn rss_kb(&self) -> anyhow::Result<u64> {
        resident_kb(self.target).with_context(|| format!("{} has exited", self.name))
    }

    /// Returns the CPU time used so far, user and system.
    pub fn cpu(&self) -> anyhow::Result<Duration> {
        cpu_time(self.target).with_context(|| format!("{} has exited", self.name))
    }

    /// Returns the CPU time of the child processes that have exited and were waited for.
    pub fn cpu_of_children(&self) -> anyhow::Result<Duration> {
        cpu_time_of_children(self.target).with_context(|| format!("{} has exited", self.name))
    }

    /// Returns how long threads of this process and of the test have waited for a CPU. A test subtracts the
    /// increase from a latency, which then does not depend on the load of the machine.
    pub fn time_without_cpu(&self) -> Duration {
        let both = [self.target, std::process::id()];
        both.into_iter().filter_map(proc::time_without_cpu).sum()
    }

    /// Returns the exit status, or `None` while the process runs.
    fn poll(&mut self) -> Option<ExitStatus> {
        if self.exit_status.is_none() {
            self.exit_status = self.child.try_wait().ok().flatten();
        }
        self.exit_status
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.diagnostics());
        }
        if self.poll().is_none() {
            // An error means that the process is already gone. A wrapper can outlive its child, so
            // it is killed as well.
            let _ = self.signal("KILL");
            if self.wait_exit().is_err() {
                let _ = self.child.kill();
                let _ = self.child.wait();
            }
        }
    }
}

/// Creates a command. The only place in the harness that may call [`Command::new`].
#[expect(
    clippy::disallowed_methods,
    reason = "the test harness starts programs"
)]
pub fn command(program: impl AsRef<OsStr>) -> Command {
    Command::new(program)
}

/// Runs `command` and returns its standard output. The error contains all output.
pub fn run(command: &mut Command) -> anyhow::Result<String> {
    let output = command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("starting {command:?}"))?;
    let text = String::from_utf8_lossy_owned(output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "{command:?}: {}\n{text}{errors}",
        output.status
    );
    Ok(text)
}

/// Runs `command` with this input, which must fit into a pipe.
pub fn run_with_input(command: &mut Command, input: &str) -> std::io::Result<Output> {
    let (reader, mut writer) = std::io::pipe()?;
    writer.write_all(input.as_bytes())?;
    drop(writer);
    command.stdin(reader).output()
}

/// Returns the value of the field `name=value` in a log line, without quotes.
pub fn field(line: &str, name: &str) -> String {
    let (_, rest) = line.split_once(&format!(" {name}=")).unwrap_or_default();
    let mut parts = match rest.strip_prefix('"') {
        Some(quoted) => quoted.split('"'),
        None => rest.split(' '),
    };
    parts.next().unwrap_or_default().to_owned()
}

/// Sends a signal by name. Uses the shell's built-in `kill`, which needs no extra package.
fn send_signal(pid: u32, name: &str) -> anyhow::Result<()> {
    run(command("sh").arg("-c").arg(format!("kill -{name} {pid}"))).map(drop)
}

/// Returns the last [`TAIL_LINES`] of a file. A long line is shortened, so that it does not hide the others.
fn tail(path: &Path) -> std::io::Result<String> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let n_hidden = text.lines().count().saturating_sub(TAIL_LINES);
    let shorten = |line: &str| String::from_iter(line.chars().take(MAX_LINE_CHARS).chain(['\n']));
    Ok(text.lines().skip(n_hidden).map(shorten).collect())
}

const TAIL_LINES: usize = 40;
const TAIL_BYTES: u64 = 1 << 20;
const MAX_LINE_CHARS: usize = 600;

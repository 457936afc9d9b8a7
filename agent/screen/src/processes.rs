//! The processes of this server, as /proc shows them to the user.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use nix::unistd::{Pid, getuid};
use runtime::procfs;

pub(super) struct Process {
    pub(super) pid: Pid,
    /// Truncated, and with a NUL after each argument.
    pub(super) command_line: String,
}

impl Process {
    pub(super) fn arguments(&self) -> impl Iterator<Item = &str> {
        self.command_line.split('\0')
    }

    /// Returns the argument after the last `name`.
    pub(super) fn option(&self, name: &str) -> Option<&str> {
        let (_, rest) = self.command_line.rsplit_once(&format!("\0{name}\0"))?;
        rest.split('\0').next()
    }
}

pub(super) fn processes_of(is_wanted: impl Fn(u32) -> bool) -> impl Iterator<Item = Process> {
    let read = move |process: procfs::Process| {
        is_wanted(process.owner()?).then_some(())?;
        Some(Process {
            pid: Pid::from_raw(process.pid()?),
            command_line: process.command_line()?,
        })
    };
    procfs::processes().into_iter().flatten().filter_map(read)
}

pub(super) fn own_processes() -> impl Iterator<Item = Process> {
    processes_of(|uid| uid == getuid().as_raw())
}

/// A process loses its command line before its sockets close, and before its parent collects it.
pub(super) fn is_running(pid: u32) -> bool {
    procfs::Process::new(pid)
        .command_line()
        .is_some_and(|line| !line.is_empty())
}

pub(super) fn parent_of(process: Pid) -> Option<Pid> {
    status_field(process, "PPid")?
        .parse()
        .ok()
        .map(Pid::from_raw)
}

/// Returns the start of the name of a process's program, also after its exit until its parent collects it.
pub(super) fn name_of(process: Pid) -> Option<String> {
    status_field(process, "Name")
}

/// Returns when a process was started, since the boot.
pub(super) fn start_time(process: Pid) -> Option<Duration> {
    Some(procfs::Process::new(process).stat()?.started)
}

/// Returns whether a process was started with this `NAME=VALUE` in its environment.
pub(super) fn has_variable(process: Pid, variable: &str) -> bool {
    let environment = fs::read(folder_of_process(process).join("environ")).unwrap_or_default();
    let mut variables = environment.split(|byte| *byte == 0);
    variables.any(|found| found == variable.as_bytes())
}

/// Returns a value of proc_pid_status(5).
pub(super) fn status_field(process: Pid, name: &str) -> Option<String> {
    Some(
        procfs::Process::new(process)
            .status()?
            .field(name)?
            .to_owned(),
    )
}

pub(super) fn folder_of_process(process: Pid) -> PathBuf {
    procfs::Process::new(process).folder().to_owned()
}

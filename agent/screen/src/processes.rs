//! The processes of this server, as /proc shows them to the user.

use std::fs;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use nix::unistd::{Pid, getuid};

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
    let read = move |entry: fs::DirEntry| {
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?);
        is_wanted(entry.metadata().ok()?.uid()).then_some(())?;
        let mut bytes = Vec::new();
        let file = fs::File::open(entry.path().join("cmdline")).ok()?;
        file.take(MAX_COMMAND_BYTES).read_to_end(&mut bytes).ok()?;
        Some(Process {
            pid,
            command_line: String::from_utf8_lossy_owned(bytes),
        })
    };
    let entries = fs::read_dir("/proc").into_iter().flatten();
    entries.flatten().filter_map(read)
}

pub(super) fn own_processes() -> impl Iterator<Item = Process> {
    processes_of(|uid| uid == getuid().as_raw())
}

/// A process loses its command line before its sockets close, and before its parent collects it.
pub(super) fn is_running(pid: u32) -> bool {
    let command_line = fs::File::open(format!("/proc/{pid}/cmdline"));
    command_line.is_ok_and(|mut file| file.read_exact(&mut [0]).is_ok())
}

pub(super) fn parent_of(process: Pid) -> Option<Pid> {
    status_field(process, "PPid:")?
        .parse()
        .ok()
        .map(Pid::from_raw)
}

/// Returns the start of the name of a process's program, also after its exit until its parent collects it.
pub(super) fn name_of(process: Pid) -> Option<String> {
    status_field(process, "Name:")
}

/// Returns when a process was started, in clock ticks since the boot; see proc_pid_stat(5).
pub(super) fn start_time(process: Pid) -> Option<u64> {
    // A process chooses its name, which need not be UTF-8, and can look like further fields.
    let stat =
        String::from_utf8_lossy_owned(fs::read(folder_of_process(process).join("stat")).ok()?);
    let (_name, fields) = stat.rsplit_once(')')?;
    fields.split_whitespace().nth(19)?.parse().ok()
}

/// Returns whether a process was started with this `NAME=VALUE` in its environment.
pub(super) fn has_variable(process: Pid, variable: &str) -> bool {
    let environment = fs::read(folder_of_process(process).join("environ")).unwrap_or_default();
    let mut variables = environment.split(|byte| *byte == 0);
    variables.any(|found| found == variable.as_bytes())
}

/// Returns a value of proc_pid_status(5).
pub(super) fn status_field(process: Pid, label: &str) -> Option<String> {
    let status = fs::read_to_string(folder_of_process(process).join("status")).ok()?;
    let value = status.lines().find_map(|line| line.strip_prefix(label))?;
    Some(value.trim().to_owned())
}

pub(super) fn folder_of_process(process: Pid) -> PathBuf {
    format!("/proc/{process}").into()
}

/// Far longer than the command line of x2goagent.
const MAX_COMMAND_BYTES: u64 = 4096;

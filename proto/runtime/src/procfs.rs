//! The processes of this host, as `/proc` shows them. A process can end at any time, and then has no values.
//!
//! A process chooses its name, which need not be UTF-8 and can look like further fields. procfs-core fails on such a name, so any
//! user could hide a process from it.

use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The folder of a process, or of one of its threads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Process(PathBuf);

/// The text of proc_pid_status(5).
#[derive(Debug)]
pub struct Status(pub String);

/// Fields of proc_pid_stat(5).
#[derive(Debug, PartialEq, Eq)]
pub struct Stat {
    /// The kernel keeps 15 bytes.
    pub name: String,
    pub is_runnable: bool,
    /// Includes the children that have ended.
    pub cpu_time: Duration,
    /// Since the boot, rounded down to a [`TICK`].
    pub started: Duration,
}

/// Lists the processes that are visible.
pub fn processes() -> io::Result<impl Iterator<Item = Process>> {
    numbered_in(Path::new("/proc"))
}

fn numbered_in(folder: &Path) -> io::Result<impl Iterator<Item = Process> + use<>> {
    let all = fs::read_dir(folder)?
        .flatten()
        .map(|entry| Process(entry.path()));
    Ok(all.filter(|process| process.pid().is_some()))
}

/// Returns false if `hidepid` hides the processes of other users. The first process belongs to root.
pub fn shows_all() -> bool {
    File::open("/proc/1/status").is_ok()
}

/// Returns the output of `hostname`.
pub fn host_name() -> io::Result<String> {
    Ok(fs::read_to_string("/proc/sys/kernel/hostname")?
        .trim()
        .to_owned())
}

impl Process {
    pub fn new(pid: impl Display) -> Self {
        Self(format!("/proc/{pid}").into())
    }

    pub fn pid(&self) -> Option<i32> {
        self.0.file_name()?.to_str()?.parse().ok()
    }

    pub fn folder(&self) -> &Path {
        &self.0
    }

    /// Returns the effective user ID; root's for a process that others may not inspect.
    pub fn owner(&self) -> Option<u32> {
        Some(self.0.metadata().ok()?.uid())
    }

    pub fn threads(&self) -> impl Iterator<Item = Self> + use<> {
        numbered_in(&self.0.join("task")).into_iter().flatten()
    }

    /// Returns the first arguments, with a NUL after each.
    pub fn command_line(&self) -> Option<String> {
        self.read("cmdline")
    }

    pub fn status(&self) -> Option<Status> {
        self.read("status").map(Status)
    }

    pub fn stat(&self) -> Option<Stat> {
        Stat::parse(&self.read("stat")?)
    }

    fn read(&self, name: &str) -> Option<String> {
        // Enough for most files, so that one call reads them.
        let mut bytes = Vec::with_capacity(4096);
        let file = File::open(self.0.join(name)).ok()?;
        let limit = if name == "cmdline" {
            MAX_COMMAND_BYTES
        } else {
            u64::MAX
        };
        file.take(limit).read_to_end(&mut bytes).ok()?;
        Some(String::from_utf8_lossy_owned(bytes))
    }
}

impl Status {
    /// `name` has no colon. The kernel escapes line feeds in the name of a process.
    pub fn field(&self, name: &str) -> Option<&str> {
        let mut lines = self.0.lines();
        let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        value.map(str::trim)
    }

    /// Returns the first number of a field.
    pub fn number(&self, name: &str) -> Option<u64> {
        self.field(name)?.split_whitespace().next()?.parse().ok()
    }
}

impl Stat {
    pub fn parse(text: &str) -> Option<Self> {
        let (name, fields) = text.split_once('(')?.1.rsplit_once(')')?;
        let fields = Vec::from_iter(fields.split_whitespace());
        let time = |idx: usize| {
            let ticks: u64 = fields.get(idx)?.parse().ok()?;
            Some(Duration::from_millis(ticks.checked_mul(TICK_MS)?))
        };
        Some(Self {
            name: name.to_owned(),
            is_runnable: *fields.first()? == "R",
            // utime, stime, cutime and cstime.
            cpu_time: (11..15).map(time).sum::<Option<_>>()?,
            started: time(19)?,
        })
    }
}

/// The unit of times in `/proc`.
pub const TICK: Duration = Duration::from_millis(TICK_MS);
const TICK_MS: u64 = 10;
/// Far longer than the command line of x2goagent. Users can make theirs some megabytes long.
const MAX_COMMAND_BYTES: u64 = 16 * 1024;

#[cfg(test)]
mod tests {
    use super::{Process, Stat, TICK, processes};

    #[test]
    fn name_of_a_process_can_look_like_further_fields() {
        let text = "7 (a) R (b) S 1 7 7 0 -1 4194304 90 0 0 0 1 2 30 400 20 0 1 0 5000 8192 200\n";
        let expected = Stat {
            name: "a) R (b".to_owned(),
            is_runnable: false,
            cpu_time: TICK * 433,
            started: TICK * 5000,
        };
        assert_eq!(Stat::parse(text), Some(expected));
        assert_eq!(Stat::parse("7 (a) R 1"), None);
    }

    #[test]
    fn thread_with_a_name_that_is_not_utf_8_is_read() {
        std::fs::write("/proc/thread-self/comm", b"\xff\nPPid:\t0").unwrap();
        let own = Process::new(std::process::id());
        assert!(processes().unwrap().any(|process| process == own));
        let is_renamed =
            |thread: &Process| thread.stat().is_some_and(|it| it.name.contains("PPid"));
        let status = own.threads().find(is_renamed).unwrap().status().unwrap();
        let parent = std::os::unix::process::parent_id();
        assert_eq!(status.number("PPid"), Some(parent.into()));
    }
}

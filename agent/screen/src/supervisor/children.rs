//! The program of an application's session, and the processes that it leaves behind.

use std::ffi::OsString;
use std::os::fd::{AsFd, BorrowedFd};
use std::process::Command;

use anyhow::{Context as _, Result};
use nix::errno::Errno;
use nix::sys::prctl::set_child_subreaper;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use crate::processes::name_of;

/// Its file descriptor is readable when a child has exited.
pub(super) struct Children {
    exits: SignalFd,
    program: Pid,
    /// The program's last name. Launchers replace themselves with the real program.
    name: Option<String>,
    /// None while the program runs.
    has_succeeded: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProcessState {
    Running,
    /// The program has exited, but something that it has started still runs.
    OnlyDescendants,
    /// No process is left, and the program's exit status was 0.
    Succeeded,
    /// No process is left.
    Failed,
}

impl Children {
    /// Starts the program, and adopts the orphans among its descendants.
    #[expect(
        clippy::disallowed_methods,
        reason = "an application has no deadline, and needs the environment of the login"
    )]
    pub(super) fn start(command: &[OsString]) -> Result<Self> {
        set_child_subreaper(true)?;
        let signals = SigSet::from(Signal::SIGCHLD);
        let exits = SignalFd::with_flags(&signals, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)?;
        // Like x2goruncommand, bash also runs scripts that lack a `#!` line.
        let mut bash = Command::new("/bin/bash");
        bash.args(["--norc", "-c", r#"exec -- "$@""#, "bash"]);
        let program = bash
            .args(command)
            .spawn()
            .context("bash can't be started")?;
        // Only now, since the program would inherit the mask.
        signals.thread_block()?;
        Ok(Self {
            exits,
            program: Pid::from_raw(program.id().try_into()?),
            name: None,
            has_succeeded: None,
        })
    }

    /// Collects the children that have exited.
    pub(super) fn reap(&mut self) -> ProcessState {
        let _or_none_pending = self.exits.read_signal();
        if self.has_succeeded.is_none() {
            self.name = name_of(self.program);
        }
        loop {
            match (
                waitpid(None, Some(WaitPidFlag::WNOHANG)),
                self.has_succeeded,
            ) {
                (Ok(WaitStatus::StillAlive), None) => return ProcessState::Running,
                (Ok(WaitStatus::StillAlive), Some(_)) => return ProcessState::OnlyDescendants,
                (Err(Errno::ECHILD), Some(true)) => return ProcessState::Succeeded,
                (Err(Errno::ECHILD), _) => return ProcessState::Failed,
                (Ok(status), None) if status.pid() == Some(self.program) => {
                    self.has_succeeded = Some(matches!(status, WaitStatus::Exited(_, 0)));
                }
                (Ok(_) | Err(_), _) => {}
            }
        }
    }

    /// Returns the program's name if it has exited without an error.
    pub(super) fn successful_program(&self) -> Option<&str> {
        self.name
            .as_deref()
            .filter(|_| self.has_succeeded == Some(true))
    }
}

impl AsFd for Children {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.exits.as_fd()
    }
}

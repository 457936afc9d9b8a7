//! The program of an application's session, and the processes that it leaves behind.

use std::ffi::OsString;
use std::io::{self, PipeReader};
use std::process::Command;
use std::thread;

use anyhow::{Context as _, Result};
use nix::errno::Errno;
use nix::sys::prctl::set_child_subreaper;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use proto::SessionKind;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::processes::name_of;

pub(super) struct Children {
    exits: SignalFd,
    /// The program's standard output, until its last writer has closed it. A desktop keeps the one of x2goruncommand.
    output: Option<PipeReader>,
    program: Pid,
    /// The program's last name. Launchers replace themselves with the real program.
    name: Option<String>,
    /// None while the program runs.
    has_succeeded: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProcessState {
    Running,
    /// The program has exited, but something that it has started still has its standard output. X2Go waits for that, so
    /// launchers may rely on it.
    OutputOpen,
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
    pub(super) fn start(command: &[OsString], kind: SessionKind) -> Result<Self> {
        set_child_subreaper(true)?;
        let signals = SigSet::from(Signal::SIGCHLD);
        let exits = SignalFd::with_flags(&signals, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)?;
        // Like x2goruncommand, bash also runs scripts that lack a `#!` line.
        let shell = ["--norc", "-c", r#"exec -- "$@""#, "bash"];
        let mut bash = Command::new("/bin/bash");
        let mut output = None;
        if kind.is_rootless() {
            // With our own standard output, any descendant could keep x2goruncommand from ending the session.
            let (reader, writer) = io::pipe()?;
            bash.stdout(writer);
            output = Some(reader);
        }
        let program = with_sigchld(|| Ok(bash.args(shell).args(command).spawn()?))
            .context("bash can't be started")?;
        if let Some(output) = &output {
            let mut reader = output.try_clone()?;
            thread::spawn(move || {
                // The program must not block on a full pipe.
                io::copy(&mut reader, &mut io::stdout())
                    .or_else(|_| io::copy(&mut reader, &mut io::sink()))
            });
        }
        Ok(Self {
            exits,
            output,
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
        self.output.take_if(|output| is_closed(output));
        loop {
            match (
                waitpid(None, Some(WaitPidFlag::WNOHANG)),
                self.has_succeeded,
            ) {
                (Ok(WaitStatus::StillAlive), None) => return ProcessState::Running,
                (Ok(WaitStatus::StillAlive), Some(_)) if self.output.is_some() => {
                    return ProcessState::OutputOpen;
                }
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

    pub(super) fn has_succeeded(&self) -> bool {
        self.has_succeeded == Some(true)
    }

    /// Returns the program's name if it has exited without an error.
    pub(super) fn successful_program(&self) -> Option<&str> {
        self.name.as_deref().filter(|_| self.has_succeeded())
    }

    /// Returns the sources that become ready when [`Self::reap`] may have another result.
    pub(super) fn sources(&self) -> impl Iterator<Item = PollFd<'_>> {
        let exits = PollFd::new(&self.exits, PollFlags::IN);
        self.output.iter().map(hang_up_of).chain([exits])
    }
}

/// Runs `start` with SIGCHLD unblocked, since children inherit the mask. Afterwards, the signal goes to [`Children`].
pub(super) fn with_sigchld<T>(start: impl FnOnce() -> Result<T>) -> Result<T> {
    let signals = SigSet::from(Signal::SIGCHLD);
    signals.thread_unblock()?;
    let started = start();
    signals.thread_block()?;
    started
}

fn is_closed(pipe: &PipeReader) -> bool {
    poll(&mut [hang_up_of(pipe)], Some(&Timespec::default())) == Ok(1)
}

/// The kernel reports a hang-up without being asked.
fn hang_up_of(pipe: &PipeReader) -> PollFd<'_> {
    PollFd::new(pipe, PollFlags::empty())
}

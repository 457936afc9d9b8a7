//! The process that keeps the session of a single application open while it has windows, or another session needs it.
//!
//! x2goruncommand ends a session when its command exits. So that command is this process, which runs the application. It
//! belongs to the session, and does not depend on the client.

mod children;
mod dependents;
mod handover;
mod windows;

use std::ffi::OsString;
use std::time::Duration;

use anyhow::{Result, ensure};
use proto::{SessionId, SessionKind};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use tokio::time::Instant;

use crate::commands;
use crate::session::{ClientState, read_state};
use crate::session_id::current_session;
use crate::workarounds::rootless_exit::SAFE_TIME;
use children::{Children, ProcessState, with_sigchld};
use dependents::Dependents;
pub(super) use handover::read_report;
use windows::{WindowState, WindowTracker};

struct Supervisor {
    session: SessionId,
    kind: SessionKind,
    children: Children,
    windows: WindowTracker,
    dependents: Dependents,
}

/// Why a session no longer just waits for its dependents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HoldOutcome {
    Released,
    /// The user has opened the empty session, and expects its program.
    Resumed,
}

/// Runs a program with its arguments, and returns when its session should end.
pub(super) fn run(command: &[OsString]) -> Result<()> {
    // Operators must not take it for a process of a browser's connection, which they can kill without loss.
    let _or_old_name = std::fs::write("/proc/self/comm", "app-supervisor");
    let (session, kind) = current_session()?;
    let mut supervisor = Supervisor {
        children: Children::start(command, kind)?,
        windows: WindowTracker::connect(),
        dependents: Dependents::new(session.clone()),
        session,
        kind,
    };
    loop {
        if supervisor.wait_until_unused()? == WindowState::NoneYet {
            supervisor.report_handover();
        }
        if supervisor.dependents.is_empty() {
            break;
        }
        if supervisor.hold()? == HoldOutcome::Resumed {
            handover::remove_report(&supervisor.session);
            supervisor.windows = WindowTracker::connect();
            // A user at the limit of processes must not lose the dependents.
            if let Ok(children) = Children::start(command, kind) {
                supervisor.children = children;
            }
        } else if supervisor.windows.observe() != WindowState::Open {
            break;
        }
    }
    // x2goruncommand chooses its hooks by the exit status.
    ensure!(
        supervisor.children.has_succeeded(),
        "the session's program has failed"
    );
    Ok(())
}

impl Supervisor {
    /// Returns the state of the windows once nothing but dependents can keep the session.
    fn wait_until_unused(&mut self) -> Result<WindowState> {
        let mut state = (ProcessState::Running, WindowState::NoneYet);
        let mut changed_at = Instant::now();
        let started_at = changed_at;
        let mut searched_at = changed_at;
        loop {
            // Before the observation, so that a display that stalls can't use up the timeout.
            let now = Instant::now();
            let observed = (self.children.reap(), self.windows.observe());
            if observed != state {
                (state, changed_at) = (observed, Instant::now());
            }
            let elapsed = now.saturating_duration_since(changed_at);
            let left = timeout_in(self.kind, state).map(|timeout| timeout.saturating_sub(elapsed));
            let pause = match left {
                Some(Duration::ZERO) => {
                    self.look_for_dependents(false);
                    return Ok(state.1);
                }
                // Early, so that the farm knows of them when X2Go Client returns to its list of profiles.
                Some(left) => left.min(PAUSE),
                None if self.kind == SessionKind::Rootless && state.1 != WindowState::Open => {
                    SAFE_TIME
                }
                None => {
                    self.dependents.forget();
                    self.windows.allow_exit();
                    self.wait_for_change(None)?;
                    continue;
                }
            };
            if now >= searched_at + pause {
                searched_at = now;
                self.look_for_dependents(
                    state.1 == WindowState::NoneYet && now >= started_at + SAFE_TIME,
                );
            }
            self.wait_for_change(Some((searched_at + pause).saturating_duration_since(now)))?;
        }
    }

    /// x2goagent may still end the session of a program that lingers after its last window.
    fn look_for_dependents(&mut self, is_loading: bool) {
        self.dependents.update();
        if self.kind == SessionKind::Rootless && (is_loading || !self.dependents.is_empty()) {
            self.windows.prevent_exit();
        } else {
            self.windows.allow_exit();
        }
    }

    /// Tells a browser where the window may be. A desktop that has failed by itself is explained by the broker.
    fn report_handover(&self) {
        if self.kind.is_rootless() || !self.dependents.is_empty() {
            let program = self.children.successful_program();
            // A full disk must not end a session that has dependents.
            let _ = handover::write_report(&self.session, program, &self.dependents.processes());
        }
    }

    /// Keeps the session for its dependents. Without a window it is suspended, which leads its user to the other sessions.
    fn hold(&mut self) -> Result<HoldOutcome> {
        let mut was_suspended = false;
        let mut next_suspension = Instant::now();
        while !self.dependents.is_empty() {
            self.children.reap();
            let is_running = read_state(&self.session) == "RUNNING";
            if self.windows.observe() == WindowState::Open {
                handover::remove_report(&self.session);
                was_suspended = false;
                next_suspension = Instant::now() + NEXT_SERVICE_WINDOW_TIMEOUT;
            } else if is_running && was_suspended {
                return Ok(HoldOutcome::Resumed);
            } else if is_running && Instant::now() >= next_suspension {
                was_suspended = self.suspend();
                next_suspension = Instant::now() + SUSPENSION_RETRY;
            } else {
                was_suspended |= ClientState::read(&self.session) == ClientState::Suspended;
            }
            self.wait_for_change(Some(PAUSE))?;
            self.dependents.update();
        }
        Ok(HoldOutcome::Released)
    }

    /// Returns whether the session is suspended.
    fn suspend(&self) -> bool {
        let suspension = async {
            let mut suspend = commands::command("/usr/lib/x2gobroker/suspend-session");
            suspend.arg(self.session.as_str());
            commands::run(suspend, &[]).await?;
            Ok(ClientState::becomes_suspended(&self.session).await)
        };
        with_sigchld(|| runtime::process::block_on(suspension)).unwrap_or(false)
    }

    fn wait_for_change(&mut self, timeout: Option<Duration>) -> Result<()> {
        if self.windows.read_events() {
            return Ok(());
        }
        let display = self.windows.socket();
        let display = display.iter().map(|it| PollFd::new(it, PollFlags::IN));
        let mut sources = Vec::from_iter(self.children.sources().chain(display));
        let timeout = timeout.map(Timespec::try_from).transpose()?;
        retry_on_intr(|| poll(&mut sources, timeout.as_ref()))?;
        Ok(())
    }
}

/// Returns how long a session without dependents lasts in this state; None if there is no limit.
fn timeout_in(kind: SessionKind, state: (ProcessState, WindowState)) -> Option<Duration> {
    use ProcessState::{Failed, OnlyDescendants, OutputOpen, Running, Succeeded};
    use WindowState::{AllClosed, NoDisplay, NoneYet, Open};
    match state {
        (Running, _) => None,
        // In a desktop, the end of the program is the logout.
        (Succeeded | OnlyDescendants, NoneYet) if !kind.is_rootless() => Some(HANDOVER_TIMEOUT),
        _ if !kind.is_rootless() => Some(Duration::ZERO),
        (_, Open) | (OutputOpen, NoneYet) => None,
        (_, NoDisplay) | (Failed, NoneYet) => Some(Duration::ZERO),
        (OnlyDescendants, NoneYet) => Some(FIRST_WINDOW_TIMEOUT),
        (OutputOpen | OnlyDescendants, AllClosed) => Some(NEXT_WINDOW_TIMEOUT),
        (Succeeded, NoneYet) => Some(FIRST_SERVICE_WINDOW_TIMEOUT),
        (Succeeded | Failed, AllClosed) => Some(NEXT_SERVICE_WINDOW_TIMEOUT),
    }
}

/// A large program that a launcher has started can load for this long from a file server.
const FIRST_WINDOW_TIMEOUT: Duration = Duration::from_secs(60);
/// Between a program's login dialog and its main window, for example.
const NEXT_WINDOW_TIMEOUT: Duration = Duration::from_secs(10);
/// No process is left, but the program may have asked a service for a window, through D-Bus or systemd.
const FIRST_SERVICE_WINDOW_TIMEOUT: Duration = Duration::from_secs(10);
/// Short, because this is the usual end, and its user looks at an empty screen.
const NEXT_SERVICE_WINDOW_TIMEOUT: Duration = Duration::from_secs(2);
/// For the instance to which a program has handed over, until it opens the display. A broken desktop must still end at once.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);
/// Between two looks at the dependents. The kernel reports neither a new connection nor its end to others.
const PAUSE: Duration = Duration::from_secs(1);
/// Each attempt runs x2goserver's scripts.
const SUSPENSION_RETRY: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use proto::SessionKind::{Desktop, Rootless};

    use super::ProcessState::{Failed, OnlyDescendants, OutputOpen, Running, Succeeded};
    use super::WindowState::{AllClosed, NoDisplay, NoneYet, Open};
    use super::timeout_in;

    #[test]
    fn application_ends_only_without_its_windows_and_a_desktop_with_its_program() {
        for (kind, processes, expected) in [
            (Rootless, Running, [None; 4]),
            (Rootless, OutputOpen, [None, None, Some(10), Some(0)]),
            (
                Rootless,
                OnlyDescendants,
                [Some(60), None, Some(10), Some(0)],
            ),
            (Rootless, Succeeded, [Some(10), None, Some(2), Some(0)]),
            (Rootless, Failed, [Some(0), None, Some(2), Some(0)]),
            (Desktop, Running, [None; 4]),
            (Desktop, OnlyDescendants, [2, 0, 0, 0].map(Some)),
            (Desktop, Succeeded, [2, 0, 0, 0].map(Some)),
            (Desktop, Failed, [Some(0); 4]),
        ] {
            let seconds = [NoneYet, Open, AllClosed, NoDisplay].map(|windows| {
                timeout_in(kind, (processes, windows)).map(|timeout| timeout.as_secs())
            });
            assert_eq!(seconds, expected, "{kind:?}, {processes:?}");
        }
    }
}

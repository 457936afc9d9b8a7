//! The process that keeps the session of a single application open while it has windows.
//!
//! x2goruncommand ends a session when its command exits. So that command is this process, which runs the application. It
//! belongs to the session, and does not depend on the client.

mod children;
mod handover;
mod windows;

use std::ffi::OsString;
use std::time::Duration;

use anyhow::Result;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use tokio::time::Instant;

use children::{Children, ProcessState};
pub(super) use handover::read_report;
use windows::{WindowState, WindowTracker};

/// Runs a program with its arguments, and returns when its session should end.
pub(super) fn run(command: &[OsString]) -> Result<()> {
    // Operators must not take it for a process of a browser's connection, which they can kill without loss.
    let _or_old_name = std::fs::write("/proc/self/comm", "app-supervisor");
    let mut children = Children::start(command)?;
    let mut windows = WindowTracker::connect();
    let mut state = (ProcessState::Running, WindowState::NoneYet);
    let mut changed_at = Instant::now();
    loop {
        // Before the observation, so that a display that stalls can't use up the timeout.
        let now = Instant::now();
        let observed = (children.reap(), windows.observe());
        if observed != state {
            (state, changed_at) = (observed, Instant::now());
        }
        let elapsed = now.saturating_duration_since(changed_at);
        match timeout_in(state).map(|timeout| timeout.saturating_sub(elapsed)) {
            Some(Duration::ZERO) => break,
            time_left => wait_for_change(&children, &mut windows, time_left)?,
        }
    }
    if state.1 == WindowState::NoneYet {
        handover::write_report(children.successful_program())?;
    }
    Ok(())
}

/// Returns how long a session lasts in this state; None if there is no limit.
fn timeout_in(state: (ProcessState, WindowState)) -> Option<Duration> {
    use ProcessState::{Failed, OnlyDescendants, OutputOpen, Running, Succeeded};
    use WindowState::{AllClosed, NoDisplay, NoneYet, Open};
    match state {
        (Running, _) | (_, Open) | (OutputOpen, NoneYet) => None,
        (_, NoDisplay) | (Failed, NoneYet) => Some(Duration::ZERO),
        (OnlyDescendants, NoneYet) => Some(FIRST_WINDOW_TIMEOUT),
        (OutputOpen | OnlyDescendants, AllClosed) => Some(NEXT_WINDOW_TIMEOUT),
        (Succeeded, NoneYet) => Some(FIRST_SERVICE_WINDOW_TIMEOUT),
        (Succeeded | Failed, AllClosed) => Some(NEXT_SERVICE_WINDOW_TIMEOUT),
    }
}

fn wait_for_change(
    children: &Children,
    windows: &mut WindowTracker,
    timeout: Option<Duration>,
) -> Result<()> {
    if windows.read_events() {
        return Ok(());
    }
    let display = windows.socket();
    let display = display.iter().map(|it| PollFd::new(it, PollFlags::IN));
    let mut sources = Vec::from_iter(children.sources().chain(display));
    let timeout = timeout.map(Timespec::try_from).transpose()?;
    retry_on_intr(|| poll(&mut sources, timeout.as_ref()))?;
    Ok(())
}

/// A large program that a launcher has started can load for this long from a file server.
const FIRST_WINDOW_TIMEOUT: Duration = Duration::from_secs(60);
/// Between a program's login dialog and its main window, for example.
const NEXT_WINDOW_TIMEOUT: Duration = Duration::from_secs(10);
/// No process is left, but the program may have asked a service for a window, through D-Bus or systemd.
const FIRST_SERVICE_WINDOW_TIMEOUT: Duration = Duration::from_secs(10);
/// Short, because this is the usual end, and its user looks at an empty screen.
const NEXT_SERVICE_WINDOW_TIMEOUT: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::ProcessState::{Failed, OnlyDescendants, OutputOpen, Running, Succeeded};
    use super::WindowState::{AllClosed, NoDisplay, NoneYet, Open};
    use super::timeout_in;

    #[test]
    fn session_ends_only_without_its_program_and_without_windows() {
        for (processes, expected) in [
            (Running, [None; 4]),
            (OutputOpen, [None, None, Some(10), Some(0)]),
            (OnlyDescendants, [Some(60), None, Some(10), Some(0)]),
            (Succeeded, [Some(10), None, Some(2), Some(0)]),
            (Failed, [Some(0), None, Some(2), Some(0)]),
        ] {
            let seconds = [NoneYet, Open, AllClosed, NoDisplay]
                .map(|windows| timeout_in((processes, windows)).map(|timeout| timeout.as_secs()));
            assert_eq!(seconds, expected, "{processes:?}");
        }
    }
}

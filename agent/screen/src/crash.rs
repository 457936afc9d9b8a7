//! Distinguishes a crash of x2goagent or KDrive from the end of its session. x2goserver records both in the same way.

use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;
use std::{fs, thread};

use agent::host::display::socket_of;
use agent::host::faults::is_handling_fault;
use nix::sys::signal::{Signal, kill};
use nix::unistd::getuid;
use proto::SessionId;

use crate::processes::is_running;
use crate::session::{agent_of, read_state};
use crate::session_id::{is_kdrive, own_name};

/// Returns whether the session's X server has gone without shutting down.
pub(crate) fn has_crashed(session: &SessionId) -> bool {
    // The lock names the main process. Its children have the same command line, and can outlive it.
    let has_left_lock = stale_display(session).is_some();
    // KDrive can also abort while it shuts down, so only its last state tells.
    (has_left_lock || agent_of(session).is_none())
        && is_crash(&read_state(session), has_left_lock && !is_kdrive(session))
}

/// Returns the answer for the agent. Also frees the display, since another user's X server could not remove its files.
pub(crate) fn clean_up(session: &SessionId) -> String {
    kill_if_stuck(session);
    let answer = if has_crashed(session) {
        "crashed\n"
    } else {
        ""
    };
    // While children are left, a browser's connection needs the lock to recognise the crash.
    for _ in 0..MAX_PAUSES {
        if answer.is_empty() || agent_of(session).is_none() {
            break;
        }
        thread::sleep(PAUSE);
    }
    if let Some(display) = stale_display(session) {
        let _or_gone = fs::remove_file(socket_of(display));
        let _or_gone = fs::remove_file(lock_file(display));
    }
    answer.to_owned()
}

/// Ends an X server that hangs after a fault. Its programs are lost already.
fn kill_if_stuck(session: &SessionId) {
    if let Some(server) = agent_of(session)
        && let Ok(pid) = u32::try_from(server.pid.as_raw())
        && is_handling_fault(pid)
        && kill(server.pid, Signal::SIGKILL).is_ok()
    {
        for _ in (0..MAX_PAUSES).take_while(|_| is_running(pid)) {
            thread::sleep(PAUSE);
        }
    }
}

fn is_crash(last_state: &str, has_left_lock: bool) -> bool {
    match last_state {
        "RUNNING" | "SUSPENDING" | "SUSPENDED" | "RESUMING" => true,
        // x2goserver removes the state some seconds after the end.
        "" => has_left_lock,
        // This includes a start for which no client has come.
        _ => false,
    }
}

/// Returns the session's display if a process of the user has ended without unlocking it.
fn stale_display(session: &SessionId) -> Option<u32> {
    let display = session.display(&own_name()?)?;
    let lock = fs::symlink_metadata(lock_file(display)).ok()?;
    if !lock.is_file() || lock.uid() != getuid().as_raw() {
        return None;
    }
    let holder = fs::read_to_string(lock_file(display)).ok()?;
    (!is_running(holder.trim().parse().ok()?)).then_some(display)
}

fn lock_file(display: u32) -> String {
    format!("/tmp/.X{display}-lock")
}

const PAUSE: Duration = Duration::from_millis(100);
/// A connection looks within a second.
const MAX_PAUSES: usize = 50;

#[cfg(test)]
mod tests {
    use super::is_crash;

    #[test]
    fn only_an_end_without_a_shutdown_is_a_crash() {
        for (last_state, has_left_lock, expected) in [
            ("RUNNING", false, true),
            ("SUSPENDED", true, true),
            ("RESUMING", true, true),
            ("", true, true),
            ("", false, false),
            ("STARTING", true, false),
            ("TERMINATING", true, false),
            ("TERMINATED", false, false),
        ] {
            assert_eq!(
                is_crash(last_state, has_left_lock),
                expected,
                "{last_state}"
            );
        }
    }
}

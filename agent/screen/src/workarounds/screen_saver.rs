//! The workaround for a locked desktop that freezes at a resume.

use std::time::Duration;

use agent::host::display::greet;
use anyhow::Result;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use proto::SessionId;
use tokio::time::{Instant, sleep, timeout};

use super::nx_options::NxOptions;
use crate::processes::{Process, own_processes, parent_of, status_field};

/// Continues the stopped animation of a screen saver if the display does not answer during or after a resume.
///
/// The screen saver stops its animation with SIGSTOP before it asks for the password. A resume can make the desktop's
/// settings daemon restart, whereupon each GTK program briefly grabs the X server. An animation that is stopped at
/// that moment keeps the grab, and the screen saver waits for the X server.
///
/// Symptom: now and then, a locked desktop freezes for good at a resume. Affects mate-screensaver 1.26.
pub(crate) async fn continue_animation(session: &SessionId) -> Result<()> {
    let Some(options) = NxOptions::read(session) else {
        return Ok(());
    };
    if children_of_savers().is_empty() {
        return Ok(());
    }
    let until = Instant::now() + WATCH_TIME;
    while Instant::now() < until {
        sleep(PAUSE).await;
        let mut stopped = children_of_savers();
        stopped.retain(|&child| {
            status_field(child, "State").is_some_and(|state| state.starts_with('T'))
        });
        if !stopped.is_empty() && timeout(PAUSE, greet(options.display)).await.is_err() {
            for animation in stopped {
                let _has_ended = kill(animation, Signal::SIGCONT);
            }
        }
    }
    Ok(())
}

/// A screen saver has children only while it covers the screen. XFCE's is derived from MATE's.
fn children_of_savers() -> Vec<Pid> {
    let is_saver = |process: &Process| {
        process
            .arguments()
            .next()
            .is_some_and(|program| program.ends_with("-screensaver"))
    };
    let (savers, others): (Vec<_>, Vec<_>) = own_processes().partition(is_saver);
    let is_child = |&process: &Pid| {
        savers
            .iter()
            .any(|saver| Some(saver.pid) == parent_of(process))
    };
    others
        .iter()
        .map(|process| process.pid)
        .filter(is_child)
        .collect()
}

/// Covers a resume on a busy server, and the restart of the settings daemon.
const WATCH_TIME: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_secs(2);

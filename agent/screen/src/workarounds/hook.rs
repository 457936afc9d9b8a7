//! The hook that x2goserver runs when it starts, resumes or suspends a session, for all kinds of client.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

use agent::host::cleaner::is_cleaner;
use agent::host::display::open_socket;
use agent::host::sockets::tcp_ports;
use anyhow::Result;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getppid, getuid};
use proto::SessionId;
use tokio::time::{Instant, sleep};

use super::nx_options::NxOptions;
use crate::commands::{RUN_TIMEOUT, command, internal_command, run};
use crate::processes::{Process, folder_of_process, own_processes, parent_of, processes_of};
use crate::session::agent_of;
use crate::x11::Display;

/// Puts the session's cookie back into the user's authority file, where x2goagent and the session's programs look for it.
///
/// Symptom: no resume after the user has deleted that file, or the host has been renamed. Affects x2goserver 4.1.0.3 and 4.1.0.6.
pub(crate) async fn restore_cookie(session: &SessionId) -> Result<()> {
    let display = || {
        let (options, agent) = (NxOptions::read_any(session)?, agent_of(session)?);
        let authority = agent.option("-auth")?.into();
        Display::new(options.display, options.get("cookie")?, authority)
    };
    match display() {
        Some(display) => display.add_to_authority().await,
        None => Ok(()),
    }
}

/// Waits while x2gocleansessions tidies up after a suspension. It would record the resumed session as suspended, unmount
/// the new client's folders, and kill that client's sshd.
///
/// Also waits for x2gosuspend-session, and finally ends it. If x2goagent has suspended itself after a lost connection,
/// the cleaner can record that first. The take-over then goes on, and the late command would suspend the new client.
///
/// Symptom: a client loses its connection or its shared folders right after a resume. Affects at least x2goserver 4.1.0.3.
pub(crate) async fn await_cleaner(session: &SessionId) -> Result<()> {
    let suspension = format!("suspend-session\0{session}\0");
    let is_suspending = |process: &Process| process.command_line.contains(&suspension);
    let is_cleaning = |process: Process| {
        is_suspending(&process)
            || process.command_line.contains(session.as_str())
                && CLEANING
                    .iter()
                    .any(|command| process.command_line.contains(command))
    };
    let until = Instant::now() + TIMEOUT;
    // The second look covers the moment between two commands.
    let mut n_quiet_looks = 0;
    while n_quiet_looks < 2 && Instant::now() < until {
        sleep(PAUSE).await;
        n_quiet_looks =
            if processes_of(|uid| [0, getuid().as_raw()].contains(&uid)).any(is_cleaning) {
                0
            } else {
                n_quiet_looks + 1
            };
    }
    for late in own_processes().filter(is_suspending) {
        let _has_ended = kill(late.pid, Signal::SIGTERM);
    }
    Ok(())
}

/// Ends the suspension that runs this hook, if x2gocleansessions has begun it by mistake.
///
/// The cleaner suspends a running session that is recorded as suspended. x2goresume-session changes the record only after
/// x2goagent runs again, so a user who resumes within seconds of a suspension could lose the desktop at once.
///
/// Symptom: a session is suspended again seconds after its resume. Affects x2goserver 4.1.0.3 and 4.1.0.6.
pub(crate) async fn keep_resumed(session: &SessionId) -> Result<()> {
    let Some(suspension) = callers_below_cleaner() else {
        return Ok(());
    };
    let resume = format!("x2goresume-session\0{session}");
    let is_resuming = own_processes().any(|process| process.command_line.contains(&resume));
    let mut status = internal_command("x2gogetstatus").await?;
    status.arg(session.as_str());
    if is_resuming || run(status, &[]).await?.trim() == "R" {
        // From the top, since a shell goes on when its child has ended.
        for process in suspension.into_iter().rev() {
            let _has_ended = kill(process, Signal::SIGTERM);
        }
    }
    Ok(())
}

/// Returns the user's processes that have led to this one, if x2gocleansessions has started them with su.
fn callers_below_cleaner() -> Option<Vec<Pid>> {
    let mut callers = Vec::new();
    let mut process = getppid();
    while fs::metadata(folder_of_process(process)).is_ok_and(|it| it.uid() == getuid().as_raw()) {
        callers.push(process);
        process = parent_of(process)?;
    }
    let above_su = parent_of(process).map(runtime::procfs::Process::new);
    above_su
        .map_or_else(is_in_unit_of_cleaner, |it| is_cleaner(&it))
        .then_some(callers)
}

/// With `hidepid`, root's processes are hidden. But su passes on the ID that systemd has given to the cleaner's run.
fn is_in_unit_of_cleaner() -> bool {
    let own = std::env::var_os("INVOCATION_ID");
    ["x2goserver", "x2gocleansessions"].iter().any(|unit| {
        let of_unit = fs::read_link(format!("/run/systemd/units/invocation:{unit}.service"));
        of_unit.is_ok_and(|id| Some(id.into_os_string()) == own)
    })
}

/// Connects to the session's display until x2goagent listens for a client. If it never does, the client reports that.
///
/// A suspended x2goagent sleeps between its looks at its sockets. If the signal to resume arrives during that sleep,
/// x2goagent notices it only with the next X request. x2goserver does not wait for that, and X2Go Client connects once.
///
/// Symptom: "Connection refused" at a start or a resume. Affects x2goagent 3.5.99.
pub(crate) async fn wake(session: &SessionId) -> Result<()> {
    let Some((display, port)) = display_and_port(session) else {
        return Ok(());
    };
    let until = Instant::now() + TIMEOUT;
    while Instant::now() < until {
        let _is_starting = open_socket(display).await;
        // If the kernel does not tell, one connection has to do.
        if tcp_ports().map_or(true, |ports| ports.contains(&port)) {
            break;
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Takes over the setxkbmap of x2goresume-session. The script waits for it, setxkbmap for x2goagent, x2goagent for the
/// client, and the client for the script.
///
/// Symptom: with a fixed keyboard type, X2Go Client shows an empty window at a resume. Affects x2goserver 4.1.0.6.
pub(crate) async fn defer_keymap(session: &SessionId) -> Result<()> {
    let resume = format!("x2goresume-session\0{session}\0");
    // Fixed types have the form MODEL/LAYOUT.
    let has_fixed_type = |process: &Process| {
        process
            .command_line
            .split_once(&resume)
            .is_some_and(|(_, rest)| rest.contains('/'))
    };
    let until = Instant::now() + RUN_TIMEOUT;
    while Instant::now() < until {
        let (scripts, others): (Vec<_>, Vec<_>) = own_processes().partition(has_fixed_type);
        if scripts.is_empty() {
            break;
        }
        let is_awaited = |process: &&Process| {
            process.arguments().next() == Some("setxkbmap")
                && scripts
                    .iter()
                    .any(|script| Some(script.pid) == parent_of(process.pid))
        };
        if let Some(awaited) = others.iter().find(is_awaited) {
            // KDrive answers without a client.
            let Some((display, _port)) = display_and_port(session) else {
                break;
            };
            kill(awaited.pid, Signal::SIGTERM)?;
            let mut again = command("setxkbmap");
            again.args(
                awaited
                    .arguments()
                    .skip(1)
                    .filter(|argument| !argument.is_empty()),
            );
            again.env("DISPLAY", format!(":{display}"));
            return run(again, &[]).await.map(drop);
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

fn display_and_port(session: &SessionId) -> Option<(u32, u16)> {
    let options = NxOptions::read(session)?;
    Some((options.display, options.port()?))
}

/// The commands that x2gocleansessions runs for a session that it finds suspended.
const CLEANING: [&str; 3] = ["x2gochangestatus", "x2goumount-session", "x2gormforward"];
/// These commands need a second. x2goagent needs a tenth of that, unless its memory was swapped out.
const TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(50);

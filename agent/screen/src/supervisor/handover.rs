//! The report on an application that has ended without a window, and the sessions to which it may have handed over.
//!
//! Many programs run once for each user. A second start asks the first process for a window, and exits.

use std::fs;
use std::path::PathBuf;

use anyhow::Result;
use nix::unistd::Pid;
use proto::SessionId;
use proto::screen::{MAX_HANDOVER_SESSIONS, Report};

use crate::processes::{has_variable, name_of, own_processes};
use crate::session::{is_ending, own_sessions};
use crate::session_id::{folder_of, own_name};

/// Leaves the report for a browser's connection. `successful_program` is None if the program has failed.
pub(super) fn write_report(
    session: &SessionId,
    successful_program: Option<&str>,
    dependents: &[Pid],
) -> Result<()> {
    let others = match (successful_program, dependents) {
        (None, []) => Vec::new(),
        (Some(program), []) => candidates(session, &instances_of(program)),
        _ => candidates(session, dependents),
    };
    let report = Report::NoWindow(others);
    Ok(fs::write(report_file(session), report.to_string())?)
}

pub(super) fn remove_report(session: &SessionId) {
    // Most sessions have none.
    let _ = fs::remove_file(report_file(session));
}

/// Returns the report, if the session has ended or was suspended with one.
pub(crate) fn read_report(session: &SessionId) -> Option<Report> {
    Report::parse(&fs::read_to_string(report_file(session)).ok()?)
}

fn report_file(session: &SessionId) -> PathBuf {
    folder_of(session).join("x2gobroker-report")
}

fn instances_of(program: &str) -> Vec<Pid> {
    let processes = own_processes().map(|process| process.pid);
    Vec::from_iter(processes.filter(|process| name_of(*process).as_deref() == Some(program)))
}

/// Returns the user's other sessions that run one of these processes. If none does, returns all: a launcher can have another
/// name than its program.
fn candidates(own: &SessionId, instances: &[Pid]) -> Vec<SessionId> {
    let mut sessions = own_sessions();
    sessions.retain(|session| session != own && !is_ending(session));
    // The children of an X server can have its command line.
    sessions.sort();
    sessions.dedup();
    let has_instance = |session: &SessionId| {
        let display = own_name().and_then(|user| session.display(&user));
        display.is_some_and(|number| {
            let variable = format!("DISPLAY=:{number}");
            let variables = [format!("{variable}.0"), variable];
            instances.iter().any(|pid| {
                variables
                    .iter()
                    .any(|variable| has_variable(*pid, variable))
            })
        })
    };
    if sessions.iter().any(has_instance) {
        sessions.retain(has_instance);
    }
    sessions.truncate(MAX_HANDOVER_SESSIONS);
    sessions
}

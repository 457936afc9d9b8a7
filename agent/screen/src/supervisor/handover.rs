//! The report on an application that has ended without a window, and the sessions to which it may have handed over.
//!
//! Many programs run once for each user. A second start asks the first process for a window, and exits.

use std::fs;
use std::path::PathBuf;

use anyhow::Result;
use proto::SessionId;
use proto::screen::{MAX_HANDOVER_SESSIONS, Report};

use crate::processes::{has_variable, name_of, own_processes};
use crate::session::{is_ending, own_sessions};
use crate::session_id::{folder_of, own_name};

/// Leaves the report for a browser's connection. `successful_program` is None if the program has failed.
pub(super) fn write_report(successful_program: Option<&str>) -> Result<()> {
    let session = SessionId::parse(&std::env::var("X2GO_SESSION")?)?;
    let others = successful_program.map(|program| candidates(&session, program));
    let report = Report::NoWindow(others.unwrap_or_default());
    Ok(fs::write(report_file(&session), report.to_string())?)
}

/// Returns the report, if the session has ended with one.
pub(crate) fn read_report(session: &SessionId) -> Option<Report> {
    Report::parse(&fs::read_to_string(report_file(session)).ok()?)
}

fn report_file(session: &SessionId) -> PathBuf {
    folder_of(session).join("x2gobroker-report")
}

/// Returns the user's other sessions that run this program. If none does, returns all: a launcher can have another name.
fn candidates(own: &SessionId, program: &str) -> Vec<SessionId> {
    let mut sessions = own_sessions();
    sessions.retain(|session| session != own && !is_ending(session));
    // The children of an X server can have its command line.
    sessions.sort();
    sessions.dedup();
    let instances =
        own_processes().filter(|process| name_of(process.pid).as_deref() == Some(program));
    let instances = Vec::from_iter(instances.map(|process| process.pid));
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

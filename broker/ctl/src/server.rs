//! The details of one X2Go server as text, as its agent reports them.

use anyhow::{Context as _, Result};
use proto::v1::StatusResponse;
use proto::{NodeState, Session, SessionKind};
use runtime::Clock;

use crate::report;

/// Returns everything that the agent reports.
pub(crate) fn describe(status: &StatusResponse) -> Result<String> {
    let state = status
        .state
        .clone()
        .context("the answer of the agent contains no state")?;
    let state = NodeState::try_from(state)?;
    let summary = report::state(&state, Clock::system().since_epoch());
    let NodeState {
        generation,
        version,
        counts,
        load,
        demand: _,
        readiness,
        shutdown_at,
        drained_at: _,
        planned,
        closes_soon: _,
    } = state;
    let mut text = format!(
        "{}: {}\nagent {}, generation {}, version {}\n",
        status.node, summary, status.software_version, generation, version.0
    );
    text += &format!(
        "sessions: {} running, {} suspended, {} started in the last 30 s, {} reserved\n",
        counts.active, counts.suspended, counts.recently_started, counts.reserved
    );
    if let proto::Readiness::Draining(drain) = &readiness
        && !drain.by.is_empty()
    {
        text += &format!("drained by: {}\n", drain.by);
    }
    if let Some(plan) = planned {
        text += &format!("drain planned by: {}\n", plan.drain.by);
    }
    if let Some(at) = shutdown_at {
        text += &format!("shutdown: scheduled for {}\n", times::local_time(at));
    }
    if let Some(load) = load {
        text += &format!(
            "{} cores of {} MHz, {} of {} MB used, load {:.2} {:.2}\n",
            load.cores, load.mhz, load.memory_used_mb, load.memory_total_mb, load.load1, load.load5
        );
    }
    text += &match (status.installs_keys, status.temporary_keys) {
        (true, n_keys) => format!("temporary keys: enabled, {n_keys} installed\n"),
        (false, 0) => "temporary keys: disabled\n".to_owned(),
        (false, n_keys) => format!("temporary keys: disabled, {n_keys} still installed\n"),
    };
    text += &rules(status);
    if status.gossip_percent >= LARGE_GOSSIP_PERCENT {
        text += &format!(
            "WARNING: the farm has {} % of the members that gossip supports\n",
            status.gossip_percent
        );
    }
    for session in &status.sessions {
        let session = Session::try_from(session.clone())?;
        let shadow = match session.kind() {
            Some(SessionKind::Shadow) => " (shadow)",
            _ => "",
        };
        text += &format!(
            "{} {} {}{shadow}\n",
            session.state.letter(),
            session.user,
            session.id
        );
    }
    for user in &status.reserved_users {
        text += &format!("- {user} (reserved)\n");
    }
    Ok(text)
}

/// Returns the lines about its limits and groups.
pub(crate) fn rules(status: &StatusResponse) -> String {
    status
        .rules
        .iter()
        .map(|line| runtime::printable(line) + "\n")
        .collect()
}

/// Agents log a warning from this size, too.
const LARGE_GOSSIP_PERCENT: u32 = 50;

#[cfg(test)]
mod tests {
    use proto::v1::{self, StatusResponse};

    use super::describe;

    #[test]
    fn status_marks_shadow_sessions() {
        let session = |id: &str| v1::Session {
            id: id.to_owned(),
            user: "alice".to_owned(),
            state: v1::SessionState::Running.into(),
            ..v1::Session::default()
        };
        let readiness = v1::Readiness {
            state: v1::readiness::State::Ready.into(),
            ..v1::Readiness::default()
        };
        let state = v1::NodeState {
            counts: Some(v1::Counts::default()),
            readiness: Some(readiness),
            ..v1::NodeState::default()
        };
        let ids = [
            "alice-51-1795886231_stDxterm_dp24",
            "alice-52-1795886378_stS1XSHADbobXSHADPP78_dp24",
        ];
        let status = StatusResponse {
            node: "s1".to_owned(),
            state: Some(state),
            sessions: ids.map(session).to_vec(),
            ..StatusResponse::default()
        };
        let text = describe(&status).unwrap();
        assert!(text.starts_with("s1: ready\n"), "{text}");
        let [desktop, shadow] = ids;
        let sessions = format!("R alice {desktop}\nR alice {shadow} (shadow)\n");
        assert!(text.ends_with(&sessions), "{text}");
    }
}

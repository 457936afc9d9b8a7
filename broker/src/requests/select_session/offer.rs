//! The sessions that a client is offered to resume.

use proto::{NodeId, SessionRecord, SessionState};
use tokio::task::JoinSet;
use tracing::warn;

use super::selection::Selection;
use crate::config::Offered;
use crate::farm::names::{ServerAddress, address_for_client};
use crate::profiles::ProfileHost;
use crate::requests::selected::{GivenKey, NewSession, Selected, SelectedAgent};

/// Returns the answer for the client. X2Go Client resumes a session at the server named in its
/// record, so this must be the address that the client gets.
pub(super) async fn offer(
    selection: &Selection<'_>,
    host: &ProfileHost,
    node: &NodeId,
    agent: SelectedAgent,
    mut resume: Vec<SessionRecord>,
) -> Selected {
    let server = address_for_client(host, selection.profile.sshport);
    make_resumable(&mut resume, &server);
    match selection.offered {
        Offered::Best => resume.truncate(1),
        Offered::All if resume.is_empty() => {}
        Offered::All => resume.extend(other_sessions(selection, node, &server).await),
    }
    Selected {
        server,
        resume,
        agent: Some(agent),
        key: GivenKey::Nothing,
        new_session: NewSession::Here,
        browser: selection
            .browser
            .and_then(|_| selection.profile.browser.clone().map(Box::new)),
    }
}

/// Returns whether the user has desktops on two servers of the profile, and has started one of them with it. One would
/// stay hidden unless both are offered.
pub(super) fn has_second_desktop(selection: &Selection<'_>) -> bool {
    if selection.of_user.sessions.len() < 2 {
        return false;
    }
    let now = selection.services.clock.since_epoch();
    let mut desktops: Vec<_> = selection.view.desktops_of(selection.user, now).collect();
    desktops.retain(|(node, _)| selection.mesh.position(node).is_some());
    desktops.iter().any(|(node, session)| {
        session.profile.as_ref() == Some(&selection.profile.id)
            && desktops.iter().any(|(other, _)| other != node)
    })
}

/// Returns the user's sessions on the profile's other servers. Servers that don't answer are
/// omitted. So are servers with another port, because clients use the first server's port for
/// all.
async fn other_sessions(
    selection: &Selection<'_>,
    except: &NodeId,
    server: &ServerAddress,
) -> Vec<SessionRecord> {
    let mut sessions = selection.mesh.resumable(&selection.of_user.sessions);
    sessions.dedup_by(|a, b| a.node == b.node);
    let others = sessions
        .iter()
        .filter(|placed| placed.node != *except)
        .filter_map(|placed| selection.live_host_of(&placed.node));
    let mut asked = JoinSet::new();
    for (idx, (host, view)) in others.take(MAX_OTHERS).enumerate() {
        let at = address_for_client(host, selection.profile.sshport);
        if let Some(link) = selection.view.link(&view.node)
            && at.port == server.port
        {
            let link = link.clone();
            let user = selection.user.clone();
            let proof = selection.proof.cloned();
            asked.spawn(async move { (idx, at, link.resumable(&user, proof.as_ref()).await) });
        }
    }
    let mut found = asked.join_all().await;
    // In the order of the profile, not of the answers.
    found.sort_by_key(|(idx, _, _)| *idx);
    let mut records = other_legacy_sessions(selection, except, server);
    for (_, at, answer) in found {
        match answer {
            Ok(mut theirs) => {
                theirs.retain(|record| record.user == *selection.user);
                make_resumable(&mut theirs, &at);
                records.extend(theirs);
            }
            Err(error) => {
                let error = runtime::chain_text(&error);
                warn!(user = %selection.user, error, "the sessions on another server are not offered");
            }
        }
    }
    records
}

/// Returns the user's sessions on the profile's other legacy servers.
fn other_legacy_sessions(
    selection: &Selection<'_>,
    except: &NodeId,
    server: &ServerAddress,
) -> Vec<SessionRecord> {
    let mut records = Vec::new();
    for legacy in selection.legacy {
        let at = address_for_client(legacy.host, selection.profile.sshport);
        if legacy.view.node != *except && at.port == server.port {
            let mut theirs = legacy.sessions.clone().unwrap_or_default();
            make_resumable(&mut theirs, &at);
            records.extend(theirs);
        }
    }
    records
}

/// Changes the records of a server so that clients can resume these sessions.
fn make_resumable(records: &mut [SessionRecord], server: &ServerAddress) {
    for record in records {
        record.server.clone_from(&server.host);
        // X2Go Client only resumes suspended sessions; x2goresume-session also suspends a running one.
        record.state = SessionState::Suspended;
        record.tekictrl_and_tekidata_ports = None;
    }
}

/// More servers than a user could choose from.
const MAX_OTHERS: usize = 8;

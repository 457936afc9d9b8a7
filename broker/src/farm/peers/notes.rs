//! The messages between brokers. Malformed entries are skipped.

use std::time::Duration;

use proto::v1::watch_event::What;
use proto::{NodeId, NodeState, Revision, SessionProfileId, Username, v1};
use runtime::milliseconds;

use super::claims::SlotRequest;
use crate::farm::view::feed::PeerReport;
use crate::farm::view::stream::read_event;
use crate::farm::view::{Admitted, FarmView, NodeView};

/// Returns what the view has of these servers. Once the answer is large, sessions are left for the next call.
pub(super) fn write_notes(view: &FarmView, wanted: &[v1::KnownServer]) -> Vec<v1::ServerNotes> {
    let mut n_users = 0;
    let notes = wanted.iter().filter_map(|known| {
        let server = view.node(&NodeId::parse(&known.node).ok()?)?;
        let is_newer = server.occupancy.revision() > known.revision.unwrap_or_default().into();
        let sessions = (is_newer && n_users < MAX_USERS).then(|| {
            n_users += server.occupancy.users().count();
            write_snapshot(server)
        });
        (server.reachability.is_direct() || sessions.is_some()).then(|| notes_on(server, sessions))
    });
    notes.collect()
}

pub(super) fn notes_on(server: &NodeView, sessions: Option<v1::WatchEvent>) -> v1::ServerNotes {
    let silent_since = server.reachability.silent_since();
    v1::ServerNotes {
        node: server.node.to_string(),
        is_reached: server.reachability.is_direct(),
        sessions,
        silent_for: silent_since.map_or(0, |since| milliseconds(since.elapsed())),
    }
}

pub(super) fn write_snapshot(server: &NodeView) -> v1::WatchEvent {
    let Revision(generation, version) = server.occupancy.revision();
    let state = NodeState {
        generation,
        version,
        ..server.state.clone()
    };
    let occupancy = &server.occupancy;
    let reserved = occupancy
        .users()
        .filter(|user| occupancy.get(user).reservation.is_some());
    let profiles = occupancy
        .reported_profiles()
        .iter()
        .map(|(id, n)| v1::ProfileCount {
            profile: id.to_string(),
            sessions: *n,
        });
    v1::WatchEvent {
        state: Some(state.into()),
        what: Some(What::Snapshot(v1::Snapshot {
            sessions: occupancy.sessions().cloned().map(Into::into).collect(),
            reserved_users: reserved.map(ToString::to_string).collect(),
            lacks_x2go_sessions: false,
        })),
        profiles: profiles.collect(),
        max_sessions: server.max_sessions,
        ..v1::WatchEvent::default()
    }
}

pub(super) fn read_notes(notes: v1::ServerNotes) -> Option<PeerReport> {
    let node = NodeId::parse(&notes.node).ok()?;
    Some(PeerReport {
        is_reached: notes.is_reached,
        sessions: notes.sessions.and_then(|event| read_event(&node, event).0),
        silent_for: Duration::from_millis(notes.silent_for),
        node,
    })
}

impl From<Admitted> for v1::AdmittedUser {
    fn from(admitted: Admitted) -> Self {
        Self {
            user: admitted.user.to_string(),
            profile: admitted.profile.to_string(),
            node: admitted.node.to_string(),
            revision: Some(admitted.revision.into()),
        }
    }
}

pub(super) fn read_admitted(wire: &v1::AdmittedUser) -> Option<Admitted> {
    Some(Admitted {
        user: Username::parse(&wire.user).ok()?,
        profile: SessionProfileId::parse(&wire.profile).ok()?,
        node: NodeId::parse(&wire.node).ok()?,
        revision: wire.revision?.into(),
    })
}

impl From<&SlotRequest> for v1::Claim {
    fn from(slot: &SlotRequest) -> Self {
        Self {
            ticket: slot.ticket,
            user: slot.user.to_string(),
            profile: slot.profile.to_string(),
        }
    }
}

pub(super) fn read_claim(wire: &v1::Claim) -> Option<SlotRequest> {
    Some(SlotRequest {
        ticket: wire.ticket,
        user: Username::parse(&wire.user).ok()?,
        profile: SessionProfileId::parse(&wire.profile).ok()?,
    })
}

/// Users whose sessions are in one answer: about half a megabyte.
const MAX_USERS: usize = 5_000;

//! Events that change the view. Most come from the watch streams, in which agents report.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use gossip::Member;
use proto::notice::Notice;
use proto::{
    NodeId, NodeState, Problem, Revision, Session, SessionId, SessionProfileId, StartReport,
    Username,
};
use tokio::sync::oneshot;

use super::refused_users::UserFault;
use super::response_time::Timing;
use crate::farm::agents::AgentLink;
use crate::farm::network::Endpoint;

/// An event, with the server that it is about.
#[derive(Debug)]
pub(crate) enum FarmEvent {
    /// The watch stream from this address sent an update.
    Watched(Endpoint, Box<WatchUpdate>),
    /// The watch stream of a server ended, or could not be opened.
    WatchBroke(NodeId),
    /// The watch stream of a server could not be opened, for this reason.
    Unreachable(NodeId, Problem),
    /// Calls to a server have to use another link.
    Rerouted(AgentLink),
    /// Another broker has told what it knows of a server.
    PeerReport(Box<PeerReport>),
    /// Another broker has sent a user to a server.
    Expected(Admitted),
    /// This broker has sent a user to a server without asking its agent.
    Unasked(Admitted),
    /// The agent of a server has a version whose messages this broker can't read.
    NotUnderstood(NodeId),
    /// An agent's answer contained the state of its server.
    Answered {
        node: NodeId,
        state: NodeState,
        /// The new session that the server has admitted.
        admitted: Option<Admitted>,
    },
    /// A server would get more than its share of new sessions.
    OverShare(NodeId),
    /// A server did not answer a login.
    NoAnswer(NodeId),
    /// A call has shown how fast a server answers.
    Timed(NodeId, Timing),
    /// A server has refused a user because of a fault.
    UserRefused(NodeId, Username, UserFault),
    /// A server has served a user whom it had refused.
    UserServed(NodeId, Username),
    /// A user was told to wait for a server.
    UserWaits(NodeId, Username),
    /// An operator says that users shall not wait for a server.
    StopWaiting(NodeId),
    /// Asks to be told when the earlier events are in the published view.
    Flush(oneshot::Sender<()>),
    /// An operator or the CA says that a server is gone.
    Forget(NodeId),
    /// All servers that the CA lists as revoked, each with its last address.
    Revoked(BTreeMap<NodeId, Option<IpAddr>>),
}

/// A user for whom a server has reserved a place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admitted {
    pub user: Username,
    pub profile: SessionProfileId,
    pub node: NodeId,
    /// A state of the server that includes the reservation.
    pub revision: Revision,
}

/// What another broker knows of a server.
#[derive(Debug)]
pub(crate) struct PeerReport {
    pub(crate) node: NodeId,
    /// Whether that broker has a direct stream to the server.
    pub(crate) is_reached: bool,
    /// The last known sessions, if they are newer than those in the view.
    pub(crate) sessions: Option<WatchUpdate>,
    /// The age of these sessions.
    pub(crate) silent_for: Duration,
}

/// A server that an earlier run of this broker has known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RememberedServer {
    pub(crate) member: Arc<Member>,
    /// The time since its agent was last seen.
    pub(crate) silent_for: Duration,
    /// Whether its agent had announced its stop.
    pub(crate) is_stopped: bool,
    pub(crate) was_drained: bool,
}

/// A validated event of a watch stream.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct WatchUpdate {
    pub(crate) state: NodeState,
    /// Sessions and reservations of profiles.
    pub(crate) profiles: BTreeMap<SessionProfileId, u32>,
    pub(crate) max_sessions: Option<u32>,
    /// Whether the agent installs temporary keys.
    pub(crate) installs_keys: bool,
    pub(crate) browser_sshd: proto::screen::BrowserAccess,
    /// All current problems of the server; None if they have not changed.
    pub(crate) problems: Option<Arc<[Problem]>>,
    /// The difference between the clocks of the server and of this broker, in milliseconds.
    pub(crate) clock_difference: u64,
    pub(crate) kind: UpdateKind,
    pub(crate) changes: Changes,
    /// Those since the last event.
    pub(crate) failed_starts: Vec<FailedStart>,
    /// None if it has not changed.
    pub(crate) starts: Option<StartReport>,
    pub(crate) notices: NoticeChanges,
}

/// What [`WatchUpdate::changes`] contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UpdateKind {
    /// What has changed since the last event.
    Changes,
    /// All sessions and reservations of the server.
    Snapshot,
    /// A snapshot without X2Go's sessions, from an agent that has not read its session database yet.
    PartialSnapshot,
}

impl UpdateKind {
    pub(crate) fn is_snapshot(self) -> bool {
        self != Self::Changes
    }
}

/// Changes of the notices of a server. With a snapshot, `upserted` has all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NoticeChanges {
    pub(crate) upserted: Vec<Notice>,
    pub(crate) withdrawn: Vec<u64>,
}

/// A user whom a server admitted, but who got no session that lasted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailedStart {
    pub(crate) start: proto::FailedStart,
    /// Whether the session has started after all.
    pub(crate) is_revoked: bool,
}

/// Changes of the sessions and reservations of a server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    pub(crate) upserted: Vec<Session>,
    pub(crate) removed: Vec<SessionId>,
    pub(crate) reserved: Vec<Username>,
    pub(crate) released: Vec<Username>,
    /// Removed sessions that the agent has ended, because they were suspended for too long.
    pub(crate) forgotten: Vec<SessionId>,
}

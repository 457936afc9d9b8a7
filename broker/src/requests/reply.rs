//! Replies to requests, independent of the front end.

use proto::v1::LoginProof;
use proto::{NodeId, Secret};

use super::list_sessions::Listed;
use super::selected::Selected;
use crate::auth::{Authenticated, WhyKept};
use crate::config::ClientEvents;

/// The reply to an authenticated request.
#[derive(Clone, Debug)]
pub struct Reply<'a> {
    pub who: Authenticated,
    /// The AUTHID for the client's next request.
    pub authid: Option<Secret>,
    /// Shows agents that the user has logged in.
    pub proof: Option<LoginProof>,
    pub answer: Answer<'a>,
}

/// The result of an authenticated request.
#[derive(Clone, Debug)]
pub enum Answer<'a> {
    /// The task is done and has no result.
    Granted,
    PasswordChanged,
    PasswordKept(WhyKept),
    /// The answer to a connectivity test.
    TestConnection,
    /// The profiles that the user may use.
    Profiles {
        /// Sorted by ID.
        profiles: Vec<Listed<'a>>,
        /// Which events of its sessions the client should report.
        events: Option<ClientEvents>,
    },
    Selected(Selected),
    /// The profile does not exist, or the user may not use it.
    NoSuchProfile,
    /// No server of the profile accepts the session.
    NoServer {
        /// The SSH port of the profile's servers.
        sshport: u16,
        /// Whether the user or the profile has its maximum number of sessions.
        is_limit: bool,
    },
    /// The user's session is on a server that is not available now.
    TryAgain {
        sshport: u16,
        node: NodeId,
    },
}

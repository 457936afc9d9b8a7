//! What is known while a server is selected.

use std::collections::HashSet;
use std::time::Duration;

use proto::v1::LoginProof;
use proto::{NodeId, Session, Username};
use tokio::time::Instant;
use tracing::{debug, info};

use crate::config::Offered;
use crate::farm::agents::Attempt;
use crate::farm::names::address_for_client;
use crate::farm::view::{FarmView, NodeView, PlacedSession, ProfileServers};
use crate::legacy_agents::LegacyServer;
use crate::profiles::{ProfileHost, SessionProfile};
use crate::requests::browser_wish::BrowserWish;
use crate::requests::services::FarmServices;

/// The selection of one server. It uses one snapshot of the farm from start to end.
pub(super) struct Selection<'a> {
    pub(super) services: &'a FarmServices,
    pub(super) view: &'a FarmView,
    pub(super) profile: &'a SessionProfile,
    pub(super) user: &'a Username,
    /// The user's sessions and reservations in the mesh.
    pub(super) of_user: UserSessions,
    /// Which of several sessions the client is offered.
    pub(super) offered: Offered,
    /// How long the user waits for a server with a session, see [`super::silent_servers`].
    pub(super) other_server_after: Duration,
    pub(super) max_of_user: Option<UserLimit>,
    /// Shows agents that the user has logged in.
    pub(super) proof: Option<&'a LoginProof>,
    pub(super) mesh: &'a ProfileServers<'a>,
    /// The hosts with a legacy agent.
    pub(super) legacy: &'a [LegacyServer<'a>],
    /// Ignore the hosts with another SSH port.
    pub(super) only_port: Option<u16>,
    /// Select a server for a new session although the user can resume one.
    pub(super) only_new: bool,
    /// None for X2Go clients.
    pub(super) browser: Option<&'a BrowserWish>,
}

/// The sessions and reservations of one user.
#[derive(Clone, Debug, Default)]
pub(super) struct UserSessions {
    /// Sorted by server.
    pub(super) sessions: Vec<PlacedSession>,
    /// Servers with a reservation for the user, the latest one last.
    pub(super) reservations: Vec<NodeId>,
}

impl UserSessions {
    pub(super) fn collect(view: &FarmView, user: &Username) -> Self {
        let servers = view.live_servers_with(user);
        let mut reserved: Vec<_> = servers
            .filter_map(|(server, here)| Some((here.reservation?.since, server.node.clone())))
            .collect();
        reserved.sort_unstable();
        Self {
            sessions: view.sessions_of(user),
            reservations: reserved.into_iter().map(|(_, node)| node).collect(),
        }
    }
}

/// `max-sessions-per-user`, for one user.
#[derive(Clone, Copy, Debug)]
pub(super) struct UserLimit {
    pub(super) max: u32,
    /// Whether this host has an account with this name. If only the X2Go servers have one, they may spell it in
    /// another case than the user.
    pub(super) has_account: bool,
}

/// What the servers have answered so far.
pub(super) struct Progress<'a> {
    /// Servers that did not answer.
    pub(super) unresponsive: HashSet<&'a NodeId>,
    /// Those of them that timed out, and may only be busy.
    pub(super) late: HashSet<&'a NodeId>,
    /// Whether a busy server may take until `deadline`.
    pub(super) is_patient: bool,
    /// Servers that have refused the session. A reservation there is void.
    pub(super) refused: HashSet<&'a NodeId>,
    /// Servers whose refusal is not due to a fault, such as a drain. Waiting for them would not help.
    pub(super) refused_for_good: HashSet<&'a NodeId>,
    /// Servers whose sessions of the user have ended, although the view still has them.
    pub(super) without_session: HashSet<&'a NodeId>,
    /// After this time, no other server is asked.
    pub(super) deadline: Instant,
}

/// No server accepts the session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoServer {
    /// The reason, for the log. Clients are not told.
    pub why: String,
    pub cause: Cause,
}

/// The kinds of [`NoServer`] that are answered or counted differently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// All servers refuse or are down.
    Unavailable,
    /// The user or the profile has its maximum number of sessions.
    Limit,
    /// Other logins that are under way may take the last places under a limit.
    Contested,
    /// This server has a session of the user, and may be back soon.
    WaitingFor(NodeId),
}

impl<'a> Selection<'a> {
    /// Returns the number of the profile's hosts with an agent: those of the mesh, and then the legacy ones.
    pub(super) fn n_hosts(&self) -> usize {
        self.mesh.count() + self.legacy.len()
    }

    /// Returns one of these hosts with its server, if that is live.
    pub(super) fn live_host(&self, idx: usize) -> Option<(&'a ProfileHost, &'a NodeView)> {
        let (host, server) = match idx.checked_sub(self.mesh.count()) {
            None => self.mesh.at(idx)?,
            Some(idx) => self.legacy.get(idx).map(|one| (one.host, &one.view))?,
        };
        let has_port = |port| address_for_client(host, self.profile.sshport).port == port;
        let is_fit = self.browser.is_none() || server.serves_browsers();
        (server.reachability.is_live() && is_fit && self.only_port.is_none_or(has_port))
            .then_some((host, server))
    }

    /// Like [`Self::live_host`], by the name of the server.
    pub(super) fn live_host_of(&self, node: &NodeId) -> Option<(&'a ProfileHost, &'a NodeView)> {
        let among_legacy = || {
            let idx = self.legacy.iter().position(|one| one.view.node == *node)?;
            Some(self.mesh.count() + idx)
        };
        self.live_host(self.mesh.position(node).or_else(among_legacy)?)
    }

    pub(super) fn live_servers(&self) -> impl Iterator<Item = &'a NodeView> {
        (0..self.n_hosts()).filter_map(|idx| Some(self.live_host(idx)?.1))
    }

    /// Returns whether the user can resume a session on this server of the mesh, according to the view.
    pub(super) fn has_session_on(&self, node: &NodeId) -> bool {
        self.of_user
            .sessions
            .iter()
            .any(|placed| placed.node == *node && self.can_resume(&placed.session))
    }

    /// Returns whether the client can resume this session.
    pub(super) fn can_resume(&self, session: &Session) -> bool {
        session.is_resumable()
            && self
                .browser
                .is_none_or(|wish| wish.accepts(session, self.profile))
    }

    /// Returns the usual way to ask an agent.
    pub(super) fn attempt(&self) -> Attempt {
        Attempt {
            forced: false,
            only_new: self.only_new,
            only_existing: false,
        }
    }

    /// Logs the result with its reasons, and adds it to the history.
    pub(super) fn log(&self, node: &NodeId, why: String) {
        if self.only_new {
            debug!(user = %self.user, profile = %self.profile.id, %node, why, "a new session could start");
            return;
        }
        info!(user = %self.user, profile = %self.profile.id, %node, why, "session placed");
        let history = self.services.feed.history();
        history.login(self.user, node.as_str(), why);
    }
}

impl<'a> Progress<'a> {
    /// Legacy servers were asked before.
    pub(super) fn begin(legacy: &'a [LegacyServer<'a>]) -> Self {
        Self {
            unresponsive: legacy
                .iter()
                .filter(|legacy| legacy.sessions.is_none())
                .map(|legacy| &legacy.view.node)
                .collect(),
            late: HashSet::new(),
            is_patient: false,
            refused: HashSet::new(),
            refused_for_good: HashSet::new(),
            without_session: HashSet::new(),
            deadline: Instant::now() + LOGIN_LIMIT,
        }
    }
}

impl Cause {
    pub(super) fn is_limit(&self) -> bool {
        matches!(self, Self::Limit | Self::Contested)
    }
}

impl NoServer {
    pub(super) fn because(why: impl Into<String>) -> Self {
        Self {
            why: why.into(),
            cause: Cause::Unavailable,
        }
    }

    pub(super) fn waiting_for(node: &NodeId) -> Self {
        Self {
            why: format!("{node} has the user's desktop, and is alive, but can't resume it now"),
            cause: Cause::WaitingFor(node.clone()),
        }
    }
}

/// Limit for asking the servers with a session of the user, and again for asking the others. X2Go Client
/// would wait much longer, but users would not.
pub(super) const LOGIN_LIMIT: Duration = Duration::from_secs(2);

//! The server that a client gets for its session.

use std::fmt;

use proto::{NodeId, Secret, SessionRecord};

use crate::farm::names::ServerAddress;
use crate::legacy_agents::LegacyAgent;
use crate::profiles::BrowserOptions;

/// The answer to `selectsession`.
#[derive(Clone, Debug)]
pub struct Selected {
    pub server: ServerAddress,
    /// The sessions to resume, the best one first; empty for a new session. `server` in each record
    /// is the address that clients use. There are several only if all sessions are offered.
    pub resume: Vec<SessionRecord>,
    /// The agent that has accepted the session, or can show a desktop. None if no agent was asked.
    pub agent: Option<SelectedAgent>,
    pub key: GivenKey,
    pub new_session: NewSession,
    /// What the profile says about browsers, if the client is one. A script can have changed the profile.
    pub browser: Option<Box<BrowserOptions>>,
}

/// Where a user who has sessions to resume can start another one. X2Go Client offers both, and
/// does not ask the broker again.
#[derive(Clone, Debug)]
pub enum NewSession {
    /// On the selected server.
    Here,
    /// On another server, whose agent has accepted the session.
    On(ServerAddress, SelectedAgent),
    Refused,
}

/// The agent of the selected server.
#[derive(Clone, Debug)]
pub enum SelectedAgent {
    Mesh(NodeId),
    Legacy(LegacyAgent),
}

impl fmt::Display for SelectedAgent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mesh(node) => node.fmt(f),
            Self::Legacy(agent) => agent.fmt(f),
        }
    }
}

/// The key for the client's login.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum GivenKey {
    /// No key: the user enters a password.
    #[default]
    Nothing,
    /// No key, because sshd asks for more than the user has given.
    Withheld,
    /// The client's own key was installed.
    OfClient,
    /// The broker's key of this type was installed, for a browser.
    OfBrowser(proto::screen::LoginKeyType),
    /// The private key of a pair generated for this login.
    Private(Secret),
}

impl GivenKey {
    pub fn is_installed(&self) -> bool {
        !matches!(self, Self::Nothing | Self::Withheld)
    }
}

impl Selected {
    /// Returns a server whose agent was not asked, so without sessions and key.
    pub fn without_agent(server: ServerAddress) -> Self {
        Self {
            server,
            resume: Vec::new(),
            agent: None,
            key: GivenKey::Nothing,
            new_session: NewSession::Here,
            browser: None,
        }
    }
}

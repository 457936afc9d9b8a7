//! The public data of a session.

use std::net::IpAddr;

use super::id::SessionId;
use super::kind::{Parts, SessionKind};
use crate::v1::{ClientKind, Limits};
use crate::{SessionProfileId, Username};

/// Whether a session is running or suspended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SessionState {
    /// `R`: a client is connected.
    Running,
    /// `S`: the session can be resumed.
    Suspended,
}

impl SessionState {
    /// The letter for this state in the session database and in session profiles.
    pub fn letter(self) -> char {
        match self {
            Self::Running => 'R',
            Self::Suspended => 'S',
        }
    }
}

/// The public data of a session. Contains no secrets and no ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// The session ID.
    pub id: SessionId,
    /// The owner.
    pub user: Username,
    /// Running or suspended.
    pub state: SessionState,
    /// When its state last changed, in seconds since 1970-01-01 UTC. 0 if unknown.
    pub last_used: u64,
    /// The profile that it was started with, if that is known.
    pub profile: Option<SessionProfileId>,
    pub client: Client,
    /// Those that its server applies.
    pub limits: Limits,
}

/// The last client of a session. The user can forge it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Client {
    pub address: Option<IpAddr>,
    pub kind: ClientKind,
}

impl Session {
    /// Returns the kind of the session; none if the ID has no known kind.
    pub fn kind(&self) -> Option<SessionKind> {
        self.id.kind(&self.user)
    }

    /// Returns whether X2Go clients can resume the session. They can't resume shadow sessions, which
    /// only show another one, and those of xpra.
    pub fn is_resumable(&self) -> bool {
        !self.id.is_xpra() && self.kind() != Some(SessionKind::Shadow)
    }

    pub fn is_rootless(&self) -> bool {
        self.kind().is_some_and(SessionKind::is_rootless)
    }

    /// Returns whether it only lasts because its end would kill a program of another session.
    pub fn has_dependents(&self) -> bool {
        self.client.kind == ClientKind::OtherSession
    }

    /// Returns whether the session's ID names the program of this command. x2goserver leaves some characters out.
    pub fn runs(&self, command: &str) -> bool {
        let plain = |name: &str| name.replace(|c: char| !c.is_ascii_alphanumeric(), "");
        plain(self.program()) == plain(super::program_name(command))
    }

    /// Returns the program that the session was started for, such as `MATE`; empty if it is unknown.
    pub fn program(&self) -> &str {
        Parts::of(&self.id, &self.user).map_or("", |parts| parts.program)
    }

    /// For a session that shows a desktop, returns the name of the desktop's user, as [`Username::stored`].
    pub fn watched_user(&self) -> Option<&str> {
        Parts::of(&self.id, &self.user)?.watched_user()
    }

    /// Returns the number of the X display from the ID.
    pub fn display(&self) -> Option<u32> {
        self.id.display(&self.user)
    }

    /// Returns the start time from the ID, in seconds since 1970-01-01 UTC.
    pub fn started(&self) -> Option<u64> {
        Parts::of(&self.id, &self.user).map(|parts| parts.started)
    }
}

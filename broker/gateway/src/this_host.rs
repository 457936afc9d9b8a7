//! xpra sessions on the host of the gateway, without a farm.
//!
//! The authservice opens and starts them with the rights of the user who has just logged in.

use std::fmt;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream as Socket;
use std::sync::Arc;

use broker::access::groups::GroupsHandle;
use broker::auth::pam::Pam;
use broker::config::{Config, GatewayLogin, Mechanism};
use proto::BrokerUser;
use proto::v1::{NewXpraSession, XpraAnswer, XpraQuestion};
use tokio::net::UnixStream;

use crate::hello::NewSession;

/// Gives access to the sessions of one user on this host.
#[derive(Clone)]
pub(crate) struct ThisHost {
    pam: Pam,
    /// From the answer to the login.
    ticket: Arc<[u8]>,
}

/// A session on this host.
#[derive(Clone, Debug)]
pub(crate) struct LocalSession {
    pub(crate) display: u32,
    host: ThisHost,
}

/// Returns whether users get their sessions on this host: if the settings name no others, and PAM checks the
/// passwords.
pub(crate) fn is_served(config: &Config) -> bool {
    let gateway = &config.gateway;
    gateway.login == Some(GatewayLogin::Broker)
        && gateway.brokers.is_empty()
        && gateway.users.is_none()
        && gateway.sessions.is_empty()
        && config.auth.inifile.mechanism == Mechanism::Pam
}

/// Returns whether a user is one of the `starters`.
pub(crate) async fn may_start(config: &Config, groups: &GroupsHandle, user: &BrokerUser) -> bool {
    match &config.gateway.starters {
        Some(group) => groups.is_member(user, group).await.unwrap_or(false),
        None => false,
    }
}

impl ThisHost {
    /// Returns access to this host for a user who has logged in, and the user's sessions.
    pub(crate) fn after_login(pam: Pam, login: XpraAnswer) -> (Self, Vec<LocalSession>) {
        let host = Self {
            pam,
            ticket: login.ticket.into(),
        };
        let displays = login.displays.into_iter();
        let sessions = displays.map(|display| host.session(display)).collect();
        (host, sessions)
    }

    fn session(&self, display: u32) -> LocalSession {
        let host = self.clone();
        LocalSession { display, host }
    }

    /// Starts a session, and waits until it accepts connections.
    pub(crate) async fn start(&self, new: &NewSession) -> io::Result<LocalSession> {
        let (answer, _) = self.ask(new.display, Some(new.options.clone())).await?;
        let display = answer.displays.first().ok_or(io::ErrorKind::InvalidData)?;
        Ok(self.session(*display))
    }

    async fn ask(
        &self,
        display: u32,
        new_session: Option<NewXpraSession>,
    ) -> io::Result<(XpraAnswer, Option<OwnedFd>)> {
        let question = XpraQuestion {
            ticket: self.ticket.to_vec(),
            display,
            new_session,
        };
        let opened = self.pam.open_xpra(question).await;
        let (answer, session) = opened.map_err(io::Error::other)?;
        if !answer.refusal.is_empty() {
            return Err(io::Error::other(answer.refusal));
        }
        Ok((answer, session))
    }
}

impl LocalSession {
    pub(crate) async fn connect(&self) -> io::Result<UnixStream> {
        let (_, session) = self.host.ask(self.display, None).await?;
        let session = Socket::from(session.ok_or(io::ErrorKind::InvalidData)?);
        session.set_nonblocking(true)?;
        UnixStream::from_std(session)
    }
}

impl fmt::Display for LocalSession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, ":{}", self.display)
    }
}

/// Omits the ticket.
impl fmt::Debug for ThisHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ThisHost").finish_non_exhaustive()
    }
}

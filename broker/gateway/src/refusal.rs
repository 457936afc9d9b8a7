//! Why a client gets no session, in the words of the protocol.

use std::io;

use broker::auth::guard::NotChecked;

use crate::codec::Encoding;
use crate::packet::disconnect;
use crate::stream::ReceiveError;

/// Why a client gets no session.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("wrong user name or password")]
    Password,
    /// The same text, so that it does not tell whether the password was right.
    #[error("wrong user name or password")]
    Script,
    #[error("the broker requires a cookie, which xpra clients can't send")]
    Cookie,
    #[error("too many wrong passwords, try again in {0} s")]
    TooSoon(u64),
    #[error("this login needs an encrypted connection, use ssl:// or wss://")]
    Unencrypted,
    #[error("no login without a password from this network")]
    Network,
    #[error(
        "your network has too many connections to this gateway, see max-connections-per-client there"
    )]
    TooMany,
    #[error("passwords can't be checked at the moment, see the log of the gateway")]
    Unavailable,
    #[error(
        "the client supports neither hmac+sha512 nor hmac+sha256, or it does not send passwords"
    )]
    Digest,
    #[error("your sessions can't be looked up at the moment, see the log of the gateway")]
    Lookup,
    #[error("you may not start sessions through the gateway, start them on their server")]
    Start,
    #[error("the gateway can only start sessions with xpra start")]
    StartMode,
    #[error("no session was started: {0}")]
    NotStarted(#[source] io::Error),
    #[error("you have no session")]
    NoSession,
    #[error("there is no session {wanted}, you have {available}")]
    NotFound { wanted: String, available: String },
    #[error("please specify a session, you have {0}")]
    Several(String),
    #[error("the session at {url} can't be reached: {source}")]
    Unreachable { url: String, source: io::Error },
    #[error("the session at {url} does not answer")]
    Silent { url: String },
    #[error("the session at {url} has refused: {source}")]
    BySession { url: String, source: ReceiveError },
    #[error("the session at {url} wants the password in clear text, use ssl:// for it")]
    ClearText { url: String },
    #[error("this client ({client}) can't show a session of xpra {session}")]
    Version { client: String, session: String },
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    #[error("nothing was received in time")]
    TimedOut,
}

impl From<NotChecked> for Refusal {
    fn from(why: NotChecked) -> Self {
        match why {
            NotChecked::Busy => Self::Unavailable,
            NotChecked::TooSoon(delay) => Self::TooSoon(delay.wait.div_ceil(1000)),
        }
    }
}

impl Refusal {
    /// Returns the reason in the words that clients know. They show it with the text of the refusal.
    pub(crate) fn reason(&self) -> &'static str {
        match self {
            Self::Password | Self::TooSoon(_) => "authentication failed",
            Self::Unencrypted | Self::Digest => "authentication error",
            Self::Network | Self::Start => "permission error",
            Self::Version { .. } => "version error",
            Self::NoSession | Self::NotFound { .. } | Self::Several(_) => "session not found error",
            Self::Receive(_) => "protocol error",
            Self::TimedOut => "login timeout",
            _ => "server error",
        }
    }

    /// Returns the packet for the client.
    pub(crate) fn packet(&self, encoding: Encoding) -> Vec<u8> {
        let detail = match self {
            // Whether the user exists is a secret.
            Self::Password => String::new(),
            _ => self.to_string(),
        };
        disconnect(encoding, self.reason(), &detail)
    }
}

//! Requests of clients, independent of the front end.

use proto::screen::ByKeyType;
use proto::{PublicKey, Secret};
use serde::{Deserialize, Serialize};

use super::wanted_desktop::WantedDesktop;
use crate::auth::{Credentials, PasswordUse, Terms};

/// The task that a client requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Task {
    /// `listsessions`: lists the session profiles.
    ListSessions,
    /// `selectsession`: selects an X2Go server for a session.
    SelectSession,
    /// `setpass`: changes the password.
    SetPassword,
    /// `testcon`: tests the connection.
    TestConnection,
    /// `clientevent`: reports a session event.
    ClientEvent,
    /// Any other or no task: only the credentials are checked.
    #[default]
    Other,
}

/// A parsed request. The user is not authenticated yet, and names are not validated.
#[derive(Clone, Debug, Default)]
pub struct Request {
    pub task: Task,
    /// The task as sent. The `json` front end repeats it.
    pub task_word: String,
    pub credentials: Credentials,
    /// ID of a session profile, or of a session in a `clientevent`. May be empty.
    pub sid: String,
    /// The client's own public key for the login. `None` if the client sent none or an invalid one.
    pub pubkey: Option<PublicKey>,
    /// Whether the client reads no private key other than RSA.
    pub needs_rsa: bool,
    pub new_password: Secret,
    pub event: EventFields,
    /// Set if the page for users selects a session for a browser.
    pub browser: Option<WantedDesktop>,
    /// The keys with which this broker can log in for that browser.
    pub browser_keys: Option<ByKeyType<PublicKey>>,
}

/// Fields of a `clientevent`, as sent. Each may be empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventFields {
    /// What happened.
    pub event: String,
    pub server: String,
    pub command: String,
    /// The seconds since the client connected.
    pub elapsed: String,
}

impl Request {
    /// Creates a request that only logs in. Hook scripts get `task_word` as its task.
    pub fn log_in(task_word: &str, credentials: Credentials) -> Self {
        Self {
            task_word: task_word.to_owned(),
            credentials,
            ..Self::default()
        }
    }

    /// Returns what the request does with its AUTHID and password.
    pub(super) fn terms(&self) -> Terms {
        match self.browser {
            Some(_) => Terms::OF_COOKIE,
            None => self.task.terms(),
        }
    }

    /// Creates a request for the session profiles.
    pub fn list_sessions(credentials: Credentials) -> Self {
        Self {
            task: Task::ListSessions,
            task_word: "listsessions".to_owned(),
            credentials,
            ..Self::default()
        }
    }
}

impl Task {
    /// Parses the task name that clients send.
    pub fn parse(text: &str) -> Self {
        match text {
            "listsessions" => Self::ListSessions,
            "selectsession" => Self::SelectSession,
            "setpass" => Self::SetPassword,
            "testcon" => Self::TestConnection,
            "clientevent" => Self::ClientEvent,
            _ => Self::Other,
        }
    }

    /// Returns what the task does with the AUTHID and the password of its request.
    pub fn terms(self) -> Terms {
        match self {
            // The answer contains no AUTHID.
            Self::TestConnection => Terms {
                uses_up: false,
                may_issue: false,
                ..Terms::USUAL
            },
            // X2Go Client sends the next event before it has received the answer to the last.
            Self::ClientEvent => Terms {
                uses_up: false,
                password: PasswordUse::Remembered,
                ..Terms::USUAL
            },
            // The change may fail.
            Self::SetPassword => Terms {
                uses_up: false,
                password: PasswordUse::Replaced,
                ..Terms::USUAL
            },
            Self::ListSessions | Self::SelectSession | Self::Other => Terms::USUAL,
        }
    }
}

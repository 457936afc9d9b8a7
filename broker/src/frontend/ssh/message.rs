//! Messages between x2gobroker-ssh and the broker daemon on the same host, over a Unix socket.
//!
//! Each connection carries one request and one answer, each a line of JSON.

use std::io;

use proto::Secret;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use zeroize::Zeroizing;

use crate::requests::request::EventFields;

/// A request of a client that connected by SSH. It does not name the calling account: the
/// daemon gets that from the kernel.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalRequest {
    pub task: String,
    /// The broker user; empty for the calling account. Only the daemon's own account may name
    /// another user.
    pub user: String,
    /// The account on the X2Go servers; empty if it has the name of the user.
    pub login: String,
    /// The AUTHID from the previous answer.
    #[serde(with = "secret")]
    pub authid: Secret,
    /// The session profile, or the session ID of an event.
    pub sid: String,
    /// Empty for the default backend.
    pub backend: String,
    /// The address in the environment. It counts only for the daemon's own account.
    pub client_address: String,
    /// Only for the task `setpass`.
    #[serde(with = "secret")]
    pub new_password: Secret,
    /// Only for the task `clientevent`.
    pub event: EventFields,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LocalAnswer {
    /// The request was accepted.
    Answered {
        /// The response for the client, byte for byte. Contains AUTHIDs and session cookies.
        #[serde(with = "secret")]
        text: Secret,
        /// An additional message for the person at the client; may be empty.
        notice: String,
    },
    /// The credentials are invalid.
    Refused {
        /// A message for the person at the client; may be empty.
        notice: String,
    },
    UnknownBackend,
    BackendOff,
    /// The calling account can't be used with this broker.
    NoAccount,
    Busy,
    /// The daemon can't answer at the moment.
    Unavailable,
    /// It reaches no X2Go server, or a certificate has expired. Another broker may work.
    CutOff,
}

/// Encodes a message. Fails if it has more than `max` bytes.
pub(crate) fn to_line(message: &impl Serialize, max: usize) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut line = buffer();
    serde_json::to_writer(&mut *line, message)?;
    line.push(b'\n');
    if line.len() > max {
        return Err(io::Error::other("the message is too long"));
    }
    Ok(line)
}

/// Receives a message of at most `max` bytes.
pub(crate) async fn receive<M: DeserializeOwned>(
    stream: &mut (impl AsyncRead + Unpin),
    max: usize,
) -> io::Result<M> {
    let mut line = buffer();
    while !line.ends_with(b"\n") && line.len() < max {
        if stream.read_buf(&mut *line).await? == 0 {
            break;
        }
    }
    // The text of the error could contain a secret.
    serde_json::from_slice(&line).map_err(|error| io::Error::from(error).kind().into())
}

/// Only long answers need a larger buffer. Growing leaves a copy of the secrets in memory.
fn buffer() -> Zeroizing<Vec<u8>> {
    Zeroizing::new(Vec::with_capacity(MAX_REQUEST))
}

/// Serialization of secrets. Only the messages here have it, so that no other code writes secrets by
/// mistake.
mod secret {
    use proto::Secret;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(secret: &Secret, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(secret.expose())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Secret, D::Error> {
        String::deserialize(from).map(Secret::new)
    }
}

/// Maximum size of a request. The command lines of clients are shorter.
pub(crate) const MAX_REQUEST: usize = 64 * 1024;

/// Maximum size of an answer. Enough for ten thousand session profiles.
pub(crate) const MAX_ANSWER: usize = 8 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use proto::Secret;

    use super::{EventFields, LocalAnswer, LocalRequest, MAX_ANSWER, MAX_REQUEST};
    use super::{receive, to_line};

    fn request(new_password: &str) -> LocalRequest {
        LocalRequest {
            task: "setpass".to_owned(),
            user: "alice".to_owned(),
            login: "kiosk".to_owned(),
            authid: Secret::new("a.b.c".to_owned()),
            sid: "farm".to_owned(),
            backend: "inifile".to_owned(),
            client_address: "10.77.0.20".to_owned(),
            new_password: Secret::new(new_password.to_owned()),
            event: EventFields::default(),
        }
    }

    #[tokio::test]
    async fn messages_round_trip_and_hide_their_secrets() {
        let sent = request("pass word'\"\\$\n");
        let line = to_line(&sent, MAX_REQUEST).unwrap();
        let received: LocalRequest = receive(&mut &line[..], MAX_REQUEST).await.unwrap();
        assert_eq!(received, sent);
        let shown = format!("{sent:?}");
        assert!(!shown.contains("pass word") && !shown.contains("a.b.c"));

        let sent = LocalAnswer::Answered {
            text: Secret::new("AUTHID:a.b.c\nAccess granted\n".to_owned()),
            notice: "a message".to_owned(),
        };
        let line = to_line(&sent, MAX_ANSWER).unwrap();
        let received: LocalAnswer = receive(&mut &line[..], MAX_ANSWER).await.unwrap();
        assert_eq!(received, sent);
        assert!(!format!("{sent:?}").contains("a.b.c"));
    }

    #[tokio::test]
    async fn long_messages_are_refused() {
        let long = request(&"x".repeat(MAX_REQUEST));
        to_line(&long, MAX_REQUEST).unwrap_err();
        let mut endless = tokio::io::repeat(b' ');
        let received = receive::<LocalRequest>(&mut endless, MAX_REQUEST).await;
        assert_eq!(received.unwrap_err().kind(), ErrorKind::UnexpectedEof);
    }
}

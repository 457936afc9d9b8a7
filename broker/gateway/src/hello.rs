//! The first packets of xpra clients, and how they are changed before sessions get them.

use std::fmt;
use std::sync::Arc;

use proto::v1::NewXpraSession;
use runtime::printable;

use crate::codec::{Encoding, Value, Writer};
use crate::packet::{PacketError, frame, parts};
use crate::text::decode;

/// A `hello` packet: what a client can do and what it wants.
///
/// It can contain passwords, since clients send their command lines. So it has no `Debug` output
/// of its values.
#[derive(Clone)]
pub struct Hello {
    encoding: Encoding,
    /// The encoded dictionary.
    capabilities: Arc<[u8]>,
}

/// A session that a client wants to start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewSession {
    /// Whether the client shows its windows one by one, as after `xpra start`, and not a desktop.
    pub is_seamless: bool,
    /// Its display; 0 for any.
    pub display: u32,
    pub options: NewXpraSession,
    /// Whether the client also wants to show it.
    pub is_shown: bool,
}

/// The answer to a challenge.
#[derive(Clone)]
pub struct Answer {
    /// The password, or a proof of it.
    pub response: Vec<u8>,
    /// The salt of the side that answers.
    pub client_salt: Vec<u8>,
}

/// How a hello differs from the one of the client.
#[derive(Clone, Debug, Default)]
pub struct Changes<'a> {
    /// What to ask the session for, instead of what the client asks for.
    pub request: Option<&'a str>,
    /// The user name that the session expects.
    pub username: Option<&'a str>,
    /// The answer to a challenge of the session.
    pub answer: Option<Answer>,
    /// Makes the session send everything uncompressed.
    pub without_compression: bool,
    /// The name of this host, for the session's information about the client.
    pub gateway: &'a str,
}

impl Hello {
    /// Reads the content of a packet.
    pub fn parse(encoding: Encoding, content: &[u8]) -> Result<Self, PacketError> {
        let parts = parts(encoding, content)?;
        let [kind, capabilities, ..] = parts.as_slice() else {
            return Err(PacketError::NoPacket);
        };
        if kind.text() != Some("hello") {
            return Err(PacketError::NoPacket);
        }
        Ok(Self {
            encoding,
            capabilities: capabilities.encoded.into(),
        })
    }

    fn capabilities(&self) -> Value<'_> {
        Value {
            encoding: self.encoding,
            encoded: &self.capabilities,
        }
    }

    /// Returns the encoding of the packet, which the answers must have, too.
    pub fn encoding(&self) -> Encoding {
        self.encoding
    }

    pub fn get(&self, key: &str) -> Option<Value<'_>> {
        self.capabilities().get(key)
    }

    /// Returns the text of this key; None if it is missing or empty.
    pub fn text(&self, key: &str) -> Option<&str> {
        self.get(key)?.text().filter(|text| !text.is_empty())
    }

    /// Returns the name of the user, which the HTML5 client sends in Latin-1. Empty if it is missing.
    pub fn user_name(&self) -> String {
        let sent = self.get("username").and_then(Value::bytes);
        decode(sent.unwrap_or_default()).into_owned()
    }

    /// Returns whether the client has a user name or a password, and waits for a challenge.
    pub fn expects_challenge(&self) -> bool {
        self.get("challenge").is_some_and(Value::is_true)
    }

    /// Returns whether the client wants to encrypt packets itself, instead of by TLS.
    pub fn wants_encryption(&self) -> bool {
        self.capabilities()
            .entries()
            .any(|(key, _)| key.text().is_some_and(|key| key.starts_with("cipher")))
    }

    /// Returns the client's answer to a challenge.
    pub fn answer(&self) -> Option<Answer> {
        let bytes = |key| self.get(key).and_then(Value::bytes).map(<[u8]>::to_vec);
        Some(Answer {
            response: bytes("challenge_response")?,
            client_salt: bytes("challenge_client_salt").unwrap_or_default(),
        })
    }

    /// Returns the session that the client has named: a display, a name or a UUID.
    pub fn session(&self) -> Option<&str> {
        if let Some(display) = self.text("display") {
            return Some(display);
        }
        // Clients of xpra 6 name it in `session`. Their `display` is a dictionary about their own screen.
        let session = self.get("session")?;
        ["display", "name", "uuid"]
            .into_iter()
            .filter_map(|key| session.get(key)?.text())
            .find(|text| !text.is_empty())
    }

    /// Returns the name and version of the client, for operators.
    pub fn program(&self) -> String {
        let parts = ["client_type", "version"].map(|key| self.text(key).unwrap_or("unknown"));
        printable(&parts.join(" "))
            .chars()
            .take(MAX_PROGRAM)
            .collect()
    }

    /// Returns the session to start, if the client wants a new one. Other options of xpra are
    /// ignored, because they could affect the server.
    pub fn new_session(&self) -> Option<NewSession> {
        let wanted = self.get("start-new-session")?;
        let commands = |key| {
            let items = wanted.get(key).into_iter().flat_map(Value::items);
            items.filter_map(Value::text).map(str::to_owned)
        };
        // Clients send these options only as a part of their command line.
        let argv = self.get("argv").into_iter().flat_map(Value::items);
        let argv: Vec<&str> = argv.filter_map(Value::text).collect();
        let exits = ["--exit-with-children", "--exit-with-children=yes"];
        let text = |key| wanted.get(key).and_then(Value::text);
        // xpra 3 names the display only outside of `start-new-session`.
        let display = text("display").or(self.session()).unwrap_or_default();
        Some(NewSession {
            is_seamless: text("mode").is_none_or(|mode| SEAMLESS.contains(&mode)),
            display: display.trim_start_matches(':').parse().unwrap_or(0),
            options: NewXpraSession {
                commands: commands("start").chain(commands("start-child")).collect(),
                children: commands("start-child").collect(),
                exit_with_children: argv.iter().any(|word| exits.contains(word)),
                name: option_in(&argv, "--session-name")
                    .unwrap_or_default()
                    .to_owned(),
            },
            is_shown: self.get("connect").is_none_or(Value::is_true),
        })
    }

    /// Returns the packet for the session: without secrets, and without encryption and shared memory,
    /// which do not work through a gateway.
    pub fn forwarded(&self, changes: &Changes<'_>) -> Vec<u8> {
        let mut packet = Writer::new(self.encoding);
        packet.list().text("hello").dictionary();
        for (key, value) in self.capabilities().entries() {
            let Some(key) = key.text() else { continue };
            let is_removed = REMOVED.iter().any(|prefix| key.starts_with(prefix))
                || (changes.request.is_some() && key == "request")
                || (changes.username.is_some() && key == "username")
                || (changes.without_compression && is_about_compression(key));
            if !is_removed {
                packet.text(key).value(value);
            }
        }
        if let Some(request) = changes.request {
            packet.text("request").text(request);
        }
        if let Some(username) = changes.username {
            packet.text("username").text(username);
        }
        if let Some(answer) = &changes.answer {
            packet.text("challenge_response").bytes(&answer.response);
            packet
                .text("challenge_client_salt")
                .bytes(&answer.client_salt);
        }
        if changes.without_compression {
            packet.text("compression_level").flag(false);
            packet.text("compressors").list().end();
            for key in COMPRESSION_FLAGS {
                packet.text(key).flag(false);
            }
        }
        self.describe_gateway(changes.gateway, &mut packet);
        packet.end().end();
        frame(packet)
    }

    /// Adds a description of the gateway as proxy. Sessions compare the version of a proxy with their
    /// own, so the gateway has that of the client.
    fn describe_gateway(&self, gateway: &str, packet: &mut Writer) {
        // The version of the HTML5 client is its own, not that of xpra.
        if self.text("client_type") == Some("HTML5") {
            return;
        }
        let Some(version) = self.text("version") else {
            return;
        };
        match self.encoding {
            Encoding::RencodePlus => {
                packet.text("proxy").dictionary();
                // The value that `proxy` itself has in xpra 3.
                packet.text("").flag(true);
                packet.text("version").text(version);
                packet.text("hostname").text(gateway).end();
            }
            Encoding::Bencode | Encoding::Rencode => {
                packet.text("proxy").flag(true);
                packet.text("proxy.version").text(version);
                packet.text("proxy.hostname").text(gateway);
            }
        }
    }
}

/// Returns the packet that asks a session of any version for its version.
pub fn version_request(encoding: Encoding) -> Vec<u8> {
    let mut packet = Writer::new(encoding);
    packet.list().text("hello").dictionary();
    packet.text("version").text("3.1.3");
    packet.text("request").text("version");
    for key in ["rencode", "rencodeplus", "version_request"] {
        packet.text(key).flag(true);
    }
    packet.end().end();
    frame(packet)
}

impl fmt::Debug for Hello {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Hello({:?})", self.encoding)
    }
}

impl fmt::Debug for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Answer")
    }
}

/// Returns the value of `OPTION=VALUE` or `OPTION VALUE`.
fn option_in<'a>(argv: &[&'a str], option: &str) -> Option<&'a str> {
    let value_at = |(idx, word): (usize, &&'a str)| match word.strip_prefix(option)? {
        "" => argv.get(idx + 1).copied(),
        rest => rest.strip_prefix('='),
    };
    argv.iter().enumerate().find_map(value_at)
}

fn is_about_compression(key: &str) -> bool {
    ["compression_level", "compressors"].contains(&key) || COMPRESSION_FLAGS.contains(&key)
}

/// Keys that start like this are not forwarded. `argv` is the command line, often with a password,
/// or the URL of the HTML5 client. Shared memory (`mmap`) does not reach a session on another host.
/// `proxy` describes the proxy that the session talks to, which is this gateway.
const REMOVED: [&str; 6] = [
    "challenge",
    "cipher",
    "argv",
    "mmap",
    "proxy",
    "start-new-session",
];

/// How clients call the mode of `xpra start`: `seamless` since xpra 5.
const SEAMLESS: [&str; 2] = ["start", "seamless"];

/// Maximum number of characters of a client's name and version that are kept.
const MAX_PROGRAM: usize = 100;

/// A client that was started with `--compressors=none` sends false for these keys.
const COMPRESSION_FLAGS: [&str; 8] = [
    "lz4",
    "lzo",
    "zlib",
    "brotli",
    "encoding.rgb_lz4",
    "encoding.rgb_lzo",
    "encoding.rgb_zlib",
    "encoding.rgb_brotli",
];

#[cfg(test)]
mod tests;

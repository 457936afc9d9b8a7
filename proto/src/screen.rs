//! The protocol between a replica and `x2gobroker-screen`, which sshd runs for the user of a browser.
//!
//! The replica sends a [`ScreenRequest`] after its length in two bytes, and then the browser's side of VNC (RFC 6143).
//!
//! The program writes one line, [`STARTED`] and the session ID, and then the server's side of VNC. It exits with 0
//! when the session is suspended or has ended. Otherwise, its standard error has the reason.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use prost::Message as _;

use crate::v1::screen_request::Session as WireSession;
use crate::{SessionRecord, WireError, v1};

/// The path of the program on X2Go servers.
pub const PROGRAM: &str = "/usr/lib/x2gobroker/x2gobroker-screen";
/// Marks the end of whatever the user's shell prints at a login.
pub const STARTED: &str = "x2gobroker-screen shows ";
/// How often a replica asks the browser for a VNC message, as a sign of life.
pub const HEARTBEAT: Duration = Duration::from_secs(5);
/// After this time without a sign of life, a browser or replica counts as gone. Wireless networks pause for seconds.
pub const SILENCE_LIMIT: Duration = Duration::from_secs(30);

/// A session, and the screen that shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScreenRequest {
    pub session: ScreenSession,
    pub size: Size,
    pub keyboard: Keyboard,
    pub clipboard: Clipboard,
    /// The address of the browser, for the session database.
    pub client: IpAddr,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScreenSession {
    /// With the command of a session profile.
    Start(String),
    Resume(Box<SessionRecord>),
}

/// The size of a screen in pixels, within limits that X servers accept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    width: u32,
    height: u32,
}

/// A layout of xkeyboard-config(7), such as `de` or `ch(fr)`. It is safe as an argument of programs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keyboard(String);

/// The directions in which text may pass through the clipboard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Clipboard {
    /// From the client into the session.
    pub allows_paste: bool,
    /// From the session to the client.
    pub allows_copy: bool,
}

impl ScreenRequest {
    /// Returns the request after its length; None if it is too long for that.
    pub fn into_frame(self) -> Option<Vec<u8>> {
        let wire = v1::ScreenRequest {
            session: Some(match self.session {
                ScreenSession::Start(command) => WireSession::Start(command),
                ScreenSession::Resume(record) => WireSession::Resume((*record).into()),
            }),
            width: self.size.width,
            height: self.size.height,
            keyboard: self.keyboard.0,
            allows_paste: self.clipboard.allows_paste,
            allows_copy: self.clipboard.allows_copy,
            client: self.client.to_string(),
        };
        let length = u16::try_from(wire.encoded_len()).ok()?;
        Some([&length.to_be_bytes(), wire.encode_to_vec().as_slice()].concat())
    }

    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        let wrong = |field| WireError::new("ScreenRequest", field);
        let wire = v1::ScreenRequest::decode(bytes).or(Err(wrong("encoding")))?;
        Ok(Self {
            session: match wire.session.ok_or_else(|| wrong("session"))? {
                WireSession::Start(command) => ScreenSession::Start(command),
                WireSession::Resume(line) => ScreenSession::Resume(Box::new(line.try_into()?)),
            },
            size: Size::nearest(wire.width, wire.height),
            keyboard: Keyboard::parse(&wire.keyboard).ok_or_else(|| wrong("keyboard"))?,
            clipboard: Clipboard {
                allows_paste: wire.allows_paste,
                allows_copy: wire.allows_copy,
            },
            client: wire.client.parse().or(Err(wrong("client")))?,
        })
    }
}

impl Size {
    pub fn nearest(width: u32, height: u32) -> Self {
        let [width, height] = [width, height].map(|side| side.clamp(MIN_SIDE, MAX_SIDE));
        Self { width, height }
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}x{}", self.width, self.height)
    }
}

impl Keyboard {
    pub fn parse(text: &str) -> Option<Self> {
        let is_name = |name: &str| {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_-".contains(c);
            name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(is_allowed)
        };
        let is_valid = match text.strip_suffix(')').and_then(|it| it.split_once('(')) {
            Some((layout, variant)) => is_name(layout) && is_name(variant),
            None => is_name(text),
        };
        (is_valid && text.len() <= MAX_KEYBOARD_BYTES).then(|| Self(text.to_owned()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Default for Keyboard {
    fn default() -> Self {
        Self("us".to_owned())
    }
}

impl Clipboard {
    /// Parses a mode as session profiles and x2goserver name it.
    pub fn parse(mode: &str) -> Option<Self> {
        let (allows_paste, allows_copy) = match mode {
            "both" => (true, true),
            "client" => (true, false),
            "server" => (false, true),
            "none" => (false, false),
            _ => return None,
        };
        Some(Self {
            allows_paste,
            allows_copy,
        })
    }

    /// The opposite of [`Self::parse`].
    pub fn mode(self) -> &'static str {
        match (self.allows_paste, self.allows_copy) {
            (true, true) => "both",
            (true, false) => "client",
            (false, true) => "server",
            (false, false) => "none",
        }
    }
}

const MIN_SIDE: u32 = 200;
/// More than a monitor with 8K.
const MAX_SIDE: u32 = 8192;
/// The longest name in xkeyboard-config has half as many.
const MAX_KEYBOARD_BYTES: usize = 64;

#[cfg(test)]
mod tests {
    use super::{Clipboard, Keyboard, ScreenRequest, ScreenSession, Size};

    #[test]
    fn request_round_trips() {
        for mode in ["both", "client", "server", "none"] {
            let request = ScreenRequest {
                session: ScreenSession::Start("MATE".to_owned()),
                size: Size::nearest(0, 100_000),
                keyboard: Keyboard::parse("ch(fr)").unwrap(),
                clipboard: Clipboard::parse(mode).unwrap(),
                client: "fd77::20".parse().unwrap(),
            };
            let frame = request.clone().into_frame().unwrap();
            assert_eq!(usize::from(frame[1]), frame.len() - 2);
            let read = ScreenRequest::from_bytes(&frame[2..]).unwrap();
            assert_eq!(read, request);
            assert_eq!(read.clipboard.mode(), mode);
            assert_eq!(read.size.to_string(), "200x8192");
        }
        assert!(ScreenRequest::from_bytes(b"").is_err());
    }

    #[test]
    fn keyboard_is_a_layout_with_at_most_one_variant() {
        for good in [
            "us",
            "de(nodeadkeys)",
            "us(dvorak-alt-intl)",
            "be(oss_latin9)",
        ] {
            assert!(Keyboard::parse(good).is_some(), "{good}");
        }
        let long = "a".repeat(65);
        for bad in [
            "", "-print", "de()", "de(a)(b)", "../x", "de,us", "a b", &long,
        ] {
            assert!(Keyboard::parse(bad).is_none(), "{bad}");
        }
    }
}

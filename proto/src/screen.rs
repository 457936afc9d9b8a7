//! The protocol between a replica and `x2gobroker-screen`, which sshd runs for the user of a browser.
//!
//! The broker sends a [`ScreenRequest`] after its length in two bytes. The program writes a [`Report`] per line. After
//! [`Report::Frames`], both sides continue with frames, which carry VNC (RFC 6143), sound and files. Only the page and the program read them.
//!
//! The program exits with 0 when the session is suspended or has ended, or after [`Report::Replaced`]. Otherwise, its
//! standard error has the reason. If its input ends, the session keeps running for [`LINGER`]. SIGTERM suspends the
//! session at once.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use prost::Message as _;

use crate::PublicKey;
use crate::v1::screen_request::Session as WireSession;
use crate::{SessionId, SessionKind, SessionRecord, WireError, v1};

/// The path of the program on X2Go servers.
pub const PROGRAM: &str = "/usr/lib/x2gobroker/x2gobroker-screen";
/// The broker's answer to [`Report::InUse`].
pub const GO_ON: u8 = b'\n';
/// How long a desktop waits for the next connection. Enough for a reload, and for a page to reach another broker.
pub const LINGER: Duration = Duration::from_secs(10);
/// How often a replica asks the browser for a VNC message, as a sign of life.
pub const HEARTBEAT: Duration = Duration::from_secs(5);
/// After this time without a sign of life, a browser or replica counts as gone. Wireless networks pause for seconds.
pub const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// For [`Report::NoWindow`]. The page has a button for each.
pub const MAX_HANDOVER_SESSIONS: usize = 5;

/// The key exchanges that brokers offer to sshd.
pub const KEY_EXCHANGES: [&str; 5] = [
    "curve25519-sha256",
    "curve25519-sha256@libssh.org",
    "ecdh-sha2-nistp256",
    "ecdh-sha2-nistp384",
    "ecdh-sha2-nistp521",
];
/// The ciphers that brokers offer, the fastest first: processors have instructions for AES.
pub const CIPHERS: [&str; 3] = [
    "aes128-gcm@openssh.com",
    "aes256-gcm@openssh.com",
    "chacha20-poly1305@openssh.com",
];
/// The types of host keys that brokers can verify, the preferred one first.
pub const HOST_KEY_TYPES: [&str; 4] = [
    "ssh-ed25519",
    "ecdsa-sha2-nistp256",
    "ecdsa-sha2-nistp384",
    "ecdsa-sha2-nistp521",
];

/// How browsers reach the desktops of a server, or why they can't.
pub type BrowserAccess = Result<BrowserSshd, String>;

/// The sshd of a server that can show desktops in browsers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrowserSshd {
    pub host_key: PublicKey,
    /// None if sshd accepts no temporary key.
    pub login_key: Option<LoginKeyType>,
    /// Empty if they are unknown.
    pub ports: Vec<u16>,
    /// Whether the server lacks the programs that bring sound to browsers.
    pub lacks_sound: bool,
    /// Whether it has a window manager for the applications in a browser.
    pub shows_rootless: bool,
    /// Whether it has the server and the client of KDrive.
    pub shows_kdrive: bool,
}

/// The type of the key with which a broker logs in for a browser.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LoginKeyType {
    #[default]
    Ed25519,
    /// With the curve P-256.
    Ecdsa,
}

/// A value for each type of login key.
#[derive(Clone, Debug)]
pub struct ByKeyType<T> {
    pub ed25519: T,
    pub ecdsa: T,
}

impl<T> ByKeyType<T> {
    pub fn take(self, key_type: LoginKeyType) -> T {
        match key_type {
            LoginKeyType::Ed25519 => self.ed25519,
            LoginKeyType::Ecdsa => self.ecdsa,
        }
    }
}

impl BrowserSshd {
    /// Returns what an event of an agent says about browsers.
    pub fn from_wire(event: &v1::WatchEvent) -> BrowserAccess {
        let (host_key, login_key) = match (event.browser_host_key.as_str(), event.sshd_needs_ecdsa)
        {
            ("", _) => (event.keyless_host_key.as_str(), None),
            (key, true) => (key, Some(LoginKeyType::Ecdsa)),
            (key, false) => (key, Some(LoginKeyType::Ed25519)),
        };
        let Ok(host_key) = PublicKey::parse(host_key) else {
            return Err(crate::reason::reason_line(&event.browser_obstacle));
        };
        let ports = event.sshd_ports.iter();
        let ports = ports.filter_map(|port| u16::try_from(*port).ok());
        Ok(Self {
            host_key,
            login_key,
            ports: ports.take(MAX_PORTS).collect(),
            lacks_sound: event.lacks_sound,
            shows_rootless: event.shows_rootless,
            shows_kdrive: event.shows_kdrive,
        })
    }

    /// Returns an event that has only the fields about browsers.
    pub fn to_wire(access: &BrowserAccess) -> v1::WatchEvent {
        match access {
            Ok(sshd) => {
                let mut event = v1::WatchEvent {
                    sshd_needs_ecdsa: sshd.login_key == Some(LoginKeyType::Ecdsa),
                    sshd_ports: sshd.ports.iter().copied().map(u32::from).collect(),
                    lacks_sound: sshd.lacks_sound,
                    shows_rootless: sshd.shows_rootless,
                    shows_kdrive: sshd.shows_kdrive,
                    ..v1::WatchEvent::default()
                };
                sshd.host_key.as_str().clone_into(match sshd.login_key {
                    Some(_) => &mut event.browser_host_key,
                    None => &mut event.keyless_host_key,
                });
                event
            }
            Err(obstacle) => v1::WatchEvent {
                browser_obstacle: obstacle.clone(),
                ..v1::WatchEvent::default()
            },
        }
    }

    /// Returns an sshd with the default settings.
    pub fn with_host_key(host_key: PublicKey) -> Self {
        Self {
            host_key,
            login_key: Some(LoginKeyType::default()),
            ports: Vec::new(),
            lacks_sound: false,
            shows_rootless: false,
            shows_kdrive: false,
        }
    }

    /// Returns what the server needs to show sessions of this kind; None if it has everything.
    pub fn remedy_for(&self, kind: SessionKind) -> Option<&'static str> {
        if kind.is_kdrive() && !self.shows_kdrive {
            Some("KDrive needs x2goserver-x2gokdrive and x2gokdriveclient")
        } else if kind.is_rootless() && !self.shows_rootless {
            Some("applications need openbox")
        } else {
            None
        }
    }
}

/// A session, and the screen that shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScreenRequest {
    pub session: ScreenSession,
    pub size: Size,
    pub keyboard: Keyboard,
    pub clipboard: Clipboard,
    /// The address of the browser, for the session database.
    pub client: IpAddr,
    /// The user's sessions on this server that the selection has counted.
    pub known: Vec<SessionId>,
    pub tab: Tab,
    pub has_sound: bool,
    pub files: Files,
    pub locales: Locales,
}

/// A page that understands frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tab {
    /// Random, and the same for all connections of the page.
    pub id: u64,
    /// Nobody has asked for this connection, so it must not take the desktop from another client.
    pub reconnects: bool,
}

/// The directions in which files may pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Files {
    pub allows_upload: bool,
    pub allows_download: bool,
}

/// A line of the program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// The screen is ready, but another client has the session. The program waits for [`GO_ON`].
    InUse,
    /// The user has sessions that the selection has not counted, so none is started.
    Found(Vec<SessionId>),
    /// The session does not respond. On standard error, since it can follow VNC.
    Hangs,
    /// x2goagent has gone without shutting down. On standard error, too.
    Crashed,
    /// Frames begin.
    Frames(SessionId),
    /// Another client has the desktop, so a [`Tab`] that reconnects does not get it.
    Taken,
    /// A newer connection has the desktop. On standard error, since it follows VNC.
    Replaced,
    /// The desktop has shown a window, so its start has succeeded. On standard error, when the connection ends.
    Started,
    /// An application has ended without a window. It may have handed over to its instance in one of these sessions. On
    /// standard error.
    NoWindow(Vec<SessionId>),
    /// The user's search path lacks the program of an application. On standard error.
    NotInstalled,
    /// A screen lock covers the desktop. Before VNC or frames begin if it is locked already, and later on standard error.
    Locked,
    /// The lock has gone. On standard error.
    Unlocked,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScreenSession {
    /// With the command of a session profile.
    Start(SessionKind, String),
    Resume(Box<SessionRecord>),
}

impl ScreenSession {
    pub fn kind(&self) -> SessionKind {
        match self {
            Self::Start(kind, _) => *kind,
            Self::Resume(record) => record.summary().kind().unwrap_or(SessionKind::Desktop),
        }
    }

    /// Returns whether the user picks its programs from the server's menu.
    pub fn is_published(&self) -> bool {
        self.kind().is_rootless()
            && match self {
                Self::Start(_, command) => command == SessionKind::PUBLISHED,
                Self::Resume(record) => record.summary().runs(SessionKind::PUBLISHED),
            }
    }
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

/// The locales in which a user wants to read names, such as `pt_BR` or `sr@latin`, the preferred one first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Locales(Vec<String>);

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
                ScreenSession::Start(SessionKind::Desktop, command) => WireSession::Start(command),
                ScreenSession::Start(kind, command) => WireSession::StartOther(v1::OtherStart {
                    kind: kind.letter().into(),
                    command,
                }),
                ScreenSession::Resume(record) => WireSession::Resume((*record).into()),
            }),
            width: self.size.width,
            height: self.size.height,
            keyboard: self.keyboard.0,
            allows_paste: self.clipboard.allows_paste,
            allows_copy: self.clipboard.allows_copy,
            client: self.client.to_string(),
            known: Some(v1::KnownSessions {
                ids: self.known.iter().map(ToString::to_string).collect(),
            }),
            tab: Some(v1::Tab {
                id: self.tab.id,
                reconnects: self.tab.reconnects,
            }),
            has_sound: self.has_sound,
            allows_upload: self.files.allows_upload,
            allows_download: self.files.allows_download,
            locales: self.locales.0,
        };
        let length = u16::try_from(wire.encoded_len()).ok()?;
        Some([&length.to_be_bytes(), wire.encode_to_vec().as_slice()].concat())
    }

    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        let wrong = |field| WireError::new("ScreenRequest", field);
        let wire = v1::ScreenRequest::decode(bytes).or(Err(wrong("encoding")))?;
        Ok(Self {
            session: match wire.session.ok_or_else(|| wrong("session"))? {
                WireSession::Start(command) => ScreenSession::Start(SessionKind::Desktop, command),
                WireSession::StartOther(v1::OtherStart { kind, command }) => {
                    let kind = kind.parse().ok().and_then(SessionKind::from_letter);
                    let kind = kind.filter(|kind| *kind != SessionKind::Shadow);
                    ScreenSession::Start(kind.ok_or_else(|| wrong("kind"))?, command)
                }
                WireSession::Resume(line) => ScreenSession::Resume(Box::new(line.try_into()?)),
            },
            size: Size::nearest(wire.width, wire.height),
            keyboard: Keyboard::parse(&wire.keyboard).ok_or_else(|| wrong("keyboard"))?,
            clipboard: Clipboard {
                allows_paste: wire.allows_paste,
                allows_copy: wire.allows_copy,
            },
            client: wire.client.parse().or(Err(wrong("client")))?,
            known: wire
                .known
                .and_then(|known| {
                    known
                        .ids
                        .iter()
                        .map(|id| SessionId::parse(id).ok())
                        .collect()
                })
                .ok_or_else(|| wrong("known"))?,
            tab: wire
                .tab
                .map(|v1::Tab { id, reconnects }| Tab { id, reconnects })
                .ok_or_else(|| wrong("tab"))?,
            has_sound: wire.has_sound,
            files: Files {
                allows_upload: wire.allows_upload,
                allows_download: wire.allows_download,
            },
            locales: Locales::from_names(wire.locales.iter().map(String::as_str)),
        })
    }
}

impl Report {
    /// Parses a line without its line break. The user's shell may have printed the start of it.
    pub fn parse(line: &str) -> Option<Self> {
        let (_of_shell, report) = line.rsplit_once(REPORT_PREFIX)?;
        let (verb, rest) = report.split_once(' ').unwrap_or((report, ""));
        let id = |text| SessionId::parse(text).ok();
        match verb {
            "in-use" => Some(Self::InUse),
            "found" => Some(Self::Found(rest.split(' ').map(id).collect::<Option<_>>()?)),
            "crashed" => Some(Self::Crashed),
            "hangs" => Some(Self::Hangs),
            "frames" => Some(Self::Frames(id(rest)?)),
            "taken" => Some(Self::Taken),
            "replaced" => Some(Self::Replaced),
            "started" => Some(Self::Started),
            "no-window" => Some(Self::NoWindow(
                rest.split_whitespace()
                    .take(MAX_HANDOVER_SESSIONS)
                    .map(id)
                    .collect::<Option<_>>()?,
            )),
            "not-installed" => Some(Self::NotInstalled),
            "locked" => Some(Self::Locked),
            "unlocked" => Some(Self::Unlocked),
            _ => None,
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(REPORT_PREFIX)?;
        match self {
            Self::InUse => f.write_str("in-use"),
            Self::Found(ids) => {
                f.write_str("found")?;
                ids.iter().try_for_each(|id| write!(f, " {id}"))
            }
            Self::Crashed => f.write_str("crashed"),
            Self::Hangs => f.write_str("hangs"),
            Self::Frames(id) => write!(f, "frames {id}"),
            Self::Taken => f.write_str("taken"),
            Self::Replaced => f.write_str("replaced"),
            Self::Started => f.write_str("started"),
            Self::NoWindow(ids) => {
                f.write_str("no-window")?;
                ids.iter().try_for_each(|id| write!(f, " {id}"))
            }
            Self::NotInstalled => f.write_str("not-installed"),
            Self::Locked => f.write_str("locked"),
            Self::Unlocked => f.write_str("unlocked"),
        }
    }
}

impl Size {
    pub fn nearest(width: u32, height: u32) -> Self {
        let [width, height] = [width, height].map(|side| side.clamp(MIN_SIDE, MAX_SIDE));
        Self { width, height }
    }

    /// Returns the width and the height.
    pub fn sides(self) -> [u16; 2] {
        [self.width, self.height].map(|side| side.try_into().unwrap_or(u16::MAX))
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

impl Locales {
    /// Leaves out invalid names, since a session is usable in any language.
    pub fn from_names<'a>(names: impl Iterator<Item = &'a str>) -> Self {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_@".contains(c);
        let valid = names.filter(|name| {
            (1..=MAX_LOCALE_BYTES).contains(&name.len()) && name.chars().all(is_allowed)
        });
        Self(valid.take(MAX_LOCALES).map(str::to_owned).collect())
    }

    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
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

impl Files {
    /// Parses a value of `broker-browser-files`.
    pub fn parse(mode: &str) -> Option<Self> {
        let (allows_upload, allows_download) = match mode {
            "both" => (true, true),
            "upload" => (true, false),
            "download" => (false, true),
            "none" => (false, false),
            _ => return None,
        };
        Some(Self {
            allows_upload,
            allows_download,
        })
    }
}

const REPORT_PREFIX: &str = "x2gobroker-screen ";
const MIN_SIDE: u32 = 200;
/// More than a monitor with 8K.
const MAX_SIDE: u32 = 8192;
/// The longest name in xkeyboard-config has half as many.
const MAX_KEYBOARD_BYTES: usize = 64;
/// A page sends up to three for each of the browser's languages.
const MAX_LOCALES: usize = 16;
/// Enough for `ca_ES@valencia`.
const MAX_LOCALE_BYTES: usize = 24;

/// sshd listens on no more addresses.
const MAX_PORTS: usize = 16;

#[cfg(test)]
mod tests {
    use super::{
        Clipboard, Files, Keyboard, Locales, Report, ScreenRequest, ScreenSession, Size, Tab,
    };
    use crate::SessionId;

    #[test]
    fn reports_are_found_after_the_output_of_a_shell() {
        let id = SessionId::parse("ann-50-1_stDMATE_dp24").unwrap();
        let found = Report::Found(vec![id.clone(), id.clone()]);
        let simple = [
            Report::InUse,
            Report::Hangs,
            Report::Crashed,
            Report::Replaced,
            Report::Started,
            Report::Taken,
            Report::NotInstalled,
            Report::Locked,
            Report::Unlocked,
            Report::NoWindow(Vec::new()),
            Report::NoWindow(vec![id.clone(), id.clone()]),
        ];
        for report in simple.into_iter().chain([found, Report::Frames(id)]) {
            assert_eq!(Report::parse(&format!("Welcome!{report}")), Some(report));
        }
        for other in [
            "Welcome!",
            "x2gobroker-screen shows",
            "x2gobroker-screen sings",
        ] {
            assert_eq!(Report::parse(other), None, "{other}");
        }
    }

    #[test]
    fn request_round_trips() {
        let id = SessionId::parse("ann-50-1_stDMATE_dp24").unwrap();
        for (mode, known) in [
            ("both", vec![]),
            ("client", vec![]),
            ("server", vec![id]),
            ("none", vec![]),
        ] {
            let request = ScreenRequest {
                session: ScreenSession::Start(crate::SessionKind::Desktop, "MATE".to_owned()),
                size: Size::nearest(0, 100_000),
                keyboard: Keyboard::parse("ch(fr)").unwrap(),
                clipboard: Clipboard::parse(mode).unwrap(),
                client: "fd77::20".parse().unwrap(),
                tab: Tab {
                    id: 7,
                    reconnects: known.is_empty(),
                },
                has_sound: mode == "both",
                files: Files::parse(mode).or(Files::parse("upload")).unwrap(),
                locales: Locales::from_names(["pt_BR", "sr@latin"].into_iter()),
                known,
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
    fn request_names_each_kind_but_a_shared_desktop() {
        for letter in "DRPKAS".chars() {
            let kind = crate::SessionKind::from_letter(letter).unwrap();
            let request = ScreenRequest {
                session: ScreenSession::Start(kind, "xterm".to_owned()),
                size: Size::nearest(800, 600),
                keyboard: Keyboard::default(),
                clipboard: Clipboard::default(),
                client: "::1".parse().unwrap(),
                known: Vec::new(),
                tab: Tab {
                    id: 7,
                    reconnects: false,
                },
                has_sound: false,
                files: Files::default(),
                locales: Locales::default(),
            };
            let frame = request.clone().into_frame().unwrap();
            let read = ScreenRequest::from_bytes(&frame[2..]).ok();
            assert_eq!(read, (letter != 'S').then_some(request));
        }
    }

    #[test]
    fn locales_are_plain_names_and_bounded() {
        let long = "a".repeat(25);
        let names = ["", "de]=x", "de-AT", &long, "sr@latin"].into_iter();
        let locales = Locales::from_names(names.chain(["de"; 99]));
        assert_eq!(
            Vec::from_iter(locales.iter()),
            [&["sr@latin"][..], &["de"; 15]].concat()
        );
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

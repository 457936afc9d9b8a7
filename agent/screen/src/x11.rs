//! Connections to local X displays, made as libxcb makes them.
//!
//! The abstract socket comes first: x2goagent has no other if `/tmp/.X11-unix` does not belong to root.

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixStream};
use std::path::PathBuf;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use agent::host::display::socket_of;
use anyhow::{Context as _, Result};
use nix::unistd::gethostname;
use proto::screen::Keyboard;
use serde::{Deserialize, Serialize};
use tokio::process::Command;
use x11rb::connection::Connection as _;
use x11rb::protocol::xproto::{
    AtomEnum, ConnectionExt as _, CreateWindowAux, MapState, Window, WindowClass,
};
use x11rb::reexports::x11rb_protocol::xauth::{Family, get_auth};
use x11rb::rust_connection::{DefaultStream, RustConnection};

use crate::commands::{command, run};

/// A display, and the means to open it.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Display {
    pub(crate) number: u32,
    pub(crate) cookie: Vec<u8>,
    /// The file in which programs find the cookie.
    pub(crate) authority: PathBuf,
}

/// Runs `task` with a connection to a display of the user. After a timeout, its thread stays until the process ends.
pub(super) fn with_display<T: Send + 'static>(
    name: String,
    timeout: Duration,
    task: fn(&RustConnection) -> Result<T>,
) -> Result<T> {
    let (sender, answer) = mpsc::channel();
    let run = move || task(&Display::of_user(&name)?.connect()?);
    thread::spawn(move || sender.send(run()));
    answer
        .recv_timeout(timeout)
        .context("the display does not answer")?
}

pub(crate) fn root_of(connection: &RustConnection) -> Result<Window> {
    Ok(connection.setup().roots.first().context("no screen")?.root)
}

pub(crate) fn create_hidden_window(x: &RustConnection) -> Result<Window> {
    let window = x.generate_id()?;
    x.create_window(
        0,
        window,
        root_of(x)?,
        0,
        0,
        1,
        1,
        0,
        WindowClass::INPUT_ONLY,
        0,
        &CreateWindowAux::new(),
    )?;
    Ok(window)
}

/// Returns the windows that a window manager gets, the lowest one first.
pub(crate) fn managed_windows(x: &RustConnection) -> Result<Vec<Window>> {
    let children = x.query_tree(root_of(x)?)?.reply()?.children;
    let asked: Result<Vec<_>, _> = children
        .iter()
        .map(|window| x.get_window_attributes(*window))
        .collect();
    let managed = children
        .into_iter()
        .zip(asked?)
        .filter_map(|(window, answer)| {
            let it = answer.reply().ok()?;
            let is_managed = it.map_state == MapState::VIEWABLE
                && it.class == WindowClass::INPUT_OUTPUT
                && !it.override_redirect;
            is_managed.then_some(window)
        });
    Ok(managed.collect())
}

/// Returns the start of a window's title.
pub(crate) fn title_of(x: &RustConnection, window: Window) -> Result<String> {
    const MAX_WORDS: u32 = 256;
    let read = |name| {
        anyhow::Ok(
            x.get_property(false, window, name, AtomEnum::ANY, 0, MAX_WORDS)?
                .reply()?
                .value,
        )
    };
    let utf_8 = read(x.intern_atom(false, b"_NET_WM_NAME")?.reply()?.atom)?;
    if utf_8.is_empty() {
        return Ok(read(AtomEnum::WM_NAME.into())?
            .into_iter()
            .map(char::from)
            .collect());
    }
    Ok(String::from_utf8_lossy_owned(utf_8))
}

impl Display {
    /// Takes the cookie as x2goserver writes it.
    pub(crate) fn new(number: u32, cookie: &str, authority: PathBuf) -> Option<Self> {
        Some(Self {
            number,
            cookie: u128::from_str_radix(cookie, 16).ok()?.to_be_bytes().into(),
            authority,
        })
    }

    /// Looks up a display in the user's authority file.
    pub(crate) fn of_user(name: &str) -> Result<Self> {
        let number = name.trim_start_matches(':').parse()?;
        let entry = get_auth(Family::LOCAL, gethostname()?.as_encoded_bytes(), number);
        let usual = || std::env::home_dir().unwrap_or_default().join(".Xauthority");
        Ok(Self {
            number: number.into(),
            cookie: entry.unwrap_or_default().unwrap_or_default().1,
            authority: std::env::var_os("XAUTHORITY").map_or_else(usual, PathBuf::from),
        })
    }

    pub(crate) fn name(&self) -> String {
        format!(":{}", self.number)
    }

    /// Blocks until the X server has answered.
    pub(crate) fn connect(&self) -> Result<RustConnection> {
        let connect = || {
            let path = socket_of(self.number);
            let socket = UnixStream::connect_addr(&SocketAddr::from_abstract_name(&path)?)
                .or_else(|_| UnixStream::connect(&path))?;
            let (stream, _address) = DefaultStream::from_unix_stream(socket)?;
            anyhow::Ok(RustConnection::connect_to_stream_with_auth_info(
                stream,
                0,
                METHOD.to_vec(),
                self.cookie.clone(),
            )?)
        };
        connect().with_context(|| format!("the display {} can't be opened", self.name()))
    }

    /// Creates a command that runs on this display.
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = command(program);
        command.env("DISPLAY", self.name());
        command.env("XAUTHORITY", &self.authority);
        command
    }

    /// Writes an authority file of our own, in a private folder. Its second entry holds under any host name, so it outlasts
    /// a rename.
    pub(crate) fn create_authority(&self) -> Result<()> {
        let entries = [
            self.entry(LOCAL_FAMILY, gethostname()?.as_encoded_bytes())?,
            self.entry(WILD_FAMILY, b"")?,
        ];
        std::fs::write(&self.authority, entries.concat()).context("the cookie can't be stored")
    }

    /// Returns an entry of an authority file, in which each field follows its length.
    fn entry(&self, family: u16, host: &[u8]) -> Result<Vec<u8>> {
        let mut entry = family.to_be_bytes().to_vec();
        for field in [
            host,
            self.number.to_string().as_bytes(),
            METHOD,
            &self.cookie,
        ] {
            entry.extend(u16::try_from(field.len())?.to_be_bytes());
            entry.extend(field);
        }
        Ok(entry)
    }

    /// Adds the cookie to the user's authority file, if that lacks it, or has it only under a former host name. It is no
    /// argument, since all users can read those.
    pub(crate) async fn add_to_authority(&self) -> Result<()> {
        let entry = self.entry(LOCAL_FAMILY, gethostname()?.as_encoded_bytes())?;
        let stored = std::fs::read(&self.authority).unwrap_or_default();
        if stored.windows(entry.len()).any(|part| part == entry) {
            return Ok(());
        }
        let cookie = runtime::hex(&self.cookie);
        let mut xauth = command("xauth");
        xauth.arg("-f").arg(&self.authority).args(["source", "-"]);
        let line = format!("add {} . {cookie}\n", self.name());
        run(xauth, line.as_bytes()).await.map(drop)
    }

    /// Also removes the options of another client's keyboard. A layout that this server lacks is replaced by the
    /// default, with which all characters arrive, too.
    pub(crate) async fn set_layout(&self, keyboard: &Keyboard) -> Result<()> {
        let set = async |layout: &Keyboard| {
            let mut setxkbmap = self.command("setxkbmap");
            setxkbmap.args(["-rules", "evdev", "-model", "pc105"]);
            setxkbmap.args(["-layout", layout.as_str(), "-variant", "", "-option", ""]);
            run(setxkbmap, &[]).await.map(drop)
        };
        if set(keyboard).await.is_ok() {
            return Ok(());
        }
        let fallback = set(&Keyboard::default()).await;
        fallback.context("no keyboard layout can be set")
    }
}

const METHOD: &[u8] = b"MIT-MAGIC-COOKIE-1";
/// See Xauth.h.
const LOCAL_FAMILY: u16 = 256;
const WILD_FAMILY: u16 = 65535;

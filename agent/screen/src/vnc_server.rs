//! The private VNC server on whose display nxproxy draws. It has no TCP port, and only its user can reach it.

use std::fs;
use std::io::Read as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use agent::host::browser_programs::vnc_server;
use anyhow::{Context as _, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use proto::screen::{Keyboard, ScreenRequest};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, Command};
use tokio::time::timeout;
use x11rb::rust_connection::RustConnection;

use super::commands::{command, run};
use super::x11;

/// A running server. Dropping it ends the server, and removes its files.
pub(super) struct VncServer {
    pub(super) display: Display,
    /// A VNC connection that stays idle. Without any, the server ends.
    _presence: UnixStream,
    _process: TerminateOnDrop,
    folder: TempDir,
}

/// The X display of the server.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Display {
    number: u32,
    cookie: [u8; 16],
    authority: PathBuf,
    vnc_socket: PathBuf,
}

/// A process that gets SIGTERM when it is dropped, so that it removes its socket and lock file.
struct TerminateOnDrop(Child);

impl VncServer {
    pub(super) async fn start(request: &ScreenRequest, folder: TempDir) -> Result<Self> {
        let (display, process) = start_on_free_display(request, folder.path()).await?;
        let presence = display.connect_vnc()?;
        set_layout(|| display.command("setxkbmap"), &request.keyboard).await?;
        Ok(Self {
            display,
            _presence: presence,
            _process: process,
            folder,
        })
    }

    /// Returns a folder that only the user can read, and that is removed with the server.
    pub(super) fn folder(&self) -> &Path {
        self.folder.path()
    }
}

impl Display {
    async fn create(folder: &Path) -> Result<Self> {
        let mut display = Self {
            number: fastrand::u32(DISPLAYS),
            cookie: [0; 16],
            authority: folder.join("xauth"),
            vnc_socket: folder.join("vnc"),
        };
        fs::File::open("/dev/urandom")?.read_exact(&mut display.cookie)?;
        fs::write(&display.authority, "")?;
        x11::store_cookie(
            display.command("xauth"),
            display.number,
            &runtime::hex(&display.cookie),
        )
        .await?;
        Ok(display)
    }

    pub(super) fn name(&self) -> String {
        format!(":{}", self.number)
    }

    pub(super) fn connect_x(&self) -> Result<RustConnection> {
        x11::connect(self.number, self.cookie.to_vec())
            .context("the display of TigerVNC can't be opened")
    }

    pub(super) fn connect_vnc(&self) -> Result<UnixStream> {
        UnixStream::connect(&self.vnc_socket).context("TigerVNC can't be reached")
    }

    /// Creates a command that runs on this display.
    pub(super) fn command(&self, program: &str) -> Command {
        let mut command = command(program);
        command.env("DISPLAY", self.name());
        command.env("XAUTHORITY", &self.authority);
        command
    }
}

impl Drop for TerminateOnDrop {
    fn drop(&mut self) {
        if let Some(pid) = self.0.id().and_then(|pid| i32::try_from(pid).ok()) {
            let _has_ended = kill(Pid::from_raw(pid), Signal::SIGTERM);
        }
    }
}

/// Only a start shows whether a display is free: TigerVNC writes no lock file here, and any user can write one.
async fn start_on_free_display(
    request: &ScreenRequest,
    folder: &Path,
) -> Result<(Display, TerminateOnDrop)> {
    let log = folder.join("vnc.log");
    for _ in 0..MAX_STARTS {
        let display = Display::create(folder).await?;
        let mut server = server_command(request, &display);
        server.stderr(fs::File::create(&log)?);
        let mut process = TerminateOnDrop(server.spawn().context("TigerVNC can't be started")?);
        let mut ready = process.0.stdout.take().context("TigerVNC has no output")?;
        // Up to the line break, which the server writes separately. It fails if the pipe is closed before.
        let line = timeout(START_TIMEOUT, async {
            while ready.read_u8().await? != b'\n' {}
            std::io::Result::Ok(())
        });
        match line.await {
            Ok(Ok(())) => return Ok((display, process)),
            Ok(Err(_has_ended)) => {}
            Err(_elapsed) => break,
        }
    }
    bail!("TigerVNC does not start: {}", last_log_line(&log))
}

/// Runs setxkbmap. The options of another client's keyboard are removed. A layout that this server lacks is replaced by
/// the default, with which all characters arrive, too.
pub(super) async fn set_layout(setxkbmap: impl Fn() -> Command, keyboard: &Keyboard) -> Result<()> {
    let set = async |layout: &Keyboard| {
        let mut setxkbmap = setxkbmap();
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

/// Returns the last line of a log that has any words.
pub(super) fn last_log_line(log: &Path) -> String {
    let text = fs::read_to_string(log).unwrap_or_default();
    let mut lines = text
        .lines()
        .map(|line| line.trim_start_matches("(EE)").trim());
    let last = lines.rfind(|line| !line.is_empty());
    last.unwrap_or("no reason given").to_owned()
}

fn server_command(request: &ScreenRequest, display: &Display) -> Command {
    let clipboard = request.clipboard;
    let mut server = command(vnc_server());
    server.kill_on_drop(false).stdout(Stdio::piped());
    server
        .arg(display.name())
        .arg("-auth")
        .arg(&display.authority);
    // Without -nopn, the server would also start if another user holds one of the display's sockets.
    server.args(["-nolisten", "tcp", "-nopn", "-noreset", "-displayfd", "1"]);
    server.args(["-geometry", &request.size.to_string(), "-depth", "24"]);
    server.args(["-rfbport", "-1", "-SecurityTypes", "None"]);
    server
        .args(["-rfbunixmode", "0600", "-rfbunixpath"])
        .arg(&display.vnc_socket);
    // Connections that end during the handshake, as at a reload, would make the server refuse further ones.
    server.arg("-BlacklistThreshold=1000000");
    // Pasted text takes another way, see `super::clipboard`.
    server.arg("-AcceptCutText=0");
    server.arg(format!("-SendCutText={}", u8::from(clipboard.allows_copy)));
    // Selecting the text that a paste is to replace must not overwrite the browser's clipboard.
    server.arg("-SendPrimary=0");
    // Ends the server, and with it nxproxy, if this program is killed.
    server.arg(format!("-MaxDisconnectionTime={}", START_TIMEOUT.as_secs()));
    server
}

/// Far from the displays of local screens, of sshd and of X2Go, which count from 0, 10 and 50.
const DISPLAYS: std::ops::Range<u32> = 20_000..50_000;
/// With 300 desktops, one display in a hundred is taken.
const MAX_STARTS: usize = 5;
/// A start takes a fifth of a second on an idle server.
const START_TIMEOUT: Duration = Duration::from_secs(20);

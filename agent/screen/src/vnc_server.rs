//! The private VNC server on whose display nxproxy draws. It has no TCP port, and only its user can reach it.

use std::fs;
use std::io::Read as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use agent::host::browser_programs::vnc_server;
use anyhow::{Context as _, Result, bail};
use proto::screen::ScreenRequest;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::commands::{last_log_line, tethered};
use super::x11::Display;

/// A running server. Dropping it ends the server, and removes its files.
pub(super) struct VncServer {
    pub(super) screen: Screen,
    _process: Child,
    folder: TempDir,
}

/// The two sides of the server.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Screen {
    #[serde(flatten)]
    pub(super) display: Display,
    vnc_socket: PathBuf,
}

impl VncServer {
    pub(super) async fn start(request: &ScreenRequest, folder: TempDir) -> Result<Self> {
        let (screen, process) = start_on_free_display(request, folder.path()).await?;
        screen.display.set_layout(&request.keyboard).await?;
        Ok(Self {
            screen,
            _process: process,
            folder,
        })
    }

    /// Returns a folder that only the user can read, and that is removed with the server.
    pub(super) fn folder(&self) -> &Path {
        self.folder.path()
    }
}

impl Screen {
    fn create(folder: &Path) -> Result<Self> {
        let mut display = Display {
            number: fastrand::u32(DISPLAYS),
            cookie: vec![0; 16],
            authority: folder.join("xauth"),
        };
        fs::File::open("/dev/urandom")?.read_exact(&mut display.cookie)?;
        display.create_authority()?;
        Ok(Self {
            display,
            vnc_socket: folder.join("vnc"),
        })
    }

    pub(super) fn connect_vnc(&self) -> Result<UnixStream> {
        UnixStream::connect(&self.vnc_socket).context("TigerVNC can't be reached")
    }
}

/// Only a start shows whether a display is free: TigerVNC writes no lock file here, and any user can write one.
async fn start_on_free_display(request: &ScreenRequest, folder: &Path) -> Result<(Screen, Child)> {
    let log = folder.join("vnc.log");
    for _ in 0..MAX_STARTS {
        let screen = Screen::create(folder)?;
        let mut server = server_command(request, &screen);
        server.stderr(fs::File::create(&log)?);
        let mut process = server.spawn().context("TigerVNC can't be started")?;
        let mut ready = process.stdout.take().context("TigerVNC has no output")?;
        // Up to the line break, which the server writes separately. It fails if the pipe is closed before.
        let line = timeout(START_TIMEOUT, async {
            while ready.read_u8().await? != b'\n' {}
            std::io::Result::Ok(())
        });
        match line.await {
            Ok(Ok(())) => return Ok((screen, process)),
            Ok(Err(_has_ended)) => {}
            Err(_elapsed) => break,
        }
    }
    bail!("TigerVNC does not start: {}", last_log_line(&log))
}

fn server_command(request: &ScreenRequest, screen: &Screen) -> Command {
    let Screen {
        display,
        vnc_socket,
    } = screen;
    let clipboard = request.clipboard;
    let mut server = tethered(vnc_server());
    server.stdout(Stdio::piped());
    server
        .arg(display.name())
        .arg("-auth")
        .arg(&display.authority);
    // Without -nopn, the server would also start if another user holds one of the display's sockets.
    server.args(["-nolisten", "tcp", "-nopn", "-noreset", "-displayfd", "1"]);
    // x2goagent has its own OpenGL. Loading a renderer here would only cost time and memory.
    server.args(["-extension", "GLX"]);
    server.args(["-geometry", &request.size.to_string(), "-depth", "24"]);
    server.args(["-rfbport", "-1", "-SecurityTypes", "None"]);
    server
        .args(["-rfbunixmode", "0600", "-rfbunixpath"])
        .arg(vnc_socket);
    // Connections that end during the handshake, as at a reload, would make the server refuse further ones.
    server.arg("-BlacklistThreshold=1000000");
    // Pasted text takes another way, see `super::clipboard`.
    server.arg("-AcceptCutText=0");
    server.arg(format!("-SendCutText={}", u8::from(clipboard.allows_copy)));
    // Selecting the text that a paste is to replace must not overwrite the browser's clipboard.
    server.arg("-SendPrimary=0");
    server
}

/// Far from the displays of local screens, of sshd and of X2Go, which count from 0, 10 and 50.
const DISPLAYS: std::ops::Range<u32> = 20_000..50_000;
/// With 300 desktops, one display in a hundred is taken.
const MAX_STARTS: usize = 5;
/// A start takes a fifth of a second on an idle server.
const START_TIMEOUT: Duration = Duration::from_secs(20);

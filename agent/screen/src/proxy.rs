//! The program that connects to a session's X server, and draws it on the screen: nxproxy, or the client of KDrive.

use std::fs;
use std::time::Duration;

use agent::host::browser_programs::KDRIVE_CLIENT;
use agent::host::sockets::tcp_ports;
use anyhow::{Context as _, Result, anyhow};
use proto::SessionKind;
use tokio::process::{Child, Command};
use tokio::time::sleep;

use super::commands::last_log_line;
use super::session::Session;
use super::vnc_server::VncServer;
use super::window::size_of;
use crate::workarounds::drawing::KDrive;
use crate::workarounds::resize_relay;

pub(super) fn start(kind: SessionKind, session: &Session, vnc: &VncServer) -> Result<Child> {
    let display = session.display.number;
    let address = if kind.is_kdrive() {
        let kdrive = KDrive::find(&session.id, session.display.clone())?;
        let port = resize_relay::start(kdrive, vnc.folder().join(RELAY_LOG))?;
        // With "localhost", the client could give the cookie to another user who listens on ::1.
        format!("connect=127.0.0.1,port={port}")
    } else {
        format!("connect=localhost,port={}", session.graphics_port)
    };
    let folder = vnc.folder().display();
    let cookie = runtime::hex(&session.display.cookie);
    // In a file, because all users can read arguments. Both programs understand it.
    let options = format!("nx/nx,root={folder},{address},cookie={cookie},retry=30:{display}");
    fs::write(vnc.folder().join("options"), options)?;
    let mut proxy = if kind.is_kdrive() {
        kdrive_client(kind, vnc)?
    } else {
        vnc.screen.display.command("nxproxy")
    };
    proxy.args(["-S", &format!("nx/nx,options={folder}/options:{display}")]);
    proxy.stderr(fs::File::create(vnc.folder().join(LOG))?);
    proxy
        .spawn()
        .with_context(|| format!("{} can't be started", name_of(kind)))
}

/// Returns why the program has ended.
pub(super) fn error(kind: SessionKind, vnc: &VncServer) -> anyhow::Error {
    let why = fs::read_to_string(vnc.folder().join(RELAY_LOG))
        .unwrap_or_else(|_| last_log_line(&vnc.folder().join(LOG)));
    anyhow!("{} can't show the session: {why}", name_of(kind))
}

fn name_of(kind: SessionKind) -> &'static str {
    if kind.is_kdrive() {
        "x2gokdriveclient"
    } else {
        "nxproxy"
    }
}

fn kdrive_client(kind: SessionKind, vnc: &VncServer) -> Result<Command> {
    let screen = &vnc.screen.display;
    let [width, height] = size_of(&screen.connect()?)?
        .sides()
        .map(|side| side.to_string());
    let style = vnc.folder().join("kdrive.css");
    fs::write(&style, WITHOUT_TOOLBAR)?;
    let mut client = screen.command(KDRIVE_CLIENT);
    client.args(["-platform", "xcb", "-stylesheet"]).arg(style);
    client.args(["--width", &width, "--height", &height]);
    // Text takes other ways in both directions, see `super::clipboard`.
    client.args(["--selection", "none"]);
    client.args(kind.is_rootless().then_some("--rootless"));
    // Neither the user's settings nor a desktop's services may change this window.
    client
        .env("XDG_CONFIG_HOME", vnc.folder())
        .env("DBUS_SESSION_BUS_ADDRESS", "disabled:");
    client
        .env("QT_AUTO_SCREEN_SCALE_FACTOR", "0")
        .env_remove("QT_SCALE_FACTOR");
    Ok(client)
}

/// The relay connects to KDrive only once. If the kernel does not list its sockets, it has to try its luck.
pub(super) async fn wait_until_listening(session: &Session) {
    let port = session.graphics_port;
    while tcp_ports().is_ok_and(|open| !open.iter().any(|open| u32::from(*open) == port)) {
        sleep(PAUSE).await;
    }
}

/// The toolbar of x2gokdriveclient 0.0.0.1 lies below the page's, and its buttons would disconnect or hide the session.
const WITHOUT_TOOLBAR: &str =
    "#FSMenuBar { qproperty-minimumSize: 0px 0px; qproperty-maximumSize: 0px 0px; }";
const LOG: &str = "proxy.log";
const RELAY_LOG: &str = "relay.log";
const PAUSE: Duration = Duration::from_millis(50);

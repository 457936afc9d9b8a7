//! Observes how far the attempts of users get: whether sshd has let them in, and whether x2goagent has a client.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use proto::{AttemptStage, Username};
use runtime::{DAY, LogLimit};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::host::{self, sockets};
use crate::inventory::Inventory;

/// Never returns. `logins` is the socket of `x2gobroker-logins.socket`, if systemd runs this agent.
pub(crate) async fn observe(inventory: Inventory, logins: Option<PathBuf>) {
    if let Err(error) = sockets::tcp_ports() {
        tracing::warn!(%error, "the kernel lists no TCP sockets, so each session is assumed to have a picture");
        return std::future::pending().await;
    }
    inventory.see_connections(&BTreeSet::new());
    let of_logins = async {
        if let Some(socket) = logins {
            watch_logins(&inventory, &socket).await;
        }
    };
    tokio::join!(of_logins, watch_pictures(&inventory));
}

async fn watch_pictures(inventory: &Inventory) {
    let mut snapshots = inventory.snapshots();
    loop {
        let is_awaited = |stage: &AttemptStage| *stage == AttemptStage::Started;
        let awaited = snapshots.wait_for(|now| now.starts.under_way.values().any(is_awaited));
        // It fails only without an inventory.
        drop(awaited.await);
        if let Ok(Ok(ports)) = spawn_blocking(sockets::connected_tcp_ports).await {
            inventory.see_connections(&ports);
        }
        sleep(PICTURE_PAUSE).await;
    }
}

async fn watch_logins(inventory: &Inventory, socket: &Path) {
    static LINES: LogLimit<()> = LogLimit::new(DAY);
    loop {
        let Err(error) = follow_logins(inventory, socket).await;
        inventory.set_sees_logins(false);
        if LINES.record(()).is_some() {
            tracing::warn!(%error, socket = %socket.display(), "logins at sshd can't be seen, so failed attempts may lack a stage");
        }
        sleep(RETRY).await;
    }
}

/// Reads the lines of `deploy/x2goserver/follow-logins`.
async fn follow_logins(inventory: &Inventory, socket: &Path) -> io::Result<!> {
    let mut lines = BufReader::new(UnixStream::connect(socket).await?).split(b'\n');
    while let Some(line) = lines.next_segment().await? {
        // sshd logs the name as the user has typed it.
        if inventory.awaits_login()
            && let Ok(typed) = Username::parse(&String::from_utf8_lossy(&line))
        {
            inventory.see_login(&typed);
            if let Some(account) = host::account_name(&typed).await {
                inventory.see_login(&account);
            }
        }
        inventory.set_sees_logins(true);
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}

/// The name of the socket, beside that for tasks.
pub(crate) const LOGINS_SOCKET: &str = "x2gobroker-logins.sock";
/// Even a desktop that fails at once has its picture for a second, until x2goserver's scripts have run.
const PICTURE_PAUSE: Duration = Duration::from_millis(250);
const RETRY: Duration = Duration::from_secs(10);

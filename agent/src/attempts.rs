//! Asks the kernel how far the attempts of users get: whether sshd has let them in, and whether x2goagent has a client.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use proto::{AttemptStage, Username};
use runtime::procfs::{self, TICK};
use rustix::time::{ClockId, clock_gettime};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::host::{self, sockets};
use crate::inventory::Inventory;

/// Never returns.
pub(crate) async fn observe(inventory: Inventory) {
    if let Err(error) = sockets::tcp_ports() {
        tracing::warn!(%error, "the kernel lists no TCP sockets, so each session is assumed to have a picture");
        return std::future::pending().await;
    }
    inventory.see_connections(&BTreeSet::new());
    // The name service may hang, and must not hide a picture.
    tokio::join!(watch_logins(&inventory), watch_pictures(&inventory));
}

async fn watch_pictures(inventory: &Inventory) {
    loop {
        wait_for(inventory, AttemptStage::Started).await;
        if let Ok(Ok(ports)) = spawn_blocking(sockets::connected_tcp_ports).await {
            inventory.see_connections(&ports);
        }
        sleep(PICTURE_PAUSE).await;
    }
}

async fn watch_logins(inventory: &Inventory) {
    let mut uids = BTreeMap::<Username, Option<u32>>::new();
    loop {
        wait_for(inventory, AttemptStage::Sent).await;
        sleep(LOGIN_PAUSE).await;
        let awaited = BTreeMap::from_iter(inventory.awaited_logins());
        uids.retain(|user, _| awaited.contains_key(user));
        for user in awaited.keys() {
            if !uids.contains_key(user) {
                let name = user.clone();
                let uid = host::ask(move || host::uid_of(&name)).await;
                uids.insert(user.clone(), uid.flatten());
            }
        }
        let wanted = BTreeSet::from_iter(uids.values().flatten().copied());
        let logins = spawn_blocking(move || last_logins(&wanted))
            .await
            .ok()
            .flatten();
        for (user, since) in &awaited {
            let last = || logins.as_ref()?.get(&(*uids.get(user)?)?);
            if last().is_some_and(|last| last >= since) {
                inventory.see_login(user);
            }
        }
    }
}

async fn wait_for(inventory: &Inventory, stage: AttemptStage) {
    let mut snapshots = inventory.snapshots();
    let reached = snapshots.wait_for(|now| now.starts.under_way.values().any(|it| *it == stage));
    // It fails only without an inventory.
    drop(reached.await);
}

/// Returns when sshd has last started a process for each of these user IDs that has one. Blocks.
fn last_logins(uids: &BTreeSet<u32>) -> Option<BTreeMap<u32, Instant>> {
    let uptime = Duration::try_from(clock_gettime(ClockId::Boottime)).ok()?;
    let now = tokio::time::Instant::now().into_std();
    let mut logins = BTreeMap::new();
    for process in procfs::processes().ok()? {
        let login = || {
            let uid = process.owner().filter(|uid| uids.contains(uid))?;
            let stat = process
                .stat()
                .filter(|stat| SSHD.contains(&stat.name.as_str()))?;
            // The kernel rounds the start of a process down.
            let age = uptime.saturating_sub(stat.started + TICK);
            Some((uid, now.checked_sub(age)?))
        };
        if let Some((uid, started)) = login() {
            let last = logins.entry(uid).or_insert(started);
            *last = started.max(*last);
        }
    }
    Some(logins)
}

/// The second is the name since OpenSSH 9.8.
const SSHD: [&str; 2] = ["sshd", "sshd-session"];
/// Even a desktop that fails at once has its picture for a second, until x2goserver's scripts have run.
const PICTURE_PAUSE: Duration = Duration::from_millis(250);
/// X2Go Client stays logged in while it shows an error.
const LOGIN_PAUSE: Duration = Duration::from_millis(500);

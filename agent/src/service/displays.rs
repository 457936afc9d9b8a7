//! What operators see of a session beyond its record: whether a browser shows it, and whether it hangs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::SessionId;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::host::display::{OWNER, greet, screen_socket};
use crate::host::sockets::unix_listeners;
use crate::inventory::Inventory;

/// Tells the inventory which sessions are in browsers, until `stop`.
pub(crate) async fn report_browsers(inventory: Inventory, stop: CancellationToken) {
    while stop.run_until_cancelled(sleep(PAUSE)).await.is_some() {
        let (snapshot, uids) = (inventory.snapshot(), inventory.users());
        let owned = snapshot.x2go_sessions().filter_map(|session| {
            Some((
                screen_socket(OWNER, &session.id),
                (*uids.get(&session.user)?, session.id.clone()),
            ))
        });
        let by_socket = BTreeMap::from_iter(owned);
        if !by_socket.is_empty() {
            inventory.set_in_browsers(
                spawn_blocking(move || listening(&by_socket))
                    .await
                    .ok()
                    .flatten(),
            );
        }
    }
}

/// Returns None if the kernel does not tell.
fn listening(by_socket: &BTreeMap<String, (u32, SessionId)>) -> Option<BTreeSet<SessionId>> {
    let mut found = BTreeSet::new();
    let listed = unix_listeners(|path, uid| {
        let session = path
            .file_name()
            .and_then(|name| by_socket.get(name.to_str()?));
        found.extend(
            session
                .filter(|(owner, _)| *owner == uid)
                .map(|(_, id)| id.clone()),
        );
    });
    listed.ok().map(|()| found)
}

/// Returns those of these sessions whose display does not answer.
pub(super) async fn hung(inventory: &Inventory, ids: &[String]) -> Vec<String> {
    let mut greetings = JoinSet::new();
    let records = BTreeSet::from_iter(ids)
        .into_iter()
        .filter_map(|id| inventory.record(&SessionId::parse(id).ok()?));
    for record in records {
        greetings.spawn(async move {
            let answer = timeout(ANSWER_TIMEOUT, greet(record.display)).await;
            answer.is_err().then(|| record.id.to_string())
        });
    }
    greetings.join_all().await.into_iter().flatten().collect()
}

const PAUSE: Duration = Duration::from_secs(5);
/// Brokers wait two seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(1500);

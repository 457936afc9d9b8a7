//! What is known of a session beyond its record: what is connected to it, and whether it hangs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::SessionId;
use proto::v1::ClientKind;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::host::display::{DEPENDENTS, OWNER, greet, screen_socket};
use crate::host::sockets::unix_listeners;
use crate::inventory::Inventory;

/// Tells the inventory which sessions are in browsers, and which are kept for other sessions, until `stop`.
pub(crate) async fn report_clients(inventory: Inventory, stop: CancellationToken) {
    while stop.run_until_cancelled(sleep(PAUSE)).await.is_some() {
        let (snapshot, uids) = (inventory.snapshot(), inventory.users());
        let mut by_socket = SessionSockets::new();
        for session in snapshot.x2go_sessions() {
            let Some(uid) = uids.get(&session.user) else {
                continue;
            };
            for (name, kind) in SOCKETS {
                let socket = (screen_socket(name, &session.id), *uid);
                by_socket.insert(socket, (session.id.clone(), kind));
            }
        }
        if !by_socket.is_empty() {
            let found = spawn_blocking(move || listening(&by_socket)).await;
            inventory.set_clients(found.ok().flatten());
        }
    }
}

/// What each socket says about a session, by its name and its user ID.
type SessionSockets = BTreeMap<(String, u32), (SessionId, ClientKind)>;

/// Returns None if the kernel does not tell.
fn listening(by_socket: &SessionSockets) -> Option<BTreeMap<SessionId, ClientKind>> {
    let mut found = BTreeMap::new();
    let listed = unix_listeners(|path, uid| {
        let name = path.file_name().unwrap_or_default().display().to_string();
        if let Some((session, kind)) = by_socket.get(&(name, uid))
            && found.get(session) != Some(&ClientKind::OtherSession)
        {
            found.insert(session.clone(), *kind);
        }
    });
    listed.ok().map(|()| found)
}

/// Returns those of these sessions whose display does not answer.
pub(super) async fn hung(inventory: &Inventory, ids: &[String]) -> Vec<String> {
    let mut greetings = JoinSet::new();
    let records = BTreeSet::from_iter(ids)
        .into_iter()
        .filter_map(|id| inventory.record(&SessionId::parse(id).ok()?))
        .filter(|record| !inventory.awaits_picture(&record.id));
    for record in records {
        greetings.spawn(async move {
            let answer = timeout(ANSWER_TIMEOUT, greet(record.display)).await;
            answer.is_err().then(|| record.id.to_string())
        });
    }
    greetings.join_all().await.into_iter().flatten().collect()
}

const SOCKETS: [(&str, ClientKind); 2] = [
    (OWNER, ClientKind::Browser),
    (DEPENDENTS, ClientKind::OtherSession),
];
const PAUSE: Duration = Duration::from_secs(5);
/// Brokers wait two seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(1500);

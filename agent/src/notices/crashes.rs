//! Issues a notice for each session whose x2goagent or KDrive has crashed or was killed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use proto::notice::{Cause, Kind, Notice};
use proto::{Session, SessionId, SessionKind};
use runtime::LogLimit;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until};

use crate::host::faults::is_handling_fault;
use crate::inventory::Inventory;
use crate::shim_client::ShimClient;

/// Examines one session at a time, so that a class that logs out causes no burst of processes.
pub(crate) async fn report(inventory: Inventory, shim: ShimClient) {
    let mut snapshots = inventory.snapshots();
    let mut before = Arc::clone(&snapshots.borrow_and_update());
    let mut suspects = BTreeSet::new();
    let mut next_search = Instant::now() + STUCK_AFTER;
    loop {
        tokio::select! {
            biased;
            () = sleep_until(next_search) => {
                suspects = end_stuck_servers(&suspects, &inventory, &shim).await;
                next_search = Instant::now() + STUCK_AFTER;
                continue;
            }
            changed = snapshots.changed() => if changed.is_err() {
                return;
            },
        }
        let now = Arc::clone(&snapshots.borrow_and_update());
        for session in before.sessions.values() {
            let is_its_end =
                |notice: &Notice| notice.kind == Kind::Ended && notice.session == session.id;
            if !now.sessions.contains_key(&session.id)
                && session.is_resumable()
                && !now.notices.values().any(is_its_end)
            {
                examine(session, &inventory, &shim).await;
            }
        }
        before = now;
    }
}

/// KDrive can hang after a fault, instead of exiting. The check for a crash then kills it, so that its session ends.
///
/// Returns the sessions whose X server is handling a fault, which are the `suspects` of the next call.
async fn end_stuck_servers(
    suspects: &BTreeSet<SessionId>,
    inventory: &Inventory,
    shim: &ShimClient,
) -> BTreeSet<SessionId> {
    let mut found = BTreeSet::new();
    let snapshot = inventory.snapshot();
    let on_kdrive = |session: &&Session| session.kind().is_some_and(SessionKind::is_kdrive);
    for session in snapshot.sessions.values().filter(on_kdrive) {
        let Some(record) = inventory.record(&session.id) else {
            continue;
        };
        let has_fault = spawn_blocking(move || is_handling_fault(record.session_agent_pid));
        if !has_fault.await.unwrap_or(false) {
            continue;
        }
        if suspects.contains(&session.id) {
            has_crashed(session, shim).await;
        } else {
            found.insert(session.id.clone());
        }
    }
    found
}

async fn examine(session: &Session, inventory: &Inventory, shim: &ShimClient) {
    if has_crashed(session, shim).await {
        let Session { user, id, .. } = session;
        tracing::warn!(%user, session = %id, "x2goagent or KDrive has crashed or was killed");
        inventory.expect(
            Notice::new(session, Kind::Ended, Cause::Crash, 0),
            Duration::ZERO,
        );
    }
}

async fn has_crashed(session: &Session, shim: &ShimClient) -> bool {
    static FAILURES: LogLimit<()> = LogLimit::new(Duration::from_secs(60 * 60));
    let Session { user, id, .. } = session;
    shim.check_crash(user, id).await.unwrap_or_else(|error| {
        if FAILURES.record(()).is_some() {
            let error = runtime::chain_text(&error);
            tracing::warn!(%user, session = %id, error, "can't tell whether a session has crashed");
        }
        false
    })
}

/// A handler that works has printed its backtrace by then. Twice this is less than a browser waits for a hung display.
const STUCK_AFTER: Duration = Duration::from_secs(5);

//! Issues a notice for each session whose x2goagent or KDrive has crashed or was killed.

use std::sync::Arc;
use std::time::Duration;

use proto::Session;
use proto::notice::{Cause, Kind, Notice};
use runtime::LogLimit;

use crate::inventory::Inventory;
use crate::shim_client::ShimClient;

/// Examines the sessions that disappear, one at a time, so that a class that logs out causes no burst of processes.
pub(crate) async fn report(inventory: Inventory, shim: ShimClient) {
    let mut snapshots = inventory.snapshots();
    let mut before = Arc::clone(&snapshots.borrow_and_update());
    while snapshots.changed().await.is_ok() {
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

async fn examine(session: &Session, inventory: &Inventory, shim: &ShimClient) {
    static FAILURES: LogLimit<()> = LogLimit::new(Duration::from_secs(60 * 60));
    let Session { user, id, .. } = session;
    match shim.check_crash(user, id).await {
        Ok(false) => {}
        Ok(true) => {
            tracing::warn!(%user, session = %id, "x2goagent or KDrive has crashed or was killed");
            inventory.expect(
                Notice::new(session, Kind::Ended, Cause::Crash, 0),
                Duration::ZERO,
            );
        }
        Err(error) => {
            if FAILURES.record(()).is_some() {
                let error = runtime::chain_text(&error);
                tracing::warn!(%user, session = %id, error, "can't tell whether a session has crashed");
            }
        }
    }
}

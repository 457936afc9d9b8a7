//! Has x2goserver record the suspension of sessions whose state x2gocleansessions cannot find.
//!
//! With SQLite, x2goserver stores `CORP\ann` as `CORPann`, so the cleaner looks in the wrong folder. Only the user
//! can read the state, which takes a run of the setuid program. So the agent asks only for sessions without a connection.
//!
//! Symptom: after a lost connection, the session stays "running". Affects x2goserver 4.1.0.3 and 4.1.0.6.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::{SessionId, SessionRecord, SessionState};
use runtime::{DAY, LogLimit};
use tokio::time::sleep;

use crate::host::{self, sockets};
use crate::inventory::Inventory;
use crate::shim_client::ShimClient;

/// Never returns.
pub(crate) async fn run(inventory: Inventory, shim: ShimClient) {
    static FAILURES: LogLimit<()> = LogLimit::new(DAY);
    let mut rounds_by_session = BTreeMap::<SessionId, u64>::new();
    loop {
        sleep(PAUSE).await;
        let before = std::mem::take(&mut rounds_by_session);
        for SessionRecord { id, user, .. } in without_connection(&inventory).await {
            let n_rounds = before.get(&id).map_or(0, |n_rounds| n_rounds + 1);
            // The first round leaves time for a client to connect. The pauses double while the record stays as it is.
            if n_rounds.is_power_of_two()
                && let Err(error) = shim.record_suspension(&user, &id).await
                && FAILURES.record(()).is_some()
            {
                let error = runtime::chain_text(&error);
                tracing::warn!(%user, session = %id, error, "a session without a client may stay listed as running");
            }
            rounds_by_session.insert(id, n_rounds);
        }
    }
}

async fn without_connection(inventory: &Inventory) -> Vec<SessionRecord> {
    let mut records: Vec<_> = inventory
        .snapshot()
        .sessions
        .values()
        .filter(|session| session.state == SessionState::Running && session.is_resumable())
        .filter(|session| session.user.stored() != session.user.as_str())
        .filter_map(|session| inventory.record(&session.id))
        .collect();
    if !records.is_empty()
        && let Some(Ok(ports)) = host::look(sockets::connected_tcp_ports).await
    {
        records.retain(|record| {
            !u16::try_from(record.graphics_port).is_ok_and(|port| ports.contains(&port))
        });
    }
    records
}

const PAUSE: Duration = Duration::from_secs(5);

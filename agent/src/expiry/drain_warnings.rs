//! Warns the users whom the deadline of a drain or a scheduled shutdown affects: at once, and shortly before that time.

use std::time::Duration;

use proto::notice::{Cause, Kind, Notice};
use proto::{AtDeadline, Drain, Session};
use runtime::Clock;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::inventory::Inventory;

/// Keeps the warnings in line with the drain and the sessions, until `stop`.
pub async fn run(inventory: Inventory, clock: Clock, stop: CancellationToken) {
    let mut snapshots = inventory.snapshots();
    let mut last = None;
    loop {
        let now = clock.since_epoch();
        let snapshot = inventory.snapshot();
        let wanted = match &snapshot.maintenance {
            // The warnings of the last agent process stay until its sessions are known.
            _ if snapshot.lacks_x2go_sessions => None,
            Some(drain) => {
                let sessions = snapshot.sessions.values();
                let warnings = sessions.filter_map(|session| warning(drain, session, now));
                Some((warnings.collect(), last_reminder(drain, now)))
            }
            None => Some((Vec::new(), Duration::ZERO)),
        };
        if wanted != last {
            if let Some((warnings, reminder)) = wanted.clone() {
                inventory.set_warnings(&[Cause::Drain], warnings, reminder);
            }
            last = wanted;
        }
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            changed = snapshots.changed() => if changed.is_err() {
                return;
            },
            () = sleep(CHECK_INTERVAL) => {}
        }
    }
}

/// Returns what the user of a session has to know about a drain.
fn warning(drain: &Drain, session: &Session, now: Duration) -> Option<Notice> {
    if drain.due(now).is_some() {
        return None;
    }
    let (kind, time) = match drain.deadline.map(|it| (it.action, it.at)) {
        Some((AtDeadline::Terminate, at)) => (Kind::WillEnd, at),
        Some((AtDeadline::Suspend, at)) if !session.id.is_xpra() => (Kind::WillSuspend, at),
        _ if drain.message.is_empty() => return None,
        _ => (Kind::Message, now.as_secs()),
    };
    Some(Notice {
        message: drain.message.clone(),
        ..Notice::new(session, kind, Cause::Drain, time)
    })
}

/// Returns when the latest reminder became due. Zero if there was none yet.
fn last_reminder(drain: &Drain, now: Duration) -> Duration {
    let deadline = drain.eviction();
    let reminders = deadline.into_iter().flat_map(|deadline| {
        REMINDERS.map(|before| Duration::from_secs(deadline.at).saturating_sub(before))
    });
    reminders.filter(|at| *at <= now).max().unwrap_or_default()
}

/// The times before the deadline at which the warning is repeated.
const REMINDERS: [Duration; 3] = [
    runtime::DAY,
    Duration::from_mins(10),
    Duration::from_mins(1),
];
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::notice::Kind;
    use proto::{AtDeadline, Deadline, Drain};
    use runtime::{Clock, UnixTime};
    use tokio::task::JoinSet;
    use tokio::time::timeout;

    use crate::testing::{Server, TIMEOUT};

    #[tokio::test]
    async fn users_are_warned_at_the_start_and_twice_before_the_deadline() {
        const NOW: u64 = 1_795_323_600;
        let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(NOW + seconds));
        let (clock, manual) = Clock::manual(at(0));
        let server = Server::start(clock.clone(), "").await;
        let inventory = &server.inventory;
        let mut tasks = JoinSet::new();
        tasks.spawn(super::run(inventory.clone(), clock, server.stop.clone()));
        server.session("alice", "S");
        let deadline = Deadline {
            at: NOW + 3600,
            action: AtDeadline::Terminate,
        };
        let drain = Drain {
            deadline: Some(deadline),
            ..Drain::new("secret").with_message("New disks.").unwrap()
        };
        inventory.set_drain(Some(drain)).await.unwrap();

        let mut snapshots = inventory.snapshots();
        for seconds in [0, 3000, 3540] {
            manual.set(at(seconds));
            let id = (NOW + seconds) * 1000;
            let issued = snapshots.wait_for(|now| now.notices.contains_key(&id));
            let notices = timeout(TIMEOUT, issued)
                .await
                .unwrap()
                .unwrap()
                .notices
                .clone();
            let all = notices
                .values()
                .map(|it| (it.kind, it.time, it.message.as_str()));
            assert_eq!(
                Vec::from_iter(all),
                [(Kind::WillEnd, deadline.at, "New disks.")]
            );
            // Neither time nor other changes repeat it.
            manual.set(at(seconds + 50));
            let mut measurement = crate::inventory::Measurement::default();
            measurement.load.load1 = seconds as f64;
            inventory.set_measurement(measurement);
            server.assert_ran(&[]).await;
            assert_eq!(inventory.snapshot().notices, notices);
        }
        inventory.set_drain(None).await.unwrap();
        let withdrawn = snapshots.wait_for(|now| {
            let kinds = now.notices.values().map(|it| it.kind);
            kinds.eq([Kind::Cancelled])
        });
        timeout(TIMEOUT, withdrawn).await.unwrap().unwrap();
    }
}

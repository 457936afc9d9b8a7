use std::path::Path;
use std::time::Duration;

use proto::{AtDeadline, Deadline, Drain, Generation, Readiness, Username};
use runtime::{Clock, UnixTime};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{Inventory, Purpose, Reading, Refusal, Request, SessionDatabase, Verdict};
use crate::testing::Server;

/// 2026-11-22 05:00 UTC.
const NOW: Duration = Duration::from_secs(1_795_323_600);
const HOUR: Duration = Duration::from_secs(3600);

/// Starts the inventory of an agent process. There are no sessions.
fn start(state_directory: &Path, clock: &Clock) -> Inventory {
    let path = state_directory.join("x2go_sessions");
    let database = SessionDatabase::new(path);
    let clock = clock.clone();
    let (inventory, _) = Inventory::build(Generation(7), database, state_directory, None, clock);
    inventory.apply_reading(Reading::default());
    inventory
}

fn request(name: &str) -> Request {
    Request {
        is_limited: false,
        would_fail: false,
        call: None,
        user: Username::parse(name).unwrap(),
        forced: true,
        purpose: Purpose::ResumeOrStart,
        profile: None,
    }
}

fn for_an_hour(action: AtDeadline) -> Drain {
    let at = (NOW + HOUR).as_secs();
    Drain {
        deadline: Some(Deadline { at, action }),
        ..Drain::new("disks")
    }
}

#[tokio::test(start_paused = true)]
async fn reservation_is_published_until_it_ends() {
    let folder = tempfile::tempdir().unwrap();
    let inventory = start(folder.path(), &Clock::system());
    let mut tasks = JoinSet::new();
    tasks.spawn(inventory.clone().run(CancellationToken::new()));
    let began = Instant::now();
    let before = inventory.state().version.0;
    for _ in 0..2 {
        // Only the first one is a change.
        let verdict = inventory.admit(&request("alice")).await;
        assert_eq!(verdict, Verdict::Reserve);
        let state = inventory.state();
        assert_eq!((state.counts.reserved, state.version.0), (1, before + 1));
    }
    let mut snapshots = inventory.snapshots();
    let ended = snapshots.wait_for(|snapshot| snapshot.reserved.is_empty());
    assert_eq!(ended.await.unwrap().state.version.0, before + 2);
    assert!((60..62).contains(&began.elapsed().as_secs()));
}

/// Uses the real poller with a real database.
#[tokio::test(flavor = "multi_thread")]
async fn admission_sees_earlier_commits() {
    let server = Server::start(Clock::system(), "").await;
    let mut n_seen = 0;
    for n in 0..20 {
        let name = format!("user{n}");
        server.session(&name, "S");
        let verdict = server.inventory.admit(&request(&name)).await;
        if let Verdict::Resume(records) = verdict {
            assert_eq!(records[0].user.as_str(), name);
            n_seen += 1;
        }
    }
    // A poll on a busy machine can take longer than an admission waits. Admissions that do not wait for
    // one would see almost no session.
    assert!(n_seen > 10, "{n_seen} of 20 sessions were seen");
}

#[tokio::test]
async fn drain_survives_a_restart_until_another_replaces_it() {
    let folder = tempfile::tempdir().unwrap();
    let (clock, _) = Clock::manual(UnixTime::since_unix_epoch(NOW));
    let timed = for_an_hour(AtDeadline::Terminate);
    for drain in [Drain::new("new\ndisks"), timed, Drain::new("later")] {
        let inventory = start(folder.path(), &clock);
        inventory.set_drain(Some(drain.clone())).await.unwrap();
        let draining = Readiness::Draining(drain);
        assert_eq!(inventory.state().readiness, draining);
        let restarted = start(folder.path(), &clock);
        assert_eq!(restarted.state().readiness, draining);
    }
    let inventory = start(folder.path(), &clock);
    inventory.set_drain(None).await.unwrap();
    assert!(inventory.state().readiness.is_ready());
    assert!(start(folder.path(), &clock).state().readiness.is_ready());
}

#[tokio::test]
async fn drain_is_refused_if_unsaved_and_assumed_if_unreadable() {
    let folder = tempfile::tempdir().unwrap();
    let clock = Clock::system();
    let inventory = start(folder.path(), &clock);
    std::fs::create_dir(folder.path().join("drain")).unwrap();
    let refused = inventory.set_drain(Some(Drain::new("disks"))).await;
    let error = refused.unwrap_err().to_string();
    assert!(error.starts_with("can't write"), "{error}");
    assert!(inventory.state().readiness.is_ready());

    let unreadable = Drain::new("the drain file can't be read");
    let restarted = start(folder.path(), &clock);
    assert_eq!(restarted.state().readiness, Readiness::Draining(unreadable));
}

#[tokio::test]
async fn deadline_takes_effect_at_once_and_after_a_restart() {
    for action in AtDeadline::ALL {
        let folder = tempfile::tempdir().unwrap();
        let (clock, manual_clock) = Clock::manual(UnixTime::since_unix_epoch(NOW));
        let inventory = start(folder.path(), &clock);
        let drain = for_an_hour(action);
        inventory.set_drain(Some(drain.clone())).await.unwrap();
        manual_clock.advance(HOUR);
        let expected = match action {
            AtDeadline::Accept => (Verdict::Reserve, Readiness::Ready),
            AtDeadline::Suspend | AtDeadline::Terminate => {
                let refused = Verdict::Refused(Refusal::Draining);
                (refused, Readiness::Draining(drain))
            }
        };
        for inventory in [inventory, start(folder.path(), &clock)] {
            let verdict = inventory.admit(&request("alice")).await;
            assert_eq!((verdict, inventory.state().readiness), expected);
        }
    }
}

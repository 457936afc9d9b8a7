use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use proto::{AtDeadline, Deadline, Drain, Session, SessionId, SessionState, Username};
use runtime::{Clock, ManualClock, UnixTime};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::MAX_OPERATIONS;
use crate::operations::Operations;
use crate::shim_client::Act;
use crate::testing::Server;

/// The setuid program only records its arguments. The clock and the runtime's time only advance when the
/// test advances them: the thread that polls the database prevents the runtime from advancing its time
/// automatically.
struct Fixture {
    server: Server,
    manual_clock: ManualClock,
    _evacuation: JoinSet<()>,
}

/// 2026-11-22 05:00 UTC.
const NOW: u64 = 1_795_323_600;
const HOUR: Duration = Duration::from_secs(3600);

impl Fixture {
    async fn new() -> Self {
        let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW));
        let (clock, manual_clock) = Clock::manual(now);
        let server = Server::start(clock.clone(), PROGRAM).await;
        let operations = Operations::new(server.inventory.clone(), server.shim.clone());
        let (inventory, stop) = (server.inventory.clone(), server.stop.clone());
        let mut evacuation = JoinSet::new();
        evacuation.spawn(super::run(inventory, operations, clock, stop));
        Self {
            server,
            manual_clock,
            _evacuation: evacuation,
        }
    }

    async fn drain(&self, action: AtDeadline) {
        let at = NOW + HOUR.as_secs();
        let drain = Drain {
            deadline: Some(Deadline { at, action }),
            ..Drain::new("disks")
        };
        self.server.inventory.set_drain(Some(drain)).await.unwrap();
    }

    /// Advances the clock to the deadline, and the time until the agent notices it.
    async fn deadline(&self) {
        self.manual_clock.advance(HOUR);
        tokio::time::advance(Duration::from_secs(2)).await;
    }

    /// Waits until the agent has the result of the last of these runs. If the time advanced before, that run would
    /// time out, and block the next one.
    async fn wait_until_ended(&self, expected: &[&str]) {
        self.server.wait_until_ran(expected).await;
        let pid = fs::read_to_string(self.server.path("pid")).unwrap();
        let process = Path::new("/proc").join(pid.trim());
        self.server.wait_until(|_| !process.exists()).await;
        self.server.assert_ran(expected).await;
    }
}

/// Returns a running session of alice.
fn session(id: &str) -> Session {
    Session {
        id: SessionId::parse(id).unwrap(),
        user: Username::parse("alice").unwrap(),
        state: SessionState::Running,
        last_used: 0,
        limits: proto::policy::Limits::default(),
        profile: None,
        client: proto::Client::default(),
    }
}

const PROGRAM: &str =
    "echo $$ >\"${0%/*}/pid\"\necho \"$1 $2\" >>\"${0%/*}/ran\"\n[ ! -e \"${0%/*}/fail\" ]\n";

#[tokio::test(start_paused = true)]
async fn running_and_later_sessions_are_suspended_at_the_deadline() {
    let fixture = Fixture::new().await;
    fixture.server.session("alice", "R");
    fixture.server.session("bob", "S");
    fixture.drain(AtDeadline::Suspend).await;
    tokio::time::advance(HOUR * 2).await;
    // Only the wall clock counts for the deadline.
    fixture.server.assert_ran(&[]).await;
    fixture.deadline().await;
    fixture
        .server
        .wait_until_ran(&["alice suspendsession"])
        .await;
    fixture.server.set("alice", "S");
    fixture.server.session("carol", "R");
    let both = ["alice suspendsession", "carol suspendsession"];
    fixture.server.wait_until_ran(&both).await;
    fixture.server.set("carol", "S");
    tokio::time::advance(HOUR).await;
    fixture.server.assert_ran(&both).await;
}

#[tokio::test(start_paused = true)]
async fn all_sessions_are_terminated_with_limited_concurrency() {
    let fixture = Fixture::new().await;
    let users = ["u1", "u2", "u3", "u4", "u5"];
    for (n, user) in users.iter().enumerate() {
        fixture
            .server
            .session(user, if n % 2 == 0 { "R" } else { "S" });
    }
    fixture.drain(AtDeadline::Terminate).await;
    fixture.deadline().await;
    fixture
        .server
        .wait_until(|ran| ran.len() == MAX_OPERATIONS)
        .await;
    let first = ["u1", "u2", "u3"].map(|user| format!("{user} terminatesession"));
    let first: Vec<&str> = first.iter().map(String::as_str).collect();
    fixture.server.assert_ran(&first).await;
    fixture.server.set("u2", "F");
    fixture
        .server
        .wait_until(|ran| ran.len() == MAX_OPERATIONS + 1)
        .await;
    for user in ["u1", "u3", "u4"] {
        fixture.server.set(user, "F");
    }
    fixture
        .server
        .wait_until(|ran| ran.len() == users.len())
        .await;
}

#[tokio::test(start_paused = true)]
async fn sessions_of_one_user_are_terminated_one_after_the_other() {
    let fixture = Fixture::new().await;
    fixture.drain(AtDeadline::Terminate).await;
    fixture.deadline().await;
    for n_ended in 0..3 {
        let sessions = (n_ended..3).map(|display| session(&format!("xpra:{display}:2001")));
        let inventory = &fixture.server.inventory;
        inventory.set_xpra_sessions(sessions.collect());
        let expected = vec!["alice terminatesession"; n_ended + 1];
        fixture.server.wait_until_ran(&expected).await;
        fixture.server.assert_ran(&expected).await;
    }
}

#[tokio::test(start_paused = true)]
async fn failed_operations_are_retried_each_minute_until_the_drain_ends() {
    let fixture = Fixture::new().await;
    fixture.server.session("alice", "R");
    fs::write(fixture.server.path("fail"), "").unwrap();
    fixture.drain(AtDeadline::Suspend).await;
    fixture.deadline().await;
    let tries = |n| vec!["alice suspendsession"; n];
    fixture.wait_until_ended(&tries(1)).await;
    tokio::time::advance(Duration::from_secs(59)).await;
    fixture.server.assert_ran(&tries(1)).await;
    for n in 2..4 {
        tokio::time::advance(Duration::from_secs(60)).await;
        fixture.wait_until_ended(&tries(n)).await;
    }
    fixture.server.inventory.set_drain(None).await.unwrap();
    tokio::time::advance(HOUR).await;
    fixture.server.assert_ran(&tries(3)).await;
    // A new drain has its own deadline.
    let drain = Some(Drain::new("disks"));
    fixture.server.inventory.set_drain(drain).await.unwrap();
    tokio::time::advance(HOUR).await;
    fixture.server.assert_ran(&tries(3)).await;
}

#[tokio::test(start_paused = true)]
async fn expired_drain_without_evacuation_keeps_sessions() {
    let fixture = Fixture::new().await;
    fixture.server.session("alice", "R");
    fixture.drain(AtDeadline::Accept).await;
    fixture.deadline().await;
    let mut snapshots = fixture.server.inventory.snapshots();
    let is_ready = snapshots.wait_for(|snapshot| snapshot.state.readiness.is_ready());
    assert!(is_ready.await.is_ok());
    fixture.server.assert_ran(&[]).await;
}

#[test]
fn sessions_without_an_attempt_come_first() {
    // The last one can't be suspended.
    let sessions = ["a", "b", "c", "d", "xpra:50:2001"].map(session);
    let began = Instant::now();
    let at = |seconds| began + Duration::from_secs(seconds);
    let attempts = [("a", 5), ("b", 0), ("c", 30)];
    let attempts = BTreeMap::from(attempts.map(|(name, seconds)| (session(name).id, at(seconds))));
    for (seconds, expected) in [(59, "d"), (60, "db"), (65, "dba")] {
        let due = super::due_sessions(Act::Suspend, sessions.iter(), &attempts, at(seconds));
        let due: String = due.iter().map(|session| session.id.as_str()).collect();
        assert_eq!(due, expected, "after {seconds} s");
    }
}

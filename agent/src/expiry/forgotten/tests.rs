use std::time::Duration;

use runtime::{Clock, ManualClock, UnixTime};
use tokio::task::JoinSet;

use super::Forgotten;
use crate::config::SuspendedLimits;
use crate::operations::Operations;
use crate::testing::{Server, wait_real_time};

/// A server whose sessions may be suspended for 14 days. Its setuid program only records its arguments, and fails
/// for dave. Both clocks advance only when the test advances them.
struct Fixture {
    server: Server,
    clock: ManualClock,
    _task: JoinSet<()>,
}

const PROGRAM: &str = "echo \"$1 $2\" >>\"${0%/*}/ran\"\n[ \"$1\" != dave ]\n";

/// When the sessions of [`Server`] were suspended: 2026-11-22 04:58:39 UTC.
const SUSPENDED: Duration = Duration::from_secs(1_795_323_519);
const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);

impl Fixture {
    async fn new(limits: SuspendedLimits) -> Self {
        let (clock, manual_clock) = Clock::manual(UnixTime::since_unix_epoch(SUSPENDED));
        let server = Server::start_limited(clock.clone(), PROGRAM, Some(3)).await;
        let operations = Operations::new(server.inventory.clone(), server.shim.clone());
        let inventory = server.inventory.clone();
        let forgotten = Forgotten {
            limits,
            inventory,
            operations,
            clock,
        };
        let mut task = JoinSet::new();
        task.spawn(forgotten.run(server.stop.clone()));
        Self {
            server,
            clock: manual_clock,
            _task: task,
        }
    }

    /// Sets the time since the sessions were suspended.
    fn set_age(&self, age: Duration) {
        self.clock.set(UnixTime::since_unix_epoch(SUSPENDED + age));
    }

    /// Lets some hours pass, with a check of the sessions in each. Checks what the setuid program was run for
    /// at the end.
    async fn wait(&self, n_hours: u32, expected: &[&str]) {
        for _ in 0..n_hours {
            tokio::time::advance(HOUR).await;
            self.server.inventory.refresh().await;
        }
        self.server.assert_ran(expected).await;
    }

    /// Lets at most three hours pass until the setuid program was run.
    async fn wait_until_ran(&self, expected: &[&str]) {
        for _ in 0..3 {
            tokio::time::advance(HOUR).await;
            for _ in 0..200 {
                self.server.inventory.refresh().await;
                wait_real_time().await;
                if self.server.ran() == expected {
                    return;
                }
            }
        }
        panic!("ran {:?}", self.server.ran());
    }
}

fn limits() -> SuspendedLimits {
    let mut limits = SuspendedLimits::default();
    (limits.usual, limits.notice) = (Some(14 * DAY), DAY);
    limits
}

#[tokio::test(start_paused = true)]
async fn session_ends_a_day_after_its_limit() {
    let fixture = Fixture::new(limits()).await;
    fixture.server.session("alice", "S");
    fixture.server.session("bob", "R");
    fixture.set_age(13 * DAY);
    fixture.wait(48, &[]).await;
    fixture.set_age(14 * DAY);
    fixture.wait(23, &[]).await;
    fixture.wait_until_ran(&["alice terminatesession"]).await;
}

#[tokio::test(start_paused = true)]
async fn wrong_clock_ends_no_session_if_it_is_corrected_within_a_day() {
    let fixture = Fixture::new(limits()).await;
    fixture.server.session("alice", "S");
    fixture.set_age(300 * DAY);
    fixture.wait(23, &[]).await;
    fixture.set_age(2 * DAY);
    fixture.wait(1, &[]).await;
    // It is wrong again, and the day begins again.
    fixture.set_age(300 * DAY);
    fixture.wait(23, &[]).await;
}

#[tokio::test(start_paused = true)]
async fn user_is_told_before_the_session_ends() {
    let fixture = Fixture::new(limits()).await;
    fixture.server.session_on(50, "alice", "S");
    fixture.server.session_on(51, "alice", "R");
    fixture.set_age(15 * DAY);
    fixture.wait_until_ran(&["alice showmessage"]).await;
}

#[tokio::test(start_paused = true)]
async fn full_server_ends_the_longest_suspended_session() {
    let mut limits = limits();
    (limits.usual, limits.if_full) = (None, Some(3 * DAY));
    let fixture = Fixture::new(limits).await;
    fixture.server.session_on(50, "bob", "S");
    fixture.server.suspended_at("bob", "2026-11-21 04:58:39");
    fixture.set_age(4 * DAY);
    fixture.wait(48, &[]).await;
    // The third session makes the server full.
    fixture.server.session_on(51, "alice", "S");
    fixture.server.session_on(52, "carol", "R");
    fixture.wait_until_ran(&["bob terminatesession"]).await;
    fixture.server.set("bob", "F");
    fixture.wait(48, &["bob terminatesession"]).await;
}

#[tokio::test(start_paused = true)]
async fn full_server_ends_the_next_session_if_the_first_cannot_be_ended() {
    let mut limits = limits();
    (limits.usual, limits.if_full) = (None, Some(3 * DAY));
    let fixture = Fixture::new(limits).await;
    fixture.server.session_on(50, "dave", "S");
    fixture.server.suspended_at("dave", "2026-11-21 04:58:39");
    fixture.server.session_on(51, "bob", "S");
    fixture.set_age(4 * DAY);
    fixture.wait(48, &[]).await;
    fixture.server.session_on(52, "carol", "R");
    let tried = ["bob terminatesession", "dave terminatesession"];
    fixture.wait_until_ran(&tried).await;
}

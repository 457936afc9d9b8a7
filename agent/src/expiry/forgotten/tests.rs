use std::sync::Arc;
use std::time::Duration;

use proto::notice::Cause;
use proto::v1::ClientKind;
use proto::{AtDeadline, Deadline, Drain, SessionProfileId, Username};
use runtime::{Clock, ManualClock, UnixTime};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::Forgotten;
use crate::config::SessionLimits;
use crate::inventory::{Purpose, Request};
use crate::operations::Operations;
use crate::rules::Rules;
use crate::testing::{Server, wait_real_time};

/// A server whose sessions may be suspended for 20 hours. Its setuid program only records its arguments, and fails
/// for dave. Both clocks advance only when the test advances them.
struct Fixture {
    server: Server,
    clock: ManualClock,
    rules: watch::Sender<Arc<Rules>>,
    _task: JoinSet<()>,
}

const PROGRAM: &str = "echo \"$1 $2\" >>\"${0%/*}/ran\"\n[ \"$1\" != dave ]\n";

/// When the sessions of [`Server`] were suspended: 2026-11-22 04:58:39 UTC.
const SUSPENDED: Duration = Duration::from_secs(1_795_323_519);
const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);

impl Fixture {
    async fn new(limits: SessionLimits) -> Self {
        let (clock, manual_clock) = Clock::manual(UnixTime::since_unix_epoch(SUSPENDED));
        let server = Server::start_limited(clock.clone(), PROGRAM, Some(3)).await;
        let operations = Operations::new(server.inventory.clone(), server.shim.clone());
        let inventory = server.inventory.clone();
        let rules = watch::Sender::new(Arc::new(Rules {
            suspended: limits,
            ..Rules::default()
        }));
        let forgotten = Forgotten {
            rules: rules.subscribe(),
            inventory,
            operations,
            clock,
        };
        let mut task = JoinSet::new();
        task.spawn(forgotten.run(server.stop.clone()));
        Self {
            server,
            clock: manual_clock,
            rules,
            _task: task,
        }
    }

    fn change(&self, change: impl FnOnce(&mut SessionLimits)) {
        self.rules
            .send_modify(|rules| change(&mut Arc::make_mut(rules).suspended));
    }

    /// Sets the clock to this long after the time in the rows of the sessions.
    fn set_clock(&self, age: Duration) {
        self.clock.set(UnixTime::since_unix_epoch(SUSPENDED + age));
    }

    /// Lets some hours pass, with a check of the sessions in each. Checks what the setuid program was run for
    /// at the end.
    async fn wait(&self, n_hours: u32, expected: &[&str]) {
        self.server.inventory.refresh().await;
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

fn limits() -> SessionLimits {
    let mut limits = SessionLimits::default();
    (limits.usual, limits.notice) = (Some(20 * HOUR), 10 * HOUR);
    limits
}

fn request(user: &str, profile: &str) -> Request {
    Request {
        user: Username::parse(user).unwrap(),
        forced: false,
        purpose: Purpose::ResumeOrStart,
        profile: SessionProfileId::parse(profile).ok(),
        is_limited: false,
        would_fail: false,
        call: None,
    }
}

#[tokio::test(start_paused = true)]
async fn session_with_dependents_lasts_while_its_user_has_another_session() {
    let fixture = Fixture::new(limits()).await;
    let server = &fixture.server;
    server.session_on(51, "alice", "R");
    let kept = ["alice", "bob"].map(|user| (server.session(user, "S"), ClientKind::OtherSession));
    server.inventory.set_clients(Some(kept.into()));
    fixture.wait(29, &[]).await;
    fixture.wait_until_ran(&["bob terminatesession"]).await;
}

/// The row of a user in another time zone looks like this, too.
#[tokio::test(start_paused = true)]
async fn session_ends_after_limit_and_notice_whatever_the_clock_says() {
    for clock in [Duration::ZERO, 300 * DAY] {
        let fixture = Fixture::new(limits()).await;
        fixture.set_clock(clock);
        fixture.server.session("alice", "S");
        fixture.server.session("bob", "R");
        fixture.wait(29, &[]).await;
        fixture.wait_until_ran(&["alice terminatesession"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn limit_that_is_corrected_during_the_notice_saves_the_session() {
    let fixture = Fixture::new(limits()).await;
    fixture.server.session("alice", "S");
    fixture.wait(28, &[]).await;
    assert_eq!(fixture.server.inventory.snapshot().notices.len(), 1);
    fixture.change(|limits| limits.usual = Some(5 * DAY));
    fixture.wait(48, &[]).await;
    assert_eq!(fixture.server.inventory.snapshot().notices.len(), 0);
}

#[tokio::test(start_paused = true)]
async fn other_changes_of_the_rules_do_not_restart_the_notice() {
    let fixture = Fixture::new(limits()).await;
    fixture.server.session("alice", "S");
    fixture.wait(28, &[]).await;
    fixture.change(|limits| limits.add("profile cad", Some(DAY)).unwrap());
    fixture.change(|limits| limits.usual = Some(19 * HOUR));
    fixture.wait(1, &[]).await;
    fixture.wait_until_ran(&["alice terminatesession"]).await;
}

#[tokio::test(start_paused = true)]
async fn notice_pauses_while_users_can_not_resume() {
    let fixture = Fixture::new(limits()).await;
    fixture.server.session("alice", "S");
    fixture.wait(25, &[]).await;
    let deadline = Deadline {
        at: SUSPENDED.as_secs() - 1,
        action: AtDeadline::Suspend,
    };
    let drain = Drain {
        deadline: Some(deadline),
        ..Drain::default()
    };
    fixture
        .server
        .inventory
        .set_drain(Some(drain))
        .await
        .unwrap();
    fixture.wait(24, &[]).await;
    fixture.server.inventory.set_drain(None).await.unwrap();
    fixture.wait(4, &[]).await;
    tokio::time::advance(3 * HOUR).await;
    fixture.wait_until_ran(&["alice terminatesession"]).await;
}

#[tokio::test(start_paused = true)]
async fn session_that_starts_late_keeps_the_exemption_of_its_profile() {
    let mut limits = limits();
    limits.add("profile CAD", None).unwrap();
    let fixture = Fixture::new(limits).await;
    for (user, profile) in [("alice", "cad"), ("bob", "office")] {
        fixture
            .server
            .inventory
            .admit(&request(user, profile))
            .await;
    }
    fixture.wait(2, &[]).await;
    fixture.server.session_on(50, "alice", "S");
    fixture.server.session_on(51, "bob", "S");
    fixture.wait(29, &[]).await;
    fixture.wait_until_ran(&["bob terminatesession"]).await;
}

#[tokio::test(start_paused = true)]
async fn user_is_warned_of_both_limits_until_the_session_is_resumed() {
    let mut limits = limits();
    limits.if_full = Some(15 * HOUR);
    let fixture = Fixture::new(limits).await;
    fixture.server.session("alice", "S");
    let warnings = || {
        let snapshot = fixture.server.inventory.snapshot();
        Vec::from_iter(snapshot.notices.values().map(|it| (it.cause, it.time)))
    };
    fixture.wait(14, &[]).await;
    assert_eq!(warnings(), []);
    fixture.wait(4, &[]).await;
    let if_full = (Cause::FullServer, (SUSPENDED + 10 * HOUR).as_secs());
    assert_eq!(warnings(), [if_full]);
    fixture.set_clock(20 * HOUR);
    fixture.wait(5, &[]).await;
    assert_eq!(
        warnings(),
        [if_full, (Cause::Limit, (SUSPENDED + 30 * HOUR).as_secs())]
    );
    fixture.server.set("alice", "R");
    fixture.wait(0, &[]).await;
    assert_eq!(warnings(), []);
}

#[tokio::test(start_paused = true)]
async fn full_server_ends_the_longest_suspended_session() {
    let mut limits = limits();
    (limits.usual, limits.if_full) = (None, Some(3 * HOUR));
    let fixture = Fixture::new(limits).await;
    fixture.server.session_on(50, "bob", "S");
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
    (limits.usual, limits.if_full) = (None, Some(3 * HOUR));
    let fixture = Fixture::new(limits).await;
    fixture.server.session_on(50, "dave", "S");
    fixture.server.suspended_at("dave", "2026-11-21 04:58:39");
    fixture.server.session_on(51, "bob", "S");
    fixture.wait(48, &[]).await;
    fixture.server.session_on(52, "carol", "R");
    let tried = ["bob terminatesession", "dave terminatesession"];
    fixture.wait_until_ran(&tried).await;
}

use std::time::Duration;

use proto::{Elsewhere, FailedStart, SessionId, SessionProfileId, Username};

use super::super::admission::{Refusal, Request, Verdict};
use super::{Fixture, request, running, user};

impl Fixture {
    /// Admits a user, whose session then lasts for so many seconds.
    pub(super) fn start(&mut self, name: &str, lasts: u64) {
        assert_eq!(self.admit(name), Verdict::Reserve);
        self.read(&[running(name)]);
        self.pass(lasts);
        self.read(&[]);
    }

    /// Says how all users with failed starts fare on other servers.
    fn explain(&mut self, elsewhere: Elsewhere) {
        for start in self.snapshot().starts.failed {
            self.state
                .starts
                .explain(&FailedStart { elsewhere, ..start });
        }
    }

    fn n_failed(&self) -> u32 {
        let counts = self.snapshot().state.counts;
        counts.failed_starts + counts.unexplained_starts
    }

    /// Returns the users with failed starts, and how many seconds their sessions lasted.
    fn failed(&self) -> Vec<(Username, Option<u32>)> {
        let failed = self.snapshot().starts.failed.into_iter();
        failed.map(|start| (start.user, start.lasted)).collect()
    }
}

#[test]
fn server_on_which_sessions_end_at_once_is_tried_again_by_one_user_at_a_time() {
    let mut fixture = Fixture::ready();
    fixture.start("alice", 4);
    assert_eq!(fixture.n_failed(), 0);
    assert_eq!(
        fixture.admit("alice"),
        Verdict::Refused(Refusal::StartFailed)
    );
    fixture.start("bob", 2);
    assert_eq!(fixture.n_failed(), 2);
    let expected = [(user("alice"), Some(4)), (user("bob"), Some(2))];
    assert_eq!(fixture.failed(), expected);

    fixture.pass(600);
    assert_eq!(fixture.n_failed(), 0, "another user may try");
    assert_eq!(fixture.admit("carol"), Verdict::Reserve);
    assert_eq!(fixture.n_failed(), 2, "while carol tries");
    fixture.read(&[running("carol")]);
    fixture.pass(14);
    assert_eq!(fixture.n_failed(), 2);
    fixture.pass(1);
    assert_eq!(fixture.n_failed(), 0, "carol's session has lasted");
    fixture.start("dave", 1);
    assert_eq!(fixture.n_failed(), 0);
}

#[test]
fn application_that_its_user_closes_soon_has_not_failed() {
    for (kind, lasts, n_failed) in [('R', 8, 0), ('R', 2, 1), ('D', 8, 1)] {
        let mut fixture = Fixture::ready();
        let mut session = running("alice");
        session.id = SessionId::parse(&format!("alice-50-1795323502_st{kind}xcalc_dp24")).unwrap();
        fixture.read(&[session]);
        fixture.pass(lasts);
        fixture.read(&[]);
        assert_eq!(fixture.failed().len(), n_failed, "{kind} {lasts}");
    }
}

#[test]
fn user_who_asks_again_without_a_session_is_sent_elsewhere() {
    let mut fixture = Fixture::ready();
    // Each of these answers can still lead to a session.
    for seconds in [3, 3, 5] {
        assert_eq!(fixture.admit("alice"), Verdict::Reserve);
        fixture.pass(seconds);
    }
    let refused = Verdict::Refused(Refusal::StartFailed);
    assert_eq!(fixture.admit("alice"), refused);
    assert_eq!(fixture.counts(), (0, 0, 0, 0), "the reservation is void");
    assert_eq!(fixture.failed(), [(user("alice"), None)]);
    // No other server takes the user.
    assert_eq!(fixture.admit_as("alice", true), Verdict::Reserve);
    fixture.pass(60);
    assert_eq!(fixture.admit("alice"), refused);
    fixture.pass(600);
    assert_eq!(fixture.admit("alice"), Verdict::Reserve);
}

#[test]
fn repair_of_the_software_or_the_end_of_a_drain_ends_the_caution() {
    let mut fixture = Fixture::ready();
    let now = fixture.now();
    let installed = |seconds| Some(Duration::from_secs(seconds));
    fixture.state.starts.set_software(installed(1), now.instant);
    for name in ["alice", "bob"] {
        fixture.start(name, 1);
    }
    fixture.pass(1);
    let now = fixture.now();
    fixture.state.starts.set_software(installed(1), now.instant);
    assert_eq!(fixture.n_failed(), 2);
    fixture.state.starts.set_software(installed(2), now.instant);
    assert_eq!(fixture.n_failed(), 0);
    // It was none: alice fails again.
    fixture.start("alice", 1);
    assert_eq!(fixture.n_failed(), 2);
    fixture.state.starts.forgive();
    assert_eq!(fixture.n_failed(), 0);
}

#[test]
fn server_is_avoided_at_once_but_not_ready_only_if_its_users_work_elsewhere() {
    for (elsewhere, expected) in [
        (Elsewhere::Unknown, (0, 2, Some(false))),
        (Elsewhere::Fails, (0, 0, None)),
        (Elsewhere::Works, (2, 0, Some(true))),
    ] {
        let mut fixture = Fixture::ready();
        fixture.start("alice", 1);
        fixture.start("bob", 1);
        assert_eq!(fixture.admit("carol"), Verdict::Refused(Refusal::WouldFail));
        fixture.explain(elsewhere);
        let snapshot = fixture.snapshot();
        let is_error = snapshot.problems().first().map(proto::Problem::is_error);
        let counts = snapshot.state.counts;
        assert_eq!(
            (counts.failed_starts, counts.unexplained_starts, is_error),
            expected
        );
        assert_eq!(
            fixture.admit("carol") == Verdict::Reserve,
            elsewhere == Elsewhere::Fails
        );
    }
}

#[test]
fn users_whose_login_checks_fail_do_not_count() {
    let mut fixture = Fixture::ready();
    let denied = Request {
        would_fail: true,
        forced: true,
        ..request("alice")
    };
    fixture.state.admit(&denied, fixture.now());
    fixture.start("alice", 1);
    fixture.start("bob", 1);
    assert_eq!(fixture.n_failed(), 0);
    fixture.start("carol", 1);
    assert_eq!(fixture.n_failed(), 2);
    let now = fixture.now();
    fixture.state.starts.excuse(&user("bob"), now.instant);
    assert_eq!(
        fixture.n_failed(),
        0,
        "an examination has found a full home"
    );
}

#[test]
fn profile_that_has_never_worked_closes_the_server_only_for_itself() {
    let mut fixture = Fixture::ready();
    let admit = |fixture: &mut Fixture, name, profile| {
        let request = Request {
            profile: SessionProfileId::parse(profile).ok(),
            ..request(name)
        };
        fixture.state.admit(&request, fixture.now())
    };
    for name in ["alice", "bob"] {
        admit(&mut fixture, name, "tool");
        fixture.read(&[running(name)]);
        fixture.read(&[]);
    }
    assert_eq!(fixture.n_failed(), 0);
    assert_eq!(
        admit(&mut fixture, "carol", "tool"),
        Verdict::Refused(Refusal::WouldFail)
    );
    assert_eq!(admit(&mut fixture, "carol", "farm"), Verdict::Reserve);
}

#[test]
fn failures_end_with_a_late_session_with_a_newer_one_that_lasts_or_with_their_age() {
    let mut fixture = Fixture::ready();
    let names = ["alice", "bob", "carol"];
    for forced in [true, false] {
        for name in names {
            fixture.admit_as(name, forced);
        }
        fixture.pass(5);
    }
    assert_eq!(fixture.n_failed(), 3);
    fixture.read(&[running("alice")]);
    assert_eq!((fixture.n_failed(), fixture.failed().len()), (0, 2));
    fixture.pass(15);
    fixture.start("dave", 1);
    assert_eq!(
        fixture.n_failed(),
        0,
        "only dave has failed since alice's session began"
    );
    fixture.pass(30 * 60);
    assert_eq!(fixture.failed(), []);
}

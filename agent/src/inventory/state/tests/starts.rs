use std::time::Duration;

use proto::Username;

use super::super::admission::{Refusal, Verdict};
use super::{Fixture, running, user};

impl Fixture {
    /// Admits a user, whose session then lasts for so many seconds.
    fn start(&mut self, name: &str, lasts: u64) {
        assert_eq!(self.admit(name), Verdict::Reserve);
        self.read(&[running(name)]);
        self.pass(lasts);
        self.read(&[]);
    }

    fn n_failed(&self) -> u32 {
        self.snapshot().state.counts.failed_starts
    }

    /// Returns the users with failed starts, and how many seconds their sessions lasted.
    fn failed(&self) -> Vec<(Username, Option<u64>)> {
        let failed = self.snapshot().failed_starts.into_iter();
        failed
            .map(|start| (start.user, start.lasted.map(|lasted| lasted.as_secs())))
            .collect()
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

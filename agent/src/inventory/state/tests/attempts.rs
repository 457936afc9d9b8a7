use std::collections::BTreeSet;

use proto::AttemptStage::{self, Connected, LoggedIn, Sent, Started, Unspecified};

use super::super::admission::Verdict;
use super::{Fixture, running, suspended, user};

/// Each word is something that happens to alice, or a number of seconds.
fn after(words: &str) -> Fixture {
    let mut fixture = Fixture::ready();
    let port = u16::try_from(running("alice").graphics_port).unwrap();
    for word in "look journal".split(' ').chain(words.split(' ')) {
        let now = fixture.now().instant;
        match word {
            "admit" => assert!(!matches!(fixture.admit("alice"), Verdict::Refused(_))),
            "journal" => fixture.state.set_sees_logins(true),
            "no-journal" => fixture.state.set_sees_logins(false),
            "ssh" => fixture.state.see_login(&user("alice")),
            "run" => fixture.read(&[running("alice")]),
            "suspend" => fixture.read(&[suspended("alice")]),
            "end" => fixture.read(&[]),
            "look" => fixture.state.see_connections(&BTreeSet::new(), now),
            "client" => fixture.state.see_connections(&[port].into(), now),
            seconds => fixture.pass(seconds.parse().unwrap()),
        }
    }
    fixture
}

/// Returns the stage of the attempt that is under way, and that of the failed one.
fn stages(words: &str) -> [Option<AttemptStage>; 2] {
    let report = after(words).snapshot().starts;
    let under_way = report.under_way.get(&user("alice")).copied();
    [under_way, report.failed.first().map(|failed| failed.stage)]
}

#[test]
fn start_has_the_last_stage_that_was_seen() {
    for (words, expected) in [
        ("admit", [Some(Sent), None]),
        ("admit 60", [None, Some(Sent)]),
        ("no-journal admit 60", [None, Some(Unspecified)]),
        ("admit no-journal journal 60", [None, Some(Unspecified)]),
        ("admit ssh", [Some(LoggedIn), None]),
        ("admit ssh 60", [None, Some(LoggedIn)]),
        ("admit ssh run 30 look", [Some(Started), None]),
        ("admit ssh run 60 end", [None, Some(Started)]),
        ("admit ssh run 60 suspend", [None, Some(Started)]),
        ("admit ssh run 90", [None, Some(Started)]),
        ("admit ssh run client look client 90", [None, Some(Started)]),
        ("admit ssh run client client 3 end", [None, Some(Connected)]),
        ("admit run 20 client client 3 end", [None, Some(Connected)]),
        ("admit ssh run client client 15 end", [None, None]),
        ("admit ssh run client client suspend 90", [None, None]),
    ] {
        assert_eq!(stages(words), expected, "{words}");
    }
}

#[test]
fn resume_has_the_last_stage_that_was_seen() {
    for (words, expected) in [
        ("admit ssh", [Some(LoggedIn), None]),
        ("admit ssh 60", [None, Some(LoggedIn)]),
        ("admit ssh run", [Some(Started), None]),
        ("admit ssh run 60 suspend", [None, Some(Started)]),
        ("admit ssh run client client 90", [None, None]),
        // The user has taken long to choose.
        ("admit 120 run client client", [None, None]),
    ] {
        let words = format!("run client client 15 suspend {words}");
        assert_eq!(stages(&words), expected, "{words}");
        assert_eq!(after(&words).snapshot().state.counts.unused_places, 0);
    }
}

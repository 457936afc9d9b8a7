use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use proto::LoginClient;
use proto::notice::{Cause, Kind, Notice};
use proto::operator::{EventKind, EventsRequest};
use runtime::{Clock, DAY, UnixTime};

use super::{History, HistoryFile, MAX_APPENDED, MAX_WRITTEN};
use crate::farm::view::testing::{node, session, user};
use crate::telemetry::history::{Access, Attempt};

const START: Duration = Duration::from_secs(1_800_000_000);

/// A broker that starts this many days after [`START`].
fn broker(days: u32) -> History {
    let clock = Clock::manual(UnixTime::since_unix_epoch(START + DAY * days)).0;
    History::new(clock).with_max_age(DAY * 7)
}

fn attempt(history: &History, name: &str, client: u32, access: Access) {
    history.add_attempt(Attempt {
        is_behind: false,
        user: name.to_owned(),
        client: std::net::Ipv4Addr::from(client).into(),
        client_kind: Some(LoginClient::Ssh),
        access,
        n_repeated: 0,
    });
}

fn refused() -> Access {
    Access::Refused("the password is wrong".to_owned())
}

fn crash(history: &History) {
    let lost = session("ann", "ann-50");
    let notice = Notice::new(&lost, Kind::Ended, Cause::Crash, START.as_secs());
    history.session_changed(&node("s1"), &notice, EventKind::Shared);
}

/// Only ann has an account.
fn save(file: &mut HistoryFile) {
    let accounts = [("ann", Some("ann")), ("ANN", Some("ann")), ("s3cret", None)];
    let accounts = accounts.map(|(name, it)| (name.to_owned(), it.map(str::to_owned)));
    file.history.resolve(&accounts.into());
    file.save();
}

/// Saves twice, so that the file has written and appended lines.
fn friday(folder: &Path) -> History {
    let history = broker(0);
    let mut file = HistoryFile::open(history.clone(), folder).unwrap();
    attempt(&history, "s3cret", 1, refused());
    attempt(&history, "ANN", 1, refused());
    history.server_changed(&node("s1"), "down".to_owned());
    save(&mut file);
    attempt(&history, "ann", 1, Access::LoggedIn);
    history.placed(&user("ann"), "s2", "on s2, the best".to_owned());
    history.placed(&user("s3cret"), "s2", "on s2, the best".to_owned());
    crash(&history);
    save(&mut file);
    history
}

fn shown(history: &History) -> Vec<proto::operator::Event> {
    let mut events = history.find(&EventsRequest::default());
    events.retain(|event| event.user != "s3cret");
    events.extend(history.attempts_of("ann", Some("ann"), 20));
    events
}

fn texts(history: &History) -> Vec<String> {
    shown(history).into_iter().map(|event| event.text).collect()
}

#[test]
fn history_of_accounts_survives_restarts_until_its_limit() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("history");
    let expected = shown(&friday(folder.path()));
    assert_eq!(expected.len(), 5);
    assert!(!fs::read_to_string(&path).unwrap().contains("s3cret"));
    for (days, expected) in [(3, &expected[..]), (6, &expected), (8, &[])] {
        let history = broker(days);
        save(&mut HistoryFile::open(history.clone(), folder.path()).unwrap());
        assert_eq!(shown(&history), expected, "after {days} days");
    }
    assert_eq!(fs::read(&path).unwrap(), b"");
    let without = broker(8).with_max_age(Duration::ZERO);
    assert!(HistoryFile::open(without, folder.path()).is_none() && !path.exists());
}

#[test]
fn notice_that_an_agent_reports_again_is_shown_once() {
    let folder = tempfile::tempdir().unwrap();
    let expected = texts(&friday(folder.path()));
    for is_loaded_first in [true, false] {
        let history = broker(1);
        if !is_loaded_first {
            crash(&history);
        }
        HistoryFile::open(history.clone(), folder.path());
        crash(&history);
        assert_eq!(texts(&history), expected);
    }
}

#[test]
fn damage_costs_only_the_damaged_lines() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("history");
    let expected = texts(&friday(folder.path()));
    let stored = fs::read(&path).unwrap();
    let future = br#"{"event":{"time":99999999999999,"account":"","user":"","node":"s1","text":"x","kind":"shared"}}"#;
    for (content, n_kept) in [
        ([b"\xff\0{\n{\"later\":{}}\n", &stored[..]].concat(), 5),
        ([&stored[..], future].concat(), 5),
        (stored[..stored.len() - 9].to_vec(), 4),
        (vec![b'\n'; MAX_WRITTEN + MAX_APPENDED + 1], 0),
    ] {
        fs::write(&path, content).unwrap();
        let history = broker(1);
        let mut file = HistoryFile::open(history.clone(), folder.path()).unwrap();
        let kept = texts(&history);
        assert!(
            kept.len() == n_kept && kept.iter().all(|text| expected.contains(text)),
            "{kept:?}"
        );
        history.server_changed(&node("s1"), "ready".to_owned());
        save(&mut file);
        let next = broker(2);
        HistoryFile::open(next.clone(), folder.path());
        assert_eq!(shown(&next), shown(&history));
    }
}

#[test]
fn entries_that_could_not_be_written_are_stored_later() {
    let folder = tempfile::tempdir().unwrap();
    let directory = folder.path().join("state");
    let mut file = HistoryFile::open(broker(0), &directory).unwrap();
    attempt(&file.history, "ann", 1, refused());
    save(&mut file);
    fs::create_dir(&directory).unwrap();
    file.history.clock = broker(1).clock;
    save(&mut file);
    let next = broker(2);
    HistoryFile::open(next.clone(), &directory);
    assert_eq!(texts(&next).len(), 1);
}

#[test]
fn flood_stays_within_the_bound_and_displaces_nobody_else() {
    let folder = tempfile::tempdir().unwrap();
    let expected = shown(&friday(folder.path()));
    let history = broker(1);
    let mut file = HistoryFile::open(history.clone(), folder.path()).unwrap();
    let accounts = [("bob".to_owned(), Some("bob".to_owned()))].into();
    for number in 0..100_000 {
        attempt(&history, "bob", 2 + number, refused());
        attempt(&history, "bob", 2 + number, Access::LoggedIn);
        history.placed(&user("bob"), "s1", "a long reason ".repeat(20));
        if number % 10_000 == 9999 {
            history.resolve(&accounts);
            file.save();
            assert!(fs::metadata(&file.path).unwrap().len() <= 32 << 20);
        }
    }
    let next = broker(2);
    HistoryFile::open(next.clone(), folder.path());
    let of_ann = EventsRequest {
        user: "ann".to_owned(),
        ..EventsRequest::default()
    };
    let found = [next.find(&of_ann), next.attempts_of("ann", Some("ann"), 20)].concat();
    assert_eq!(found, expected[1..]);
}

#[test]
fn released_history_is_read_whole() {
    let released = include_str!("../../../../../tests/data/released/1fef7a42/broker-state/history");
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("history");
    fs::write(&path, released).unwrap();
    let history = broker(0);
    HistoryFile::open(history.clone(), folder.path())
        .unwrap()
        .save();
    let user = "u2777127323";
    let attempts = history.attempts_of(user, Some(user), 20);
    let kinds = Vec::from_iter(attempts.iter().map(proto::operator::Event::kind));
    assert_eq!(
        kinds,
        [EventKind::Login, EventKind::Login, EventKind::Denial]
    );
    assert!(history.find(&EventsRequest::default())[2].is_placement);
    let stored = fs::read_to_string(&path).unwrap();
    let [stored, released] = [&*stored, released].map(|text| BTreeSet::from_iter(text.lines()));
    assert_eq!(stored, released);
}

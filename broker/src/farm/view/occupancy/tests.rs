//! Tables of reports and pending reservations.

use std::time::Duration;

use proto::{Generation, Revision, SessionProfileId, Version};
use tokio::time::Instant;

use super::{MAX_PENDING, Occupancy, Origin, Report, ReportKind};
use crate::farm::view::event::{Admitted, Changes};
use crate::farm::view::reachability::{Event, Gossip, Reachability, Route};
use crate::farm::view::testing::{node, session, user};

fn cad() -> SessionProfileId {
    SessionProfileId::parse("cad").unwrap()
}

fn admitted(name: &str, version: u64) -> Admitted {
    Admitted {
        user: user(name),
        profile: cad(),
        node: node("s1"),
        revision: Revision(Generation(1), Version(version)),
    }
}

/// Applies events about alice to an empty server with an open stream and the version 5. The number of an event is a
/// version, or a time in seconds. A report can add `reserved`, `released` or `session`.
fn play(script: &str, start: Instant) -> (Occupancy, Reachability, Instant) {
    let mut occupancy = Occupancy::default();
    let mut reachability = Reachability::new(Gossip::Heard);
    let mut now = start;
    for step in format!("snapshot 5, {script}").split(", ") {
        let words: Vec<&str> = step.split(' ').collect();
        let number = words.get(1).map_or(0, |number| number.parse().unwrap());
        let alice_if = |word| Vec::from_iter(words.contains(&word).then(|| user("alice")));
        let report = |kind| {
            let changes = Changes {
                upserted: Vec::from_iter(
                    words
                        .contains(&"session")
                        .then(|| session("alice", "alice-50")),
                ),
                reserved: alice_if("reserved"),
                released: alice_if("released"),
                ..Changes::default()
            };
            let n_slots = changes.upserted.len() + changes.reserved.len();
            Report {
                kind,
                revision: admitted("alice", number).revision,
                profiles: [(cad(), n_slots.try_into().unwrap())].into(),
                changes,
            }
        };
        match words[0] {
            "admit" => occupancy.expect(admitted("alice", number), Origin::Admitted, now),
            "unasked" => occupancy.expect(admitted("alice", number), Origin::Unasked, now),
            "changes" => _ = occupancy.apply(report(ReportKind::Changes), now),
            "peer" => _ = occupancy.apply(report(ReportKind::ThroughPeer { sent_at: start }), now),
            "snapshot" => {
                reachability.apply(Event::Opened(Route::Direct), now);
                occupancy.apply(report(ReportKind::Snapshot), now);
            }
            "close" => reachability.apply(Event::Closed, now),
            "at" => {
                now = start + Duration::from_secs(number);
                occupancy.expire(&reachability, now);
            }
            other => panic!("no event is called {other}"),
        }
    }
    (occupancy, reachability, now)
}

#[test]
fn pending_reservation_lasts_until_a_report_decides_it() {
    for (script, is_reserved, n_slots) in [
        ("admit 6", true, 0),
        ("admit 5", false, 0),
        ("admit 6, close", true, 1),
        ("admit 6, close, at 600", true, 1),
        ("admit 7, changes 6", true, 0),
        ("admit 7, admit 6, changes 6", true, 0),
        ("admit 6, changes 6", false, 0),
        ("admit 6, changes 6 reserved", true, 1),
        (
            "admit 6, changes 6 reserved, changes 7 released, admit 6",
            false,
            0,
        ),
        ("changes 6 reserved, admit 8, changes 7 released", true, 0),
        ("admit 9, snapshot 1", false, 0),
        ("admit 7, close, peer 6", true, 1),
        ("admit 7, close, peer 7", false, 0),
        ("unasked 6", true, 1),
        ("unasked 6, snapshot 9, at 59", true, 1),
        ("unasked 6, snapshot 9, at 60", false, 0),
        ("unasked 6, changes 7 reserved", true, 1),
        ("unasked 6, changes 7 session", false, 1),
        ("changes 6 session, unasked 7, snapshot 8 session", true, 2),
        ("close, unasked 6, at 600", true, 1),
        ("close, unasked 6, at 600, peer 7", true, 1),
        ("close, unasked 6, at 600, snapshot 7", false, 0),
    ] {
        let (occupancy, reachability, _) = play(script, Instant::now());
        let found = (
            occupancy.get(&user("alice")).reservation.is_some(),
            occupancy.count_slots(&cad(), &reachability),
        );
        assert_eq!(found, (is_reserved, n_slots), "{script}");
        assert_eq!(
            occupancy.users().count(),
            usize::from(is_reserved || n_slots > 0),
            "{script}"
        );
    }
}

#[test]
fn reservation_keeps_its_age_for_as_long_as_it_exists() {
    let start = Instant::now();
    for (script, since, after) in [
        ("at 1, admit 7, at 2, changes 6, changes 7 reserved", 1, 5),
        ("at 1, changes 6 reserved, at 2, snapshot 9 reserved", 1, 5),
        (
            "at 1, changes 6 reserved, close, at 2, peer 9 reserved",
            1,
            5,
        ),
        (
            "at 1, changes 6 reserved, at 2, admit 8, changes 7 released",
            1,
            5,
        ),
        (
            "changes 6 reserved, changes 7 released, at 2, admit 8",
            2,
            7,
        ),
    ] {
        let (occupancy, ..) = play(script, start);
        let reservation = occupancy.get(&user("alice")).reservation.unwrap();
        let found = ((reservation.since - start).as_secs(), reservation.after.1);
        assert_eq!(found, (since, Version(after)), "{script}");
    }
}

#[test]
fn admission_is_counted_once_it_is_reported_or_no_report_can_come() {
    for (script, is_counted, is_overdue) in [
        ("at 0", false, false),
        ("admit 7", false, false),
        ("admit 7, at 1", false, true),
        ("admit 7, close", true, false),
        ("admit 6, close", false, false),
        ("admit 7, changes 7, at 1", true, false),
        ("unasked 7, at 1", true, false),
    ] {
        let (occupancy, reachability, now) = play(script, Instant::now());
        let found = (
            occupancy.counts(&admitted("alice", 7), &reachability),
            occupancy.is_report_overdue(now),
        );
        assert_eq!(found, (is_counted, is_overdue), "{script}");
    }
}

#[test]
fn number_of_pending_reservations_is_limited() {
    let mut occupancy = Occupancy::default();
    for number in 1..=MAX_PENDING + 1 {
        occupancy.expect(
            admitted(&format!("user{number}"), 1),
            Origin::Admitted,
            Instant::now(),
        );
        assert_eq!(occupancy.users().count(), number.min(MAX_PENDING));
    }
}

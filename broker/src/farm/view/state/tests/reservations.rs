//! Reservations that the view has before a stream reports them.

use super::*;
use crate::farm::view::Admitted;

fn admitted(name: &str, version: u64) -> Admitted {
    Admitted {
        user: user(name),
        profile: cad(),
        node: node("s1"),
        revision: state(1, version, 0).revision(),
    }
}

#[test]
fn placements_are_counted_for_a_minute_and_reserved_until_the_server_releases_them() {
    let (mut farm, now) = farm();
    let is_reserved = |farm: &FarmState| !farm.view().of_user(&user("bob")).reservations.is_empty();
    farm.watched(&node("s1"), snapshot(1, 5, vec![]), now);
    for (version, name) in [(6, "alice"), (7, "bob"), (7, "bob")] {
        farm.answered(
            &node("s1"),
            &state(1, version, 0),
            Some(admitted(name, version)),
            now,
        );
    }
    assert_eq!(s1(&farm).placed, Some(2));
    assert!(is_reserved(&farm));
    let changes = Changes {
        released: vec![user("bob")],
        ..Changes::default()
    };
    farm.watched(&node("s1"), update(8, changes), now);
    assert!(!is_reserved(&farm));
    for version in [7, 8] {
        farm.answered(
            &node("s1"),
            &state(1, version, 0),
            Some(admitted("bob", version)),
            now,
        );
        assert!(!is_reserved(&farm), "a late answer with version {version}");
    }
    farm.tick(now + PLACED_FOR);
    assert_eq!(s1(&farm).placed, Some(0));
}

#[test]
fn expected_reservation_ends_if_the_server_does_not_report_it() {
    let (mut farm, now) = farm();
    farm.watched(&node("s1"), snapshot(1, 5, vec![]), now);
    for name in ["alice", "bob"] {
        farm.expected(admitted(name, 6), now);
    }
    assert_eq!(s1(&farm).users.len(), 2);
    let changes = Changes {
        reserved: vec![user("bob")],
        ..Changes::default()
    };
    farm.watched(&node("s1"), update(6, changes), now);
    assert_eq!(Vec::from_iter(s1(&farm).users.keys()), [&user("bob")]);
}

/// Returns a farm in which alice was sent to s1 while its agent was down. The agent is back, with these sessions.
fn farm_with_unasked(sessions: &[&str]) -> (FarmState, Instant) {
    let (mut farm, now) = farm();
    let sessions = || sessions.iter().map(|id| session("alice", id)).collect();
    farm.watched(&node("s1"), snapshot(1, 5, sessions()), now);
    farm.watch_broke(&node("s1"), now);
    farm.unasked(admitted("alice", 6), now);
    farm.watched(&node("s1"), snapshot(2, 1, sessions()), now);
    (farm, now)
}

/// Returns alice's reservations, and the sessions of her profile that no agent has reported.
fn n_expected(farm: &FarmState, now: Instant) -> (usize, u32) {
    let reservations = farm.view().of_user(&user("alice")).reservations;
    (reservations.len(), farm.view().n_sessions_of(&cad(), now))
}

#[test]
fn session_without_admission_is_expected_until_it_starts() {
    let (mut farm, now) = farm_with_unasked(&["alice-50"]);
    assert_eq!(n_expected(&farm, now), (1, 1));
    assert!(!s1(&farm).is_behind(now + SUSPICION));
    let sessions = ["alice-50", "alice-51"].map(|id| session("alice", id));
    farm.watched(&node("s1"), snapshot(2, 2, sessions.into()), now);
    assert_eq!(n_expected(&farm, now), (0, 0));
}

#[test]
fn session_without_admission_is_expected_for_a_minute_or_until_the_agent_is_back() {
    let after = Duration::from_secs;
    let (mut farm, now) = farm_with_unasked(&[]);
    farm.tick(now + after(59));
    assert_eq!(n_expected(&farm, now), (1, 1));
    farm.tick(now + after(60));
    assert_eq!(n_expected(&farm, now), (0, 0));

    let (mut farm, now) = farm_with_unasked(&[]);
    farm.watch_broke(&node("s1"), now);
    farm.tick(now + after(61));
    assert_eq!(n_expected(&farm, now), (1, 1));
    farm.watched(&node("s1"), snapshot(3, 1, vec![]), now + after(62));
    assert_eq!(n_expected(&farm, now), (0, 0));
}

#[test]
fn reservation_keeps_its_age_when_the_stream_is_reopened() {
    let (mut farm, now) = farm();
    let reserved = |farm: &FarmState| s1(farm).users[&user("bob")].reserved;
    let mut update = snapshot(1, 5, vec![]);
    update.changes.reserved.push(user("bob"));
    farm.watched(&node("s1"), update.clone(), now);
    farm.watch_broke(&node("s1"), now);
    farm.watched(&node("s1"), update, now + SUSPICION);
    assert_eq!(reserved(&farm), Some(now));
}

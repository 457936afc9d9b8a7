//! Reservations that the view has before a stream reports them.

use super::*;
use crate::farm::view::Admitted;
use crate::farm::view::occupancy::Origin;

fn admitted(name: &str, version: u64) -> Admitted {
    Admitted {
        user: user(name),
        profile: cad(),
        node: node("s1"),
        revision: state(1, version, 0).revision(),
    }
}

fn n_reservations(farm: &FarmState, name: &str) -> usize {
    let user = user(name);
    let servers = farm.view().live_servers_with(&user);
    servers
        .filter(|(_, here)| here.reservation.is_some())
        .count()
}

#[test]
fn placements_are_counted_for_a_minute_and_reserved_until_the_server_releases_them() {
    let (mut farm, now) = farm();
    let is_reserved = |farm: &FarmState| n_reservations(farm, "bob") > 0;
    farm.watched(&node("s1"), snapshot(1, 5, vec![]), now);
    for (version, name) in [(6, "alice"), (7, "bob"), (7, "bob")] {
        farm.answered(
            &node("s1"),
            &state(1, version, 0),
            Some(admitted(name, version)),
            now,
        );
    }
    assert_eq!(s1(&farm).placed, 2);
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
    assert_eq!(s1(&farm).placed, 0);
}

#[test]
fn expected_reservation_ends_if_the_server_does_not_report_it() {
    let (mut farm, now) = farm();
    farm.watched(&node("s1"), snapshot(1, 5, vec![]), now);
    for name in ["alice", "bob"] {
        farm.expect(admitted(name, 6), Origin::Admitted, now);
    }
    assert_eq!(farm.view().users().len(), 2);
    let changes = Changes {
        reserved: vec![user("bob")],
        ..Changes::default()
    };
    farm.watched(&node("s1"), update(6, changes), now);
    assert_eq!(Vec::from_iter(farm.view().users()), [&user("bob")]);
}

/// Returns a farm in which alice was sent to s1 while its agent was down. The agent is back, with these sessions.
fn farm_with_unasked(sessions: &[&str]) -> (FarmState, Instant) {
    let (mut farm, now) = farm();
    let sessions = || sessions.iter().map(|id| session("alice", id)).collect();
    farm.watched(&node("s1"), snapshot(1, 5, sessions()), now);
    farm.watch_broke(&node("s1"), now);
    farm.expect(admitted("alice", 6), Origin::Unasked, now);
    farm.watched(&node("s1"), snapshot(2, 1, sessions()), now);
    (farm, now)
}

/// Returns alice's reservations, and the sessions of her profile that no agent has reported.
fn n_expected(farm: &FarmState, now: Instant) -> (usize, u32) {
    (
        n_reservations(farm, "alice"),
        farm.view().n_sessions_of(&cad(), now),
    )
}

#[test]
fn session_without_admission_is_expected_until_it_starts() {
    let (mut farm, now) = farm_with_unasked(&["alice-50"]);
    assert_eq!(n_expected(&farm, now), (1, 1));
    assert!(!s1(&farm).occupancy.is_report_overdue(now + SUSPICION));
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

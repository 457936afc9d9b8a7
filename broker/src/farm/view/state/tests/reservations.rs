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

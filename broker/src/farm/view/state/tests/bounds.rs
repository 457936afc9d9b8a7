//! Bounds on what a server reports.

use super::*;
use crate::farm::view::testing::outcomes_in;

#[test]
fn reported_capacity_is_bounded() {
    let bounds = CapacityBounds {
        cores: 3,
        ..CapacityBounds::default()
    };
    let now = Instant::now();
    let mut farm = FarmState::new(now, bounds, outcomes_in(&History::new(Clock::system())));
    let cores = |farm: &FarmState| s1(farm).state.load.map(|load| load.cores);
    gossip(&mut farm, true, now);
    farm.watched(&node("s1"), snapshot(1, 2, vec![]), now);
    assert_eq!(cores(&farm), Some(3));
    farm.answered(&node("s1"), &state(1, 3, 0), None, now);
    assert_eq!(cores(&farm), Some(3));
}

#[test]
fn server_can_not_fill_the_history() {
    let now = Instant::now();
    let history = History::new(Clock::system());
    let mut farm = FarmState::new(now, CapacityBounds::default(), outcomes_in(&history));
    gossip(&mut farm, true, now);
    for version in 1..200 {
        let mut update = update(version, Changes::default());
        if version % 2 == 0 {
            update.state.readiness = Readiness::Leaving;
        }
        farm.watched(&node("s1"), update, now);
    }
    let n_events = history.find(&EventsRequest::default()).len();
    assert!((2..50).contains(&n_events), "{n_events}");
}

#[test]
fn server_can_not_fill_the_history_with_ended_sessions() {
    let now = Instant::now();
    let history = History::new(Clock::system());
    let mut farm = FarmState::new(now, CapacityBounds::default(), outcomes_in(&history));
    gossip(&mut farm, true, now);
    let sessions: Vec<_> = (0..1200)
        .map(|n| session("alice", &format!("alice-{n}")))
        .collect();
    let ids: Vec<SessionId> = sessions.iter().map(|session| session.id.clone()).collect();
    farm.watched(&node("s1"), snapshot(1, 1, sessions), now);
    let changes = Changes {
        removed: ids.clone(),
        forgotten: ids,
        ..Changes::default()
    };
    farm.watched(&node("s1"), update(2, changes), now);
    let events = history.find(&EventsRequest::default());
    assert_eq!(history.len() - 1, 1000, "{:?}", events.first());
}

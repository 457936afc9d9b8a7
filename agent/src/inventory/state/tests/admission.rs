use proto::v1::AdmitRequest;
use proto::{
    AtDeadline, Deadline, Drain, Load, SessionId, SessionProfileId, SessionRecord, SessionState,
};

use super::{Fixture, NOW, Refusal, Request, State, Verdict, record, request, running, suspended};
use crate::inventory::{LoginStage, Purpose};

#[test]
fn verdict_depends_on_readiness_and_existing_sessions() {
    fn drain(seconds: u64, action: AtDeadline) -> Option<Drain> {
        let at = NOW.as_secs() + seconds;
        Some(Drain {
            deadline: Some(Deadline { at, action }),
            ..Drain::new("disks")
        })
    }
    type Change = fn(&mut State);
    let resumed = SessionRecord {
        age_seconds: 0,
        ..suspended("alice")
    };
    let draining = [Some(Refusal::Draining), Some(Refusal::Draining), None];
    // The state, and why users are refused: without session or reservation, with a reservation, and
    // with a session.
    let rows: [(Change, [Option<Refusal>; 3]); 7] = [
        (|_| {}, [None; 3]),
        (
            |state| state.max_sessions = Some(2),
            [Some(Refusal::Full), None, None],
        ),
        (|state| state.drain = Some(Drain::new("disks")), draining),
        (
            |state| state.drain = drain(1, AtDeadline::Suspend),
            draining,
        ),
        (
            |state| state.drain = drain(0, AtDeadline::Terminate),
            [Some(Refusal::Draining); 3],
        ),
        (
            |state| state.read_error = Some("locked".to_owned()),
            [Some(Refusal::NotReady); 3],
        ),
        (|state| state.is_leaving = true, [Some(Refusal::Leaving); 3]),
    ];
    for (idx, (change, expected)) in rows.into_iter().enumerate() {
        for forced in [false, true] {
            let mut fixture = Fixture::ready();
            fixture.read(&[suspended("alice")]);
            assert_eq!(fixture.admit("bob"), Verdict::Reserve);
            change(&mut fixture.state);
            for (name, expected) in ["carol", "bob", "alice"].into_iter().zip(expected) {
                let verdict = fixture.admit_as(name, forced);
                let expected = match expected {
                    Some(why) => Verdict::Refused(why),
                    None if name == "alice" => Verdict::Resume(vec![resumed.clone()]),
                    None => Verdict::Reserve,
                };
                assert_eq!(verdict, expected, "row {idx}, {name}, forced: {forced}");
            }
        }
    }
}

#[test]
fn sessions_of_x2go_allow_no_new_session_on_a_drained_or_full_server() {
    let drain = Some(Drain::new("disks"));
    for (max_sessions, drain, expected) in [
        (None, None, Verdict::Reserve),
        (Some(1), None, Verdict::Refused(Refusal::Full)),
        (None, drain, Verdict::Refused(Refusal::Draining)),
    ] {
        let mut fixture = Fixture::new(max_sessions, drain);
        fixture.read(&[suspended("alice")]);
        let request = Request {
            purpose: Purpose::StartXpra,
            ..request("alice")
        };
        let now = fixture.now();
        assert_eq!(fixture.state.admit(&request, now), expected);
    }
}

#[test]
fn suspended_and_then_recently_used_sessions_are_preferred() {
    let mut fixture = Fixture::ready();
    let sessions = [
        ("old-running", SessionState::Running, 20),
        ("old", SessionState::Suspended, 20),
        ("running", SessionState::Running, 0),
        ("new", SessionState::Suspended, 10),
    ];
    let sessions = sessions.map(|(id, state, age)| SessionRecord {
        id: SessionId::parse(id).unwrap(),
        ..record("alice", state, age)
    });
    fixture.read(&sessions);
    let Verdict::Resume(records) = fixture.admit("alice") else {
        panic!("not resumed")
    };
    let ids: Vec<&str> = records.iter().map(|record| record.id.as_str()).collect();
    assert_eq!(ids, ["new", "old", "running", "old-running"]);
}

#[test]
fn concurrent_logins_are_limited_unless_forced() {
    let load = |cores, mhz| {
        Some(Load {
            cores,
            mhz,
            ..Load::default()
        })
    };
    // reservations, started sessions, load, is refused
    let rows = [
        (0, 0, None, false),
        (1, 0, None, false),
        (1, 1, None, true),
        (1, 0, load(1, 240), false),
        (1, 1, load(1, 240), true),
        (3, 4, load(4, 2400), false),
        (4, 4, load(4, 2400), true),
        (0, 8, load(4, 2400), true),
        (8, 0, load(4, 2400), true),
        (33, 30, load(32, 2400), false),
        (34, 30, load(32, 2400), true),
    ];
    for (n_reserved, n_started, load, is_refused) in rows {
        let mut fixture = Fixture::ready();
        fixture.state.measurement = load.map(|load| crate::inventory::Measurement {
            load,
            ..Default::default()
        });
        let started = (0..n_started).map(|n| running(&format!("started{n}")));
        fixture.read(&started.collect::<Vec<_>>());
        for n in 0..n_reserved {
            let reserved = fixture.admit_as(&format!("reserved{n}"), true);
            assert_eq!(reserved, Verdict::Reserve);
        }
        let expected = if is_refused {
            Verdict::Refused(Refusal::Crowded)
        } else {
            Verdict::Reserve
        };
        let found = fixture.admit("late");
        assert_eq!(found, expected, "{n_reserved} {n_started} {load:?}");
        // With a reservation, users are admitted again.
        for forced in [true, false] {
            assert_eq!(fixture.admit_as("late", forced), Verdict::Reserve);
        }
    }
}

#[test]
fn view_of_a_desktop_uses_no_reservation() {
    let mut fixture = Fixture::ready();
    assert_eq!(fixture.admit("bob"), Verdict::Reserve);
    let view = SessionRecord {
        id: SessionId::parse("bob-51-1795323502_stS1XSHADaliceXSHADPP50_dp24").unwrap(),
        ..running("bob")
    };
    fixture.read(&[view]);
    assert_eq!(fixture.counts(), (1, 0, 1, 1));
    fixture.read(&[running("bob")]);
    assert_eq!(fixture.counts(), (1, 0, 1, 0));
}

fn for_profile(name: &str, profile: &str) -> Request {
    Request {
        profile: SessionProfileId::parse(profile).ok(),
        is_limited: true,
        ..request(name)
    }
}

#[test]
fn only_a_session_or_a_reservation_for_the_same_profile_is_confirmed() {
    let mut fixture = Fixture::ready();
    fixture.read(&[suspended("alice")]);
    let now = fixture.now();
    fixture.state.admit(&for_profile("bob", "cad"), now);
    let mut confirm = |name, profile| {
        let request = Request {
            purpose: Purpose::Confirm,
            ..for_profile(name, profile)
        };
        fixture.state.admit(&request, now)
    };
    assert!(matches!(confirm("alice", "cad"), Verdict::Resume(_)));
    assert_eq!(confirm("bob", "cad"), Verdict::Reserve);
    for (name, profile) in [("bob", "farm"), ("carol", "cad")] {
        assert_eq!(confirm(name, profile), Verdict::Refused(Refusal::NoSession));
    }
    assert_eq!(fixture.state.reservations.len(), 1);
}

/// Brokers of released versions rely on these answers.
#[test]
fn each_combination_of_flags_has_its_answers() {
    // `only_existing`, `only_new` and the profile. Then the answers in the situations of `answers_to`.
    for (only_existing, only_new, profile, expected) in [
        (
            false,
            false,
            "cad",
            "Reserve Resume Reserve StartFailed WouldFail renewed",
        ),
        (
            false,
            false,
            "",
            "Reserve Resume Reserve StartFailed WouldFail renewed",
        ),
        (
            false,
            true,
            "cad",
            "Reserve Reserve Reserve Reserve WouldFail renewed",
        ),
        (
            false,
            true,
            "",
            "Reserve Reserve Reserve Reserve Reserve expired",
        ),
        (
            true,
            false,
            "cad",
            "NoSession Resume Reserve StartFailed NoSession renewed",
        ),
        (
            true,
            false,
            "",
            "NoSession Resume Reserve StartFailed NoSession renewed",
        ),
        (
            true,
            true,
            "cad",
            "NoSession NoSession Reserve Reserve NoSession renewed",
        ),
        (
            true,
            true,
            "",
            "NoSession NoSession Reserve Reserve NoSession expired",
        ),
    ] {
        let message = AdmitRequest {
            only_existing,
            only_new,
            profile: profile.to_owned(),
            ..AdmitRequest::default()
        };
        assert_eq!(answers_to(&message), expected, "{message:?}");
    }
}

/// Returns the verdicts for a user who has nothing, a session, a fresh reservation and an unused one, and on a server that
/// fails for others. The last word tells whether the request has renewed the fresh reservation.
fn answers_to(message: &AdmitRequest) -> String {
    let first = for_profile("alice", &message.profile);
    let [
        mut empty,
        mut with_session,
        mut fresh,
        mut unused,
        mut failing,
    ] = std::array::from_fn(|_| Fixture::ready());
    with_session.read(&[suspended("alice")]);
    for (fixture, age) in [(&mut fresh, 4), (&mut unused, 30)] {
        fixture.state.admit(&first, fixture.now());
        fixture.pass(age);
    }
    for name in ["bob", "carol"] {
        failing.start(name, 1);
    }
    let request = Request {
        purpose: message.into(),
        ..first
    };
    let situations = [
        &mut empty,
        &mut with_session,
        &mut fresh,
        &mut unused,
        &mut failing,
    ];
    let verdicts = situations.map(
        |fixture| match fixture.state.admit(&request, fixture.now()) {
            Verdict::Resume(_) => "Resume".to_owned(),
            Verdict::Reserve => "Reserve".to_owned(),
            Verdict::Refused(why) => format!("{why:?}"),
        },
    );
    fresh.pass(59);
    let is_renewed = fresh.snapshot().reserved.contains(&request.user);
    let reservation = if is_renewed { "renewed" } else { "expired" };
    format!("{} {reservation}", verdicts.join(" "))
}

#[test]
fn place_under_a_limit_survives_a_restart() {
    let mut fixture = Fixture::ready();
    fixture
        .state
        .admit(&for_profile("alice", "cad"), fixture.now());
    let saved = fixture.state.take_unsaved().unwrap();
    // The time without an agent, and the sessions that have started meanwhile.
    for (seconds, sessions, n_counted) in [
        (5, vec![], 1),
        (5, vec![running("alice")], 1),
        (90, vec![], 0),
        (90, vec![running("alice")], 1),
    ] {
        let mut next = Fixture::ready();
        next.pass(seconds);
        next.state = State::new(proto::Generation(8), None, saved.clone(), None, next.now());
        next.read(&sessions);
        let counts = next.state.snapshot(next.now()).profiles;
        assert_eq!(
            counts.values().sum::<u32>(),
            n_counted,
            "{seconds} s, {sessions:?}"
        );
    }
}

#[test]
fn each_answer_has_a_whole_reservation() {
    for purpose in [Purpose::ResumeOrStart, Purpose::Confirm] {
        let mut fixture = Fixture::ready();
        let request = for_profile("alice", "cad");
        fixture.state.admit(&request, fixture.now());
        let request = Request { purpose, ..request };
        for _ in 0..2 {
            fixture.pass(4);
            let now = fixture.now();
            assert_eq!(fixture.state.admit(&request, now), Verdict::Reserve);
        }
        fixture.pass(59);
        assert_eq!(fixture.counts(), (0, 0, 0, 1));
        let now = fixture.now();
        assert_eq!(
            fixture.state.admit(&request, now),
            Verdict::Refused(Refusal::StartFailed)
        );
        assert_eq!(fixture.counts(), (0, 0, 0, 0));
    }
}

#[test]
fn resuming_does_not_move_a_reservation_to_another_profile() {
    let mut fixture = Fixture::ready();
    fixture.read(&[suspended("alice")]);
    let beside = Request {
        purpose: Purpose::StartAnother,
        ..for_profile("alice", "farm")
    };
    fixture.state.admit(&beside, fixture.now());
    fixture
        .state
        .admit(&for_profile("alice", "cad"), fixture.now());
    assert_eq!(
        fixture.snapshot().profiles,
        [(beside.profile.unwrap(), 1)].into()
    );
}

#[test]
fn reservation_outlasts_the_queue_and_leaving_it_is_no_failed_start() {
    let mut fixture = Fixture::ready();
    let ann = super::user("ann");
    fixture.admit("ann");
    for _ in 0..10 {
        let now = fixture.now().instant;
        fixture
            .state
            .extend_reservation(&ann, LoginStage::Waiting, now);
        fixture.pass(30);
    }
    assert!(fixture.snapshot().reserved.contains(&ann));
    fixture.pass(31);
    assert!(fixture.snapshot().reserved.is_empty());
    assert_eq!(fixture.snapshot().state.counts.unused_places, 0);
}

#[test]
fn session_gets_the_profile_of_its_start_whatever_another_tab_asks_for() {
    let [office, other] = ["office", "other"].map(|id| SessionProfileId::parse(id).unwrap());
    let mut fixture = Fixture::ready();
    let ann = super::user("ann");
    fixture.admit("ann");
    let now = fixture.now();
    fixture
        .state
        .extend_reservation(&ann, LoginStage::Starting(office.clone()), now.instant);
    let of_other_tab = Request {
        profile: Some(other),
        ..request("ann")
    };
    fixture.state.admit(&of_other_tab, now);
    fixture.read(&[running("ann")]);
    let session = fixture.snapshot().sessions.into_values().next().unwrap();
    assert_eq!(session.profile, Some(office));
}

#[test]
fn withdrawn_call_leaves_neither_a_reservation_nor_a_profile() {
    // A profile is a call with the next ID, and a number withdraws one. Then the reservation, and the profile of a session
    // that starts much later.
    for (steps, expected) in [
        ("cad", Some("cad")),
        ("cad 1", None),
        ("1 cad", None),
        ("farm cad 2", Some("farm")),
        ("farm cad 1", Some("cad")),
        ("farm cad 1 2", None),
        ("farm cad 2 1", None),
    ] {
        let mut fixture = Fixture::ready();
        let (alice, now) = (request("alice").user, fixture.now());
        let mut ids = (1..).map(std::num::NonZeroU64::new);
        for step in steps.split(' ') {
            if let Ok(id) = step.parse() {
                fixture.state.withdraw(&alice, id, now.instant);
            } else {
                let request = Request {
                    call: ids.next().unwrap(),
                    ..for_profile("alice", step)
                };
                fixture.state.admit(&request, now);
            }
        }
        let expected = Vec::from_iter(expected);
        let profiles = |state: &State| {
            Vec::from_iter(state.count_by_profile().keys().map(ToString::to_string))
        };
        assert_eq!(profiles(&fixture.state), expected, "{steps}");
        fixture.state.reservations.clear();
        fixture.read(&[running("alice")]);
        assert_eq!(profiles(&fixture.state), expected, "{steps}, late session");
    }
}

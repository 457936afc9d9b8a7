mod admission;
mod attempts;
mod history;
mod starts;

use std::time::{Duration, Instant};

use proto::{
    AtDeadline, Counts, Deadline, Drain, Generation, Readiness, Session, SessionId,
    SessionProfileId, SessionRecord, SessionState, Username,
};
use time::OffsetDateTime;
use time::macros::format_description;

use super::admission::{Purpose, Refusal, Request, Verdict};
use super::{Now, Snapshot, State};
use crate::inventory::profiles::Profiles;
use crate::inventory::reading::Reading;

const LINE: &str = "2245|alice-50-1795323502_stRTERMINAL_dp24|50|s1|S|2026-11-22T04:58:23|7f6f58b8d2090b344f5dfddadaf20900|10.77.0.20|49024|49025|2026-11-22T04:58:39|alice|34|49026|-1|-1";
/// 2026-11-22 05:00:00 on the server's clock, an hour ahead of UTC.
const LOCAL_NOW: i64 = 1_795_323_600;
const NOW: Duration = Duration::from_secs(1_795_320_000);
const UTC_OFFSET: i64 = 3600;

fn user(name: &str) -> Username {
    Username::parse(name).unwrap()
}

/// Returns a session that started, and last changed its state, `age` seconds before [`NOW`].
fn record(name: &str, state: SessionState, age: i64) -> SessionRecord {
    let time = OffsetDateTime::from_unix_timestamp(LOCAL_NOW - age).unwrap();
    let format = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second]");
    let time = time.format(format).unwrap();
    SessionRecord {
        id: SessionId::parse(&format!("{name}-1")).unwrap(),
        user: user(name),
        state,
        started_at: time.clone(),
        last_seen_at: time,
        ..SessionRecord::parse(LINE).unwrap()
    }
}

fn running(name: &str) -> SessionRecord {
    record(name, SessionState::Running, 0)
}

fn suspended(name: &str) -> SessionRecord {
    record(name, SessionState::Suspended, 0)
}

fn request(name: &str) -> Request {
    Request {
        is_limited: false,
        would_fail: false,
        call: None,
        user: user(name),
        forced: false,
        purpose: Purpose::ResumeOrStart,
        profile: None,
    }
}

struct Fixture {
    state: State,
    start: Instant,
    passed: Duration,
}

impl Fixture {
    fn new(max_sessions: Option<u32>, drain: Option<Drain>) -> Self {
        let now = Now {
            instant: tokio::time::Instant::now().into_std(),
            since_epoch: NOW,
            uptime: Duration::ZERO,
        };
        Self {
            state: State::new(Generation(7), max_sessions, Profiles::default(), drain, now),
            start: now.instant,
            passed: Duration::ZERO,
        }
    }

    fn ready() -> Self {
        let mut fixture = Self::new(None, None);
        fixture.read(&[]);
        fixture
    }

    fn now(&self) -> Now {
        Now {
            instant: self.start + self.passed,
            since_epoch: NOW + self.passed,
            uptime: self.passed,
        }
    }

    fn pass(&mut self, seconds: u64) {
        self.passed += Duration::from_secs(seconds);
        self.state.expire(self.now());
    }

    fn read(&mut self, sessions: &[SessionRecord]) {
        let reading = Reading {
            sessions: sessions.to_vec(),
            utc_offset: UTC_OFFSET,
            ..Reading::default()
        };
        self.state.apply_reading(reading, self.now());
    }

    fn admit(&mut self, name: &str) -> Verdict {
        self.admit_as(name, false)
    }

    fn admit_as(&mut self, name: &str, forced: bool) -> Verdict {
        let request = Request {
            forced,
            ..request(name)
        };
        self.state.admit(&request, self.now())
    }

    fn snapshot(&self) -> Snapshot {
        self.state.snapshot(self.now())
    }

    fn readiness(&self) -> Readiness {
        self.snapshot().state.readiness
    }

    fn counts(&self) -> (u32, u32, u32, u32) {
        let Counts {
            active,
            suspended,
            recently_started,
            reserved,
            ..
        } = self.snapshot().state.counts;
        (active, suspended, recently_started, reserved)
    }
}

#[test]
fn reservation_ends_by_session_start_or_timeout() {
    let mut fixture = Fixture::new(None, None);
    assert_eq!(fixture.admit("alice"), Verdict::Refused(Refusal::NotReady));
    fixture.read(&[suspended("bob")]);
    for _ in 0..3 {
        assert_eq!(fixture.admit("alice"), Verdict::Reserve);
        assert_eq!(fixture.counts(), (0, 1, 0, 1));
    }
    // Only a new session uses it.
    fixture.read(&[suspended("bob"), running("carol")]);
    assert_eq!(fixture.counts(), (1, 1, 1, 1));
    fixture.read(&[running("alice")]);
    assert_eq!(fixture.counts(), (1, 0, 1, 0));

    fixture.pass(31);
    assert_eq!(fixture.admit("bob"), Verdict::Reserve);
    fixture.pass(59);
    assert_eq!(fixture.counts(), (1, 0, 0, 1));
    fixture.pass(1);
    assert_eq!(fixture.counts(), (1, 0, 0, 0));
}

#[test]
fn session_counts_as_recently_started_for_30_seconds() {
    let mut fixture = Fixture::ready();
    let mut session = running("alice");
    fixture.read(std::slice::from_ref(&session));
    fixture.pass(29);
    // Other changes of the row do not restart the 30 seconds.
    session.client = "10.0.0.1".to_owned();
    fixture.read(&[session]);
    assert_eq!(fixture.counts(), (1, 0, 1, 0));
    fixture.pass(1);
    assert_eq!(fixture.counts(), (1, 0, 0, 0));
    for (session, expected) in [
        (suspended("alice"), (0, 1, 0, 0)),
        (running("alice"), (1, 0, 1, 0)),
        (suspended("alice"), (0, 1, 0, 0)),
    ] {
        fixture.read(&[session]);
        assert_eq!(fixture.counts(), expected);
    }
}

#[test]
fn age_of_older_sessions_comes_from_the_database() {
    let mut fixture = Fixture::new(None, None);
    fixture.read(&[
        record("alice", SessionState::Running, 10),
        record("bob", SessionState::Running, 3000),
        record("carol", SessionState::Suspended, 10),
        record("dave", SessionState::Running, -500),
    ]);
    assert_eq!(fixture.counts(), (3, 1, 2, 0));
    fixture.pass(20);
    assert_eq!(fixture.counts(), (3, 1, 1, 0));
    let active = fixture.state.live_sessions(fixture.now().instant);
    let active = active
        .iter()
        .filter_map(|session| Some((session.user.as_str(), session.active?.as_secs())));
    let active: Vec<(&str, u64)> = active.collect();
    assert_eq!(active, [("alice", 30), ("bob", 3020), ("dave", 20)]);
}

#[test]
fn suspended_time_is_not_active_time() {
    let mut fixture = Fixture::ready();
    fixture.read(&[running("alice")]);
    fixture.pass(100);
    fixture.read(&[suspended("alice")]);
    let times = |fixture: &Fixture| {
        let session = fixture.state.live_sessions(fixture.now().instant).remove(0);
        (
            session.age.as_secs(),
            session.active.map(|time| time.as_secs()),
        )
    };
    assert_eq!(times(&fixture), (100, None));
    fixture.pass(1000);
    fixture.read(&[running("alice")]);
    fixture.pass(5);
    assert_eq!(times(&fixture), (1105, Some(105)));
}

#[test]
fn session_counts_as_young_from_its_reservation_until_it_has_grown() {
    let mut fixture = Fixture::new(None, None);
    let old = record("bob", SessionState::Running, 900);
    fixture.read(std::slice::from_ref(&old));
    assert_eq!(fixture.snapshot().state.demand, None);
    fixture.state.measurement = Some(crate::inventory::Measurement::default());
    let counts = |fixture: &Fixture| {
        let rows = fixture.snapshot().state.demand.unwrap();
        Vec::from_iter(
            rows.iter()
                .filter(|row| row.reserved + row.young > 0)
                .map(|row| (row.profile.clone(), row.reserved, row.young)),
        )
    };
    let profile = SessionProfileId::parse("cad").ok();
    let request = Request {
        profile: profile.clone(),
        ..request("alice")
    };
    fixture.state.admit(&request, fixture.now());
    assert_eq!(counts(&fixture), [(profile.clone(), 1, 0)]);
    fixture.read(&[old, running("alice")]);
    fixture.pass(899);
    assert_eq!(counts(&fixture), [(profile, 0, 1)]);
    fixture.pass(1);
    assert_eq!(counts(&fixture), []);
    let rows = fixture.snapshot().state.demand.unwrap();
    assert_eq!(rows[1].stages[0].sessions, 1);
}

#[test]
fn ended_session_is_forgotten_and_a_suspended_one_resumed() {
    let mut fixture = Fixture::ready();
    let bob = record("bob", SessionState::Suspended, 40);
    fixture.read(&[running("alice"), bob.clone()]);
    fixture.read(std::slice::from_ref(&bob));
    let left: Vec<Session> = fixture.snapshot().sessions.into_values().collect();
    let last_used = NOW.as_secs() - 40;
    let expected = Session {
        last_used,
        ..bob.summary()
    };
    assert_eq!(left, [expected]);
    assert_eq!(fixture.admit_as("alice", true), Verdict::Reserve);
    fixture.pass(2);
    let Verdict::Resume(records) = fixture.admit("bob") else {
        panic!("bob is not resumed")
    };
    assert_eq!((records.len(), records[0].age_seconds), (1, 42));
}

#[test]
fn sessions_are_kept_while_the_database_is_unreadable() {
    let mut fixture = Fixture::ready();
    fixture.read(&[suspended("alice")]);
    let reason = "session database is locked".to_owned();
    fixture.state.read_error = Some(reason.clone());
    assert_eq!(fixture.readiness(), Readiness::NotReady { reason });
    assert_eq!(fixture.counts(), (0, 1, 0, 0));
    assert_eq!(fixture.admit("alice"), Verdict::Refused(Refusal::NotReady));
    fixture.read(&[suspended("alice")]);
    assert_eq!(fixture.readiness(), Readiness::Ready);
}

#[test]
fn leaving_precedes_not_ready_and_not_ready_precedes_draining() {
    let drain = Drain::new("disks");
    let mut fixture = Fixture::new(Some(0), Some(drain.clone()));
    assert!(matches!(fixture.readiness(), Readiness::NotReady { .. }));
    fixture.read(&[]);
    assert_eq!(fixture.readiness(), Readiness::Draining(drain));
    fixture.state.drain = None;
    assert_eq!(fixture.readiness(), Readiness::Full);
    fixture.state.read_error = Some("x".to_owned());
    fixture.state.is_leaving = true;
    assert_eq!(fixture.readiness(), Readiness::Leaving);
}

#[test]
fn sessions_can_be_resumed_until_the_deadline_of_a_drain() {
    let at = NOW.as_secs() + 10;
    for action in AtDeadline::ALL {
        let drain = Drain {
            deadline: Some(Deadline { at, action }),
            ..Drain::new("disks")
        };
        let mut fixture = Fixture::new(None, Some(drain));
        fixture.read(&[suspended("alice")]);
        for can_resume in [true, action == AtDeadline::Accept] {
            let resumable = fixture.state.resumable(&user("alice"), fixture.now());
            assert_eq!(resumable.len(), usize::from(can_resume), "{action}");
            let verdict = fixture.admit("alice");
            assert_eq!(matches!(verdict, Verdict::Resume(_)), can_resume);
            fixture.pass(10);
        }
    }
}

#[test]
fn suspension_before_a_planned_end_is_announced_as_the_end() {
    let drain = |ahead: u64, action| Drain {
        deadline: Some(Deadline {
            at: NOW.as_secs() + ahead,
            action,
        }),
        ..Drain::default()
    };
    for (until, expected) in [
        (None, AtDeadline::Terminate),
        (Some(NOW.as_secs() + 50), AtDeadline::Suspend),
    ] {
        let present = Drain {
            until,
            ..drain(10, AtDeadline::Suspend)
        };
        let mut fixture = Fixture::new(None, Some(present));
        let plan = proto::PlannedDrain {
            from: NOW.as_secs() + 99,
            drain: drain(99, AtDeadline::Terminate),
        };
        fixture.state.plan = Some(plan.into());
        let announced = fixture.snapshot().maintenance.unwrap();
        assert_eq!(announced.deadline, drain(10, expected).deadline);
    }
}

#[test]
fn sessions_of_profiles_are_counted() {
    let mut fixture = Fixture::ready();
    let profile = SessionProfileId::parse("cad").unwrap();
    let now = fixture.now();
    for (name, has_profile) in [("alice", true), ("bob", true), ("carol", false)] {
        let request = Request {
            forced: true,
            profile: has_profile.then(|| profile.clone()),
            ..request(name)
        };
        assert_eq!(fixture.state.admit(&request, now), Verdict::Reserve);
    }
    let count = |fixture: &Fixture| fixture.snapshot().profiles.get(&profile).copied();
    assert_eq!(count(&fixture), Some(2));
    fixture.read(&[running("alice")]);
    assert_eq!(count(&fixture), Some(2));
    // An xpra session does not use bob's reservation for the profile.
    let request = Request {
        purpose: Purpose::StartXpra,
        ..request("bob")
    };
    assert_eq!(fixture.state.admit(&request, now), Verdict::Reserve);
    let xpra = Session {
        id: SessionId::of_xpra(50, 2002),
        ..running("bob").summary()
    };
    fixture.state.set_xpra_sessions(vec![xpra], now.instant);
    assert_eq!(count(&fixture), Some(2));
    fixture.pass(60);
    assert_eq!(count(&fixture), Some(1));
    fixture.read(&[]);
    assert_eq!(count(&fixture), None);
}

#[test]
fn new_session_beside_one_to_resume_belongs_to_the_profile() {
    let mut fixture = Fixture::ready();
    let profile = SessionProfileId::parse("cad").unwrap();
    fixture.read(&[suspended("alice")]);
    let request = Request {
        profile: Some(profile.clone()),
        ..request("alice")
    };
    let verdict = fixture.state.admit(&request, fixture.now());
    assert!(matches!(verdict, Verdict::Resume(_)));
    // Most users resume the session, so nothing is reserved.
    assert_eq!(fixture.snapshot().profiles.get(&profile), None);
    assert!(fixture.snapshot().reserved.is_empty());
    fixture.pass(300);
    let new = SessionRecord {
        id: SessionId::parse("alice-2").unwrap(),
        ..running("alice")
    };
    fixture.read(&[suspended("alice"), new]);
    assert_eq!(fixture.snapshot().profiles.get(&profile), Some(&1));
}

#[test]
fn xpra_sessions_count_but_are_not_resumed() {
    let mut fixture = Fixture::new(Some(2), None);
    fixture.read(&[]);
    assert_eq!(fixture.admit("alice"), Verdict::Reserve);
    let session = Session {
        id: SessionId::of_xpra(50, 2001),
        ..running("alice").summary()
    };
    let at = fixture.now().instant;
    for _ in 0..2 {
        let sessions = vec![session.clone()];
        fixture.state.set_xpra_sessions(sessions, at);
        // Those of X2Go do not change them.
        fixture.read(&[]);
        assert_eq!(fixture.counts(), (1, 0, 0, 0));
        assert_eq!(fixture.snapshot().sessions[&session.id], session);
        assert_eq!(fixture.state.live_sessions(at).len(), 1);
    }
    assert_eq!(fixture.admit("alice"), Verdict::Reserve);
    assert_eq!(fixture.admit("bob"), Verdict::Refused(Refusal::Full));
    fixture.state.set_xpra_sessions(Vec::new(), at);
    assert_eq!(fixture.admit("bob"), Verdict::Reserve);
}

//! Property test: whatever happens to clocks, agents and the name service, no age is too high and no profile is lost.

use std::time::Duration;

use proptest::prelude::{Just, Strategy, any, prop_assert, prop_oneof, proptest};
use proto::{Generation, SessionId, SessionProfileId, SessionRecord, SessionState};

use super::{Fixture, NOW, Now, Reading, Request, State, record, request, running};
use crate::inventory::{Purpose, profiles};

#[derive(Clone, Debug)]
enum Step {
    /// A broker sends the user here, for one of two profiles.
    Ask(bool),
    /// A client that has got an answer starts its session.
    Start,
    /// The user suspends or resumes a session, in a time zone that is so many hours behind.
    Switch(usize, i64),
    Pass(u64),
    SetClock(u64),
    AgentRuns(bool),
    NameServiceWorks(bool),
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        any::<bool>().prop_map(Step::Ask),
        Just(Step::Start),
        (0..3_usize, -12..=12_i64).prop_map(|(idx, zone)| Step::Switch(idx, zone)),
        prop_oneof![1..100_u64, 600..80_000_u64, 80_000..2_000_000_u64].prop_map(Step::Pass),
        (0..60_000_000_u64).prop_map(Step::SetClock),
        any::<bool>().prop_map(Step::AgentRuns),
        any::<bool>().prop_map(Step::NameServiceWorks),
    ]
}

/// A session as it really is.
struct Real {
    row: SessionRecord,
    profile: SessionProfileId,
    changed_at: Duration,
    /// Since when an agent could see its present state.
    visible_since: Option<Duration>,
}

proptest! {
    #[test]
    fn no_session_looks_older_than_it_is_or_loses_its_profile(steps in proptest::collection::vec(any_step(), 1..60)) {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("profiles");
        let mut fixture = Fixture::ready();
        let mut runs = true;
        let mut has_names = true;
        let mut clock = NOW;
        let mut answers = Vec::new();
        let mut sessions = Vec::<Real>::new();
        for step in steps {
            fixture.pass(if let Step::Pass(seconds) = step { seconds } else { 1 });
            let now = Now { since_epoch: clock + fixture.passed, ..fixture.now() };
            match step {
                Step::Ask(is_cad) if runs => {
                    let profile = SessionProfileId::parse(if is_cad { "cad" } else { "office" }).unwrap();
                    let asked = Request { profile: Some(profile.clone()), forced: true, ..request("alice") };
                    fixture.state.admit(&asked, now);
                    answers.push((profile, now.uptime));
                }
                Step::Start => {
                    answers.retain(|(_, at)| now.uptime < *at + runtime::DAY);
                    if let Some((profile, _)) = answers.pop() {
                        let id = SessionId::parse(&format!("alice-{}", sessions.len())).unwrap();
                        let row = SessionRecord { id, ..record("alice", SessionState::Running, 0) };
                        sessions.push(Real { row, profile, changed_at: now.uptime, visible_since: None });
                    }
                }
                Step::Switch(idx, zone) if idx < sessions.len() => {
                    let real = &mut sessions[idx];
                    let was_running = real.row.state == SessionState::Running;
                    let state = if was_running { SessionState::Suspended } else { SessionState::Running };
                    let behind = zone * 3600 + NOW.as_secs().cast_signed() - now.since_epoch.as_secs().cast_signed();
                    real.row = SessionRecord { id: real.row.id.clone(), ..record("alice", state, behind) };
                    (real.changed_at, real.visible_since) = (now.uptime, None);
                }
                Step::SetClock(seconds) => clock = NOW / 100 * 99 + Duration::from_secs(seconds),
                Step::AgentRuns(will_run) => {
                    runs = will_run;
                    fixture.state = State::new(Generation(8), None, profiles::load(&file), None, now);
                }
                Step::NameServiceWorks(works) => has_names = works,
                Step::Ask(_) | Step::Switch(..) | Step::Pass(_) => {}
            }
            if !runs {
                continue;
            }
            let mut reading = Reading::default();
            let rows = if has_names { &mut reading.sessions } else { &mut reading.unconfirmed };
            rows.extend(sessions.iter().map(|real| real.row.clone()));
            fixture.state.apply_reading(reading, now);
            if let Some(unsaved) = fixture.state.take_unsaved() {
                profiles::store(&file, &unsaved);
            }
            for real in &mut sessions {
                let history = &fixture.state.history;
                prop_assert!(history.possible_profiles(&real.row.id).contains(&real.profile));
                prop_assert!(history.likely_profile(&real.row.id).is_some());
                let age = history.suspended_for(&real.row.id, now.uptime);
                let seen_for = now.uptime.saturating_sub(*real.visible_since.get_or_insert(now.uptime));
                if real.row.state == SessionState::Suspended {
                    let possible = seen_for..=now.uptime.saturating_sub(real.changed_at);
                    prop_assert!(age.is_some_and(|age| possible.contains(&age)), "{:?} {:?}", age, possible);
                } else {
                    prop_assert!(age.is_none());
                }
            }
        }
    }
}

#[test]
fn broker_can_not_change_the_profile_of_an_existing_session() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("profiles");
    let ask = |fixture: &mut Fixture, profile: &str, purpose| {
        let request = Request {
            profile: SessionProfileId::parse(profile).ok(),
            purpose,
            forced: true,
            ..request("alice")
        };
        fixture.state.admit(&request, fixture.now());
    };
    let rows = [running("alice")];
    let profiles_of = |fixture: &Fixture| {
        let shown = fixture.snapshot().sessions[&rows[0].id].profile.clone();
        (shown, fixture.state.history.possible_profiles(&rows[0].id))
    };
    for first in [Some("cad"), None] {
        for purpose in [Purpose::ResumeOrStart, Purpose::StartAnother] {
            let mut fixture = Fixture::ready();
            if let Some(profile) = first {
                ask(&mut fixture, profile, Purpose::ResumeOrStart);
            }
            fixture.read(&rows);
            let before = profiles_of(&fixture);
            assert_eq!(before.0.as_ref().map(SessionProfileId::as_str), first);
            ask(&mut fixture, "short", purpose);
            fixture.read(&rows);
            assert_eq!(profiles_of(&fixture), before);

            profiles::store(&file, &fixture.state.take_unsaved().unwrap());
            let saved = profiles::load(&file);
            fixture.state = State::new(Generation(8), None, saved, None, fixture.now());
            fixture.read(&rows);
            assert_eq!(profiles_of(&fixture), before);
        }
    }
}

#[test]
fn late_session_counts_for_the_profile_that_was_last_asked_for() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("profiles");
    let restart = |fixture: &mut Fixture| {
        profiles::store(&file, &fixture.state.take_unsaved().unwrap());
        let saved = profiles::load(&file);
        fixture.state = State::new(Generation(8), None, saved, None, fixture.now());
    };
    for asked in [&["cad"][..], &["office", "cad"], &["cad", "office", "cad"]] {
        let mut fixture = Fixture::ready();
        for profile in asked {
            let request = Request {
                profile: SessionProfileId::parse(profile).ok(),
                ..request("alice")
            };
            fixture.state.admit(&request, fixture.now());
        }
        fixture.pass(61);
        restart(&mut fixture);
        fixture.read(&[running("alice"), running("bob")]);
        let cad = SessionProfileId::parse("cad").unwrap();
        let sessions = fixture.snapshot().sessions.into_values();
        let profiles: Vec<_> = sessions.map(|session| session.profile).collect();
        assert_eq!(profiles, [Some(cad.clone()), None], "{asked:?}");
        // It may have been started without a broker, so the profile's limit of suspended sessions must not end it.
        assert!(fixture.state.profiles.is_empty());
        restart(&mut fixture);
        assert_eq!(fixture.snapshot().profiles, [(cad, 1)].into(), "{asked:?}");
    }
}

#[test]
fn sessions_beyond_the_limit_of_the_server_are_a_problem() {
    let mut fixture = Fixture::new(Some(2), None);
    let sessions = ["alice", "bob", "carol"].map(running);
    for (n_sessions, expected) in [(1, ""), (2, ""), (3, "the limit of 2 is exceeded by 1")] {
        fixture.read(&sessions[..n_sessions]);
        let problems = fixture.snapshot().problems().into_iter();
        assert_eq!(
            problems.map(|problem| problem.text).collect::<String>(),
            expected
        );
    }
}

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use fastrand::Rng;
use proto::usage::{KEPT_DAYS, Key, Report, Row};
use proto::{Client, NodeId, Session, SessionId, SessionState, Username};
use runtime::{Clock, UnixTime};

use super::history::Period;
use super::{History, KnownKinds, UsageLog};

/// 2027-03-27 00:00 in Berlin, where the next day has 23 hours.
const FROM: u64 = 1_806_102_000;
const DAYS: [(&str, u64, u64); 3] = [("27", 0, 24), ("28", 24, 47), ("29", 47, 71)];
const STEP: u64 = 1200;

/// Two servers, whose agents restart and crash. The expected rows come from counting at each step.
#[tokio::test]
async fn usage_agrees_with_a_seeded_history() {
    let days =
        DAYS.map(|(date, start, end)| (date.to_owned(), FROM + start * 3600..FROM + end * 3600));
    for seed in 0..5 {
        let mut random = Rng::with_seed(seed);
        let mut running = BTreeMap::new();
        let mut report = Report::new(&[Key::Day, Key::User], days.to_vec());
        for server in ["s1", "s2"] {
            // In memory, since each file is synced.
            let here = tempfile::tempdir_in("/dev/shm")
                .or_else(|_| tempfile::tempdir())
                .unwrap();
            let (clock, hand) = Clock::manual(UnixTime::since_unix_epoch(Duration::from_secs(
                FROM - 10 * STEP,
            )));
            let open =
                || UsageLog::open(NodeId::parse(server).unwrap(), here.path(), clock.clone());
            let (mut log, mut sessions) = (open(), BTreeMap::new());
            let all = KnownKinds {
                x2go: true,
                xpra: true,
            };
            while clock.now().as_secs() < FROM + 60 * 3600 {
                let now = clock.now().as_secs();
                let saved = fs::read(here.path().join("usage")).unwrap_or_default();
                change(&mut sessions, &mut random, now);
                log.record(&sessions, all, false).await;
                if random.u8(..10) == 0 {
                    if random.bool() {
                        fs::write(here.path().join("usage"), saved).unwrap();
                    }
                    log = open();
                    log.record(&sessions, all, false).await;
                }
                for session in sessions
                    .values()
                    .filter(|it| it.state == SessionState::Running)
                {
                    *running.entry((now, session.user.to_string())).or_insert(0) += 1;
                }
                hand.advance(Duration::from_secs(STEP));
                log.record(&sessions, all, false).await;
            }
            report.add(server, &log.history.read(report.time()).unwrap());
        }
        let mut expected = BTreeMap::<_, (u64, u64)>::new();
        for ((time, user), count) in running {
            if let Some((date, _)) = days.iter().find(|(_, day)| day.contains(&time)) {
                let (seconds, peak) = expected.entry(vec![date.clone(), user]).or_default();
                (*seconds, *peak) = (*seconds + count * STEP, count.max(*peak));
            }
        }
        let expected = Vec::from_iter(expected.into_iter().map(|(names, (seconds, peak))| Row {
            names,
            seconds,
            peak,
        }));
        assert_eq!(
            (report.rows(), 6),
            (expected, report.rows().len()),
            "seed {seed}"
        );
    }
}

fn change(sessions: &mut BTreeMap<SessionId, Session>, random: &mut Rng, now: u64) {
    match (random.u8(..4), random.choice(sessions.values_mut())) {
        (0, _) | (_, None) => {
            let user = Username::parse(random.choice(["ann", "bob"]).unwrap()).unwrap();
            let id = SessionId::parse(&format!("{user}-50-{now}_stDMATE_dp24")).unwrap();
            let state = SessionState::Running;
            sessions.insert(
                id.clone(),
                Session {
                    id,
                    user,
                    state,
                    last_used: now,
                    profile: None,
                    client: Client::default(),
                },
            );
        }
        (1, _) => drop(sessions.pop_first()),
        (_, Some(session)) => {
            session.state = random
                .choice([SessionState::Running, SessionState::Suspended])
                .unwrap();
        }
    }
}

#[test]
fn old_days_go_one_at_a_time() {
    let here = tempfile::tempdir().unwrap();
    let history = History::new(here.path());
    for day in 0..3 {
        let start = FROM + day * 86_400;
        let period = Period {
            session: String::new(),
            user: day.to_string(),
            profile: None,
            start,
            end: start + 1,
        };
        history.append(&period).unwrap();
    }
    for (age, n_left) in [
        (KEPT_DAYS, 3),
        (KEPT_DAYS + 1, 2),
        (KEPT_DAYS + 1, 2),
        (9999, 1),
    ] {
        history.prune(FROM + age * 86_400).unwrap();
        assert_eq!(history.read(FROM..u64::MAX).unwrap().series.len(), n_left);
    }
}

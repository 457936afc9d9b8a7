use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fastrand::Rng;
use proto::usage::{KEPT_DAYS, Key, Periods, Report, Row};
use proto::v1::{UsageGap, UsageResponse, UsageSeries};
use proto::{Client, NodeId, Session, SessionId, SessionState, Username};
use runtime::{Clock, ManualClock, UnixTime};
use tempfile::TempDir;

use super::history::Period;
use super::{History, KnownKinds, Ledger, UsageLog};

/// 2027-03-27 00:00 in Berlin, where the next day has 23 hours.
const FROM: u64 = 1_806_102_000;
const DAYS: [(&str, u64, u64); 3] = [("27", 0, 24), ("28", 24, 47), ("29", 47, 71)];
const STEP: u64 = 1200;
const ALL: KnownKinds = KnownKinds {
    x2go: true,
    xpra: true,
};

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
            let host = Server::starting_at(FROM - 10 * STEP);
            let Server { here, clock, hand } = &host;
            let (mut log, mut sessions) = (host.start_agent(), BTreeMap::new());
            while clock.now().as_secs() < FROM + 60 * 3600 {
                let now = clock.now().as_secs();
                let saved = fs::read(here.path().join("usage")).unwrap_or_default();
                change(&mut sessions, &mut random, now);
                log.record(&sessions, ALL, false).await;
                if random.u8(..10) == 0 {
                    if random.bool() {
                        fs::write(here.path().join("usage"), saved).unwrap();
                    }
                    log = host.start_agent();
                    log.record(&sessions, ALL, false).await;
                }
                for session in sessions
                    .values()
                    .filter(|it| it.state == SessionState::Running)
                {
                    *running.entry((now, session.user.to_string())).or_insert(0) += 1;
                }
                hand.advance(Duration::from_secs(STEP));
                log.record(&sessions, ALL, false).await;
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
            users: 1,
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
                    limits: proto::policy::Limits::default(),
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
            noticed: start + 1,
        };
        history.append(vec![period]).unwrap();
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

/// The state directory of an agent, and its clock.
struct Server {
    here: TempDir,
    clock: Clock,
    hand: ManualClock,
}

impl Server {
    fn starting_at(time: u64) -> Self {
        let (clock, hand) = Clock::manual(UnixTime::since_unix_epoch(Duration::from_secs(time)));
        // In memory, since each file is synced.
        let here = tempfile::tempdir_in("/dev/shm")
            .or_else(|_| tempfile::tempdir())
            .unwrap();
        Self { here, clock, hand }
    }

    fn start_agent(&self) -> UsageLog {
        UsageLog::open(
            NodeId::parse("s1").unwrap(),
            self.here.path(),
            self.clock.clone(),
        )
    }

    fn file_of_day(&self, time: u64) -> PathBuf {
        self.here
            .path()
            .join(format!("usage-history/{}", time / 86_400))
    }

    async fn run_session_for_five_seconds(&self, log: &mut UsageLog) {
        let mut sessions = BTreeMap::new();
        change(
            &mut sessions,
            &mut Rng::with_seed(0),
            self.clock.now().as_secs(),
        );
        log.record(&sessions, ALL, false).await;
        self.hand.advance(Duration::from_secs(5));
        log.record(&BTreeMap::new(), ALL, false).await;
    }
}

fn first_hour(log: &UsageLog) -> UsageResponse {
    log.history.read(FROM..FROM + 3600).unwrap()
}

fn seconds_in(answer: &UsageResponse) -> u32 {
    let periods = answer.series.iter().flat_map(UsageSeries::pairs);
    periods.map(|[start, end]| end - start).sum()
}

#[tokio::test]
async fn usage_that_cannot_be_written_is_kept_or_else_named_as_a_gap() {
    for restarts_meanwhile in [false, true] {
        let server = Server::starting_at(FROM);
        let mut log = server.start_agent();
        let file = server.file_of_day(FROM);
        std::os::unix::fs::symlink("/dev/full", &file).unwrap();
        for _ in 0..3 {
            server.run_session_for_five_seconds(&mut log).await;
        }
        fs::remove_file(file).unwrap();
        assert_eq!(seconds_in(&first_hour(&log)), 15);
        assert_eq!(first_hour(&log).gaps, []);
        if restarts_meanwhile {
            log = server.start_agent();
        }
        log.record(&BTreeMap::new(), ALL, false).await;

        let later = server.start_agent();
        let answer = first_hour(&later);
        if restarts_meanwhile {
            let until = FROM + 15;
            assert_eq!(answer.gaps, [UsageGap { from: FROM, until }]);
            assert_eq!(later.history.read(until..u64::MAX).unwrap().gaps, []);
        } else {
            assert_eq!(seconds_in(&answer), 15);
            assert_eq!(answer.gaps, []);
        }
    }
}

#[tokio::test]
async fn damaged_line_and_full_day_are_named_as_gaps() {
    for contents in ["\n{\"session\":".to_owned(), "\n".repeat(2 << 20)] {
        let server = Server::starting_at(FROM);
        let mut log = server.start_agent();
        fs::write(server.file_of_day(FROM), contents).unwrap();
        server.run_session_for_five_seconds(&mut log).await;
        let until = FROM + 3600;
        assert_eq!(
            first_hour(&server.start_agent()).gaps,
            [UsageGap { from: FROM, until }]
        );
    }
}

#[tokio::test]
async fn new_history_tells_its_beginning_and_a_restored_one_its_gap() {
    let server = Server::starting_at(FROM);
    server.hand.advance(Duration::from_secs(60));
    server
        .run_session_for_five_seconds(&mut server.start_agent())
        .await;
    let log = server.start_agent();
    assert_eq!(first_hour(&log).begin, Some(FROM + 60));
    assert_eq!(first_hour(&log).gaps, []);
    fs::write(server.file_of_day(FROM - 86_400), "").unwrap();
    assert_eq!(first_hour(&log).begin, None);
    let until = FROM + 60;
    assert_eq!(first_hour(&log).gaps, [UsageGap { from: FROM, until }]);
}

#[tokio::test]
async fn session_that_was_suspended_before_the_first_start_is_no_gap() {
    let mut sessions = BTreeMap::new();
    change(&mut sessions, &mut Rng::with_seed(0), FROM);
    for session in sessions.values_mut() {
        session.state = SessionState::Suspended;
        session.last_used += 5;
    }
    let server = Server::starting_at(FROM + 3 * 86_400);
    let mut log = server.start_agent();
    log.record(&sessions, ALL, false).await;
    assert_eq!(seconds_in(&first_hour(&log)), 5);
    assert_eq!(first_hour(&log).gaps, []);
}

#[test]
fn released_history_is_read_whole() {
    let data =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/data/released/5d7334f9/agent-state");
    let history = History::new(&data);
    history.set_running(
        Ledger::parse(&fs::read_to_string(data.join("usage")).unwrap()).running(),
        0,
    );
    let mut expected = Periods::new(1_798_848_000..1_798_934_400);
    expected.add("alice", "desk", 1_798_863_517..1_798_863_571);
    expected.add("bob", "", 1_798_863_517..1_798_863_571);
    assert_eq!(
        history.read(1_798_848_000..1_798_934_400).unwrap(),
        UsageResponse {
            complete_until: Some(0),
            ..expected.into()
        }
    );
}

#[test]
fn released_beginning_of_the_history_is_read() {
    let data =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/data/released/46f98cf0/agent-state");
    let read = History::new(&data)
        .read(1_799_020_800..1_799_107_200)
        .unwrap();
    assert_eq!(read.begin, Some(1_799_089_123));
}

#[test]
fn usage_of_the_last_release_is_read() {
    let data =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/data/released/1fef7a42/agent-state");
    let read = History::new(&data)
        .read(1_799_452_800..1_799_539_200)
        .unwrap();
    let mut expected = Periods::new(1_799_452_800..1_799_539_200);
    expected.add("u2777127323", "farm", 1_799_501_914..1_799_501_947);
    let expected = UsageResponse {
        begin: Some(1_799_501_824),
        complete_until: read.complete_until,
        ..expected.into()
    };
    assert_eq!(read, expected);
}

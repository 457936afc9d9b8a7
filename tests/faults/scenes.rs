//! Scenes of an ordinary morning, each with the outcome that the manual describes. All invariants hold in them, too.

use std::time::Duration;

use proto::Code;
use tests::faults::{
    Account, Answer, Client, Fault, Habits, History, Login, Manner, Mix, Packets, People, Profile,
    Schedule, Shape, Step, Visit, check,
};
use tests::lab::HostName;
use tokio::time::sleep;

use crate::farm::{Farm, run_with};
use crate::{SHAPE, runtime};

const S1: HostName = HostName::server(1);
const S2: HostName = HostName::server(2);

#[test]
fn two_users_with_broken_accounts_close_no_server() {
    let people = People {
        accounts: vec![Account::Crashes; 2],
        ..People::default()
    };
    let history = play(&schedule(people, &[]), async |farm| {
        for user in [0, 1].repeat(4) {
            farm.log_in_as(user, Profile::Farm).await;
        }
        pause(3).await;
        assert_eq!(
            farm.codes(),
            [Code::ProfileFails],
            "nobody else has used the profile"
        );
        for user in 2..20 {
            farm.log_in_as(user, Profile::Farm).await;
        }
        pause(20).await;
        assert_eq!(farm.codes(), []);
    });
    assert!(
        history
            .statuses
            .iter()
            .all(|status| status.not_ready.is_empty())
    );
    for server in SHAPE.servers() {
        assert!(
            n_new_on(&history.logins[8..], server) >= 4,
            "{}",
            history.text()
        );
    }
}

#[test]
fn profile_whose_program_ends_at_once_is_reported_and_closes_no_server() {
    let people = People {
        broken_profile: Some(Profile::Limited),
        ..People::default()
    };
    let history = play(&schedule(people, &[]), async |farm| {
        for user in (0..8).chain(0..8) {
            farm.log_in_as(user, Profile::Limited).await;
        }
        pause(3).await;
        assert!(farm.codes().contains(&Code::ProfileFails));
        for user in 8..26 {
            farm.log_in_as(user, Profile::Farm).await;
        }
    });
    assert!(
        history
            .statuses
            .iter()
            .all(|status| status.not_ready.is_empty())
    );
    for server in SHAPE.servers() {
        assert!(
            n_new_on(&history.logins[16..], server) >= 4,
            "{}",
            history.text()
        );
    }
}

#[test]
fn broken_server_fails_two_users_and_is_not_ready_once_they_work_elsewhere() {
    let history = play(
        &schedule(People::default(), &[(0, Fault::Crashes(S2))]),
        async |farm| {
            let mut failed = Vec::new();
            for user in 0..20 {
                if farm.log_in_as(user, Profile::Farm).await.answer == Answer::New(S2) {
                    failed.push(user);
                }
            }
            assert_eq!(failed.len(), 2);
            assert_eq!(farm.codes(), [Code::SessionsDoNotStart]);
            for user in failed {
                assert_ne!(
                    farm.log_in_as(user, Profile::Farm).await.answer,
                    Answer::New(S2)
                );
            }
            pause(20).await;
        },
    );
    assert_eq!(history.statuses.last().unwrap().not_ready, [S2]);
}

#[test]
fn two_broken_servers_leave_the_rotation_although_their_users_fail_on_both() {
    let faults = [S1, S2].map(|server| (0, Fault::Crashes(server)));
    let history = play(&schedule(People::default(), &faults), async |farm| {
        for user in 0..20 {
            for _ in 0..3 {
                if farm.log_in_as(user, Profile::Farm).await.answer
                    == Answer::New(HostName::server(3))
                {
                    break;
                }
            }
        }
    });
    for server in [S1, S2] {
        assert!(n_new_on(&history.logins, server) <= 4, "{}", history.text());
    }
}

#[test]
fn refused_proof_is_reported_and_makes_no_server_suspect() {
    let people = People {
        accounts: vec![Account::Unproven],
        ..People::default()
    };
    play(&schedule(people, &[]), async |farm| {
        assert_eq!(
            farm.log_in_as(0, Profile::Farm).await.answer,
            Answer::NoServer
        );
        pause(3).await;
        assert_eq!(farm.codes(), [Code::ProofRefused]);
        pause(60).await;
        assert_eq!(farm.codes(), []);
    });
}

#[test]
fn late_session_counts_and_doctor_reports_the_exceeded_limit() {
    let schedule = Schedule {
        first_limit: 1,
        ..schedule(People::default(), &[])
    };
    play(&schedule, async |farm| {
        let late = Visit {
            start_time: Duration::from_secs(70),
            ..visit(Profile::Limited)
        };
        let second = async {
            pause(65).await;
            farm.log_in_as(1, Profile::Limited).await
        };
        let mut habits = Habits::new(farm.schedule, 0);
        let (_, second) = tokio::join!(biased; farm.visit(&mut habits, &late), second);
        assert!(matches!(second.answer, Answer::New(_)));
        pause(3).await;
        assert_eq!(farm.codes(), [Code::LimitExceeded]);
    });
}

#[test]
fn user_waits_for_a_server_that_cannot_resolve_the_account() {
    play(
        &schedule(People::default(), &[(5, Fault::NoAccounts(S1))]),
        async |farm| {
            farm.log_in_as(0, Profile::First).await;
            pause(5).await;
            assert_eq!(
                farm.log_in_as(0, Profile::Farm).await.answer,
                Answer::TryAgain
            );
            pause(5).await;
            assert!(farm.codes().contains(&Code::UsersWait));
        },
    );
}

#[test]
fn short_network_outage_doubles_no_desktop() {
    let brokers = SHAPE.brokers();
    let others = [brokers.clone(), vec![S2]].concat();
    for cut in [
        Fault::Cut(vec![S1], brokers.clone(), Packets::OneWay),
        Fault::Cut(vec![S1], brokers, Packets::All),
        Fault::Cut(vec![S1], others.clone(), Packets::All),
        Fault::Cut(vec![S1, others[2]], others[..2].to_vec(), Packets::All),
    ] {
        let mut schedule = schedule(People::default(), &[(40, cut.clone())]);
        let end = (Duration::from_secs(95), Step::End(cut));
        schedule.steps.push(end);
        play(&schedule, async |farm| {
            farm.log_in_as(0, Profile::First).await;
            sleep(Duration::from_secs(40) - farm.now()).await;
            let mut answers = Vec::new();
            while farm.now() < Duration::from_secs(100) {
                answers.push(farm.log_in_as(0, Profile::Farm).await.answer);
                answers.dedup();
                pause(1).await;
            }
            assert!(
                matches!(answers[..], [Answer::TryAgain, Answer::Resume(S1, _)]),
                "{answers:?}"
            );
            pause(5).await;
            assert!(!farm.codes().contains(&Code::UsersWait));
        });
    }
}

#[test]
fn wait_for_a_server_that_cannot_resolve_the_account_ends_after_the_set_time() {
    let schedule = Schedule {
        other_server_after: Some(120),
        ..schedule(People::default(), &[(5, Fault::NoAccounts(S1))])
    };
    // The checker knows no end of the wait.
    runtime().block_on(run_with(&schedule, async |farm| {
        farm.log_in_as(0, Profile::First).await;
        pause(5).await;
        let begun = farm.now();
        for _ in 0..20 {
            let login = farm.log_in_as(0, Profile::Farm).await;
            if login.answer != Answer::TryAgain {
                return assert_eq!((login.ended - begun).as_secs(), 120, "{login:?}");
            }
        }
        panic!("the user waits for ever");
    }));
}

#[test]
fn distant_server_gets_new_users_and_resumes_them() {
    for millis in [280, 600] {
        let history = play(
            &schedule(People::default(), &[(0, delay(millis))]),
            async |farm| {
                for user in (0..30).chain(0..30) {
                    farm.log_in_as(user, Profile::Farm).await;
                }
                assert_eq!(farm.codes(), []);
            },
        );
        let (new, resumed) = history.logins.split_at(30);
        assert!(n_new_on(new, S1) >= 7, "{}", history.text());
        let is_resumed = |login: &Login| matches!(login.answer, Answer::Resume(..));
        assert!(resumed.iter().all(is_resumed), "{}", history.text());
    }
}

#[test]
fn server_beyond_the_bound_resumes_its_users_and_is_reported() {
    // Without a mix, sessions are suspended, so that one call resumes them.
    let schedule = Schedule {
        mix: None,
        ..schedule(People::default(), &[(5, delay(1700))])
    };
    play(&schedule, async |farm| {
        farm.log_in_as(0, Profile::First).await;
        pause(5).await;
        let login = farm.log_in_as(0, Profile::Farm).await;
        assert_eq!(login.answer, Answer::Resume(S1, None));
        assert!(
            login.ended < login.begun + Duration::from_secs(2),
            "{login:?}"
        );
        pause(30).await;
        assert_eq!(farm.codes(), [Code::ServerSlow]);
    });
}

#[test]
fn dead_server_delays_a_login_by_its_deadline_and_its_users_by_a_minute() {
    for (round_trip, deadline) in [(0, 250), (280, 670)] {
        let people = People {
            far_server: Some((S1, Duration::from_millis(round_trip))),
            ..People::default()
        };
        let cut = Fault::Cut(vec![S1], [SHAPE.brokers(), vec![S2]].concat(), Packets::All);
        play(&schedule(people, &[(40, cut)]), async |farm| {
            farm.log_in_as(0, Profile::First).await;
            sleep(Duration::from_secs(40) - farm.now()).await;
            let others = async {
                let mut slowest = Duration::ZERO;
                for user in 1..8 {
                    let login = farm.log_in_as(user, Profile::Farm).await;
                    slowest = slowest.max(login.ended - login.begun);
                }
                slowest
            };
            let own = async {
                for _ in 0..10 {
                    let login = farm.log_in_as(0, Profile::Farm).await;
                    if login.answer != Answer::TryAgain {
                        return login;
                    }
                }
                panic!("the user waits for ever");
            };
            let (own, slowest) = tokio::join!(biased; own, others);
            // The network sometimes takes 60 ms for a message.
            assert!(
                slowest < Duration::from_millis(deadline + 130),
                "{slowest:?}"
            );
            assert!(matches!(own.answer, Answer::New(_)), "{own:?}");
            // Gossip and the stream's pings take up to ten seconds.
            assert!((100..112).contains(&own.ended.as_secs()), "{own:?}");
            pause(5).await;
            assert!(!farm.codes().contains(&Code::UsersWait));
        });
    }
}

impl Farm<'_> {
    /// Logs in at the first broker, and uses the answer.
    async fn log_in_as(&self, user: u16, profile: Profile) -> Login {
        self.visit(&mut Habits::new(self.schedule, user), &visit(profile))
            .await[0]
            .unwrap()
    }

    /// Returns the kinds of problems that the first broker has last shown.
    fn codes(&self) -> Vec<Code> {
        let history = self.history.borrow();
        let status = history
            .statuses
            .iter()
            .rfind(|status| status.broker == HostName::broker(1));
        let mut codes = Vec::from_iter(
            status
                .unwrap()
                .problems
                .iter()
                .map(|problem| problem.code.clone()),
        );
        codes.sort();
        codes.dedup();
        codes
    }
}

fn visit(profile: Profile) -> Visit {
    Visit {
        profile,
        client: Client::X2Go,
        requests: vec![SHAPE.brokers()],
        manner: Manner::Straight,
        start_time: Duration::from_secs(1),
    }
}

/// Returns a farm without tight limits. Each fault begins after so many seconds, and never ends.
fn schedule(people: People, faults: &[(u64, Fault)]) -> Schedule {
    let begin = |(seconds, fault): &(u64, Fault)| {
        (Duration::from_secs(*seconds), Step::Begin(fault.clone()))
    };
    Schedule {
        max_of_user: None,
        max_of_server: 100,
        first_limit: 100,
        people: Some(people),
        mix: Some(Mix {
            legacy_servers: Vec::new(),
            without_browsers: None,
            failing_check: None,
            offers_all: false,
        }),
        steps: faults.iter().map(begin).collect(),
        ..Schedule::new(0, Shape { users: 30, ..SHAPE })
    }
}

fn delay(millis: u64) -> Fault {
    Fault::Delay(S1, Duration::from_millis(millis))
}

fn play(schedule: &Schedule, script: impl AsyncFnOnce(&Farm<'_>)) -> History {
    let history = runtime().block_on(run_with(schedule, script));
    let violation = check(schedule, &history).err().unwrap_or_default();
    assert!(violation.is_empty(), "{violation}");
    history
}

async fn pause(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}

fn n_new_on(logins: &[Login], server: HostName) -> usize {
    logins
        .iter()
        .filter(|login| login.answer == Answer::New(server))
        .count()
}

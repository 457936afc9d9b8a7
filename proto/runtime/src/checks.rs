//! Runs the checks of a program again and again, and reports what they find.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use proto::{Code, Problem};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use crate::Board;

/// The checks of a program. All times are in rounds of gossip, which take a second, and less in tests.
#[derive(Debug, Default)]
pub struct Checks(Vec<Check>);

/// When a check runs, and how soon it reports a problem. In rounds.
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    /// How long a problem must last before it is reported.
    report_after: u32,
    /// The time between two runs that find nothing.
    usual_pause: u32,
    /// The longest time between two runs that find a problem.
    problem_pause: u32,
}

impl Schedule {
    pub const NORMAL: Self = Self {
        report_after: REPORT_AFTER,
        usual_pause: PAUSE,
        problem_pause: PAUSE,
    };

    /// For a check that needs more than a second of CPU time. It runs hourly while it finds nothing.
    pub const EXPENSIVE: Self = Self {
        usual_pause: LONG_PAUSE,
        ..Self::NORMAL
    };

    /// For a check that looks only at the memory of this program. It runs often while it finds a problem, so
    /// operators see the problem end within seconds.
    pub const CHEAP: Self = Self {
        problem_pause: FIRST_PAUSE,
        ..Self::NORMAL
    };

    /// For a check that takes microseconds, and finds mistakes that do not end by themselves. It runs often, and
    /// reports them at once.
    pub const INSTANT: Self = Self {
        report_after: 0,
        usual_pause: FIRST_PAUSE,
        problem_pause: FIRST_PAUSE,
    };

    /// Like [`Self::INSTANT`], for a problem that an operator may look for as soon as a user has met it.
    pub const EACH_ROUND: Self = Self {
        report_after: 0,
        usual_pause: 1,
        problem_pause: 1,
    };

    /// For a check of something that keeps users from logging in. It runs often, and reports what two runs in a
    /// row find.
    pub const URGENT: Self = Self {
        report_after: 1,
        usual_pause: SHORT_PAUSE,
        problem_pause: SHORT_PAUSE,
    };

    /// For problems that may normally last for this number of rounds.
    #[must_use]
    pub const fn report_after(self, rounds: u32) -> Self {
        Self {
            report_after: rounds,
            ..self
        }
    }
}

struct Check {
    name: String,
    schedule: Schedule,
    run: Arc<dyn Fn() -> Vec<Problem> + Send + Sync>,
    /// What the last run has found, and since when each run has found it.
    found: Vec<(Problem, Instant)>,
    /// The time until the next run, in rounds.
    pause: u32,
    due: Instant,
}

impl Checks {
    /// Adds a check, which returns all current problems of one kind. It is due now. It may block: it runs on a
    /// thread of its own. `name` is unique among all that the program reports to its [`Board`].
    pub fn add(
        &mut self,
        name: impl Into<String>,
        schedule: Schedule,
        run: impl Fn() -> Vec<Problem> + Send + Sync + 'static,
    ) {
        self.0.push(Check {
            name: name.into(),
            schedule,
            run: Arc::new(run),
            found: Vec::new(),
            pause: PAUSE,
            due: Instant::now(),
        });
    }

    /// Runs the checks until `stop`, one at a time.
    pub async fn run(mut self, board: Board, round: Duration, stop: CancellationToken) {
        let repeating = async {
            loop {
                let Some(next) = self.0.iter_mut().min_by_key(|check| check.due) else {
                    return stop.cancelled().await;
                };
                sleep_until(next.due).await;
                next.repeat(&board, round).await;
            }
        };
        let _stopped = stop.run_until_cancelled(repeating).await;
    }
}

impl Check {
    /// Reports the problems that all runs have found for long enough.
    async fn repeat(&mut self, board: &Board, round: Duration) {
        let run = Arc::clone(&self.run);
        let mut running = spawn_blocking(move || run());
        let ended = match timeout(TIMEOUT, &mut running).await {
            Ok(ended) => ended,
            Err(_elapsed) => {
                let text = format!("the check \"{}\" does not end", self.name);
                let hangs = Problem::new(Code::CheckHangs, text);
                // Under another name, since the problems that the check has found before remain.
                let hanging = format!("{} hangs", self.name);
                board.report(&hanging, vec![hangs]);
                // The other checks use the same disks and name service, so they would hang, too.
                let ended = running.await;
                board.report(&hanging, Vec::new());
                ended
            }
        };
        let found = ended.unwrap_or_else(|panic| {
            let text = format!("the check \"{}\" has failed: {panic}", self.name);
            vec![Problem::new(Code::CheckFailed, text)]
        });
        let now = Instant::now();
        let before = std::mem::take(&mut self.found);
        let mut lasting = Vec::new();
        let mut has_new = false;
        for problem in found {
            let known = before.iter().find(|(known, _)| known.is_same(&problem));
            if known.is_none() {
                has_new = true;
            }
            let since = known.map_or(now, |(_, since)| *since);
            if now - since >= round * self.schedule.report_after {
                lasting.push(problem.clone());
            }
            self.found.push((problem, since));
        }
        board.report(&self.name, lasting);
        self.pause = if has_new {
            FIRST_PAUSE.min(self.schedule.problem_pause)
        } else if self.found.is_empty() {
            self.schedule.usual_pause
        } else {
            self.schedule.problem_pause.min(self.pause * 2)
        };
        // Hosts that lost the same broker, or started together, must not call others at the same moment.
        let jitter = 0.9 + fastrand::f64() / 5.0;
        self.due = now + (round * self.pause).mul_f64(jitter);
    }
}

impl fmt::Debug for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Check")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// The time between two runs: operators learn of a problem soon, and the checks need no noticeable CPU time.
const PAUSE: u32 = 60;
/// The time between two runs of an urgent check.
const SHORT_PAUSE: u32 = 10;
/// The time between two runs of an expensive check that finds nothing.
const LONG_PAUSE: u32 = 3600;
/// The time until the second run after a new problem. It doubles with each further run.
const FIRST_PAUSE: u32 = 5;
/// How long most problems last before they are reported. A service that is restarted or updated needs less.
const REPORT_AFTER: u32 = 30;
/// Longer than any check takes on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Duration;

    use proto::{Code, Problem};
    use tokio::sync::watch;
    use tokio::time::{Instant, advance, sleep_until};
    use tokio_util::sync::CancellationToken;

    use super::{Checks, PAUSE, REPORT_AFTER, Schedule, TIMEOUT};
    use crate::{Board, Clock};

    /// Runs a check of a service that is down during this time, in seconds, and one that panics. `schedule` is
    /// for the first one. Calls `watch` meanwhile.
    async fn run(
        schedule: Schedule,
        down: std::ops::Range<u64>,
        watch: impl AsyncFnOnce(Instant, Problems),
    ) {
        let begun = Instant::now();
        let mut checks = Checks::default();
        let check = move || {
            if down.contains(&begun.elapsed().as_secs()) {
                vec![Problem::new(Code::ServiceDown, "it does not run")]
            } else {
                Vec::new()
            }
        };
        checks.add("service", schedule, check);
        checks.add("faulty", Schedule::NORMAL, || panic!("for this test"));
        let board = Board::new("s1", Clock::system());
        let stop = CancellationToken::new();
        let running = checks.run(board.clone(), Duration::from_secs(1), stop.clone());
        let watching = async {
            watch(begun, board.watch()).await;
            stop.cancel();
        };
        tokio::join!(running, watching);
    }

    type Problems = watch::Receiver<Arc<[Problem]>>;

    fn is_reported(problems: &[Problem]) -> bool {
        problems
            .iter()
            .any(|problem| problem.code == Code::ServiceDown)
    }

    #[tokio::test(start_paused = true)]
    async fn lasting_problem_is_reported_until_it_ends() {
        run(
            Schedule::NORMAL,
            0..300,
            async |begun: Instant, mut problems: Problems| {
                problems.wait_for(|all| is_reported(all)).await.unwrap();
                let seconds = begun.elapsed().as_secs();
                let expected = u64::from(REPORT_AFTER)..=u64::from(REPORT_AFTER + PAUSE);
                assert!(expected.contains(&seconds), "reported after {seconds} s");
                problems.wait_for(|all| !is_reported(all)).await.unwrap();
                let seconds = begun.elapsed().as_secs();
                assert!((300..=370).contains(&seconds), "solved after {seconds} s");
                assert_eq!(problems.borrow()[0].code, Code::CheckFailed);
            },
        )
        .await;
    }

    #[tokio::test(start_paused = true)]
    async fn cheap_check_notices_the_end_of_a_problem_within_seconds() {
        // With doubling pauses, the runs would be at about 35 and 75 s.
        run(
            Schedule::CHEAP,
            0..45,
            async |begun: Instant, mut problems: Problems| {
                problems.wait_for(|all| is_reported(all)).await.unwrap();
                problems.wait_for(|all| !is_reported(all)).await.unwrap();
                let seconds = begun.elapsed().as_secs();
                assert!((45..=51).contains(&seconds), "solved after {seconds} s");
            },
        )
        .await;
    }

    #[tokio::test(start_paused = true)]
    async fn restart_of_a_service_is_not_reported() {
        run(
            Schedule::NORMAL,
            0..20,
            async |begun: Instant, mut problems: Problems| {
                let end = begun + Duration::from_secs(u64::from(3 * PAUSE));
                let reported = problems.wait_for(|all| is_reported(all));
                tokio::select! {
                    _reported = reported => panic!("reported after {:?}", begun.elapsed()),
                    () = sleep_until(end) => {}
                }
            },
        )
        .await;
    }

    #[tokio::test(start_paused = true)]
    async fn problem_remains_while_its_check_hangs() {
        let hangs = Arc::new(AtomicBool::new(false));
        let is_hanging = Arc::clone(&hangs);
        let mut checks = Checks::default();
        checks.add("service", Schedule::NORMAL, move || {
            while is_hanging.load(Ordering::SeqCst) {
                std::thread::sleep(Duration::from_millis(1));
            }
            vec![Problem::new(Code::ServiceDown, "it does not run")]
        });
        let board = Board::new("s1", Clock::system());
        let stop = CancellationToken::new();
        let running = checks.run(board.clone(), Duration::from_secs(1), stop.clone());
        let watching = async {
            let mut problems = board.watch();
            problems.wait_for(|all| is_reported(all)).await.unwrap();
            hangs.store(true, Ordering::SeqCst);
            while problems.borrow().len() == 1 {
                // The time does not advance by itself while a thread is busy.
                advance(TIMEOUT).await;
            }
            assert!(is_reported(&problems.borrow()));
            hangs.store(false, Ordering::SeqCst);
            problems.wait_for(|all| all.len() == 1).await.unwrap();
            stop.cancel();
        };
        tokio::join!(running, watching);
    }
}

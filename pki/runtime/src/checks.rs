//! Runs the checks of a program again and again, and reports what they find.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use proto::Problem;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use crate::Board;

/// The checks of a program. All times are in rounds of gossip, which take a second, and less in tests.
#[derive(Debug, Default)]
pub struct Checks(Vec<Check>);

struct Check {
    name: String,
    /// How long a problem lasts before it is reported, in rounds.
    patience: u32,
    run: Arc<dyn Fn() -> Vec<Problem> + Send + Sync>,
    /// What the last run has found, and since when each run has found it.
    found: Vec<(Problem, Instant)>,
    /// The time between two runs that find nothing, in rounds.
    usual_pause: u32,
    /// The longest time between two runs that find a problem, in rounds.
    problem_pause: u32,
    /// The time until the next run, in rounds.
    pause: u32,
    due: Instant,
}

impl Checks {
    /// Adds a check, which returns all current problems of one kind. It may block: it runs on a thread of its
    /// own. `name` is unique among all that the program reports to its [`Board`].
    pub fn add(
        &mut self,
        name: impl Into<String>,
        run: impl Fn() -> Vec<Problem> + Send + Sync + 'static,
    ) {
        self.0.push(Check::new(name, run));
    }

    /// Like [`Self::add`], for problems that may normally last for some time: `patience` is the number of rounds
    /// until they are reported.
    pub fn add_patient(
        &mut self,
        name: impl Into<String>,
        patience: u32,
        run: impl Fn() -> Vec<Problem> + Send + Sync + 'static,
    ) {
        self.0.push(Check {
            patience,
            ..Check::new(name, run)
        });
    }

    /// Like [`Self::add`], for a check that needs more than a second of CPU time. So it runs hourly while it finds
    /// nothing.
    pub fn add_expensive(
        &mut self,
        name: impl Into<String>,
        run: impl Fn() -> Vec<Problem> + Send + Sync + 'static,
    ) {
        self.0.push(Check {
            usual_pause: LONG_PAUSE,
            ..Check::new(name, run)
        });
    }

    /// Like [`Self::add`], for a check that looks only at the memory of this program. So it runs often while it
    /// finds a problem, and operators see the end of it within seconds.
    pub fn add_cheap(
        &mut self,
        name: impl Into<String>,
        run: impl Fn() -> Vec<Problem> + Send + Sync + 'static,
    ) {
        self.0.push(Check {
            problem_pause: FIRST_PAUSE,
            ..Check::new(name, run)
        });
    }

    /// Like [`Self::add`], for a check that takes microseconds, and finds mistakes that do not end by themselves. So it
    /// runs often, and they are reported at once.
    pub fn add_instant(
        &mut self,
        name: impl Into<String>,
        run: impl Fn() -> Vec<Problem> + Send + Sync + 'static,
    ) {
        self.0.push(Check {
            patience: 0,
            usual_pause: FIRST_PAUSE,
            problem_pause: FIRST_PAUSE,
            ..Check::new(name, run)
        });
    }

    /// Like [`Self::add`], for a check of something that keeps users from logging in. So it runs often, and reports
    /// what two runs in a row find.
    pub fn add_urgent(
        &mut self,
        name: impl Into<String>,
        run: impl Fn() -> Vec<Problem> + Send + Sync + 'static,
    ) {
        self.0.push(Check {
            patience: 1,
            usual_pause: SHORT_PAUSE,
            problem_pause: SHORT_PAUSE,
            ..Check::new(name, run)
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
    /// Creates a check with the usual times, which is due now.
    fn new(
        name: impl Into<String>,
        run: impl Fn() -> Vec<Problem> + Send + Sync + 'static,
    ) -> Self {
        Self {
            name: name.into(),
            patience: PATIENCE,
            run: Arc::new(run),
            found: Vec::new(),
            usual_pause: PAUSE,
            problem_pause: PAUSE,
            pause: PAUSE,
            due: Instant::now(),
        }
    }

    /// Reports the problems that all runs have found for long enough.
    async fn repeat(&mut self, board: &Board, round: Duration) {
        let run = Arc::clone(&self.run);
        let mut running = spawn_blocking(move || run());
        let ended = match timeout(LIMIT, &mut running).await {
            Ok(ended) => ended,
            Err(_elapsed) => {
                let text = format!("the check \"{}\" does not end", self.name);
                let hangs = Problem::warning("check-hangs", text).with_usual_remedy();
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
            vec![Problem::warning("check-failed", text)]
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
            if now - since >= round * self.patience {
                lasting.push(problem.clone());
            }
            self.found.push((problem, since));
        }
        board.report(&self.name, lasting);
        self.pause = if has_new {
            FIRST_PAUSE
        } else if self.found.is_empty() {
            self.usual_pause
        } else {
            self.problem_pause.min(self.pause * 2)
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
const PATIENCE: u32 = 30;
/// Longer than any check takes on a busy machine.
const LIMIT: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Duration;

    use proto::Problem;
    use tokio::sync::watch;
    use tokio::time::{Instant, advance, sleep_until};
    use tokio_util::sync::CancellationToken;

    use super::{Checks, LIMIT, PATIENCE, PAUSE};
    use crate::{Board, Clock};

    /// Runs a check of a service that is down during this time, in seconds, and one that panics. `add` adds the
    /// first one. Calls `watch` meanwhile.
    async fn run(
        add: fn(&mut Checks, &'static str, Run),
        down: std::ops::Range<u64>,
        watch: impl AsyncFnOnce(Instant, Problems),
    ) {
        let begun = Instant::now();
        let mut checks = Checks::default();
        let check = move || {
            if down.contains(&begun.elapsed().as_secs()) {
                vec![Problem::error("down", "it does not run")]
            } else {
                Vec::new()
            }
        };
        add(&mut checks, "service", Box::new(check));
        checks.add("faulty", || panic!("for this test"));
        let board = Board::new("s1", Clock::system());
        let stop = CancellationToken::new();
        let running = checks.run(board.clone(), Duration::from_secs(1), stop.clone());
        let watching = async {
            watch(begun, board.watch()).await;
            stop.cancel();
        };
        tokio::join!(running, watching);
    }

    type Run = Box<dyn Fn() -> Vec<Problem> + Send + Sync>;
    type Problems = watch::Receiver<Arc<[Problem]>>;

    fn is_reported(problems: &[Problem]) -> bool {
        problems.iter().any(|problem| problem.code == "down")
    }

    #[tokio::test(start_paused = true)]
    async fn lasting_problem_is_reported_until_it_ends() {
        run(
            Checks::add,
            0..300,
            async |begun: Instant, mut problems: Problems| {
                problems.wait_for(|all| is_reported(all)).await.unwrap();
                let seconds = begun.elapsed().as_secs();
                let expected = u64::from(PATIENCE)..=u64::from(PATIENCE + PAUSE);
                assert!(expected.contains(&seconds), "reported after {seconds} s");
                problems.wait_for(|all| !is_reported(all)).await.unwrap();
                let seconds = begun.elapsed().as_secs();
                assert!((300..=370).contains(&seconds), "solved after {seconds} s");
                assert_eq!(problems.borrow()[0].code, "check-failed");
            },
        )
        .await;
    }

    #[tokio::test(start_paused = true)]
    async fn cheap_check_notices_the_end_of_a_problem_within_seconds() {
        // With doubling pauses, the runs would be at about 35 and 75 s.
        run(
            Checks::add_cheap,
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
            Checks::add,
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
        checks.add("service", move || {
            while is_hanging.load(Ordering::SeqCst) {
                std::thread::sleep(Duration::from_millis(1));
            }
            vec![Problem::error("down", "it does not run")]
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
                advance(LIMIT).await;
            }
            assert!(is_reported(&problems.borrow()));
            hangs.store(false, Ordering::SeqCst);
            problems.wait_for(|all| all.len() == 1).await.unwrap();
            stop.cancel();
        };
        tokio::join!(running, watching);
    }
}

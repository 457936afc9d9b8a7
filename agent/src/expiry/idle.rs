//! Suspends running sessions that get no input and transfer no files, after a warning.
//!
//! A display is asked only when its session could be due, and during a warning. Only its answer leads to a warning or a
//! suspension.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use proto::notice::{Cause, Kind, Notice};
use proto::{Session, SessionId, SessionState};
use runtime::{Clock, DAY, LogLimit};
use tokio::time::{Instant, sleep};

use crate::inventory::Inventory;
use crate::operations::Operations;
use crate::shim_client::{Act, ShimClient};

#[derive(Debug)]
pub(crate) struct IdleSessions {
    pub(crate) inventory: Inventory,
    pub(crate) operations: Operations,
    pub(crate) shim: ShimClient,
    pub(crate) clock: Clock,
}

/// The next check of a session.
struct Timer {
    due: Instant,
    warning: Option<Warning>,
}

#[derive(Clone)]
struct Warning {
    notice: Notice,
    deadline: Instant,
}

#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Wait(Duration),
    /// Of a suspension after this time.
    Warn(Duration),
    /// For this remaining time.
    KeepWarning(Duration),
    Suspend,
}

impl IdleSessions {
    /// Never returns.
    pub(crate) async fn run(self) {
        // Each with the limit for which it was set.
        let mut timers = BTreeMap::<SessionId, (Duration, Timer)>::new();
        let limit_of = |session: &Session| {
            let is_running = session.state == SessionState::Running;
            session.limits.idle().filter(|_| is_running)
        };
        // Each display that hangs takes seconds, and one user can have many.
        let mut paused_users = BTreeMap::new();
        loop {
            sleep(PAUSE).await;
            let snapshot = self.inventory.snapshot();
            paused_users.retain(|_, until| Instant::now() < *until);
            let n_timers = timers.len();
            timers.retain(|id, (limit, _)| {
                snapshot.sessions.get(id).and_then(limit_of) == Some(*limit)
            });
            if timers.len() < n_timers {
                self.warn(&timers);
            }
            for session in snapshot.sessions.values() {
                let Some(limit) = limit_of(session) else {
                    continue;
                };
                // A display that has just started may not answer yet.
                let first = || (limit, Timer::after(FIRST_CHECK.min(limit / 2)));
                let (_, timer) = timers.entry(session.id.clone()).or_insert_with(first);
                if Instant::now() < timer.due || paused_users.contains_key(&session.user) {
                    continue;
                }
                *timer = self
                    .check(session, limit, timer.warning.clone())
                    .await
                    .unwrap_or_else(|error| {
                        report(session, &error);
                        paused_users.insert(session.user.clone(), Instant::now() + RETRY);
                        // On a busy server, one of the many checks during a warning can fail.
                        Timer {
                            warning: timer
                                .warning
                                .take_if(|warning| !warning.time_left().is_zero()),
                            ..Timer::after(2 * RETRY)
                        }
                    });
                self.warn(&timers);
            }
        }
    }

    fn warn(&self, timers: &BTreeMap<SessionId, (Duration, Timer)>) {
        let warnings = timers
            .values()
            .filter_map(|(_, timer)| timer.warning.as_ref());
        let notices = warnings.map(|warning| warning.notice.clone()).collect();
        self.inventory
            .set_warnings(&[Cause::Idle], notices, Duration::ZERO);
    }

    async fn check(
        &self,
        session: &Session,
        limit: Duration,
        warning: Option<Warning>,
    ) -> Result<Timer> {
        let Session { id, user, .. } = session;
        let display = session.display().context("its display is unknown")?;
        let idle = self.shim.idle_time(user, display).await?;
        let warning_left = warning.as_ref().map(Warning::time_left);
        Ok(match decide(idle, limit, warning_left) {
            Decision::Wait(time) => Timer::after(time),
            Decision::Warn(time) => {
                let date = (self.clock.since_epoch() + time).as_secs();
                let warning = Warning {
                    notice: Notice::new(session, Kind::WillSuspend, Cause::Idle, date),
                    deadline: Instant::now() + time,
                };
                Timer::during(Some(warning), time)
            }
            Decision::KeepWarning(time) => Timer::during(warning, time),
            Decision::Suspend => {
                self.operations
                    .perform(Act::Suspend, user, id, Cause::Idle.into())
                    .await?;
                tracing::info!(%user, session = %id, ?idle, "a session was suspended because it was idle");
                Timer::after(RETRY)
            }
        })
    }
}

impl Timer {
    fn after(time: Duration) -> Self {
        Self {
            due: Instant::now() + time,
            warning: None,
        }
    }

    fn during(warning: Option<Warning>, time_left: Duration) -> Self {
        Self {
            warning,
            ..Self::after(time_left.min(WARNING_PAUSE))
        }
    }
}

impl Warning {
    fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

/// `warning_left` is the time until the suspension that the user was warned of.
fn decide(idle: Duration, limit: Duration, warning_left: Option<Duration>) -> Decision {
    let notice = NOTICE.min(limit / 3);
    let left = limit.saturating_sub(idle);
    match warning_left {
        _ if left > notice => Decision::Wait(left.saturating_sub(notice)),
        Some(Duration::ZERO) if left.is_zero() => Decision::Suspend,
        Some(Duration::ZERO) | None => Decision::Warn(notice),
        Some(time) => Decision::KeepWarning(time),
    }
}

fn report(session: &Session, error: &anyhow::Error) {
    static LINES: LogLimit<SessionId> = LogLimit::new(DAY);
    if LINES.record(session.id.clone()).is_some() {
        let error = format!("{error:#}");
        tracing::warn!(user = %session.user, session = %session.id, error, "the idle limit can't be applied");
    }
}

const NOTICE: Duration = Duration::from_secs(5 * 60);
/// How soon a warning is withdrawn after input.
const WARNING_PAUSE: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_secs(60);
const FIRST_CHECK: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use runtime::Clock;

    use super::{
        Cause, Decision, IdleSessions, Instant, Kind, Notice, Operations, Warning, decide,
    };
    use crate::testing::Server;

    #[test]
    fn each_suspension_follows_a_full_warning() {
        let minutes = |count: u64| Duration::from_secs(60 * count);
        for (idle, limit, warning_left, expected) in [
            (10, 60, None, Decision::Wait(minutes(45))),
            (55, 60, None, Decision::Warn(minutes(5))),
            (900, 60, None, Decision::Warn(minutes(5))),
            (2, 3, None, Decision::Warn(minutes(1))),
            (4, 60, Some(0), Decision::Wait(minutes(51))),
            (0, 60, Some(4), Decision::Wait(minutes(55))),
            (900, 60, Some(4), Decision::KeepWarning(minutes(4))),
            (60, 60, Some(0), Decision::Suspend),
        ] {
            assert_eq!(
                decide(minutes(idle), minutes(limit), warning_left.map(minutes)),
                expected
            );
        }
    }

    #[tokio::test]
    async fn session_without_an_answer_is_not_suspended() {
        for answer in ["echo OK", "echo OK; echo 999999; exit 1", "true"] {
            let script = format!("echo \"$1 $2\" >>\"${{0%/*}}/ran\"\n{answer}\n");
            let server = Server::start(Clock::system(), &script).await;
            let id = server.session("alice", "R");
            server.inventory.refresh().await;
            let idle = IdleSessions {
                inventory: server.inventory.clone(),
                operations: Operations::new(server.inventory.clone(), server.shim.clone()),
                shim: server.shim.clone(),
                clock: Clock::system(),
            };
            let session = &server.inventory.snapshot().sessions[&id];
            let expired = Warning {
                notice: Notice::new(session, Kind::WillSuspend, Cause::Idle, 0),
                deadline: Instant::now(),
            };
            assert!(
                idle.check(session, Duration::from_secs(1), Some(expired))
                    .await
                    .is_err()
            );
            assert_eq!(server.ran(), ["alice idletime"]);
        }
    }
}

//! The connection to one legacy agent (x2gobroker 0.0.4.3), and what is known about the agent.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use proto::{NodeId, Username};
use runtime::LogLimit;
use tokio::process::Child;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::deadlines::LIST_TIMEOUT;
use super::figures::Figures;

/// The connection to one legacy agent.
#[derive(Debug)]
pub(super) struct AgentConnection {
    /// Held while connecting. Other calls wait for the connection and share it.
    pub(super) connecting: Semaphore,
    /// Path of the SSH control socket.
    socket: PathBuf,
    /// Limits repeated messages. Each agent has its own limit, so that it can't suppress those of others.
    pub(super) messages: LogLimit<String>,
    state: Mutex<State>,
}

/// The ssh process, and what is known about the agent.
#[derive(Debug, Default)]
pub(super) struct State {
    /// The ssh process that holds the connection. It is killed when it is dropped.
    pub(super) master: Option<Child>,
    /// The position of the route that has worked last, or else of the next one to try.
    pub(super) route: usize,
    /// Whether logins skip the agent, because it can't be reached or does not answer.
    pub(super) is_silent: bool,
    /// None if the agent must be polled at once.
    pub(super) polled_at: Option<Instant>,
    /// A user with an account on the server. The agent counts sessions only for such a user.
    pub(super) known_user: Option<Username>,
    pub(super) figures: Figures,
    /// The hosts to which users were sent, and when.
    placed: VecDeque<(NodeId, Instant)>,
}

impl AgentConnection {
    pub(super) fn new(socket: PathBuf) -> Self {
        Self {
            connecting: Semaphore::new(1),
            socket,
            messages: LogLimit::new(LOG_PERIOD),
            state: Mutex::default(),
        }
    }

    /// Callers must not block or await while they hold the guard.
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn socket(&self) -> &Path {
        &self.socket
    }

    /// Whether the SSH connection is open.
    pub(super) fn is_connected(&self) -> bool {
        let runs = |master: &mut Child| matches!(master.try_wait(), Ok(None));
        self.state().master.as_mut().is_some_and(runs) && self.socket.exists()
    }

    /// Whether the agent has to be polled now. If so, the poll counts as started.
    pub(super) fn start_poll(&self, now: Instant) -> bool {
        let mut state = self.state();
        let interval = if state.is_silent {
            // Again at once: a poll without an answer takes this long.
            LIST_TIMEOUT
        } else {
            POLL_INTERVAL
        };
        let is_due = state.polled_at.is_none_or(|at| now >= at + interval);
        if is_due {
            state.polled_at = Some(now);
        }
        is_due
    }
}

impl State {
    /// Records that a user was placed on a host of this agent.
    pub(super) fn record_placement(&mut self, node: &NodeId, now: Instant) {
        if self.placed.len() >= MAX_PLACED {
            self.placed.pop_front();
        }
        self.placed.push_back((node.clone(), now));
    }

    /// Returns the number of recent placements on the host.
    pub(super) fn in_flight(&self, node: &NodeId, now: Instant) -> u32 {
        let recent = |at: Instant| now.saturating_duration_since(at) < IN_FLIGHT;
        let n = self
            .placed
            .iter()
            .filter(|(to, at)| to == node && recent(*at))
            .count();
        u32::try_from(n).unwrap_or(u32::MAX)
    }
}

/// Each poll starts Perl twice on the server: about 0.3 s of CPU time, or 1 to 2 % of one core.
const POLL_INTERVAL: Duration = Duration::from_secs(20);

/// Polls repeat the same errors until an operator corrects them.
const LOG_PERIOD: Duration = Duration::from_secs(600);

/// After this time, the session has started and affects the load.
const IN_FLIGHT: Duration = Duration::from_secs(30);

/// More logins than one server accepts in that time.
const MAX_PLACED: usize = 256;

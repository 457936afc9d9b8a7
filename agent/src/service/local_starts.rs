//! The socket at which x2gostartagent waits for its turn in the [`Queue`], if another client than a browser has run it.
//!
//! A connection is a ticket. The agent writes a line when it has its turn, and the caller closes it after the start.
//! The agent closes a connection as soon as its caller has closed its side, which callers also use as a ping.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use proto::Username;
use runtime::socket::LocalSocket;
use runtime::{LogLimit, locked};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::net::unix::WriteHalf;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::turn::sample_starts;
use crate::host::{self, local_socket};
use crate::inventory::Inventory;
use crate::queue::{Needs, Priority, Queue, QueueFull, SAMPLE_PERIOD};

#[derive(Clone, Debug)]
pub(crate) struct LocalStarts {
    queue: Arc<Mutex<Queue>>,
    inventory: Inventory,
    budgets: Arc<Mutex<Budgets>>,
}

/// For each user with a recent turn, the time at which the budget is full again.
#[derive(Debug, Default)]
struct Budgets(HashMap<Username, Instant>);

/// Leaves the queue when it is dropped.
struct Ticket<'a> {
    queue: &'a Mutex<Queue>,
    user: Username,
    uid: u32,
    number: u64,
}

impl LocalStarts {
    pub(crate) fn new(queue: Arc<Mutex<Queue>>, inventory: Inventory) -> Self {
        Self {
            queue,
            inventory,
            budgets: Arc::default(),
        }
    }

    /// Answers until `stop`.
    pub(crate) async fn run(self, socket: LocalSocket, stop: CancellationToken) {
        let answer = |stream, uid| self.clone().answer(stream, uid);
        local_socket::serve(socket, LIMITS, answer, stop).await;
    }

    async fn answer(self, mut stream: UnixStream, uid: u32) -> io::Result<()> {
        let (mut reader, writer) = stream.split();
        tokio::select! {
            biased;
            _closed = reader.read_u8() => Ok(()),
            result = self.serve_start(writer, uid) => result,
        }
    }

    async fn serve_start(&self, mut caller: WriteHalf<'_>, uid: u32) -> io::Result<()> {
        static WARNINGS: LogLimit<()> = LogLimit::new(Duration::from_secs(60));
        let Ok(Some(user)) = timeout(host::LOOK_UP_TIMEOUT, host::name_of(uid)).await else {
            return Ok(());
        };
        let ticket = Ticket {
            queue: &self.queue,
            user,
            uid,
            number: fastrand::u64(..),
        };
        let waited = timeout(WAIT_TIMEOUT, self.wait_for_turn(&ticket)).await;
        let Ok(Ok(priority)) = waited else {
            if WARNINGS.record(()).is_some() {
                tracing::warn!(user = %ticket.user, "too many starts are waiting, so this session starts out of turn");
            }
            return caller.write_all(b"\n").await;
        };
        caller.write_all(b"\n").await?;
        let _too_slow = timeout(TURN_TIMEOUT, self.hold_turn(&ticket, priority)).await;
        Ok(())
    }

    /// Returns the priority with which the ticket has got its turn.
    async fn wait_for_turn(&self, ticket: &Ticket<'_>) -> Result<Priority, QueueFull> {
        loop {
            let priority = locked(&self.budgets).priority_of(&ticket.user);
            let pause = match ticket.call(Needs::of_script(priority))? {
                0 => return Ok(priority),
                1..=N_NEXT => SHORT_PAUSE,
                _ => LONG_PAUSE,
            };
            let begun = Instant::now();
            sleep(pause).await;
            sample_starts(&self.queue).await;
            // Otherwise, users could keep a reservation for ever by waiting for themselves.
            if priority == Priority::Normal {
                self.inventory
                    .postpone_reservation(&ticket.user, begun.elapsed());
            }
        }
    }

    /// Renews the ticket, and charges the time for which it takes up a place. Returns if the ticket has expired.
    async fn hold_turn(&self, ticket: &Ticket<'_>, priority: Priority) {
        let mut charged = Duration::ZERO;
        while ticket.call(Needs::of_script(priority)) == Ok(0) {
            // In advance, since the caller can close the connection at any time.
            let due = ticket.busy_time_at(Instant::now() + SAMPLE_PERIOD);
            locked(&self.budgets).charge(&ticket.user, due.saturating_sub(charged));
            charged = charged.max(due);
            sleep(SAMPLE_PERIOD).await;
            sample_starts(&self.queue).await;
        }
    }
}

impl Budgets {
    fn charge(&mut self, user: &Username, turn: Duration) {
        let now = Instant::now();
        self.0.retain(|_, full_at| *full_at > now);
        let full_at = self.0.entry(user.clone()).or_insert(now);
        *full_at = (*full_at + turn * REFILL_FACTOR).min(now + 2 * BUDGET * REFILL_FACTOR);
    }

    fn priority_of(&self, user: &Username) -> Priority {
        match self.0.get(user) {
            Some(full_at) if *full_at > Instant::now() + BUDGET * REFILL_FACTOR => Priority::Low,
            _ => Priority::Normal,
        }
    }
}

impl Ticket<'_> {
    fn call(&self, needs: Needs) -> Result<usize, QueueFull> {
        let mut queue = locked(self.queue);
        let position = queue.call(&self.user, self.number, needs, Instant::now().into_std())?;
        queue.set_uid(&self.user, self.number, self.uid);
        Ok(position)
    }

    fn busy_time_at(&self, time: Instant) -> Duration {
        locked(self.queue).busy_time(&self.user, self.number, time.into_std())
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let _cannot_fail = self.call(Needs::NOTHING);
    }
}

/// The socket's name in the folder of `sessions_socket`.
pub const SOCKET_NAME: &str = "starts.sock";
/// The longest time for which the agent keeps a connection.
pub const CONNECTION_TIMEOUT: Duration = WAIT_TIMEOUT.saturating_add(TURN_TIMEOUT);

/// Two cores start about a hundred sessions in this time.
const WAIT_TIMEOUT: Duration = Duration::from_secs(300);
/// The time that a tuned x2gocleansessions allows for a start. The queue limits how much of it takes up a place.
const TURN_TIMEOUT: Duration = Duration::from_secs(60);
/// A user whose starts have taken up a place for this long gets a low priority. It is enough for a desktop and some applications.
const BUDGET: Duration = Duration::from_secs(5);
/// Each of these seconds counts for a minute.
const REFILL_FACTOR: u32 = 60;
/// Half of the queue is left to browsers. A class can share an account.
const LIMITS: local_socket::Limits = local_socket::Limits {
    max_clients: 1000,
    max_of_user: 64,
    timeout: CONNECTION_TIMEOUT,
};
/// Only the first tickets in line look often, because each look goes through the whole queue.
const N_NEXT: usize = 4;
const SHORT_PAUSE: Duration = Duration::from_millis(50);
const LONG_PAUSE: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::{BUDGET, Budgets, Priority, REFILL_FACTOR, TURN_TIMEOUT, Username, sleep};

    #[tokio::test(start_paused = true)]
    async fn user_with_long_or_many_turns_has_a_low_priority_for_a_while() {
        let users = ["usual", "long", "many"].map(|name| Username::parse(name).unwrap());
        let mut budgets = Budgets::default();
        budgets.charge(&users[0], BUDGET);
        budgets.charge(&users[1], TURN_TIMEOUT);
        (0..1000).for_each(|_| budgets.charge(&users[2], BUDGET / 10));
        let priorities = || users.each_ref().map(|user| budgets.priority_of(user));
        assert_eq!(
            priorities(),
            [Priority::Normal, Priority::Low, Priority::Low]
        );
        sleep(BUDGET * REFILL_FACTOR).await;
        assert_eq!(priorities(), [Priority::Normal; 3]);
    }
}

//! Pool of RSA key pairs for autologin.
//!
//! Pairs are created in advance, one at a time on a blocking thread, as soon as a client was
//! promised a key. Each pair is used for one login only.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use proto::Username;
use tokio::sync::{Notify, Semaphore};
use tokio_util::sync::CancellationToken;
use tracing::error;

use super::pair::{KeyPair, PairError};
use crate::keyed_limiter::KeyedLimiter;

/// Creates a key pair; slow.
type Make = dyn Fn() -> Result<KeyPair, PairError> + Send + Sync;

/// Task that creates key pairs.
#[expect(missing_debug_implementations, reason = "it contains a closure")]
pub struct KeyPairsOwner {
    make: Arc<Make>,
    pool: KeyPairs,
}

/// Handle to take key pairs from the pool.
#[derive(Clone, Debug)]
pub struct KeyPairs(Arc<Pool>);

#[derive(Debug)]
struct Pool {
    /// As many permits as there are pairs.
    n_ready: Semaphore,
    ready: Mutex<Vec<KeyPair>>,
    /// Notified when a login needs a pair, or will need one.
    wanted: Notify,
    /// Limits how many logins wait for a pair.
    waiting: KeyedLimiter<Username>,
}

/// Why no key pair was available.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoKeyPair {
    /// Too many logins wait already.
    #[error("too many logins wait for key pairs")]
    QueueFull,
    /// No pair was ready in time.
    #[error("no key pair was ready within {KEY_WAIT:?}")]
    TooSlow,
}

impl KeyPairs {
    /// Starts to fill the pool. Returns at once.
    pub fn prepare(&self) {
        self.0.wanted.notify_one();
    }

    /// Takes a pair for a login of `user`. No other login gets the same pair.
    pub async fn take(&self, user: &Username) -> Result<KeyPair, NoKeyPair> {
        let _turn = self
            .0
            .waiting
            .try_acquire(user.clone())
            .ok_or(NoKeyPair::QueueFull)?;
        self.prepare();
        let acquired = tokio::time::timeout(KEY_WAIT, self.0.n_ready.acquire()).await;
        let Ok(Ok(permit)) = acquired else {
            return Err(NoKeyPair::TooSlow);
        };
        // The permit stands for the pair, and is gone with it.
        permit.forget();
        self.ready().pop().ok_or(NoKeyPair::TooSlow)
    }

    /// Like [`Self::take`], for a login that can do without an RSA key. Fails at once if it would wait long.
    pub async fn take_if_soon(&self, user: &Username) -> Result<KeyPair, NoKeyPair> {
        let n_waiting = MAX_WAITING - self.0.waiting.n_free();
        if n_waiting >= SHORT_QUEUE && self.0.n_ready.available_permits() == 0 {
            return Err(NoKeyPair::QueueFull);
        }
        self.take(user).await
    }

    fn add(&self, pair: KeyPair) {
        self.ready().push(pair);
        self.0.n_ready.add_permits(1);
    }

    fn ready(&self) -> MutexGuard<'_, Vec<KeyPair>> {
        self.0.ready.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl KeyPairsOwner {
    /// Creates the task and its handle. `make` creates a pair; see [`KeyPair::generate_rsa`].
    pub fn new(
        make: impl Fn() -> Result<KeyPair, PairError> + Send + Sync + 'static,
    ) -> (Self, KeyPairs) {
        let pool = KeyPairs(Arc::new(Pool {
            n_ready: Semaphore::new(0),
            ready: Mutex::default(),
            wanted: Notify::new(),
            waiting: KeyedLimiter::new(MAX_WAITING, MAX_OF_USER),
        }));
        let owner = Self {
            make: Arc::new(make),
            pool: pool.clone(),
        };
        (owner, pool)
    }

    /// Runs until `stop`.
    pub(crate) async fn run(self, stop: CancellationToken) {
        let filling = async {
            loop {
                self.pool.0.wanted.notified().await;
                // A failure would repeat, so the next attempt waits for the next login.
                while self.pool.0.n_ready.available_permits() < MAX_READY {
                    if !self.add_one().await {
                        break;
                    }
                }
            }
        };
        let _stopped: Option<()> = stop.run_until_cancelled(filling).await;
    }

    /// Creates a pair. Returns false after logging an error.
    async fn add_one(&self) -> bool {
        let make = Arc::clone(&self.make);
        let error = match tokio::task::spawn_blocking(move || make()).await {
            Ok(Ok(pair)) => {
                self.pool.add(pair);
                return true;
            }
            Ok(Err(error)) => error.to_string(),
            Err(panic) => panic.to_string(),
        };
        error!(error, "creating a key pair failed");
        false
    }
}

/// How long a login waits for a key pair. Without one, the user types the password, which takes longer.
pub const KEY_WAIT: Duration = Duration::from_secs(15);

/// Pairs kept ready for simultaneous logins. Creating them takes 13 seconds of CPU time; they
/// need 100 KB.
const MAX_READY: usize = 32;

/// One core creates about as many within [`KEY_WAIT`].
const MAX_WAITING: usize = 32;

/// One core creates about as many in two seconds.
const SHORT_QUEUE: usize = 5;

/// Waiting logins per user, so that one user can't use up the pool.
const MAX_OF_USER: usize = 2;

#[cfg(test)]
mod tests {
    use std::sync::Mutex;
    use std::sync::mpsc::{Receiver, Sender, channel};

    use proto::{PublicKey, Secret, Username};
    use tokio::task::JoinSet;
    use tokio_util::sync::CancellationToken;

    use super::{
        KeyPair, KeyPairs, KeyPairsOwner, MAX_OF_USER, MAX_READY, NoKeyPair, PairError, SHORT_QUEUE,
    };

    /// Starts a pool whose private keys are numbers. Each pair is created when the test sends true;
    /// dropping the sender permits all. The receiver gets the number of each pair.
    fn start() -> (KeyPairs, Sender<bool>, Receiver<usize>, JoinSet<()>) {
        let (permits, gate) = channel();
        let (count, made) = channel();
        let state = Mutex::new((gate, 0));
        let (owner, pairs) = KeyPairsOwner::new(move || {
            let mut state = state.lock().unwrap();
            if state.0.recv() == Ok(false) {
                return Err(PairError);
            }
            state.1 += 1;
            let _ = count.send(state.1);
            let public =
                "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIII";
            Ok(KeyPair {
                public: PublicKey::parse(public).unwrap(),
                private: Secret::new(state.1.to_string()),
            })
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(owner.run(CancellationToken::new()));
        (pairs, permits, made, tasks)
    }

    fn alice() -> Username {
        Username::parse("alice").unwrap()
    }

    #[tokio::test]
    async fn pairs_are_created_in_advance_and_used_once() {
        let (pairs, permits, made, _tasks) = start();
        drop(permits);
        pairs.prepare();
        let made = tokio::task::spawn_blocking(move || made.iter().take(MAX_READY).count());
        assert_eq!(made.await.unwrap(), MAX_READY);
        let mut keys = std::collections::HashSet::new();
        for _ in 0..2 * MAX_READY {
            let pair = pairs.take(&alice()).await.unwrap();
            assert!(keys.insert(pair.private.expose().to_owned()));
        }
    }

    #[tokio::test]
    async fn login_with_an_alternative_waits_only_in_a_short_queue() {
        let (pairs, permits, _made, _tasks) = start();
        let mut logins = JoinSet::new();
        for number in 0..=SHORT_QUEUE {
            let user = Username::parse(&format!("user{number}")).unwrap();
            let pairs = pairs.clone();
            logins.spawn(async move { pairs.take_if_soon(&user).await.map(drop) });
        }
        let refused = logins.join_next().await.unwrap().unwrap();
        assert_eq!(refused, Err(NoKeyPair::QueueFull));
        // A login without an alternative still joins the queue.
        let user = alice();
        let (taken, ()) = tokio::join!(biased; pairs.take(&user), async { drop(permits) });
        taken.unwrap();
        assert_eq!(logins.join_all().await, [Ok(()); SHORT_QUEUE]);
    }

    #[tokio::test]
    async fn failed_creation_is_retried_and_waiting_logins_are_limited() {
        let (pairs, permits, _made, _tasks) = start();
        permits.send(false).unwrap();
        assert_eq!(pairs.take(&alice()).await.unwrap_err(), NoKeyPair::TooSlow);
        let mut logins = JoinSet::new();
        for _ in 0..=MAX_OF_USER {
            let pairs = pairs.clone();
            logins.spawn(async move { pairs.take(&alice()).await.map(drop) });
        }
        let refused = logins.join_next().await.unwrap().unwrap();
        assert_eq!(refused, Err(NoKeyPair::QueueFull));
        drop(permits);
        assert!(logins.join_all().await.iter().all(Result::is_ok));
    }
}

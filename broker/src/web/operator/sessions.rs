//! Operators who have logged in. Only this replica knows them, and only until it is restarted.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::net::ClientAddress;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use proto::{BrokerUser, StaffRole, v1};
use tokio::time::Instant;

/// An operator or a member of the help desk who has logged in.
#[derive(Clone)]
pub(super) struct Operator {
    pub(super) user: BrokerUser,
    /// Looked up again for each request.
    pub(super) role: StaffRole,
    /// Proves the login to agents; none if the authservice did not issue one.
    pub(super) proof: Option<v1::LoginProof>,
    /// The address of the browser at the login.
    pub(super) client: ClientAddress,
    /// The time of the login, in milliseconds since 1970.
    pub(super) since: u64,
    /// The path to which the cookie is limited, or empty; see [`super::private_path`].
    pub(super) root: String,
}

/// All sessions, by the digests of their tokens.
#[derive(Default)]
pub(super) struct Sessions(Mutex<HashMap<Digest, Session>>);

type Digest = [u8; 32];

struct Session {
    operator: Operator,
    used_at: Instant,
    ends_at: Instant,
}

impl Sessions {
    /// Begins a session that ends after `longest` at the latest, and returns its token. Returns None if
    /// there are no random numbers.
    pub(super) fn begin(&self, operator: Operator, longest: Duration) -> Option<String> {
        let token = URL_SAFE_NO_PAD.encode(runtime::random_bytes::<32>().ok()?);
        let now = Instant::now();
        let session = Session {
            operator,
            used_at: now,
            ends_at: now + longest.min(LONGEST),
        };
        let mut sessions = self.lock();
        sessions.retain(|_, session| session.is_valid(now));
        if sessions.len() >= MAX_SESSIONS {
            let oldest = sessions
                .iter()
                .min_by_key(|(_, session)| session.used_at)
                .map(|(digest, _)| *digest);
            if let Some(oldest) = oldest {
                sessions.remove(&oldest);
            }
        }
        sessions.insert(digest_of(&token), session);
        Some(token)
    }

    /// Returns the operator with this token, and counts the request as use of the session.
    pub(super) fn find(&self, token: &str) -> Option<Operator> {
        let now = Instant::now();
        let mut sessions = self.lock();
        let session = sessions.get_mut(&digest_of(token))?;
        if !session.is_valid(now) {
            return None;
        }
        session.used_at = now;
        Some(session.operator.clone())
    }

    pub(super) fn end(&self, token: &str) {
        self.lock().remove(&digest_of(token));
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Digest, Session>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Session {
    fn is_valid(&self, now: Instant) -> bool {
        now < self.ends_at && now < self.used_at + IDLE_TIMEOUT
    }
}

/// The time to look up a digest reveals nothing about a token.
fn digest_of(token: &str) -> Digest {
    runtime::sha256(token.as_bytes())
}

/// Limit of a session, even if `auth-timeout` is longer: a working day.
const LONGEST: Duration = Duration::from_secs(10 * 3600);

/// Time without a request. An open page sends one every few seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// More than the operators of a farm have open.
const MAX_SESSIONS: usize = 1000;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::BrokerUser;

    use super::{IDLE_TIMEOUT, MAX_SESSIONS, Operator, Sessions};

    fn alice() -> Operator {
        Operator {
            user: BrokerUser::parse("alice").unwrap(),
            role: proto::StaffRole::Operator,
            proof: None,
            client: super::ClientAddress::Known([192, 0, 2, 1].into()),
            since: 0,
            root: String::new(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn session_ends_without_use_after_its_length_and_at_the_logout() {
        let sessions = Sessions::default();
        let [idle, ended, used] =
            [(); 3].map(|()| sessions.begin(alice(), 3 * IDLE_TIMEOUT).unwrap());
        let is_valid = |token: &str| sessions.find(token).is_some();
        sessions.end(&ended);
        assert!(is_valid(&idle) && !is_valid(&ended) && !is_valid(""));
        for _ in 0..5 {
            tokio::time::advance(IDLE_TIMEOUT / 2).await;
            assert!(is_valid(&used));
        }
        assert!(!is_valid(&idle));
        tokio::time::advance(IDLE_TIMEOUT / 2).await;
        assert!(!is_valid(&used));
    }

    #[tokio::test(start_paused = true)]
    async fn oldest_session_is_dropped_if_there_are_too_many() {
        let sessions = Sessions::default();
        let begin = || sessions.begin(alice(), IDLE_TIMEOUT).unwrap();
        let first = begin();
        tokio::time::advance(Duration::from_secs(1)).await;
        let second = begin();
        for _ in 2..=MAX_SESSIONS {
            begin();
        }
        assert!(sessions.find(&first).is_none() && sessions.find(&second).is_some());
    }
}

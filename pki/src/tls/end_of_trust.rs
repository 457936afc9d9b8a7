//! The end of the trust in a peer: the revocation of its certificate, or a time limit if it has none.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use rustls_pki_types::UnixTime;

use super::failure::HandshakeFailure;
use crate::identity::IdentityWatch;
use crate::name::Subject;
use crate::revocation::Revocations;

/// The end of the trust in a peer, which ends its connection.
pub(super) struct EndOfTrust {
    /// Waits for the end. None after it.
    waiting: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    /// Creates the error, which can't be cloned.
    reason: fn() -> HandshakeFailure,
}

impl EndOfTrust {
    /// Waits until `identity` contains a revocation of the peer's certificate, or a revocation of its host from
    /// after the certificate has expired.
    pub(super) fn by_revocation(
        serial: String,
        subject: Subject,
        generation: u64,
        not_after: UnixTime,
        mut identity: IdentityWatch,
    ) -> Self {
        // One from a time when the CA's clock was fast must not end every new connection.
        let earlier: Vec<_> = identity
            .borrow()
            .revocations()
            .of_host(&subject.node)
            .collect();
        let revoked = async move {
            let is_revoked = |list: &Revocations| {
                let is_later = |time| not_after < time && !earlier.contains(&time);
                list.refuses(&subject, &serial, generation)
                    || list.of_host(&subject.node).any(is_later)
            };
            let waiting = identity.wait_for(|identity| is_revoked(identity.revocations()));
            if waiting.await.is_err() {
                // The identity is no longer updated.
                std::future::pending::<()>().await;
            }
        };
        Self {
            waiting: Some(Box::pin(revoked)),
            reason: || HandshakeFailure::Revoked,
        }
    }

    /// Gives a peer without a certificate the time that it needs to join.
    pub(super) fn of_stranger() -> Self {
        Self {
            waiting: Some(Box::pin(tokio::time::sleep(STRANGER_TIMEOUT))),
            reason: || HandshakeFailure::NoCertificate,
        }
    }

    /// Makes the end later by this time.
    pub(super) fn delayed(mut self, delay: Duration) -> Self {
        if let Some(waiting) = self.waiting.take_if(|_| !delay.is_zero()) {
            self.waiting = Some(Box::pin(async move {
                waiting.await;
                tokio::time::sleep(delay).await;
            }));
        }
        self
    }

    /// Returns the reason after the end of the trust, also when called again.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<HandshakeFailure> {
        if let Some(waiting) = &mut self.waiting {
            ready!(waiting.as_mut().poll(cx));
            // A future must not be polled after its end.
            self.waiting = None;
        }
        Poll::Ready((self.reason)())
    }
}

/// Longer than the limit of a call.
const STRANGER_TIMEOUT: Duration = Duration::from_secs(30);

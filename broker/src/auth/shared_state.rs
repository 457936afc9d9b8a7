//! What all replicas know about logins: which AUTHIDs were used, and which passwords were wrong.

use std::net::IpAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use proto::BrokerUser;
use runtime::Clock;
use runtime::files::{FileError, PRIVATE, read_optional_up_to, write_file};
use tokio::sync::broadcast;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::authid::Facts;
use super::failures::{Failures, LoginNews, MAX_KNOWN_BYTES};
use super::guard::FailureCounts;
use super::proof::WhyDenied;
use super::tabs::BrowserTabs;
use super::used_authids::{Used, UsedAuthIds};
use crate::access::ended_logins::LoginEnds;

/// The state of this replica, and the channels to those that follow it.
#[derive(Debug)]
pub struct SharedState {
    clock: Clock,
    used_authids: Mutex<UsedAuthIds>,
    failures: Mutex<Failures>,
    pub ended: LoginEnds,
    pub tabs: Arc<BrowserTabs>,
    pub(super) used: broadcast::Sender<UsedAt>,
    pub(super) logins: broadcast::Sender<LoginNews>,
}

/// An AUTHID that was used at this replica, and when. The others get it a second later, see `sharing`.
pub(super) type UsedAt = (Used, Instant);

impl SharedState {
    pub(super) fn new(clock: Clock, failures: Failures) -> Self {
        Self {
            tabs: Arc::new(BrowserTabs::new(clock.clone())),
            clock,
            used_authids: Mutex::default(),
            failures: Mutex::new(failures),
            ended: LoginEnds::default(),
            used: broadcast::Sender::new(MAX_UNSENT),
            logins: broadcast::Sender::new(MAX_UNSENT),
        }
    }

    pub(super) fn used_authids(&self) -> MutexGuard<'_, UsedAuthIds> {
        self.used_authids
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the used AUTHIDs, the known addresses of users and the tabs of browsers, and returns the task that stores them at `stop`.
    pub fn keep_in(
        self: &Arc<Self>,
        directory: &Path,
        stop: CancellationToken,
    ) -> Result<impl Future<Output = ()> + use<>, FileError> {
        let [used, known] = ["used-authids", "known-addresses"].map(|name| directory.join(name));
        let tabs = directory.join("browser-tabs");
        self.tabs.load(&tabs)?;
        self.used_authids().load(&used, self.now())?;
        self.failures()
            .add_known(&read_optional_up_to(&known, MAX_KNOWN_BYTES)?);
        let this = Arc::clone(self);
        Ok(async move {
            stop.cancelled().await;
            let stored = tokio::task::spawn_blocking(move || {
                this.used_authids().store(&used)?;
                this.tabs.store(&tabs)?;
                write_file(&known, this.failures().known_as_text(this.now()), PRIVATE)
            });
            if let Ok(Err(error)) = stored.await {
                let error = runtime::chain_text(&error);
                tracing::warn!(
                    error,
                    "the next start may not know the used AUTHIDs, the addresses of users, or the locked desktops"
                );
            }
        })
    }

    /// Marks an AUTHID as used, and tells the other replicas. Fails if it was used before.
    pub(super) fn use_up(&self, authid: &Facts, now: u64) -> Result<(), WhyDenied> {
        let used = self.used_authids().mark_used(authid, now)?;
        // Fails only if no other replica listens.
        let _ = self.used.send((used, Instant::now()));
        Ok(())
    }

    /// Counts a login, and tells the other members that check passwords.
    pub(super) fn report_login(&self, news: LoginNews) {
        self.learn(news);
        // Fails only if no other member listens.
        let _ = self.logins.send(news);
    }

    /// Counts as a login of this user at this address, so that earlier failures there are forgotten. Other replicas
    /// do not learn it.
    pub(super) fn forgive(&self, user: &BrokerUser, client: IpAddr) {
        let keys = self.failures().keys(user, client);
        self.learn(LoginNews::LetIn(keys.user_at));
    }
}

impl FailureCounts for SharedState {
    type Denial = WhyDenied;

    fn is_wrong_password(denial: &WhyDenied) -> bool {
        denial.is_of_password()
    }

    fn is_abandoned(denial: &WhyDenied) -> bool {
        *denial == WhyDenied::Unanswered
    }

    /// Milliseconds since 1970.
    fn now(&self) -> u64 {
        runtime::milliseconds(self.clock.since_epoch())
    }

    fn failures(&self) -> MutexGuard<'_, Failures> {
        self.failures.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn report(&self, news: LoginNews) {
        self.report_login(news);
    }
}

/// Messages that wait for a follower: many times what a busy replica has in the second before it sends them.
const MAX_UNSENT: usize = 8192;

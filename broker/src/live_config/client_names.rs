//! Resolves the client host names that appear in ACLs.
//!
//! A background task resolves the names and publishes the result as a snapshot, so that no request
//! waits for a name server. Only forward lookups are used: the owner of an address controls its
//! reverse name.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{error, warn};

use crate::access::acl::{Acl, ClientName, ClientNames};
use crate::keyed_limiter::KeyedLimiter;
use crate::live_config::{Settings, SettingsWatch};

/// Receiver of the resolved client names.
pub type ClientNamesWatch = watch::Receiver<Arc<ClientNames>>;

/// Resolves the client names in the session profiles.
#[derive(Debug)]
pub struct ClientNamesResolver {
    settings: SettingsWatch,
    published: watch::Sender<Arc<ClientNames>>,
    /// The last successful answers, and their times.
    found: HashMap<ClientName, (Vec<IpAddr>, Instant)>,
    /// Names whose failure was logged.
    failed: HashSet<ClientName>,
    /// The running lookups. Addresses are sorted, because name servers rotate them.
    lookups: JoinSet<(ClientName, io::Result<BTreeSet<IpAddr>>)>,
    /// The names in `lookups`.
    pending: HashSet<ClientName>,
    /// New names and those that were looked up before (key `true`) have separate permits, so that new ones
    /// don't wait for names that can't be resolved.
    permits: Arc<KeyedLimiter<bool>>,
}

impl ClientNamesResolver {
    /// Creates the task. Names have no addresses until it runs.
    pub fn new(settings: SettingsWatch) -> (Self, ClientNamesWatch) {
        let (published, names) = watch::channel(Arc::default());
        let resolver = Self {
            settings,
            published,
            found: HashMap::new(),
            failed: HashSet::new(),
            lookups: JoinSet::new(),
            pending: HashSet::new(),
            permits: Arc::new(KeyedLimiter::per_key(MAX_AT_ONCE)),
        };
        (resolver, names)
    }

    /// Resolves all names every minute, and when the profiles change, until `stop` is cancelled.
    pub async fn run(mut self, stop: CancellationToken) {
        let resolving = async {
            let mut interval = tokio::time::interval(LOOKUP_INTERVAL);
            loop {
                tokio::select! {
                    _ = interval.tick() => self.start_lookups(),
                    changed = self.settings.changed() => match changed {
                        Ok(()) => self.start_lookups(),
                        Err(_closed) => return,
                    },
                    Some(Ok((name, found))) = self.lookups.join_next() => {
                        self.pending.remove(&name);
                        self.record(name, found);
                        self.publish();
                    }
                }
            }
        };
        let _stopped = stop.run_until_cancelled(resolving).await;
    }

    /// Starts to look up all names, except those whose last lookup has not ended. With a dead name
    /// server, that can take minutes.
    fn start_lookups(&mut self) {
        // One limit for each number of names, so that a change that does not suffice is reported at once.
        static ERRORS: runtime::LogLimit<usize> = runtime::LogLimit::new(Duration::from_secs(3600));
        let names = mentioned(&self.settings.borrow_and_update());
        if names.len() > MAX_NAMES && ERRORS.record(names.len()).is_some() {
            error!(
                "ACLs contain more than {MAX_NAMES} client names; the others are not resolved, so \
                 they match no client in an allow list and every client in a deny list"
            );
        }
        self.found.retain(|name, _| names.contains(name));
        self.failed.retain(|name| names.contains(name));
        for name in names.into_iter().take(MAX_NAMES) {
            if self.pending.contains(&name) {
                continue;
            }
            self.pending.insert(name.clone());
            let was_looked_up = self.found.contains_key(&name) || self.failed.contains(&name);
            let permits = Arc::clone(&self.permits);
            self.lookups.spawn(async move {
                let _permit = permits.acquire(was_looked_up).await;
                let found = tokio::net::lookup_host((name.to_string(), 0))
                    .await
                    .map(|found| found.map(|address| address.ip()).collect());
                (name, found)
            });
        }
        self.publish();
    }

    /// Stores the result of a lookup. Logs an error once, until the name is found again.
    fn record(&mut self, name: ClientName, found: io::Result<BTreeSet<IpAddr>>) {
        match found {
            Ok(found) => {
                self.failed.remove(&name);
                let addresses = found.into_iter().take(MAX_ADDRESSES).collect();
                self.found.insert(name, (addresses, Instant::now()));
            }
            Err(error) => {
                let is_first_failure = self.failed.insert(name.clone());
                if is_first_failure {
                    warn!(
                        %name, error = %error,
                        "can't resolve a client name that ACLs contain; after {} minutes it matches no \
                         client in an allow list and every client in a deny list",
                        MAX_AGE.as_secs() / 60
                    );
                }
            }
        }
    }

    /// Publishes the addresses that have not expired, if they have changed.
    fn publish(&mut self) {
        self.found
            .retain(|_, (_, since)| since.elapsed() <= MAX_AGE);
        let names: ClientNames = self
            .found
            .iter()
            .map(|(name, (addresses, _))| (name.clone(), addresses.clone()))
            .collect();
        self.published.send_if_modified(|published| {
            let differs = **published != names;
            if differs {
                *published = Arc::new(names);
            }
            differs
        });
    }
}

/// Returns the client names in the ACLs of all profiles.
fn mentioned(settings: &Settings) -> BTreeSet<ClientName> {
    let acls = settings.profiles().into_iter().flat_map(|it| it.acls());
    Acl::client_names_in(acls).cloned().collect()
}

/// Short enough for clients that change their address, long enough for the name server.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(60);

/// How long addresses remain valid while lookups fail. Long enough for restarting a name server,
/// too short for an address to be reassigned unnoticed.
const MAX_AGE: Duration = Duration::from_secs(15 * 60);

/// Each lookup uses a thread. The limit applies to new names and to the others separately.
const MAX_AT_ONCE: usize = 8;

/// All of them can be resolved within a minute. For more clients, ACLs should use networks.
pub const MAX_NAMES: usize = 1024;

/// More addresses than any client has.
const MAX_ADDRESSES: usize = 64;

#[cfg(test)]
mod tests;

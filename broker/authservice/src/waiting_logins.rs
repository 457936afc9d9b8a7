//! The places of logins that wait for a person. If all are taken, the network with the most gives one up.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use runtime::locked;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

#[derive(Debug)]
pub struct WaitingLogins {
    places: Arc<Semaphore>,
    /// The oldest first.
    logins: Mutex<Vec<Weak<WaitingLogin>>>,
    pub(crate) deadline: Duration,
}

/// A login that may come to wait.
#[derive(Debug)]
pub(crate) struct WaitingLogin {
    /// An IPv4 address, or a /48 network.
    network: Option<IpAddr>,
    /// Cancelled when it must leave.
    pub(crate) displaced: CancellationToken,
}

impl WaitingLogin {
    pub(crate) fn from_client(client: &str) -> Arc<Self> {
        let network = client.parse().ok().map(|address| match address {
            IpAddr::V4(_) => address,
            IpAddr::V6(address) => IpAddr::V6((address.to_bits() >> 80 << 80).into()),
        });
        let displaced = CancellationToken::new();
        Arc::new(Self { network, displaced })
    }
}

impl WaitingLogins {
    pub fn new(n_places: usize, deadline: Duration) -> Self {
        Self {
            places: Arc::new(Semaphore::new(n_places)),
            logins: Mutex::default(),
            deadline,
        }
    }

    /// Returns None if the login's own network has its share already.
    pub(crate) async fn enter(&self, login: &Arc<WaitingLogin>) -> Option<OwnedSemaphorePermit> {
        let place = match Arc::clone(&self.places).try_acquire_owned() {
            Ok(place) => place,
            Err(_full) => {
                self.displaced_by(login)?.displaced.cancel();
                Arc::clone(&self.places).acquire_owned().await.ok()?
            }
        };
        let mut logins = locked(&self.logins);
        logins.retain(|login| login.strong_count() > 0);
        logins.push(Arc::downgrade(login));
        Some(place)
    }

    fn displaced_by(&self, new: &WaitingLogin) -> Option<Arc<WaitingLogin>> {
        let mut logins = Vec::from_iter(locked(&self.logins).iter().filter_map(Weak::upgrade));
        logins.retain(|login| !login.displaced.is_cancelled());
        let share = |of: &WaitingLogin| logins.iter().filter(|it| it.network == of.network).count();
        let oldest_of_most = logins.iter().rev().max_by_key(|login| share(login))?;
        (share(oldest_of_most) > share(new) + 1).then(|| Arc::clone(oldest_of_most))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{WaitingLogin, WaitingLogins};

    #[tokio::test]
    async fn network_with_the_most_places_gives_up_its_oldest() {
        let waiting_logins = WaitingLogins::new(3, Duration::MAX);
        let logins =
            ["192.0.2.1", "2001:db8:0:1::1", "2001:db8:0:2::1"].map(WaitingLogin::from_client);
        let mut places = Vec::new();
        for login in &logins {
            places.push(waiting_logins.enter(login).await.unwrap());
        }
        for client in ["192.0.2.1", "2001:db8:0:3::1"] {
            assert!(
                waiting_logins
                    .enter(&WaitingLogin::from_client(client))
                    .await
                    .is_none(),
                "{client}"
            );
        }
        let leaving = async {
            logins[1].displaced.cancelled().await;
            drop(places.remove(1));
        };
        let other = WaitingLogin::from_client("192.0.2.2");
        assert!(
            tokio::join!(waiting_logins.enter(&other), leaving)
                .0
                .is_some()
        );
    }
}

//! The places of logins that wait for a person. If all are taken, the network or user with the most gives one up.

use std::net::{IpAddr, Ipv4Addr};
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
    /// An IPv4 address, or a /48 network. Every local user has all loopback addresses, so these are one network.
    network: Option<IpAddr>,
    /// In normal form.
    user: String,
    /// Cancelled when it must leave.
    pub(crate) displaced: CancellationToken,
}

impl WaitingLogin {
    pub(crate) fn new(user: &str, client: &str) -> Arc<Self> {
        let network = client.parse().ok().map(|address: IpAddr| match address {
            _ if address.is_loopback() => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V4(_) => address,
            IpAddr::V6(address) => IpAddr::V6((address.to_bits() >> 80 << 80).into()),
        });
        let displaced = CancellationToken::new();
        Arc::new(Self {
            network,
            user: proto::normal_form(user),
            displaced,
        })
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

    /// Returns None if the login's own network or user has its share already.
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
        let groupings: [fn(&WaitingLogin, &WaitingLogin) -> bool; 2] =
            [|a, b| a.network == b.network, |a, b| a.user == b.user];
        let mut has_place = false;
        for is_same in groupings {
            let share = |of: &WaitingLogin| logins.iter().filter(|it| is_same(it, of)).count();
            let oldest_of_most = logins.iter().rev().max_by_key(|login| share(login))?;
            if share(oldest_of_most) > share(new) + 1 {
                return Some(Arc::clone(oldest_of_most));
            }
            has_place |= share(new) > 0;
        }
        logins.into_iter().next().filter(|_| !has_place)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{WaitingLogin, WaitingLogins};

    #[tokio::test]
    async fn network_or_user_with_the_most_places_gives_up_its_oldest() {
        let two_of_a_site = ["a@192.0.2.1", "b@2001:db8:0:1::1", "c@2001:db8:0:2::1"];
        let all_different = ["a@192.0.2.1", "b@192.0.2.2", "c@192.0.2.3"];
        for (waiting, new, expected) in [
            (two_of_a_site, "d@192.0.2.1", None),
            (two_of_a_site, "d@2001:db8:0:3::1", None),
            (two_of_a_site, "d@192.0.2.2", Some(1)),
            (
                ["a@192.0.2.1", "b@127.0.0.1", "c@127.0.0.2"],
                "d@192.0.2.9",
                Some(1),
            ),
            (
                ["a@192.0.2.1", "b@192.0.2.2", "B@192.0.2.3"],
                "d@192.0.2.1",
                Some(1),
            ),
            (all_different, "d@192.0.2.9", Some(0)),
            (all_different, "c@192.0.2.9", None),
        ] {
            let login = |text: &str| {
                let (user, client) = text.split_once('@').unwrap();
                WaitingLogin::new(user, client)
            };
            let waiting_logins = WaitingLogins::new(3, Duration::MAX);
            let logins = waiting.map(login);
            let mut people = tokio::task::JoinSet::new();
            for login in &logins {
                let place = waiting_logins.enter(login).await.unwrap();
                let displaced = login.displaced.clone();
                people.spawn(async move {
                    displaced.cancelled().await;
                    drop(place);
                });
            }
            let place = waiting_logins.enter(&login(new)).await;
            let displaced = logins.iter().position(|it| it.displaced.is_cancelled());
            assert_eq!(displaced, expected, "{new} after {waiting:?}");
            assert_eq!(place.is_some(), expected.is_some());
        }
    }
}

//! The places of logins that wait for a person. If all are taken, the network with the most gives one up.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use runtime::locked;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

#[derive(Debug)]
pub struct Lobby {
    places: Arc<Semaphore>,
    /// The oldest first.
    guests: Mutex<Vec<Weak<Guest>>>,
    pub(crate) deadline: Duration,
}

/// A login that may come to wait.
#[derive(Debug)]
pub(crate) struct Guest {
    /// An IPv4 address, or a /48 network.
    network: Option<IpAddr>,
    /// Cancelled when it must leave.
    pub(crate) displaced: CancellationToken,
}

impl Guest {
    pub(crate) fn at(client: &str) -> Arc<Self> {
        let network = client.parse().ok().map(|address| match address {
            IpAddr::V4(_) => address,
            IpAddr::V6(address) => IpAddr::V6((address.to_bits() >> 80 << 80).into()),
        });
        let displaced = CancellationToken::new();
        Arc::new(Self { network, displaced })
    }
}

impl Lobby {
    pub fn new(n_places: usize, deadline: Duration) -> Self {
        Self {
            places: Arc::new(Semaphore::new(n_places)),
            guests: Mutex::default(),
            deadline,
        }
    }

    /// Returns None if the guest's own network has its share already.
    pub(crate) async fn enter(&self, guest: &Arc<Guest>) -> Option<OwnedSemaphorePermit> {
        let place = match Arc::clone(&self.places).try_acquire_owned() {
            Ok(place) => place,
            Err(_full) => {
                self.displaced_by(guest)?.displaced.cancel();
                Arc::clone(&self.places).acquire_owned().await.ok()?
            }
        };
        let mut guests = locked(&self.guests);
        guests.retain(|guest| guest.strong_count() > 0);
        guests.push(Arc::downgrade(guest));
        Some(place)
    }

    fn displaced_by(&self, new: &Guest) -> Option<Arc<Guest>> {
        let mut guests = Vec::from_iter(locked(&self.guests).iter().filter_map(Weak::upgrade));
        guests.retain(|guest| !guest.displaced.is_cancelled());
        let share = |of: &Guest| guests.iter().filter(|it| it.network == of.network).count();
        let oldest_of_most = guests.iter().rev().max_by_key(|guest| share(guest))?;
        (share(oldest_of_most) > share(new) + 1).then(|| Arc::clone(oldest_of_most))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Guest, Lobby};

    #[tokio::test]
    async fn network_with_the_most_places_gives_up_its_oldest() {
        let lobby = Lobby::new(3, Duration::MAX);
        let guests = ["192.0.2.1", "2001:db8:0:1::1", "2001:db8:0:2::1"].map(Guest::at);
        let mut places = Vec::new();
        for guest in &guests {
            places.push(lobby.enter(guest).await.unwrap());
        }
        for client in ["192.0.2.1", "2001:db8:0:3::1"] {
            assert!(lobby.enter(&Guest::at(client)).await.is_none(), "{client}");
        }
        let leaving = async {
            guests[1].displaced.cancelled().await;
            drop(places.remove(1));
        };
        let other = Guest::at("192.0.2.2");
        assert!(tokio::join!(lobby.enter(&other), leaving).0.is_some());
    }
}

//! Looks for a CA service on the hosts of the brokers, which is where spares are.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use runtime::Clock;
use rustls_pki_types::CertificateDer;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::address::DEFAULT_CA_PORT;
use crate::join_token::root_hash;
use crate::name::Role;
use crate::roster::listed_brokers;
use crate::tls::connect_pinned;

/// A CA service that has proved its generation with its certificate.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FoundCa {
    pub(crate) generation: u64,
    pub(crate) address: SocketAddr,
}

/// Returns the service with the highest generation, if that is at least `min_generation`. Sends no request.
pub(crate) async fn find_newest(
    addresses: BTreeSet<SocketAddr>,
    roots: &[CertificateDer<'_>],
    min_generation: u64,
    clock: &Clock,
) -> Option<FoundCa> {
    let mut attempts = JoinSet::new();
    for address in addresses {
        for root in roots {
            let (root, clock) = (root_hash(root), clock.clone());
            attempts.spawn(async move {
                let connecting = connect_pinned(address, root, min_generation, &clock);
                let generation = timeout(TIMEOUT, connecting).await.ok()?.ok()?.generation;
                Some(FoundCa {
                    generation,
                    address,
                })
            });
        }
    }
    attempts.join_all().await.into_iter().flatten().max()
}

/// Returns where to look for the member in `dir`, whose last CA was at `HOST:PORT`.
pub(crate) fn around_member(dir: &Path, last: &str) -> BTreeSet<SocketAddr> {
    // The list of a broker lacks its own host.
    let lists = [dir, &dir.with_file_name(Role::Auth.as_str())].map(listed_brokers);
    let port = last
        .rsplit_once(':')
        .and_then(|(_, port)| port.parse().ok());
    on_hosts(lists.iter().flatten().map(|broker| broker.address), port)
}

/// A spare has the port of the last CA, or the default.
pub(super) fn on_hosts(
    hosts: impl Iterator<Item = IpAddr>,
    port: Option<u16>,
) -> BTreeSet<SocketAddr> {
    let ports = [port.unwrap_or(DEFAULT_CA_PORT), DEFAULT_CA_PORT];
    hosts
        .flat_map(|host| ports.map(|port| SocketAddr::new(host, port)))
        .collect()
}

/// The start of the CA service waits this long for a broker that is off.
const TIMEOUT: Duration = Duration::from_secs(3);

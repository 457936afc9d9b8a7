//! What a host knows about other hosts without any setting: the brokers that the CA lists, the brokers that the host
//! has seen, and the servers that have left the farm.
//!
//! These files are only hints. A connection still checks the certificate at the other end.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use proto::v1::{BrokerHost, Roster};
use runtime::files::{self, FileError, PUBLIC};
use tokio::net::lookup_host;
use tokio::time::timeout;

use crate::name::NodeName;
use crate::revocation::Revocations;

/// A broker that the CA lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedBroker {
    /// Its name if that leads to its address on this host, so that the address can change. Otherwise, the address.
    host: String,
    /// The address from which it calls the CA.
    pub address: IpAddr,
    /// None until a version after 0.4.0 has stored the list.
    pub node: Option<NodeName>,
}

impl ListedBroker {
    /// Returns `HOST:PORT`, with the default port of brokers. The CA knows no other.
    pub fn seed(&self) -> String {
        match self.host.parse() {
            Ok(address) => SocketAddr::new(address, BROKER_PORT).to_string(),
            Err(_) => format!("{}:{BROKER_PORT}", self.host),
        }
    }

    pub fn default_address(&self) -> SocketAddr {
        SocketAddr::new(self.address, BROKER_PORT)
    }

    /// `ca` is the `HOST:PORT` at which this host reaches the CA service.
    async fn new(broker: &BrokerHost, ca: &str) -> anyhow::Result<Self> {
        let address = match broker.address.parse() {
            Ok(address) => address,
            // The broker is on the CA host.
            Err(_) => {
                let found = lookup_host(ca).await.ok().and_then(Iterator::min);
                found
                    .with_context(|| format!("{ca} can't be resolved"))?
                    .ip()
            }
        };
        let found = timeout(LOOKUP_TIMEOUT, lookup_host((broker.node.as_str(), 0))).await;
        let mut found = found.into_iter().flatten().flatten();
        let is_named = found.any(|found| found.ip() == address);
        let host = if is_named {
            broker.node.clone()
        } else {
            address.to_string()
        };
        let node = NodeName::parse(&broker.node).ok();
        Ok(Self {
            host,
            address,
            node,
        })
    }
}

/// Returns the brokers that the CA has last listed for the member with this certificate directory.
pub fn listed_brokers(identity: &Path) -> Vec<ListedBroker> {
    let parse = |line: &str| {
        let mut words = line.split_whitespace();
        Some(ListedBroker {
            host: words.next()?.to_owned(),
            address: words.next()?.parse().ok()?,
            node: words.next().and_then(|word| NodeName::parse(word).ok()),
        })
    };
    let text = files::read_optional(&identity.join(LISTED)).unwrap_or_default();
    text.lines().filter_map(parse).take(MAX_BROKERS).collect()
}

/// Stores the brokers in an answer of the CA service at `ca`.
pub(crate) async fn store_listed(
    identity: &Path,
    brokers: &[BrokerHost],
    ca: &str,
) -> anyhow::Result<()> {
    let mut text = String::new();
    for broker in brokers.iter().take(MAX_BROKERS) {
        let ListedBroker {
            host,
            address,
            node,
        } = ListedBroker::new(broker, ca).await?;
        let node = node.as_ref().map_or("", NodeName::as_str);
        text += &format!("{host} {address} {node}\n");
    }
    Ok(replace(&identity.join(LISTED), &text)?)
}

/// Copies the list of brokers to another directory.
pub(crate) fn copy_listed(identity: &Path, to: &Path) -> Result<(), FileError> {
    replace(
        &to.join(LISTED),
        &files::read_optional(&identity.join(LISTED))?,
    )
}

/// Returns the addresses at which brokers were seen, the most recent ones first.
pub fn seen_brokers(directory: &Path) -> Vec<SocketAddr> {
    let text = files::read_optional(&directory.join(SEEN)).unwrap_or_default();
    let addresses = text.lines().filter_map(|line| line.parse().ok());
    addresses.take(MAX_BROKERS).collect()
}

/// Adds the addresses of live brokers. These displace the ones that were seen longest ago.
pub fn note_seen_brokers(directory: &Path, live: &[SocketAddr]) -> Result<(), FileError> {
    let mut earlier = seen_brokers(directory);
    earlier.retain(|address| !live.contains(address));
    let all = live.iter().chain(&earlier).take(MAX_BROKERS);
    let text: String = all.map(|address| format!("{address}\n")).collect();
    replace(&directory.join(SEEN), &text)
}

/// Why a server is no longer a member of the farm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Departure {
    Left,
    /// With its last address, if the CA knows that.
    Revoked(Option<IpAddr>),
}

/// Returns the X2Go servers that have lately left the farm, and the revoked hosts. The CA tells only brokers.
pub fn departed_servers(identity: &Path) -> Result<BTreeMap<String, Departure>, FileError> {
    let text = files::read_optional(&identity.join(DEPARTED))?;
    if text.is_empty() {
        return Ok(BTreeMap::new());
    }
    // Read second, because it is written first.
    let list = Revocations::read(identity)?;
    let revoked = list.exclusions.of_whole_hosts();
    let revoked = BTreeSet::from_iter(revoked.map(|(node, _)| node.as_str()));
    let addresses = files::read_optional(&identity.join(REVOKED_ADDRESSES))?;
    let addresses = BTreeMap::from_iter(addresses.lines().filter_map(|line| line.split_once(' ')));
    let departure = |node| {
        if revoked.contains(node) {
            Departure::Revoked(addresses.get(node).and_then(|address| address.parse().ok()))
        } else {
            Departure::Left
        }
    };
    let servers = text.lines().map(|node| (node.to_owned(), departure(node)));
    Ok(servers.collect())
}

/// Returns the revoked hosts and the retired brokers, unless they have joined again.
pub fn removed_hosts(identity: &Path) -> Result<BTreeSet<NodeName>, FileError> {
    let list = Revocations::read(identity)?;
    let mut removed = BTreeSet::from_iter(list.exclusions.removed_hosts().cloned());
    for node in listed_brokers(identity).iter().flat_map(|it| &it.node) {
        removed.remove(node);
    }
    Ok(removed)
}

pub(crate) fn store_departed(identity: &Path, roster: &Roster) -> Result<(), FileError> {
    let addresses = roster.revoked_addresses.iter();
    let addresses = addresses.map(|host| format!("{} {}\n", host.node, host.address));
    replace(
        &identity.join(REVOKED_ADDRESSES),
        &String::from_iter(addresses),
    )?;
    let text = String::from_iter(roster.departed.iter().map(|node| format!("{node}\n")));
    replace(&identity.join(DEPARTED), &text)
}

/// Returns a digest of the last root that the CA has created. The CA tells only brokers.
pub(crate) fn newest_root(identity: &Path) -> Option<String> {
    files::read_text(&identity.join(NEWEST_ROOT))
        .ok()
        .filter(|root| !root.is_empty())
}

pub(crate) fn store_newest_root(identity: &Path, root: &str) -> Result<(), FileError> {
    replace(&identity.join(NEWEST_ROOT), root)
}

/// Writes a file only if it changes.
pub(crate) fn replace(path: &Path, text: &str) -> Result<(), FileError> {
    if files::read_optional(path).is_ok_and(|stored| stored == text) {
        return Ok(());
    }
    files::write_file(path, text, PUBLIC)
}

/// A line `HOST ADDRESS` for each broker.
const LISTED: &str = "brokers";
/// A line `ADDRESS:PORT` for each broker.
const SEEN: &str = "brokers-seen";
/// A line with the name of each server.
const DEPARTED: &str = "departed";
/// A line `NAME ADDRESS` for each revoked server.
const REVOKED_ADDRESSES: &str = "revoked-addresses";
const NEWEST_ROOT: &str = "newest-root";
/// The next revocation waits for these lookups.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
const BROKER_PORT: u16 = 7465;
/// Farms have fewer.
const MAX_BROKERS: usize = 16;

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use proto::v1::BrokerHost;

    use super::{
        ListedBroker, MAX_BROKERS, listed_brokers, note_seen_brokers, seen_brokers, store_listed,
    };

    #[tokio::test]
    async fn broker_is_listed_by_name_only_if_that_leads_to_it() {
        let here = tempfile::tempdir().unwrap();
        let brokers = [
            ("localhost", "127.0.0.1"),
            ("localhost", "192.0.2.1"),
            ("localhost", "2001:db8::1"),
            ("localhost", ""),
        ];
        let brokers = brokers.map(|(node, address)| BrokerHost {
            node: node.to_owned(),
            address: address.to_owned(),
        });
        store_listed(here.path(), &brokers, "192.0.2.9:7467")
            .await
            .unwrap();
        let seeds = Vec::from_iter(listed_brokers(here.path()).iter().map(ListedBroker::seed));
        let expected = [
            "localhost:7465",
            "192.0.2.1:7465",
            "[2001:db8::1]:7465",
            "192.0.2.9:7465",
        ];
        assert_eq!(seeds, expected);
    }

    #[test]
    fn broker_that_was_seen_longest_ago_is_forgotten_first() {
        let here = tempfile::tempdir().unwrap();
        let broker = |port: usize| SocketAddr::from(([10, 0, 0, 1], port.try_into().unwrap()));
        for port in 1..=MAX_BROKERS {
            note_seen_brokers(here.path(), &[broker(0), broker(port)]).unwrap();
        }
        note_seen_brokers(here.path(), &[]).unwrap();
        let expected = [0].into_iter().chain((2..=MAX_BROKERS).rev()).map(broker);
        assert_eq!(seen_brokers(here.path()), Vec::from_iter(expected));
    }
}

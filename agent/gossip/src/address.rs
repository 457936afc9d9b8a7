//! The address that a member tells the others, unless its configuration has one.
//!
//! It is the source address of the route to the other members, so it is in their network and of their family.

use std::net::{IpAddr, SocketAddr};

use runtime::network::{address_on_route, all_addresses, default_addresses, is_own_address};

/// The addresses on which a member listens, if these are all of the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wildcard {
    Ipv4,
    BothFamilies,
}

impl Wildcard {
    /// Returns None for a listener with a single address.
    pub(crate) fn of(bound: IpAddr) -> Option<Self> {
        let wildcard = if bound.is_ipv4() {
            Self::Ipv4
        } else {
            Self::BothFamilies
        };
        bound.is_unspecified().then_some(wildcard)
    }

    /// Returns the address to advertise. `peers` are groups of members, the most telling one first. The first group with
    /// a route decides, and `current` stays if it leads to any of them, unless IPv4 could replace IPv6.
    pub(crate) fn select(
        self,
        current: Option<IpAddr>,
        peers: &[Vec<SocketAddr>],
    ) -> Option<IpAddr> {
        let on_routes = self.on_routes(current, peers, address_on_route);
        on_routes
            .or(current.filter(|it| is_own_address(*it)))
            .or_else(|| {
                let mut guesses = default_addresses().into_iter().chain(all_addresses());
                guesses.find(|guess| self.has(*guess))
            })
    }

    fn on_routes(
        self,
        current: Option<IpAddr>,
        peers: &[Vec<SocketAddr>],
        source_for: impl Fn(SocketAddr) -> Option<IpAddr>,
    ) -> Option<IpAddr> {
        peers.iter().find_map(|group| {
            let mut sources = Vec::new();
            for peer in group
                .iter()
                .filter(|peer| self.has(peer.ip()))
                .take(MAX_PEERS)
            {
                // A member on this host tells nothing about the network.
                sources.extend(source_for(*peer).filter(|source| *source != peer.ip()));
            }
            // Every network with both families has working IPv4.
            sources
                .into_iter()
                .min_by_key(|it| (it.is_ipv6(), Some(*it) != current))
        })
    }

    fn has(self, address: IpAddr) -> bool {
        self == Self::BothFamilies || address.is_ipv4()
    }
}

/// Each costs a few system calls.
const MAX_PEERS: usize = 32;

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, SocketAddr};

    use super::Wildcard::{BothFamilies, Ipv4};

    /// This host is number 5 in each network, and has no default route.
    fn source_for(peer: SocketAddr) -> Option<IpAddr> {
        match peer.ip() {
            IpAddr::V4(v4) => match v4.octets() {
                [10, net, ..] => Some([10, net, 0, 5].into()),
                _ => None,
            },
            IpAddr::V6(_) => "fd00::5".parse().ok(),
        }
    }

    #[test]
    fn address_is_on_the_route_to_the_first_group_and_stays_while_it_can() {
        for (wildcard, current, groups, expected) in [
            (BothFamilies, "10.9.0.5", "10.1.0.1; 10.9.0.1", "10.1.0.5"),
            (BothFamilies, "10.9.0.5", "10.1.0.1 10.9.0.1", "10.9.0.5"),
            (BothFamilies, "", "fd00::1 10.1.0.1", "10.1.0.5"),
            (BothFamilies, "fd00::5", "fd00::1 10.1.0.1", "10.1.0.5"),
            (BothFamilies, "10.1.0.5", "fd00::1; 10.1.0.1", "fd00::5"),
            (Ipv4, "", "fd00::1; 10.1.0.1", "10.1.0.5"),
            (
                BothFamilies,
                "10.9.0.5",
                "10.9.0.5 192.0.2.1; 10.2.0.1",
                "10.2.0.5",
            ),
            (BothFamilies, "10.9.0.5", "192.0.2.1", ""),
        ] {
            let peer = |text: &str| SocketAddr::new(text.parse().unwrap(), 7465);
            let group = |text: &str| text.split_whitespace().map(peer).collect();
            let peers: Vec<_> = groups.split(';').map(group).collect();
            let found = wildcard.on_routes(current.parse().ok(), &peers, source_for);
            assert_eq!(found, expected.parse().ok(), "{current} {groups}");
        }
    }
}

//! The name and address of this host for others.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use crate::name::NodeName;

/// Adds the default port of the CA service if there is none.
pub(crate) fn with_port(address: &str) -> String {
    if let Ok(ip) = address.trim_matches(['[', ']']).parse::<IpAddr>() {
        return SocketAddr::new(ip, DEFAULT_CA_PORT).to_string();
    }
    if address.contains(':') {
        address.to_owned()
    } else {
        format!("{address}:{DEFAULT_CA_PORT}")
    }
}

/// Returns the output of `hostname`.
pub(crate) fn own_name() -> anyhow::Result<NodeName> {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname")?;
    Ok(NodeName::parse(name.trim())?)
}

/// Returns the address of this host on the route to the first reachable target, or else on the default
/// route, or else its only IPv4 address.
pub fn own_address(targets: impl IntoIterator<Item = SocketAddr>) -> Option<IpAddr> {
    targets
        .into_iter()
        .chain(INTERNET)
        .find_map(address_on_route)
        .or_else(only_address)
}

/// Returns the address of this host if all its IPv4 routes have the same one. The list of interfaces would need
/// netlink, which the unit of the daemon forbids.
fn only_address() -> Option<IpAddr> {
    let routes = std::fs::read_to_string("/proc/self/net/route").ok()?;
    let mut addresses: BTreeSet<IpAddr> = routes
        .lines()
        .filter_map(first_host)
        .filter_map(|host| address_on_route((host, DISCARD).into()))
        .collect();
    addresses.pop_first().filter(|_| addresses.is_empty())
}

/// Returns the first host in the network of a line of `/proc/net/route`.
fn first_host(route: &str) -> Option<Ipv4Addr> {
    let column = |idx| {
        let number = u32::from_str_radix(route.split_whitespace().nth(idx)?, 16).ok()?;
        Some(Ipv4Addr::from(number.to_ne_bytes()))
    };
    let network = column(1)?;
    let mask = column(7)?;
    Some(network | (!mask & Ipv4Addr::from_bits(1)))
}

/// Returns the address of this host on the route to `target`, unless other hosts can't reach it.
fn address_on_route(target: SocketAddr) -> Option<IpAddr> {
    let any = match target {
        SocketAddr::V4(_) => IpAddr::from(Ipv4Addr::UNSPECIFIED),
        SocketAddr::V6(_) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
    };
    // Connecting a UDP socket sends nothing, but selects the route.
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(target).ok()?;
    let own = socket.local_addr().ok()?.ip();
    if own.is_loopback() || own.is_unspecified() {
        return None;
    }
    Some(own)
}

/// The default port of the CA service.
const DEFAULT_CA_PORT: u16 = 7467;
/// Any port would do, since nothing is sent.
const DISCARD: u16 = 9;
/// Documentation addresses (RFC 5737, RFC 3849). Their route is the default route.
const INTERNET: [SocketAddr; 2] = [
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), DISCARD),
    SocketAddr::new(
        IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
        DISCARD,
    ),
];

#[cfg(test)]
mod tests {
    use super::{first_host, with_port};

    #[test]
    #[cfg(target_endian = "little")]
    fn routes_lead_to_their_first_host() {
        for (route, expected) in [
            (
                "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT",
                None,
            ),
            (
                "eth0 0000580A 00000000 0001 0 0 0 00FFFFFF 0 0 0",
                Some([10, 88, 0, 1]),
            ),
            (
                "eth0 0200580A 00000000 0005 0 0 0 FFFFFFFF 0 0 0",
                Some([10, 88, 0, 2]),
            ),
        ] {
            assert_eq!(
                first_host(route).map(|host| host.octets()),
                expected,
                "{route}"
            );
        }
    }

    #[test]
    fn default_port_is_added() {
        for (given, expected) in [
            ("ca.example.org", "ca.example.org:7467"),
            ("ca:1", "ca:1"),
            ("10.0.0.1", "10.0.0.1:7467"),
            ("10.0.0.1:2", "10.0.0.1:2"),
            ("fd77::1", "[fd77::1]:7467"),
            ("[fd77::1]:3", "[fd77::1]:3"),
        ] {
            assert_eq!(with_port(given), expected);
        }
    }
}

//! Addresses of clients, and the networks that count as one client.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Returns the network that counts as one client: a single IPv4 address, or the /64 network of
/// an IPv6 address, which usually belongs to one site.
pub(crate) fn network_of(client: IpAddr) -> IpAddr {
    with_prefix(client, 64)
}

/// Returns the largest network that one client may have: a single IPv4 address, the /48 network
/// of an IPv6 address, or all loopback addresses.
pub(crate) fn site_of(client: IpAddr) -> IpAddr {
    if client.to_canonical().is_loopback() {
        return Ipv4Addr::LOCALHOST.into();
    }
    with_prefix(client, 48)
}

/// Returns the first address of the IPv6 network with this prefix, or the single IPv4 address.
fn with_prefix(client: IpAddr, prefix: u32) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V6(address) => first_address(address, prefix).into(),
        address @ IpAddr::V4(_) => address,
    }
}

/// Returns the first address of the network with this prefix, from 1 to 128.
pub(super) fn first_address(address: Ipv6Addr, prefix: u32) -> Ipv6Addr {
    let mask = u128::MAX << (128 - prefix);
    Ipv6Addr::from(u128::from(address) & mask)
}

/// Splits `address:port`. An IPv6 address with a port must be in square brackets.
pub(crate) fn split_port(text: &str) -> (&str, Option<&str>) {
    if let Some((address, rest)) = text.strip_prefix('[').and_then(|t| t.split_once(']')) {
        return match rest.strip_prefix(':') {
            Some(port) => (address, Some(port)),
            None if rest.is_empty() => (address, None),
            None => (text, None),
        };
    }
    match text.split_once(':') {
        Some((address, port)) if !port.contains(':') => (address.trim_end(), Some(port)),
        _ => (text, None),
    }
}

/// Removes the port from the value of a `Host` header.
pub fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    }
}

#[cfg(test)]
mod tests {
    use super::network_of;

    #[test]
    fn client_is_an_ipv4_address_or_an_ipv6_network() {
        for (client, network) in [
            ("10.0.0.1", "10.0.0.1"),
            ("::ffff:10.0.0.1", "10.0.0.1"),
            ("2001:db8:1:2:3:4:5:6", "2001:db8:1:2::"),
            ("2001:db8:1:2::", "2001:db8:1:2::"),
            ("2001:db8:1:3::1", "2001:db8:1:3::"),
        ] {
            let found = network_of(client.parse().unwrap());
            assert_eq!(found.to_string(), network, "{client}");
        }
    }
}

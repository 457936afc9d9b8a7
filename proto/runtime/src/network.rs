//! The addresses of this host, and TCP sockets for both address families.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use rustix::io::Errno;
use rustix::net::sockopt::set_ipv6_v6only;
use tokio::net::TcpSocket;

/// Binds a TCP socket without listening yet. `[::]` stands for all addresses of both families, whatever
/// `net.ipv6.bindv6only` says, and also on a host without IPv6.
pub fn bind_tcp(address: SocketAddr) -> io::Result<TcpSocket> {
    let is_for_both = address.ip() == Ipv6Addr::UNSPECIFIED;
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => match TcpSocket::new_v6() {
            Err(error)
                if is_for_both && Errno::from_io_error(&error) == Some(Errno::AFNOSUPPORT) =>
            {
                return bind_tcp((Ipv4Addr::UNSPECIFIED, address.port()).into());
            }
            socket => socket?,
        },
    };
    if is_for_both {
        set_ipv6_v6only(&socket, false)?;
    }
    // Otherwise a restart fails while connections of the old process are in state TIME_WAIT.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// Returns the address of this host on the route to `target`, unless other hosts can't reach it.
pub fn address_on_route(target: SocketAddr) -> Option<IpAddr> {
    let any = match target {
        SocketAddr::V4(_) => IpAddr::from(Ipv4Addr::UNSPECIFIED),
        SocketAddr::V6(_) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
    };
    // Connecting a UDP socket sends nothing, but selects the route.
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(target).ok()?;
    let own = socket.local_addr().ok()?.ip();
    let is_link_local = matches!(own, IpAddr::V6(v6) if v6.is_unicast_link_local());
    (!own.is_loopback() && !own.is_unspecified() && !is_link_local).then_some(own)
}

/// Returns whether this host has an address. Unlike binding it, this does not depend on `ip_nonlocal_bind`.
pub fn is_own_address(address: IpAddr) -> bool {
    address_on_route((address, DISCARD).into()) == Some(address)
}

/// Returns the addresses of this host on its default routes, IPv4 first.
pub fn default_addresses() -> Vec<IpAddr> {
    INTERNET.into_iter().filter_map(address_on_route).collect()
}

/// Returns the addresses of this host in all its networks, IPv4 first. The list of interfaces would need netlink,
/// which the unit of the daemon forbids.
pub fn all_addresses() -> Vec<IpAddr> {
    let read = |name| std::fs::read_to_string(format!("/proc/self/net/{name}")).unwrap_or_default();
    let (routes, interfaces) = (read("route"), read("if_inet6"));
    let of_v4 = routes.lines().filter_map(first_host).map(IpAddr::V4);
    let of_v6 = interfaces.lines().filter_map(ipv6_address).map(IpAddr::V6);
    let own = of_v4
        .chain(of_v6)
        .filter_map(|host| address_on_route((host, DISCARD).into()));
    BTreeSet::from_iter(own).into_iter().collect()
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

/// Returns the address in a line of `/proc/net/if_inet6`.
fn ipv6_address(interface: &str) -> Option<Ipv6Addr> {
    let digits = interface.split_whitespace().next()?;
    u128::from_str_radix(digits, 16)
        .ok()
        .map(Ipv6Addr::from_bits)
}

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
    use super::first_host;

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
}

//! Parsers of addresses such as `127.0.0.1:8080`, `[::1]` or `broker1:7465`.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use proto::NodeId;

use crate::net::split_port;

/// A host, resolved on each use, and a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostAndPort {
    /// A host name, or an address without brackets.
    pub host: String,
    pub port: u16,
}

impl HostAndPort {
    /// Parses `host`, `host:port`, or an address with or without a port. IPv6 addresses with a port
    /// must be in square brackets.
    pub fn parse(text: &str, default_port: u16) -> Option<Self> {
        let (host, port) = split_port(text);
        let port = match port {
            Some(port) => port.parse().ok()?,
            None => default_port,
        };
        let is_host = NodeId::parse(host).is_ok() || host.parse::<IpAddr>().is_ok();
        if !is_host || port == 0 {
            return None;
        }
        Some(Self {
            host: host.to_owned(),
            port,
        })
    }
}

impl fmt::Display for HostAndPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') {
            write!(f, "[{host}]:{port}")
        } else {
            write!(f, "{host}:{port}")
        }
    }
}

/// Parses an address to listen on: `address`, `address:port`, `localhost:port`, `*:port`, `:port` or
/// `port`. `*`, or no address, is the IPv4 wildcard address. With port 0, the kernel selects a free
/// port.
pub(super) fn bind_address(text: &str, default_port: u16) -> Option<SocketAddr> {
    if let Ok(port) = text.trim_prefix(':').parse() {
        return Some(SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port));
    }
    let (address, port) = split_port(text);
    let address: IpAddr = match address {
        "localhost" => Ipv4Addr::LOCALHOST.into(),
        "*" => Ipv4Addr::UNSPECIFIED.into(),
        address => address.parse().ok()?,
    };
    let port = match port {
        Some(port) => port.parse().ok()?,
        None => default_port,
    };
    Some(SocketAddr::new(address, port))
}

//! The name and address of this host for others.

use std::net::{IpAddr, SocketAddr};

use runtime::network::{all_addresses, default_addresses};

use crate::join_token::parse_address;
use crate::name::NodeName;

/// Parses the address of the CA service like new hosts do, which would refuse a token with a wrong one.
pub fn host_and_port(text: &str) -> Result<String, String> {
    let wrong = || format!("{text:?} is not of the form HOST or HOST:PORT");
    parse_address(&with_port(text)).ok_or_else(wrong)
}

/// Adds the default port of the CA service if there is none.
pub fn with_port(address: &str) -> String {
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
    Ok(NodeName::parse(&runtime::procfs::host_name()?)?)
}

/// Returns the address of this host on the default route, or else its only one. IPv4 comes first.
pub fn own_address() -> Option<IpAddr> {
    if let Some(address) = default_addresses().first() {
        return Some(*address);
    }
    let all = all_addresses();
    let first = *all.first()?;
    let n_of_family = all
        .iter()
        .filter(|it| it.is_ipv4() == first.is_ipv4())
        .count();
    (n_of_family == 1).then_some(first)
}

/// The default port of the CA service.
pub(super) const DEFAULT_CA_PORT: u16 = 7467;

#[cfg(test)]
mod tests {
    use super::with_port;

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

//! Client addresses from the headers of trusted proxies.
//!
//! Only proxies named in the configuration are trusted, and only in the one header that they
//! are configured to set: a proxy passes other headers on as the client sent them. The list in
//! the header is read from its end, where the nearest proxy appended. The first address that is
//! not a trusted proxy is the client, unless it has forwarded the request, too. Then the client's
//! address is unknown.

use std::net::IpAddr;

use http::{HeaderMap, HeaderName, header};

use super::ClientAddress;
use super::address::split_port;
use crate::access::acl::ClientPattern;

/// The trusted proxies, and the header that they set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrustedProxies {
    /// Addresses and networks.
    pub addresses: Vec<ClientPattern>,
    /// The header that they set.
    pub header: ForwardedHeader,
}

/// A header in which proxies send the client's address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ForwardedHeader {
    /// `X-Forwarded-For: CLIENT, PROXY`.
    #[default]
    XForwardedFor,
    /// `Forwarded: for=CLIENT;proto=https, for=PROXY` (RFC 7239).
    Forwarded,
}

/// The header of a trusted proxy is not a list of addresses.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the proxy's header does not contain valid IP addresses")]
pub struct ForwardedError;

impl TrustedProxies {
    pub fn contains(&self, address: IpAddr) -> bool {
        self.addresses
            .iter()
            .any(|pattern| pattern.contains(address))
    }

    /// Returns the client of a request that came from `peer`. Fails if `peer` is a trusted proxy and its
    /// header can't be parsed: falling back to the proxy's own address would give its rights to every
    /// client behind it.
    pub fn client(
        &self,
        peer: IpAddr,
        headers: &HeaderMap,
    ) -> Result<ClientAddress, ForwardedError> {
        if self.contains(peer) {
            return self.client_of_trusted(peer, headers);
        }
        Ok(ClientAddress::Known(peer).unless_forwarded(headers))
    }

    /// Returns the client of a request from a peer that is always trusted, such as a proxy at a
    /// Unix socket. Without any header of a proxy, the result is `peer`.
    pub fn client_of_trusted(
        &self,
        peer: IpAddr,
        headers: &HeaderMap,
    ) -> Result<ClientAddress, ForwardedError> {
        let mut client = None;
        for value in headers.get_all(self.header.name()).iter().rev() {
            let untrusted =
                |client: Option<IpAddr>| client.filter(|&address| !self.contains(address));
            if let Some(proxy) = untrusted(client) {
                return Ok(ClientAddress::Behind(proxy));
            }
            let value = value.to_str().or(Err(ForwardedError))?;
            let items = split(value, ',').ok_or(ForwardedError)?;
            for item in items.into_iter().rev() {
                if let Some(proxy) = untrusted(client) {
                    return Ok(ClientAddress::Behind(proxy));
                }
                client = Some(self.header.address(item.trim()).ok_or(ForwardedError)?);
            }
        }
        Ok(client.map_or_else(
            || ClientAddress::Known(peer).unless_forwarded(headers),
            ClientAddress::Known,
        ))
    }
}

impl ClientAddress {
    /// Makes the address unknown if the request has a header that only proxies add. A client that adds one itself
    /// only loses what its address would grant.
    pub fn unless_forwarded(self, headers: &HeaderMap) -> Self {
        if PROXY_HEADERS.iter().any(|name| headers.contains_key(*name)) {
            return Self::Behind(self.peer());
        }
        self
    }
}

const PROXY_HEADERS: [&str; 6] = [
    "forwarded",
    "via",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-proto",
    "x-real-ip",
];

impl ForwardedHeader {
    fn name(self) -> HeaderName {
        match self {
            Self::XForwardedFor => HeaderName::from_static("x-forwarded-for"),
            Self::Forwarded => header::FORWARDED,
        }
    }

    /// Parses one item of the list in the header.
    fn address(self, item: &str) -> Option<IpAddr> {
        match self {
            Self::XForwardedFor => address(item),
            Self::Forwarded => {
                let mut nodes = split(item, ';')?
                    .into_iter()
                    .filter_map(|pair| pair.split_once('='))
                    .filter(|(key, _)| key.trim().eq_ignore_ascii_case("for"))
                    .map(|(_, node)| node.trim());
                // An item must name exactly one address.
                let node = nodes.next()?;
                if nodes.next().is_some() {
                    return None;
                }
                match node.strip_prefix('"') {
                    Some(quoted) => address(quoted.strip_suffix('"')?),
                    None => address(node),
                }
            }
        }
    }
}

/// Splits a header value at `separator`, except within quoted strings, which may contain text
/// from a client (RFC 9110, 5.6.4). Returns None if a quote is not closed.
fn split(value: &str, separator: char) -> Option<Vec<&str>> {
    let mut items = Vec::new();
    let mut start = 0;
    let mut is_quoted = false;
    let mut is_escaped = false;
    for (at, c) in value.char_indices() {
        match c {
            _ if is_escaped => is_escaped = false,
            '\\' if is_quoted => is_escaped = true,
            '"' => is_quoted = !is_quoted,
            c if c == separator && !is_quoted => {
                items.push(value.get(start..at)?);
                start = at + c.len_utf8();
            }
            _ => {}
        }
    }
    if is_quoted {
        return None;
    }
    items.push(value.get(start..)?);
    Some(items)
}

/// Parses an address with or without a port.
fn address(text: &str) -> Option<IpAddr> {
    let (address, _port) = split_port(text);
    let address: IpAddr = address.parse().ok()?;
    Some(address.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    fn proxies(header: ForwardedHeader) -> TrustedProxies {
        let addresses = ["127.0.0.1", "10.1.0.0/16", "fd00::/8"];
        TrustedProxies {
            addresses: addresses
                .map(|text| ClientPattern::parse(text).unwrap())
                .to_vec(),
            header,
        }
    }

    #[track_caller]
    fn check(
        header: ForwardedHeader,
        peer: &str,
        values: &[(&'static str, &str)],
        expected: Option<&str>,
    ) {
        let mut headers = HeaderMap::new();
        for (name, value) in values {
            headers.append(*name, HeaderValue::from_str(value).unwrap());
        }
        let client = proxies(header).client(peer.parse().unwrap(), &headers);
        let expected = expected.map(|text| match text.strip_prefix("behind ") {
            Some(proxy) => ClientAddress::Behind(proxy.parse().unwrap()),
            None => ClientAddress::Known(text.parse().unwrap()),
        });
        assert_eq!(client.ok(), expected, "{values:?}");
    }

    const XFF: &str = "x-forwarded-for";

    #[test]
    fn header_counts_only_from_a_trusted_proxy() {
        use ForwardedHeader::XForwardedFor;
        let headers = [(XFF, "10.9.9.9")];
        check(
            XForwardedFor,
            "192.0.2.7",
            &headers,
            Some("behind 192.0.2.7"),
        );
        check(XForwardedFor, "192.0.2.7", &[], Some("192.0.2.7"));
        check(XForwardedFor, "127.0.0.1", &headers, Some("10.9.9.9"));
        check(XForwardedFor, "10.1.2.3", &headers, Some("10.9.9.9"));
        check(XForwardedFor, "127.0.0.1", &[], Some("127.0.0.1"));
    }

    #[test]
    fn proxy_that_names_no_client_does_not_lend_its_address() {
        use ForwardedHeader::XForwardedFor;
        for name in [
            "forwarded",
            "via",
            "x-real-ip",
            "x-forwarded-proto",
            "x-forwarded-host",
        ] {
            check(
                XForwardedFor,
                "192.0.2.7",
                &[(name, "")],
                Some("behind 192.0.2.7"),
            );
            check(
                XForwardedFor,
                "10.1.2.3",
                &[(name, "x")],
                Some("behind 10.1.2.3"),
            );
            let with_client = [(name, "x"), (XFF, "192.0.2.7")];
            check(XForwardedFor, "10.1.2.3", &with_client, Some("192.0.2.7"));
        }
    }

    #[test]
    fn last_address_that_is_not_a_proxy_is_the_client() {
        use ForwardedHeader::XForwardedFor;
        let chain = [(XFF, "192.0.2.7, 10.1.0.2")];
        check(XForwardedFor, "127.0.0.1", &chain, Some("192.0.2.7"));
        // 192.0.2.7 is a further proxy, or a client that poses as one.
        let chain = [(XFF, "10.0.0.1, 192.0.2.7, 10.1.0.2")];
        check(XForwardedFor, "127.0.0.1", &chain, Some("behind 192.0.2.7"));
        let split = [(XFF, "10.0.0.1, 192.0.2.7"), (XFF, "10.1.0.2")];
        check(XForwardedFor, "127.0.0.1", &split, Some("behind 192.0.2.7"));
        let unclosed = [(XFF, "\""), (XFF, "192.0.2.7")];
        check(
            XForwardedFor,
            "127.0.0.1",
            &unclosed,
            Some("behind 192.0.2.7"),
        );
        let only_proxies = [(XFF, "10.1.0.9, 10.1.0.2")];
        check(XForwardedFor, "127.0.0.1", &only_proxies, Some("10.1.0.9"));
        let with_ports = [(XFF, "[2001:db8::7]:4711, 10.1.0.2:80")];
        check(XForwardedFor, "127.0.0.1", &with_ports, Some("2001:db8::7"));
    }

    #[test]
    fn only_the_configured_header_counts() {
        use ForwardedHeader::{Forwarded, XForwardedFor};
        let both = [("forwarded", "for=10.9.9.9"), (XFF, "192.0.2.7")];
        check(XForwardedFor, "127.0.0.1", &both, Some("192.0.2.7"));
        check(Forwarded, "127.0.0.1", &both, Some("10.9.9.9"));
        // RFC 7239, section 4
        let quoted = [("forwarded", "For=\"[2001:db8:cafe::17]:4711\";proto=https")];
        check(Forwarded, "127.0.0.1", &quoted, Some("2001:db8:cafe::17"));
    }

    #[test]
    fn malformed_header_is_refused() {
        use ForwardedHeader::{Forwarded, XForwardedFor};
        for malformed in ["unknown", "", "10.0.0.1,", "a, 10.1.0.2", "999.1.1.1"] {
            check(XForwardedFor, "127.0.0.1", &[(XFF, malformed)], None);
        }
        // Text from the client's Host header must not become an address.
        let by_host = [
            ("for=192.0.2.7;host=\"x,for=10.9.9.9\"", Some("192.0.2.7")),
            ("host=\"x;for=10.9.9.9\";for=192.0.2.7", Some("192.0.2.7")),
            (
                "host=\"x\\\";for=10.9.9.9\";for=192.0.2.7",
                Some("192.0.2.7"),
            ),
            ("for=10.9.9.9;for=192.0.2.7", None),
            ("for=192.0.2.7;host=\"x", None),
        ];
        for (value, expected) in by_host {
            check(Forwarded, "127.0.0.1", &[("forwarded", value)], expected);
        }
        for malformed in ["for=unknown", "for=_hidden", "proto=https", ""] {
            check(Forwarded, "127.0.0.1", &[("forwarded", malformed)], None);
        }
    }
}

//! Entries of client lists, and how they match addresses.

use std::collections::HashMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use super::matching::{ALL, List, Match};

/// An entry of a client list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientPattern {
    /// `ALL`, in any case.
    Any,
    /// An address, a network or a range: all addresses from the first to the last, both included.
    Range {
        first: IpAddr,
        /// Of the same family.
        last: IpAddr,
    },
    /// All addresses of the client of this name.
    Name(ClientName),
}

/// The host name of a client, in lower case and without a final dot.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ClientName(Box<str>);

/// The resolved addresses of client names in ACLs. Names that a client sends, and reverse
/// lookups, are never used.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientNames {
    addresses: HashMap<ClientName, Vec<IpAddr>>,
}

/// Why a text is not a valid entry of a client list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientPatternError {
    /// An invalid prefix or mask, such as in `10.0.0.0/33`.
    #[error("the prefix or mask is not valid for this network")]
    Prefix,
    /// The first address is higher than the last, or of another family.
    #[error("a range needs its lowest address first, and two addresses of the same family")]
    Range,
    #[error("this is neither ALL, an address, a network, a range nor a host name")]
    Unknown,
}

impl ClientPattern {
    /// Parses an entry: `ALL`, an address, a network such as `10.1.0.0/16`, `10.1/16` or
    /// `10.1.0.0/255.255.0.0`, a range such as `10.1.0.1-10.1.0.9`, or a host name.
    pub fn parse(text: &str) -> Result<Self, ClientPatternError> {
        if text.eq_ignore_ascii_case(ALL) {
            return Ok(Self::Any);
        }
        if let Some((address, bits)) = text.split_once('/') {
            return Self::network(address.trim(), bits.trim());
        }
        if let Ok(address) = text.parse::<IpAddr>() {
            return Self::range(address, address);
        }
        if let Some((first, last)) = text.split_once('-')
            && let (Ok(first), Ok(last)) = (first.trim().parse(), last.trim().parse())
        {
            return Self::range(first, last);
        }
        ClientName::parse(text).map(Self::Name)
    }

    fn network(address: &str, prefix: &str) -> Result<Self, ClientPatternError> {
        let address = address
            .parse()
            .ok()
            .or_else(|| short_address(address))
            .ok_or(ClientPatternError::Unknown)?;
        let prefix = prefix_length(address, prefix).ok_or(ClientPatternError::Prefix)?;
        // An IPv4 address is the end of an IPv4-mapped IPv6 address, whose first 96 bits are always the same.
        let (bits, prefix) = match address {
            IpAddr::V4(address) => (address.to_ipv6_mapped().to_bits(), 96 + prefix),
            IpAddr::V6(address) => (address.to_bits(), prefix),
        };
        let host_bits = u128::MAX.checked_shr(prefix).unwrap_or(0);
        let first = Ipv6Addr::from_bits(bits & !host_bits);
        let last = Ipv6Addr::from_bits(bits | host_bits);
        // A network of IPv4-mapped addresses must not contain others.
        if first.to_canonical().is_ipv4() != address.to_canonical().is_ipv4() {
            return Err(ClientPatternError::Prefix);
        }
        Self::range(first.into(), last.into())
    }

    fn range(first: IpAddr, last: IpAddr) -> Result<Self, ClientPatternError> {
        let first = first.to_canonical();
        let last = last.to_canonical();
        if first.is_ipv4() != last.is_ipv4() || first > last {
            return Err(ClientPatternError::Range);
        }
        Ok(Self::Range { first, last })
    }

    /// Returns whether this is an address, a network or a range.
    pub fn is_network(&self) -> bool {
        matches!(self, Self::Range { .. })
    }

    /// Returns whether the entry matches this address without a name lookup.
    pub fn contains(&self, address: IpAddr) -> bool {
        matches!(self.matches(address, &ClientNames::default()), Match::Yes)
    }

    /// Returns the host name, if the entry is one.
    pub(super) fn name(&self) -> Option<&ClientName> {
        match self {
            Self::Name(name) => Some(name),
            Self::Any | Self::Range { .. } => None,
        }
    }

    fn matches(&self, client: IpAddr, names: &ClientNames) -> Match {
        // An IPv4 client of a dual-stack socket has an IPv4-mapped address.
        let client = client.to_canonical();
        match self {
            Self::Any => Match::Yes,
            Self::Range { first, last } => {
                let same_family = first.is_ipv4() == client.is_ipv4();
                (same_family && *first <= client && client <= *last).into()
            }
            Self::Name(name) => match names.addresses.get(name) {
                None => Match::Unknown,
                Some(addresses) => addresses.contains(&client).into(),
            },
        }
    }
}

/// A list of clients. Cheap to clone.
pub type ClientList = Arc<[ClientPattern]>;

impl List for ClientList {
    fn is_empty(&self) -> bool {
        self.as_ref().is_empty()
    }

    fn has_all(&self) -> bool {
        self.contains(&ClientPattern::Any)
    }

    fn is_within(&self, other: &Self) -> bool {
        self.iter().all(|pattern| other.contains(pattern))
    }
}

/// Whether a list means a client.
pub(super) fn matches(
    list: &[ClientPattern],
    client: Option<IpAddr>,
    names: &ClientNames,
) -> Match {
    let Some(client) = client else {
        return match list {
            [] => Match::No,
            _ if list.contains(&ClientPattern::Any) => Match::Yes,
            _ => Match::Unknown,
        };
    };
    let mut result = Match::No;
    for pattern in list {
        match pattern.matches(client, names) {
            Match::Yes => return Match::Yes,
            Match::Unknown => result = Match::Unknown,
            Match::No => {}
        }
    }
    result
}

impl ClientName {
    /// Parses a host name. Addresses and incomplete addresses are refused.
    pub fn parse(text: &str) -> Result<Self, ClientPatternError> {
        let text = text.trim_suffix('.');
        let in_label = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        let is_label = |label: &str| {
            (1..=MAX_LABEL_BYTES).contains(&label.len())
                && label.chars().all(in_label)
                && !label.starts_with('-')
                && !label.ends_with('-')
        };
        let last = text.rsplit('.').next().unwrap_or_default();
        let has_letter = last.chars().any(|c| c.is_ascii_alphabetic());
        if text.len() > MAX_NAME_BYTES || !has_letter || !text.split('.').all(is_label) {
            return Err(ClientPatternError::Unknown);
        }
        Ok(Self(text.to_ascii_lowercase().into()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for ClientName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromIterator<(ClientName, Vec<IpAddr>)> for ClientNames {
    /// Names that are missing here are unknown; names with an empty list have no address.
    fn from_iter<I: IntoIterator<Item = (ClientName, Vec<IpAddr>)>>(names: I) -> Self {
        let canonical =
            |addresses: Vec<IpAddr>| addresses.iter().map(IpAddr::to_canonical).collect();
        Self {
            addresses: names
                .into_iter()
                .map(|(name, addresses)| (name, canonical(addresses)))
                .collect(),
        }
    }
}

/// Parses the first bytes of an IPv4 network, as in `10/8` or `192.168/16`.
fn short_address(text: &str) -> Option<IpAddr> {
    let n_missing = 4_usize.checked_sub(text.split('.').count())?;
    format!("{text}{}", ".0".repeat(n_missing)).parse().ok()
}

/// Parses a prefix length such as `16`, or an IPv4 mask such as `255.255.0.0`.
fn prefix_length(address: IpAddr, text: &str) -> Option<u32> {
    let longest = if address.is_ipv4() { 32 } else { 128 };
    let is_number = text.len() <= 3 && text.bytes().all(|b| b.is_ascii_digit());
    if is_number && let Ok(bits) = text.parse() {
        return (bits <= longest).then_some(bits);
    }
    let mask = text.parse::<Ipv4Addr>().ok()?.to_bits();
    let bits = mask.leading_ones();
    let is_mask = address.is_ipv4() && bits + mask.trailing_zeros() == 32;
    is_mask.then_some(bits)
}

/// RFC 1035, 2.3.4.
const MAX_LABEL_BYTES: usize = 63;
const MAX_NAME_BYTES: usize = 253;

//! Maps host names of session profiles to nodes of the farm, and to the addresses that clients
//! connect to.
//!
//! A node is known by its ID (from its certificate), and by the names and addresses that it
//! advertises. A short name and a fully qualified one match if their first labels are equal;
//! two fully qualified names must be equal. A name that two nodes claim resolves to neither.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::net::IpAddr;

use proto::{HostNames, NodeId};

use crate::profiles::{DEFAULT_SSH_PORT, HostKey, ProfileHost};

/// Index of all names and addresses of the farm.
#[derive(Clone, Debug, Default)]
pub struct HostIndex {
    /// Node IDs. They take precedence over advertised names.
    ids: HashSet<NodeId>,
    /// IDs and advertised names, by their first label.
    names: HashMap<Box<str>, Vec<Claim>>,
    addresses: HashMap<IpAddr, Vec<NodeId>>,
    /// The names of former nodes, which count unless another node has them.
    former: Option<Box<Self>>,
}

/// A name of a node. Names and IDs have the same syntax, and so the same type.
#[derive(Clone, Debug)]
struct Claim {
    name: NodeId,
    node: NodeId,
    /// Whether one of the node's names is fully qualified.
    has_full_name: bool,
}

/// The result of resolving a host of a session profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resolved<'a> {
    Node(&'a NodeId),
    /// No node of the farm.
    Unknown,
    /// Several nodes claim the name; this is the first.
    Ambiguous(&'a NodeId),
}

/// The address of a server for clients.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ServerAddress {
    /// A host name or an address.
    pub host: String,
    pub port: u16,
}

impl HostIndex {
    /// Builds the index from the names of all nodes.
    pub fn build<'a>(nodes: impl Iterator<Item = (&'a NodeId, &'a HostNames)>) -> Self {
        let mut index = Self::default();
        for (node, names) in nodes {
            index.add(node, names);
        }
        index
    }

    /// Adds the names of former nodes.
    pub fn with_former(mut self, former: Self) -> Self {
        self.former = Some(Box::new(former));
        self
    }

    fn add(&mut self, node: &NodeId, names: &HostNames) {
        self.ids.insert(node.clone());
        for address in &names.addresses {
            self.addresses
                .entry(address.to_canonical())
                .or_default()
                .push(node.clone());
        }
        let all_names = || std::iter::once(node).chain(&names.names);
        let has_full_name = all_names().any(is_full);
        for name in all_names() {
            let claim = Claim {
                name: name.clone(),
                node: node.clone(),
                has_full_name,
            };
            self.names
                .entry(name.short().into())
                .or_default()
                .push(claim);
        }
    }

    /// Returns the node of a host; None if no node or more than one matches.
    pub fn resolve(&self, host: &ProfileHost) -> Option<&NodeId> {
        match self.look_up(host) {
            Resolved::Node(node) => Some(node),
            Resolved::Unknown | Resolved::Ambiguous(_) => None,
        }
    }

    /// Like [`Self::resolve`], but distinguishes unknown from ambiguous hosts. Looks up the
    /// host's name first, then its address, then both among the former nodes.
    pub fn look_up(&self, host: &ProfileHost) -> Resolved<'_> {
        let (name, address) = host.keys();
        let by_name = self.look_up_key(name);
        if let Resolved::Node(_) = by_name {
            return by_name;
        }
        let by_address = address.map_or(Resolved::Unknown, |address| self.look_up_key(address));
        if by_address != Resolved::Unknown {
            return by_address;
        }
        match &self.former {
            Some(former) if by_name == Resolved::Unknown => former.look_up(host),
            _ => by_name,
        }
    }

    /// Returns whether clients connect to the server itself. The address in brackets can be that of a router, which may
    /// forward another port.
    pub fn is_direct(&self, host: &ProfileHost) -> bool {
        match host.keys() {
            (_, None) => true,
            (_, Some(address)) => {
                matches!(self.look_up_key(address), Resolved::Node(node) if Some(node) == self.resolve(host))
            }
        }
    }

    fn look_up_key(&self, key: &HostKey) -> Resolved<'_> {
        let name = match key {
            HostKey::Address(address) => {
                let nodes = self.addresses.get(&address.to_canonical());
                return Resolved::of(nodes.into_iter().flatten());
            }
            HostKey::Name(name) => name,
        };
        if let Some(node) = self.ids.get(name) {
            return Resolved::Node(node);
        }
        // Claims with the same first label, which suffices unless both sides have a fully qualified name.
        let claims = self.names.get(name.short()).into_iter().flatten();
        let is_match = |claim: &&Claim| {
            let both_are_full = is_full(name) && claim.has_full_name;
            claim.name == *name || !both_are_full
        };
        // All must lead to the same node, so that a server can't take over the name of another.
        Resolved::of(claims.filter(is_match).map(|claim| &claim.node))
    }
}

/// Returns the address of a host for clients: the text in brackets, or else the name as
/// written, with the host's own port, or else the profile's `sshport`.
pub fn address_for_client(host: &ProfileHost, sshport: u16) -> ServerAddress {
    let port = host.port.unwrap_or(sshport);
    ServerAddress {
        host: host.target().to_owned(),
        port: if port == 0 { DEFAULT_SSH_PORT } else { port },
    }
}

impl<'a> Resolved<'a> {
    /// Returns the result for these matching nodes, which may contain a node more than once.
    fn of(mut nodes: impl Iterator<Item = &'a NodeId>) -> Self {
        match nodes.next() {
            None => Self::Unknown,
            Some(node) if nodes.all(|other| other == node) => Self::Node(node),
            Some(node) => Self::Ambiguous(node),
        }
    }
}

impl fmt::Display for ServerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

fn is_full(name: &NodeId) -> bool {
    name.as_str().contains('.')
}

/// Returns the first names, and the number of the others.
pub fn first_names<'a>(names: impl ExactSizeIterator<Item = &'a str>) -> String {
    let n_others = names.len().saturating_sub(MAX_NAMES);
    let first: Vec<&str> = names.take(MAX_NAMES).collect();
    match n_others {
        0 => first.join(", "),
        n_more => format!("{} and {n_more} more", first.join(", ")),
    }
}

/// Names in a line.
const MAX_NAMES: usize = 5;

#[cfg(test)]
mod tests;

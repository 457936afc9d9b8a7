//! Settings for this replica as a member of the mesh.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use gossip::name_since_boot;
use pki::LEAF_CERTIFICATE;
use proto::NodeId;

use super::address::{HostAndPort, bind_address};
use super::raw::{Key, RawConfig};
use crate::config_keys::DEFAULT_IDENTITY;
use crate::placement::CapacityBounds;

/// Settings for this replica as a member of the mesh.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeshConfig {
    /// Its name, which must match its certificate.
    pub node: NodeId,
    /// Whether the configuration sets that name.
    pub(crate) is_node_set: bool,
    /// Directory of its certificate, key and trust bundle.
    pub identity: PathBuf,
    /// The address to listen on for other members.
    pub listen: SocketAddr,
    /// The address that other members use, if it differs from `listen`.
    pub advertise: Option<SocketAddr>,
    /// Other brokers of the farm, to contact first. Host names are resolved repeatedly.
    pub seeds: Vec<HostAndPort>,
    /// Directory for persistent state, such as the last generation.
    pub state_directory: PathBuf,
    pub gossip: GossipTiming,
    /// Capacity of the largest X2Go server.
    pub capacity_bounds: CapacityBounds,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GossipTiming {
    /// One round per second, for real networks.
    #[default]
    Lan,
    /// Short rounds, for a farm on one machine.
    Local,
}

impl MeshConfig {
    /// Returns whether the host has no certificate, and its configuration names neither one nor other
    /// members.
    pub(crate) fn is_standalone(&self) -> bool {
        self.seeds.is_empty()
            && self.identity == Path::new(DEFAULT_IDENTITY)
            // A certificate that this process may not read is an error, which the caller reports.
            && matches!(self.identity.join(LEAF_CERTIFICATE).try_exists(), Ok(false))
    }

    pub(super) fn build(raw: &mut RawConfig<'_>) -> Self {
        let listen = raw.address("mesh", "listen");
        let memory_mb = raw.parse("mesh", "max-server-memory", super::units::megabytes);
        let identity = PathBuf::from(raw.text("mesh", "identity"));
        let state_directory = PathBuf::from(raw.text("mesh", "state-directory"));
        let is_node_set = raw.entry("mesh", "node").is_some();
        let kept = (!is_node_set).then(|| name_since_boot(&identity, &state_directory));
        Self {
            identity,
            state_directory,
            is_node_set,
            node: kept.flatten().unwrap_or_else(|| node(raw)),
            listen,
            advertise: advertise(raw, listen.port()),
            seeds: raw.list("mesh", "seeds", member),
            gossip: raw.choice(
                "mesh",
                "gossip",
                &[("lan", GossipTiming::Lan), ("local", GossipTiming::Local)],
            ),
            capacity_bounds: CapacityBounds {
                cores: raw.number("mesh", "max-server-cores", 1..=4096),
                memory_mb,
            },
        }
    }
}

fn node(raw: &mut RawConfig<'_>) -> NodeId {
    let host_name = raw.origin.host_name.as_str();
    let key = raw.entry("mesh", "node");
    if let Ok(node) = NodeId::parse(key.map_or(host_name, Key::value)) {
        return node;
    }
    match key {
        Some(key) => raw.error(key, "this is not a host name"),
        None => raw.file_error(format!(
            "the host name of this machine is {host_name:?}; give a name as [mesh] node"
        )),
    }
    // Any value, since the configuration is not used after an error.
    NodeId::localhost()
}

fn advertise(raw: &mut RawConfig<'_>, port: u16) -> Option<SocketAddr> {
    let key = raw.entry("mesh", "advertise")?;
    let address = bind_address(key.value(), port);
    if address.is_none_or(|address| address.ip().is_unspecified() || address.port() == 0) {
        raw.error(key, "this is not an IP address that members can reach");
    }
    address
}

/// Parses the address of a member of the mesh.
pub(super) fn member(text: &str) -> Result<HostAndPort, String> {
    HostAndPort::parse(text, MESH_PORT)
        .ok_or_else(|| format!("{text:?} is not a host with or without a port"))
}

/// Default port of the mesh.
pub const MESH_PORT: u16 = 7465;

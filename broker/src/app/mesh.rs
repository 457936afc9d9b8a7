//! What a replica needs to become a member of the farm.

use gossip::{MeshSetup, Settings};
use pki::Role;
use proto::Advert;

use crate::config::{GossipTiming, MeshConfig};

/// Returns the settings of a replica for its membership.
pub(super) fn mesh_setup(config: &MeshConfig) -> MeshSetup {
    MeshSetup {
        role: Role::Broker,
        node: config.node.clone(),
        identity: config.identity.clone(),
        listen: config.listen,
        advertise: config.advertise,
        seeds: config.seeds.iter().map(ToString::to_string).collect(),
        state_directory: config.state_directory.clone(),
        advert: Advert {
            software: runtime::version().to_owned(),
            ..Advert::default()
        },
        settings: match config.gossip {
            GossipTiming::Lan => Settings::lan(),
            GossipTiming::Local => Settings::local(),
        },
    }
}

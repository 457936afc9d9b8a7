//! TLS connections of the mesh, and the TLS configurations for HTTPS.

mod chain;
mod client;
mod end_of_trust;
mod failure;
mod https;
mod keep_alive;
mod listener;
mod pinned;
mod problem;
mod server_trust;
mod stream;

pub use chain::{https_chain_problem, is_self_signed};
pub use client::connect_until_accepted;
pub use client::{
    ChannelLimits, ConnectError, Expect, mesh_channel, mesh_channel_over, mesh_connect, mesh_server,
};
pub use failure::HandshakeFailure;
pub(crate) use https::read_chain;
pub use https::{
    channel_binding_client_config, https_certificate_names, https_certificate_pem,
    https_certificate_validity, https_client_config, https_client_config_from_pem,
    https_server_config,
};
pub use keep_alive::keep_alive;
pub use listener::{ListenerLimits, MeshIncoming, MeshListener};
pub(crate) use pinned::{PinnedCa, connect_pinned};
pub use stream::{MeshStream, PeerIdentity};

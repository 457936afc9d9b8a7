//! Cluster membership: the members of the farm, their addresses and their adverts.
//!
//! Agents and brokers are members. The advert of a member has its names, labels and version. Members gossip
//! in small groups, called cells, with the library chitchat. [`Mesh::open`] makes a process a member.
//! [`Cluster`] runs the gossip, and publishes the [`Members`] as immutable snapshots. Messages are sent
//! over [`MtlsTransport`].
//!
//! chitchat trusts all members, so [`Filter`] checks each message before chitchat gets it:
//!
//! * Only certificates of the farm with the role agent or broker may gossip, each at a limited
//!   rate.
//! * Each member gossips one value: its certificate and its advert, signed together. Members without a
//!   valid one, and agents of other cells, are removed from messages.
//! * A message has at most a megabyte after decompression.
//!
//! So a member can't forge data of others, but it can make them look dead or delay their changes. Gossip
//! data is only a hint, and callers must confirm it with the agent itself, over a connection that checks
//! its certificate.
//!
//! When chitchat fails, or this host gets another address, it is restarted with a new generation: a number that
//! increases with each start, and is stored on disk first. For ten rounds of gossip, the members of the previous run are still shown.
//!
//! Sessions and secrets are never gossiped. No other crate uses chitchat directly.
//!
//! ```
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use gossip::{Mesh, MeshSetup, Settings};
//! let setup = MeshSetup {
//!     role: pki::Role::Agent,
//!     node: proto::NodeId::parse("s1")?,
//!     identity: "/etc/x2go/pki/agent".into(),
//!     listen: "[::]:7464".parse()?,
//!     advertise: None,
//!     seeds: vec!["brokers.example.org:7465".to_owned()],
//!     state_directory: "/var/lib/x2gobroker-agent".into(),
//!     advert: proto::Advert::default(),
//!     settings: Settings::lan(),
//! };
//! let mut parts = runtime::process::Parts::default();
//! let (mesh, listener, transport) = Mesh::open(setup, runtime::Clock::system(), &mut parts).await?;
//! let server = pki::mesh_server(pki::ChannelLimits::default()).add_service(transport.into_server());
//! parts.start();
//! server.serve_with_incoming(listener.incoming()).await?;
//! # drop(mesh);
//! # Ok(())
//! # }
//! ```

mod address;
mod advert;
mod cell;
mod cluster;
mod config;
mod filter;
mod frame;
mod generation;
mod known_brokers;
mod member;
mod mesh;
mod mtls;
mod name;
mod reach;
mod transport;

pub use address::Wildcard;
pub use advert::{ADVERT_KEY, signed_advert};
pub use cluster::{Cluster, MAX_SERVERS};
pub use config::{ClusterConfig, Settings};
pub use filter::Filter;
pub use frame::FrameError;
pub use known_brokers::{KnownBrokers, all_seeds};
pub use member::{Member, Members};
pub use mesh::{Mesh, MeshSetup};
pub use mtls::MtlsTransport;
pub use name::{name_since_boot, rename_problem};
pub use reach::SeedCheck;
pub use transport::Transport;

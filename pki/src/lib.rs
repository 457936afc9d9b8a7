//! Certificates of the farm, and mutually authenticated connections between its members.
//!
//! Each leaf certificate contains a [`Subject`] (farm, role, node) as URI. [`init_ca`] creates the
//! root and the issuing CA, [`issue`] writes the three files of a member, and [`load_identity`]
//! loads and verifies them. The resulting [`Identity`] includes the TLS configurations. Services call
//! [`open_member`] instead, and its [`Reloader`] publishes a new identity when the files change.
//! [`MeshListener`], [`mesh_channel`] and [`mesh_connect`] accept and open the connections of the mesh.
//! They use TLS 1.3 with certificates on both sides, and provide the [`Subject`] of the peer.
//!
//! ```
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use pki::{FarmName, IssueRequest, NodeName, Role};
//! use runtime::Clock;
//! # let here = tempfile::tempdir()?;
//! # let (ca, out) = (here.path().join("ca"), here.path().join("web1"));
//! let clock = Clock::system();
//! pki::init_ca(&ca, &FarmName::parse("office")?, &clock)?;
//! let request = IssueRequest::new(Role::Agent, NodeName::parse("web1")?);
//! pki::issue(&ca, &request, &out, &clock)?;
//! let identity = pki::load_identity(&out, &clock)?;
//! assert_eq!(identity.subject().to_uri(), "x2gofarm://office/agent/web1");
//! # Ok(())
//! # }
//! ```
//!
//! This is the only crate that builds rustls configurations. TLS resumption is disabled on the mesh,
//! since a resumed connection would keep the old certificate.
//!
//! [`ca`] is the farm's CA, which also issues certificates over the network. [`join`] gets a host's first certificates, and
//! [`renewal`] is the service that renews them. The crates `ca-cli` and `provision` have the commands for these.

pub mod ca;
mod certificate;
mod contact;
mod exposed_keys;
pub mod http_client;
mod identity;
pub mod join;
mod join_token;
mod name;
mod previous_release;
pub mod renewal;
mod renewal_schedule;
mod revocation;
mod root_keys;
mod roster;
mod shared_keys;
mod signature;
pub mod store;
mod tls;
mod tls_config;

pub use ca::{
    CaCopy, CaLocation, IssueRequest, Issued, MAX_ISSUED_BYTES, SpareCa, StoredCa, absent_member,
    init_ca, issue, member_directory,
};
pub use certificate::create::{MEMBER_DNS_NAME, WebCertificate, requested_key};
pub use certificate::{CertificateFacts, FactsError, Issuance};
pub use contact::{CaOutage, certificate_end, has_joined};
pub use exposed_keys::{
    EXPOSED_KEYS, contains_private_key, exposed_key_problem, exposes_private_key, with_exposed_keys,
};
pub use identity::{
    Identity, IdentityPublisher, IdentityWatch, Reloader, certificate_problem, load_identity,
    load_identity_as_root, open_member,
};
pub use join_token::{JoinToken, TokenSyntaxError};
pub use name::{FarmName, NameError, NodeName, Role, Subject};
pub use renewal_schedule::RENEWABLE_FOR;
pub use revocation::RemovedServer;
pub use root_keys::root_key_problems;
pub use roster::{
    Departure, ListedBroker, departed_servers, listed_brokers, note_seen_brokers, removed_hosts,
    seen_brokers,
};
pub use shared_keys::SharedKeys;
pub use signature::{
    SIGNATURE_BYTES, SignStatementError, Signers, TrustedLeaf, VerifyStatementError,
};
pub use store::{LEAF_CERTIFICATE, LEAF_KEY, ROOTS};
pub use tls::{
    ChannelLimits, ConnectError, Expect, HandshakeFailure, ListenerLimits, MeshIncoming,
    MeshListener, MeshStream, PeerIdentity, channel_binding_client_config, connect_until_accepted,
    https_certificate_names, https_certificate_pem, https_certificate_validity,
    https_chain_problem, https_client_config, https_client_config_from_pem, https_server_config,
    is_self_signed, keep_alive, mesh_channel, mesh_channel_over, mesh_connect, mesh_server,
};

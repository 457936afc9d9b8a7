//! Connections of new hosts to the CA service, whose root they know only by its hash.

use std::net::SocketAddr;
use std::sync::Arc;

use runtime::Clock;
use rustls::ClientConfig;
use rustls::version::TLS13;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use super::client::connect_tls;
use super::failure::HandshakeFailure;
use super::server_trust::ServerTrust;
use crate::certificate::CertificateFacts;
use crate::join_token::ROOT_HASH_BYTES;
use crate::name::{FarmName, Role};
use crate::tls_config::{CertificateTime, HTTP_2, provider};

/// A connection to a CA service, with what its certificate says.
pub(crate) struct PinnedCa {
    pub(crate) stream: TlsStream<TcpStream>,
    pub(crate) farm: FarmName,
    pub(crate) generation: u64,
}

/// Connects to a CA service. Its certificate must lead to the root
/// with the given hash, and have the role ca and at least this generation.
pub(crate) async fn connect_pinned(
    address: SocketAddr,
    root: [u8; ROOT_HASH_BYTES],
    min_generation: u64,
    clock: &Clock,
) -> Result<PinnedCa, HandshakeFailure> {
    let mut config =
        ClientConfig::builder_with_details(provider(), Arc::new(CertificateTime(clock.clone())))
            .with_protocol_versions(&[&TLS13])
            .map_err(HandshakeFailure::Tls)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(ServerTrust::Root(root)))
            .with_no_client_auth();
    config.alpn_protocols = vec![HTTP_2.to_vec()];
    let stream = connect_tls(address, Arc::new(config)).await?;
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let leaf = chain.first().ok_or(HandshakeFailure::NoCertificate)?;
    let facts = CertificateFacts::read(leaf).map_err(HandshakeFailure::Nameless)?;
    let subject = facts.subject().map_err(HandshakeFailure::Nameless)?;
    let generation = facts.issuance.generation;
    match subject.role {
        Role::Ca if generation < min_generation => Err(HandshakeFailure::Revoked),
        Role::Ca => Ok(PinnedCa {
            stream,
            farm: subject.farm,
            generation,
        }),
        _ => Err(HandshakeFailure::OtherMember {
            found: Box::new(subject),
        }),
    }
}

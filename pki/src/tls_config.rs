//! The TLS configurations for connections between members.

use std::sync::Arc;

use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use runtime::Clock;
use runtime::files::FileError;
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::CryptoProvider;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::time_provider::TimeProvider;
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};

use crate::certificate::create::MEMBER_DNS_NAME;
use crate::name::Role;

/// The client and server configuration of an identity.
pub(crate) struct MeshConfigs {
    pub(crate) server: Arc<ServerConfig>,
    pub(crate) client: Arc<ClientConfig>,
    /// Verifies the certificates of members, also outside TLS.
    pub(crate) verifier: Arc<dyn ClientCertVerifier>,
    /// For signatures outside TLS.
    pub(crate) key: EcdsaKeyPair,
}

/// The clock as rustls wants it, for the validity of certificates.
#[derive(Debug)]
pub(crate) struct CertificateTime(pub(crate) Clock);

impl TimeProvider for CertificateTime {
    fn current_time(&self) -> Option<UnixTime> {
        Some(self.0.now())
    }
}

/// The cryptography provider of all TLS. Unlike ring, it has post-quantum key exchange, ECDSA P-521, and RSA keys with more
/// than 4096 bits.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        // The same suites. Those of ring encrypt twice as fast on processors with VAES, but without AVX-512.
        cipher_suites: rustls::crypto::ring::DEFAULT_CIPHER_SUITES.to_vec(),
        ..rustls::crypto::aws_lc_rs::default_provider()
    })
}

/// The DNS name that TLS checks in the certificates of members.
pub(crate) fn member_name() -> Result<ServerName<'static>, rustls::Error> {
    ServerName::try_from(MEMBER_DNS_NAME).map_err(|error| rustls::Error::General(error.to_string()))
}

impl MeshConfigs {
    /// Verifies our own leaf at the time `valid_at` like other members do, and builds the configurations.
    /// With the role ca, the server also accepts clients without a valid certificate, which want one.
    pub(crate) fn build(
        role: Role,
        chain: &[CertificateDer<'static>],
        key: &PrivateKeyDer<'static>,
        roots: &[CertificateDer<'static>],
        clock: &Clock,
        valid_at: UnixTime,
    ) -> Result<Self, FileError> {
        let mut store = RootCertStore::empty();
        for root in roots {
            store
                .add(root.clone())
                .map_err(|error| FileError::because("a root is not usable", error))?;
        }
        let store = Arc::new(store);
        let mut builder = WebPkiClientVerifier::builder_with_provider(store.clone(), provider());
        if role == Role::Ca {
            builder = builder.allow_unauthenticated();
        }
        let client_verifier = builder
            .build()
            .map_err(|error| FileError::because(UNUSABLE_ROOTS, error))?;
        let server_verifier = WebPkiServerVerifier::builder_with_provider(store, provider())
            .build()
            .map_err(|error| FileError::because(UNUSABLE_ROOTS, error))?;
        check_own(
            chain,
            client_verifier.as_ref(),
            server_verifier.as_ref(),
            valid_at,
        )
        .map_err(|error| FileError::because("the leaf is not trusted by the roots", error))?;
        let wrong_key = |error: rustls::Error| {
            let text = "the key does not belong to the leaf, or has an unsupported type";
            FileError::because(text, error)
        };
        Ok(Self {
            server: server_config(chain, key, client_verifier.clone(), clock).map_err(wrong_key)?,
            client: client_config(chain, key, server_verifier, clock).map_err(wrong_key)?,
            verifier: client_verifier,
            key: signing_key(key).map_err(wrong_key)?,
        })
    }
}

fn signing_key(key: &PrivateKeyDer<'_>) -> Result<EcdsaKeyPair, rustls::Error> {
    let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
    EcdsaKeyPair::from_pkcs8(algorithm, key.secret_der(), &SystemRandom::new())
        .map_err(|error| rustls::Error::General(error.to_string()))
}

/// Verifies our own leaf like other members do, in both directions of a connection.
fn check_own(
    chain: &[CertificateDer<'static>],
    client_verifier: &dyn ClientCertVerifier,
    server_verifier: &WebPkiServerVerifier,
    valid_at: UnixTime,
) -> Result<(), rustls::Error> {
    let Some((leaf, intermediates)) = chain.split_first() else {
        return Err(rustls::Error::NoCertificatesPresented);
    };
    client_verifier.verify_client_cert(leaf, intermediates, valid_at)?;
    server_verifier.verify_server_cert(leaf, intermediates, &member_name()?, &[], valid_at)?;
    Ok(())
}

fn server_config(
    chain: &[CertificateDer<'static>],
    key: &PrivateKeyDer<'static>,
    verifier: Arc<dyn ClientCertVerifier>,
    clock: &Clock,
) -> Result<Arc<ServerConfig>, rustls::Error> {
    let mut config =
        ServerConfig::builder_with_details(provider(), Arc::new(CertificateTime(clock.clone())))
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain.to_vec(), key.clone_key())?;
    config.alpn_protocols = vec![HTTP_2.to_vec()];
    // Disables resumption. A resumed session would keep the old certificates: the peer would
    // not see a renewed leaf, and would accept an expired one.
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

fn client_config(
    chain: &[CertificateDer<'static>],
    key: &PrivateKeyDer<'static>,
    verifier: Arc<WebPkiServerVerifier>,
    clock: &Clock,
) -> Result<Arc<ClientConfig>, rustls::Error> {
    let mut config =
        ClientConfig::builder_with_details(provider(), Arc::new(CertificateTime(clock.clone())))
            .with_protocol_versions(&[&TLS13])?
            .with_webpki_verifier(verifier)
            .with_client_auth_cert(chain.to_vec(), key.clone_key())?;
    config.alpn_protocols = vec![HTTP_2.to_vec()];
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

pub(crate) const HTTP_2: &[u8] = b"h2";
const UNUSABLE_ROOTS: &str = "the roots are not usable";

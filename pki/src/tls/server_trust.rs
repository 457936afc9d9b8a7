//! Verifiers for servers outside of the mesh, and for a CA service of whose root only the hash is known.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::{
    CertificateError, DigitallySignedStruct, PeerMisbehaved, RootCertStore, SignatureScheme,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use crate::certificate::CertificateFacts;
use crate::join_token::{ROOT_HASH_BYTES, root_hash};
use crate::tls_config::provider;

/// The accepted certificates. Their owner must always have the key.
#[derive(Debug)]
pub(super) enum ServerTrust {
    /// All, for servers that prove themselves in another way.
    All,
    /// Those that lead to the root with this hash. The server must send the root with its chain.
    Root([u8; ROOT_HASH_BYTES]),
    /// Those in a file of the operator, with any name in them, and those that one of them has signed.
    Listed {
        certificates: Vec<CertificateDer<'static>>,
        /// Verifies certificates that one of them has signed.
        verifier: Arc<WebPkiServerVerifier>,
    },
}

impl ServerCertVerifier for ServerTrust {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let verifier = match self {
            Self::All => return Ok(ServerCertVerified::assertion()),
            Self::Listed { certificates, .. } if certificates.contains(end_entity) => {
                return check_time(end_entity, now);
            }
            Self::Listed { verifier, .. } => Arc::clone(verifier),
            Self::Root(hash) => verifier_with_root(*hash, intermediates)?,
        };
        verifier
            .verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
            .map_err(|error| match self {
                Self::Listed { .. } => with_advice(error),
                _ => error,
            })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = provider().signature_verification_algorithms;
        // In TLS 1.2, a scheme does not name the curve, so it can have several algorithms.
        let (_, candidates) = algorithms
            .mapping
            .iter()
            .find(|(scheme, _)| *scheme == signature.scheme)
            .ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
        // rustls has no function for raw keys and TLS 1.2. Each algorithm refuses keys of another form.
        let key = read_facts(certificate)?.public_key;
        let is_valid = candidates.iter().any(|algorithm| {
            algorithm
                .verify_signature(&key, message, signature.signature())
                .is_ok()
        });
        if !is_valid {
            return Err(CertificateError::BadSignature.into());
        }
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = provider().signature_verification_algorithms;
        let key = read_facts(certificate)?.key_info;
        verify_tls13_signature_with_raw_key(message, &key, signature, &algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = provider().signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}

/// Explains errors about certificates that OpenSSL accepts from a listed CA.
fn with_advice(error: rustls::Error) -> rustls::Error {
    let rustls::Error::InvalidCertificate(invalid) = &error else {
        return error;
    };
    let fault = match invalid {
        CertificateError::NotValidForNameContext { presented, .. } if presented.is_empty() => {
            "has no subjectAltName"
        }
        // rustls has no type of its own for this error of webpki.
        CertificateError::Other(other) if other.to_string() == "UnsupportedCertVersion" => {
            "has version 1 of X.509"
        }
        _ => return error,
    };
    rustls::Error::General(format!(
        "the certificate of the server {fault}; add it to the file with the CA certificates, or issue one with \
         subjectAltName"
    ))
}

/// Parses a certificate. rustls parses only version 3 of X.509, and the manual of PostgreSQL makes version 1.
fn read_facts(certificate: &CertificateDer<'_>) -> Result<CertificateFacts, rustls::Error> {
    CertificateFacts::read(certificate).map_err(|_error| CertificateError::BadEncoding.into())
}

/// Returns a verifier that trusts only the root with this hash, which must be among the certificates.
fn verifier_with_root(
    hash: [u8; ROOT_HASH_BYTES],
    certificates: &[CertificateDer<'_>],
) -> Result<Arc<WebPkiServerVerifier>, rustls::Error> {
    let root = certificates
        .iter()
        .find(|certificate| root_hash(certificate) == hash)
        .ok_or(CertificateError::UnknownIssuer)?;
    let mut store = RootCertStore::empty();
    store.add(root.clone().into_owned())?;
    WebPkiServerVerifier::builder_with_provider(store.into(), provider())
        .build()
        .map_err(|error| rustls::Error::General(error.to_string()))
}

/// Checks the validity period of a certificate that is trusted itself.
fn check_time(
    certificate: &CertificateDer<'_>,
    now: UnixTime,
) -> Result<ServerCertVerified, rustls::Error> {
    let facts = read_facts(certificate)?;
    if now < facts.not_before {
        return Err(CertificateError::NotValidYet.into());
    }
    if facts.not_after < now {
        return Err(CertificateError::Expired.into());
    }
    Ok(ServerCertVerified::assertion())
}

//! TLS configurations for connections outside of the mesh.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use pem::{EncodeConfig, LineEnding, Pem};
use runtime::files::{FileError, FileState, file_state};
use runtime::{LogLimit, chain_text};
use rustls::client::WebPkiServerVerifier;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use rustls_pki_types::{CertificateDer, UnixTime};

use super::server_trust::ServerTrust;
use crate::certificate::{CertificateFacts, in_order};
use crate::store::{self, KeyAccess};
use crate::tls_config::provider;

/// The certificate of an HTTPS server. New files are used as soon as both are valid: programs replace them
/// one after the other.
#[derive(Debug)]
struct ServerCertificate {
    certificate: PathBuf,
    key: PathBuf,
    current: Mutex<Current>,
    warnings: LogLimit<()>,
}

/// The certificate and key in use.
#[derive(Debug)]
struct Current {
    pair: Arc<CertifiedKey>,
    /// The states of both files when they were read.
    read_from: [Option<FileState>; 2],
}

impl ServerCertificate {
    fn open(certificate: &Path, key: &Path) -> Result<Self, FileError> {
        // Taken before reading, so that a change during the read is detected later.
        let read_from = [certificate, key].map(file_state);
        Ok(Self {
            current: Mutex::new(Current {
                pair: read_pair(certificate, key)?,
                read_from,
            }),
            certificate: certificate.to_owned(),
            key: key.to_owned(),
            warnings: LogLimit::new(WARNING_INTERVAL),
        })
    }

    fn warn(&self, error: &FileError) {
        if self.warnings.record(()).is_some() {
            tracing::warn!(
                error = chain_text(error),
                "the new certificate for clients can't be used, so the old one stays; correct the \
                 files, and let the group x2gobroker read them"
            );
        }
    }
}

impl ResolvesServerCert for ServerCertificate {
    /// Looks at the files for each connection: that takes microseconds, and they are local.
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        let found = [&self.certificate, &self.key].map(|path| file_state(path));
        if found != current.read_from {
            match read_pair(&self.certificate, &self.key) {
                Ok(new) => {
                    current.pair = new;
                    current.read_from = found;
                    tracing::info!(
                        certificate = %self.certificate.display(),
                        "using the new certificate for clients"
                    );
                }
                Err(error) => self.warn(&error),
            }
        }
        Some(Arc::clone(&current.pair))
    }
}

/// Reads a certificate with its chain, and its key. Does not parse the certificate with rustls, which refuses
/// version 1 of X.509.
fn read_pair(certificate: &Path, key: &Path) -> Result<Arc<CertifiedKey>, FileError> {
    let (chain, facts) = read_chain(certificate)?;
    // `read_keys` returns at least one.
    let pem_key = store::read_keys(key, KeyAccess::OthersMayRead)?.swap_remove(0);
    let signing_key = provider()
        .key_provider
        .load_private_key(pem_key)
        .map_err(|error| {
            let text = format!(
                "the key {} can't be used for the certificate {}, whose type is {}; supported are RSA \
                 with 2048 to 8192 bits, ECDSA P-256, P-384 and P-521, and Ed25519",
                key.display(),
                certificate.display(),
                facts.key_type
            );
            FileError::because(text, error)
        })?;
    if signing_key
        .public_key()
        .is_some_and(|public_key| public_key != facts.key_info)
    {
        return Err(FileError::new(format!(
            "the key {} does not belong to the certificate {}",
            key.display(),
            certificate.display()
        )));
    }
    Ok(Arc::new(CertifiedKey::new(chain, signing_key)))
}

/// Reads a bundle, and the facts of the server's own certificate in it.
pub(crate) fn read_chain(
    path: &Path,
) -> Result<(Vec<CertificateDer<'static>>, CertificateFacts), FileError> {
    let chain = in_order(store::read_certificates(path)?);
    let own = chain.first().map_or(&[][..], |own| own);
    let facts = CertificateFacts::read(own).map_err(|error| error.in_file(path))?;
    Ok((chain, facts))
}

/// Builds the TLS configuration of servers for HTTPS: TLS 1.2 and 1.3, HTTP/1.1, no client
/// certificates. It uses a renewed certificate by itself.
pub fn https_server_config(certificate: &Path, key: &Path) -> Result<Arc<ServerConfig>, FileError> {
    let certificate = ServerCertificate::open(certificate, key)?;
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS12, &TLS13])
        .map_err(|error| FileError::because(NO_VERSION, error))?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(certificate));
    config.alpn_protocols = vec![HTTP_1.to_vec()];
    Ok(Arc::new(config))
}

/// Returns the validity period of an HTTPS certificate.
pub fn https_certificate_validity(certificate: &Path) -> Result<Range<UnixTime>, FileError> {
    let (_, facts) = read_chain(certificate)?;
    Ok(facts.not_before..facts.not_after)
}

/// Returns the DNS names and IPv4 addresses for which an HTTPS certificate is valid. Names can begin with `*.`.
pub fn https_certificate_names(certificate: &Path) -> Result<Vec<String>, FileError> {
    Ok(read_chain(certificate)?.1.hosts)
}

/// Returns the certificates of a file as PEM, for publication. They are parsed and encoded again, so that nothing
/// else in the file can get into the result, whatever its label is.
pub fn https_certificate_pem(certificate: &Path) -> Result<String, FileError> {
    let encoding = EncodeConfig::new().set_line_ending(LineEnding::LF);
    let mut text = String::new();
    for der in store::read_certificates(certificate)? {
        CertificateFacts::read(&der).map_err(|error| {
            let path = certificate.display();
            FileError::because(format!("remove the damaged block from {path}"), error)
        })?;
        text += &pem::encode_config(&Pem::new("CERTIFICATE", der.to_vec()), encoding);
    }
    Ok(text)
}

/// Builds a client configuration that trusts the certificates in a PEM file, and those that they have signed:
/// TLS 1.2 and 1.3, HTTP/1.1. The caller passes the expected server name when connecting.
pub fn https_client_config(roots: &Path) -> Result<Arc<ClientConfig>, FileError> {
    client_config(store::read_certificates(roots)?, roots)
}

/// Like [`https_client_config`], for a text that comes from the file `source`.
pub fn https_client_config_from_pem(
    text: &str,
    source: &Path,
) -> Result<Arc<ClientConfig>, FileError> {
    client_config(store::parse_certificates(source, text.as_bytes())?, source)
}

fn client_config(
    certificates: Vec<CertificateDer<'static>>,
    roots: &Path,
) -> Result<Arc<ClientConfig>, FileError> {
    let mut trusted = RootCertStore::empty();
    // Root bundles of operating systems contain some certificates that rustls can't parse.
    let (added, _) = trusted.add_parsable_certificates(certificates.iter().cloned());
    if added == 0 {
        return Err(FileError::new(format!(
            "{} holds no certificate that is usable as root",
            roots.display()
        )));
    }
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(trusted), provider())
        .build()
        .map_err(|error| FileError::because("the roots are not usable", error))?;
    let trust = ServerTrust::Listed {
        certificates,
        verifier,
    };
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS12, &TLS13])
        .map_err(|error| FileError::because(NO_VERSION, error))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(trust))
        .with_no_client_auth();
    config.alpn_protocols = vec![HTTP_1.to_vec()];
    Ok(Arc::new(config))
}

/// Returns the TLS configuration for PostgreSQL servers, which accepts every certificate.
///
/// Such servers usually have a self-signed certificate. With SCRAM and channel binding, the server
/// proves that it knows the password and has this certificate. The caller must require both.
pub fn channel_binding_client_config() -> Result<ClientConfig, rustls::Error> {
    Ok(ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS12, &TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(ServerTrust::All))
        .with_no_client_auth())
}

const HTTP_1: &[u8] = b"http/1.1";

const NO_VERSION: &str = "TLS 1.2 and 1.3 are not available";

/// Time between two warnings while the new files are unusable.
const WARNING_INTERVAL: Duration = Duration::from_secs(10 * 60);

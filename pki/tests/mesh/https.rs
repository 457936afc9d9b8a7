//! Tests of the TLS configuration for the HTTPS front end.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pki::{channel_binding_client_config, https_client_config, https_server_config};
use runtime::chain_text;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{
    ClientConfig, ProtocolVersion, RootCertStore, ServerConfig, SupportedProtocolVersion,
};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tempfile::TempDir;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::logs::Logs;
use crate::wait::within;

struct Files {
    certificate: PathBuf,
    key: PathBuf,
    roots: RootCertStore,
    _dir: TempDir,
}

fn files() -> Files {
    let dir = tempfile::tempdir().unwrap();
    let made = rcgen::generate_simple_self_signed(["broker.example.org".to_owned()]).unwrap();
    let (certificate, key) = (dir.path().join("broker.crt"), dir.path().join("broker.key"));
    fs::write(&certificate, made.cert.pem()).unwrap();
    fs::write(&key, made.signing_key.serialize_pem()).unwrap();
    fs::set_permissions(&key, fs::Permissions::from_mode(0o640)).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(made.cert.der().clone()).unwrap();
    Files {
        certificate,
        key,
        roots,
        _dir: dir,
    }
}

async fn handshake(
    server: &Arc<ServerConfig>,
    roots: &RootCertStore,
    version: &'static SupportedProtocolVersion,
    alpn: &[u8],
) -> Result<(ProtocolVersion, Vec<u8>), String> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut client = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots.clone())
        .with_no_client_auth();
    client.alpn_protocols = vec![alpn.to_vec()];
    connect(server, Arc::new(client)).await
}

async fn connect(
    server: &Arc<ServerConfig>,
    client: Arc<ClientConfig>,
) -> Result<(ProtocolVersion, Vec<u8>), String> {
    let (near, far) = tokio::io::duplex(4096);
    let name = "broker.example.org".try_into().unwrap();
    let both = async {
        tokio::join!(
            TlsConnector::from(client).connect(name, near),
            TlsAcceptor::from(Arc::clone(server)).accept(far),
        )
    };
    let (client, _server) = within("the handshake hangs", both).await;
    let client = client.map_err(|error| error.to_string())?;
    let session = client.get_ref().1;
    let alpn = session.alpn_protocol().unwrap_or_default().to_vec();
    Ok((session.protocol_version().unwrap(), alpn))
}

#[tokio::test]
async fn front_end_supports_tls_1_2_and_1_3_and_only_http_1_1() {
    let files = files();
    let server = https_server_config(&files.certificate, &files.key).unwrap();
    let connect = |version, alpn| handshake(&server, &files.roots, version, alpn);
    let http_1 = b"http/1.1".to_vec();
    let found = connect(&TLS12, b"http/1.1").await;
    assert_eq!(found, Ok((ProtocolVersion::TLSv1_2, http_1.clone())));
    let found = connect(&TLS13, b"http/1.1").await;
    assert_eq!(found, Ok((ProtocolVersion::TLSv1_3, http_1)));
    let found = connect(&TLS13, b"h2").await;
    assert_eq!(
        found,
        Err("received fatal alert: NoApplicationProtocol".to_owned())
    );
}

#[tokio::test]
async fn renewed_certificate_is_used_as_soon_as_both_files_are_valid() {
    let (files, renewed) = (files(), files());
    let server = https_server_config(&files.certificate, &files.key).unwrap();
    let connect = |roots| handshake(&server, roots, &TLS13, b"http/1.1");
    let logs = Logs::capture();
    fs::write(&files.key, "-----BEGIN PRIVATE KEY-----\nMIGH").unwrap();
    connect(&files.roots).await.unwrap();
    let warning = "broker.key is not a PEM file of a private key";
    assert_eq!(logs.count(warning), 1, "{:#?}", logs.lines());
    fs::rename(&renewed.key, &files.key).unwrap();
    connect(&files.roots).await.unwrap();
    fs::rename(&renewed.certificate, &files.certificate).unwrap();
    connect(&renewed.roots).await.unwrap();
    connect(&files.roots).await.unwrap_err();
}

#[tokio::test]
async fn bundle_is_complete_in_any_order_and_as_editors_save_it() {
    let ca = |name: &str| {
        let mut ca = rcgen::CertificateParams::new(Vec::new()).unwrap();
        ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        ca.distinguished_name.push(rcgen::DnType::CommonName, name);
        ca
    };
    let key = || rcgen::KeyPair::generate().unwrap();
    let root = rcgen::CertifiedIssuer::self_signed(ca("root"), key()).unwrap();
    let middle = rcgen::CertifiedIssuer::signed_by(ca("middle"), key(), &root).unwrap();
    let own_key = key();
    let own = rcgen::CertificateParams::new(["broker.example.org".to_owned()]).unwrap();
    let own = own.signed_by(&own_key, &middle).unwrap().pem();
    let mut files = files();
    files.roots = RootCertStore::empty();
    files.roots.add(root.der().clone()).unwrap();
    fs::write(&files.key, format!("\u{feff}{}", own_key.serialize_pem())).unwrap();
    let (root, middle) = (root.pem(), middle.pem());
    for bundle in [
        format!("\u{feff}{own}\u{feff}{middle}"),
        format!("{}{middle}", own.trim_end()),
        format!("{own}{middle}").replace('\n', "\r\n"),
        format!("{root}{middle}{own}"),
        format!("{middle}{own}{root}"),
    ] {
        fs::write(&files.certificate, &bundle).unwrap();
        let server = https_server_config(&files.certificate, &files.key).unwrap();
        let found = handshake(&server, &files.roots, &TLS13, b"http/1.1").await;
        assert!(found.is_ok(), "{found:?}: {bundle}");
    }
}

#[test]
fn error_about_another_format_names_the_command_that_converts_it() {
    let pfx = include_bytes!("https/both.pfx").as_slice();
    let as_certificate: [(&[u8], _); 4] = [
        (include_bytes!("https/certificate.der"), "x509 -inform DER"),
        (include_bytes!("https/der.p7b"), "pkcs7 -inform DER -print"),
        (include_bytes!("https/pem.p7b"), "pkcs7 -print_certs"),
        (pfx, "pkcs12 -nokeys"),
    ];
    let as_key: [(&[u8], _); 3] = [
        (include_bytes!("https/key.der"), "pkey -inform DER"),
        (include_bytes!("https/encrypted.pem"), "pkey <"),
        (pfx, "pkcs12 -nocerts"),
    ];
    for (is_key, cases) in [(false, &as_certificate[..]), (true, &as_key)] {
        for (bytes, command) in cases {
            let files = files();
            let path = if is_key {
                &files.key
            } else {
                &files.certificate
            };
            fs::write(path, bytes).unwrap();
            let error = https_server_config(&files.certificate, &files.key).unwrap_err();
            let text = chain_text(&error);
            assert!(text.contains(&format!("openssl {command}")), "{text}");
        }
    }
}

#[tokio::test]
async fn listed_certificate_is_trusted_itself() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("server.pem");
    // As `openssl req -x509` makes it.
    let mut ca = rcgen::CertificateParams::new(Vec::new()).unwrap();
    ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let key = rcgen::KeyPair::generate().unwrap();
    let mut expired = ca.clone();
    expired.not_after = rcgen::date_time_ymd(2020, 1, 1);
    let [ca, expired] =
        [ca, expired].map(|made| made.self_signed(&key).unwrap().pem() + &key.serialize_pem());
    for (text, expected) in [
        (VERSION_1, true),
        (include_str!("https/p521.pem"), true),
        (include_str!("https/rsa8192.pem"), true),
        (&ca, true),
        (&expired, false),
    ] {
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        let server = https_server_config(&path, &path).unwrap();
        let listed = https_client_config(&path).unwrap();
        let found = connect(&server, listed).await;
        assert_eq!(found.is_ok(), expected, "{found:?}");
        let other = https_client_config(&files().certificate).unwrap();
        connect(&server, other).await.unwrap_err();
        // PostgreSQL servers prove themselves in another way.
        let any = Arc::new(channel_binding_client_config().unwrap());
        connect(&server, any).await.unwrap();
    }
}

#[tokio::test]
async fn error_about_an_old_certificate_says_what_to_do() {
    let dir = tempfile::tempdir().unwrap();
    let (ca_path, path) = (dir.path().join("ca.pem"), dir.path().join("server.pem"));
    let mut nameless = rcgen::CertificateParams::new(Vec::new()).unwrap();
    let mut ca = nameless.clone();
    ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let ca = rcgen::CertifiedIssuer::self_signed(ca, rcgen::KeyPair::generate().unwrap()).unwrap();
    fs::write(&ca_path, ca.pem()).unwrap();
    nameless
        .distinguished_name
        .push(rcgen::DnType::CommonName, "broker.example.org");
    let key = rcgen::KeyPair::generate().unwrap();
    let nameless = nameless.signed_by(&key, &ca).unwrap().pem() + &key.serialize_pem();
    for (text, fault) in [
        (VERSION_1, "has version 1 of X.509; add it to the file"),
        (&nameless, "has no subjectAltName; add it to the file"),
    ] {
        fs::write(&path, text).unwrap();
        let server = https_server_config(&path, &path).unwrap();
        let client = https_client_config(&ca_path).unwrap();
        let error = connect(&server, client).await.unwrap_err();
        assert!(error.contains(fault), "{error}");
    }
}

#[tokio::test]
async fn listed_certificate_works_with_tls_1_2_if_the_server_has_its_key() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("server.pem");
    let p521 = include_str!("https/p521.pem");
    let rsa = include_str!("https/rsa8192.pem");
    let other_key = rcgen::KeyPair::generate().unwrap().serialize_pem();
    for (certificate, key, expected) in [
        (VERSION_1, VERSION_1, true),
        (p521, p521, true),
        (rsa, rsa, true),
        (VERSION_1, other_key.as_str(), false),
        (VERSION_1, rsa, false),
    ] {
        fs::write(&path, certificate).unwrap();
        let listed = https_client_config(&path).unwrap();
        let found = connect(&tls_1_2_server(certificate, key), listed).await;
        assert_eq!(found.is_ok(), expected, "{found:?}");
    }
}

/// Returns a server without TLS 1.3. It does not check whether the key belongs to the certificate.
fn tls_1_2_server(certificate: &str, key: &str) -> Arc<ServerConfig> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let certificate = CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
    let key = provider.key_provider.load_private_key(key).unwrap();
    let resolver = SingleCertAndKey::from(CertifiedKey::new(vec![certificate], key));
    let server = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS12])
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(resolver));
    Arc::new(server)
}

#[test]
fn key_that_others_can_read_causes_a_warning() {
    let files = files();
    fs::set_permissions(&files.key, fs::Permissions::from_mode(0o644)).unwrap();
    let logs = Logs::capture();
    https_server_config(&files.certificate, &files.key).unwrap();
    assert_eq!(logs.count("run: chmod o= "), 1, "{:#?}", logs.lines());
}

#[test]
fn unsupported_type_of_a_certificate_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("server.pem");
    fs::write(&path, include_str!("https/rsa1024.pem")).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    let error = https_server_config(&path, &path).unwrap_err().to_string();
    assert!(
        error.contains("whose type is RSA with 1024 bits; supported are"),
        "{error}"
    );
}

/// A certificate of version 1 of X.509, as in PostgreSQL's manual, and its key.
const VERSION_1: &str = include_str!("https/v1.pem");

#[test]
fn invalid_files_are_refused_with_the_reason() {
    let files = files();
    let other = self::files();
    let build_result = |certificate: &Path, key: &Path| match https_server_config(certificate, key)
    {
        Ok(_) => "good".to_owned(),
        Err(error) => chain_text(&error),
    };
    let (certificate, key) = (files.certificate.display(), files.key.display());
    assert_eq!(build_result(&files.certificate, &files.key), "good");
    assert_eq!(
        build_result(&files.key, &files.key),
        format!("{key} holds no certificate")
    );
    assert_eq!(
        build_result(&files.certificate, &other.key),
        format!(
            "the key {} does not belong to the certificate {certificate}",
            other.key.display()
        )
    );
}

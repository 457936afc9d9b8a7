//! Creates the certificates of a farm: the root, which only signs issuing CAs, the issuing CA, and the
//! leaves of members. Also creates self-signed certificates for HTTPS.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, CertifiedIssuer,
    DistinguishedName, DnType, Error, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKey, PublicKeyData, SanType, SerialNumber,
};
use runtime::{DAY, after, hex, sha256};
use rustls_pki_types::{PrivateKeyDer, UnixTime};
use time::OffsetDateTime;
use zeroize::Zeroizing;

use super::Issuance;
use crate::name::{FarmName, NodeName, Subject};

/// The DNS name in every leaf. TLS checks this name instead of the address of the connection.
/// The URI in the leaf identifies the member.
pub const MEMBER_DNS_NAME: &str = "member.x2gofarm.internal";

/// A new root and issuing CA, as PEM. The key of the root is not kept, since it signs only once.
pub(crate) struct NewCa {
    pub(crate) root: String,
    pub(crate) issuing: String,
    pub(crate) issuing_key: Zeroizing<String>,
}

impl NewCa {
    /// Creates the CAs of `farm`. The root is valid for 20 years, the issuing CA for 5.
    pub(crate) fn create(farm: &FarmName, begin: UnixTime) -> Result<Self, Error> {
        let root_key = new_key()?;
        let root_params = ca_params(farm, &ROOT, &root_key, begin)?;
        let root = CertifiedIssuer::self_signed(root_params, root_key)?;
        let issuing_key = new_key()?;
        let issuing_params = ca_params(farm, &ISSUING, &issuing_key, begin)?;
        Ok(Self {
            root: root.pem(),
            issuing: issuing_params.signed_by(&issuing_key, &root)?.pem(),
            issuing_key: Zeroizing::new(issuing_key.serialize_pem()),
        })
    }
}

/// A certificate for HTTPS with its key, as PEM.
#[expect(missing_debug_implementations, reason = "it contains a private key")]
pub struct WebCertificate {
    pub certificate: Vec<u8>,
    pub key: Zeroizing<Vec<u8>>,
}

impl WebCertificate {
    /// Creates one for these names or IPv4 addresses. It is no CA, so a client that trusts it trusts no other site.
    /// It is valid for ten years, because each client would need its successor.
    pub fn self_signed(names: &[NodeName], now: UnixTime) -> Result<Self, Error> {
        let key = new_key()?;
        let mut params =
            CertificateParams::new(Vec::from_iter(names.iter().map(ToString::to_string)))?;
        // Clients look for the issuer by this name, and may trust the certificates of several farms.
        let name = format!("X2Go broker {}", serial_of(&key));
        params.distinguished_name.push(DnType::CommonName, name);
        params.serial_number = Some(SerialNumber::from_slice(&serial_bytes(&key)));
        params.not_before = date(now)? - DAY;
        params.not_after = date(after(now, DAY * 3650))?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        Ok(Self {
            certificate: params.self_signed(&key)?.pem().into_bytes(),
            key: Zeroizing::new(key.serialize_pem().into_bytes()),
        })
    }
}

/// Signs a leaf for `subject` and its `key`, valid from shortly before `now` until `not_after`.
/// Returns it as PEM.
pub(crate) fn sign_leaf(
    issuer: &Issuer<'_, KeyPair>,
    subject: &Subject,
    issuance: Issuance,
    key: &impl PublicKeyData,
    now: UnixTime,
    not_after: UnixTime,
) -> Result<String, Error> {
    let mut params = params(&subject.farm, key, now, not_after)?;
    let name = &mut params.distinguished_name;
    name.push(DnType::OrganizationalUnitName, subject.role.as_str());
    let node = subject.node.as_str();
    if node.len() <= MAX_COMMON_NAME {
        name.push(DnType::CommonName, node);
    }
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    params.subject_alt_names = vec![
        SanType::DnsName(MEMBER_DNS_NAME.try_into()?),
        SanType::URI(subject.to_uri().try_into()?),
    ];
    for uri in issuance.to_uris() {
        params.subject_alt_names.push(SanType::URI(uri.try_into()?));
    }
    Ok(params.signed_by(key, issuer)?.pem())
}

/// Creates the key of a CA or member.
pub(crate) fn new_key() -> Result<KeyPair, Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

/// Returns whether a private key belongs to the public key of a certificate.
pub(crate) fn is_key_of(key: &PrivateKeyDer<'_>, public_key: &[u8]) -> bool {
    KeyPair::try_from(key).is_ok_and(|key| key.der_bytes() == public_key)
}

/// Creates a certificate signing request (PKCS #10, in DER) for `key`. It contains no name, since
/// the CA chooses all contents.
pub(crate) fn signing_request(key: &KeyPair) -> Result<Vec<u8>, Error> {
    let request = CertificateParams::default().serialize_request(key)?;
    Ok(request.der().to_vec())
}

/// Returns the key of a certificate signing request, after checking that the sender has its private
/// part. Only accepts keys of the type that `new_key` creates, since members also sign messages
/// with them.
pub fn requested_key(request: &[u8]) -> Result<PublicKey, Error> {
    let request = CertificateSigningRequestParams::from_der(&request.into())?;
    if request.public_key.algorithm() == &PKCS_ECDSA_P256_SHA256 {
        Ok(request.public_key)
    } else {
        Err(Error::UnsupportedSignatureAlgorithm)
    }
}

/// Returns the serial number of all certificates for `key`, in hexadecimal. A revocation applies to
/// the key.
pub(crate) fn serial_of(key: &impl PublicKeyData) -> String {
    hex(&serial_bytes(key))
}

fn serial_bytes(key: &impl PublicKeyData) -> [u8; 16] {
    let mut bytes: [u8; 16] = sha256(key.der_bytes());
    // RFC 5280, 4.1.2.2: positive. Also without a leading zero, which DER would omit.
    bytes[0] = (bytes[0] & 0x3f) | 0x40;
    bytes
}

/// What distinguishes the root from the issuing CA.
struct CaKind {
    name: &'static str,
    years: u32,
    /// How many CAs may be below it in a chain.
    max_below: u8,
}

const ROOT: CaKind = CaKind {
    name: "root",
    years: 20,
    max_below: 1,
};

const ISSUING: CaKind = CaKind {
    name: "issuing CA",
    years: 5,
    max_below: 0,
};

/// Returns the parameters of a CA certificate. Its name contains the serial number, to distinguish
/// the CAs of farms with the same name.
fn ca_params(
    farm: &FarmName,
    kind: &CaKind,
    key: &KeyPair,
    begin: UnixTime,
) -> Result<CertificateParams, Error> {
    let mut params = params(farm, key, begin, after(begin, DAY * 365 * kind.years))?;
    let name = format!("X2Go farm {} {}", kind.name, serial_of(key));
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(kind.max_below));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    Ok(params)
}

/// Returns what all certificates have in common.
fn params(
    farm: &FarmName,
    key: &impl PublicKeyData,
    begin: UnixTime,
    end: UnixTime,
) -> Result<CertificateParams, Error> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params
        .distinguished_name
        .push(DnType::OrganizationName, farm.as_str());
    params.serial_number = Some(SerialNumber::from_slice(&serial_bytes(key)));
    params.not_before = date(begin)? - BACK_DATING;
    params.not_after = date(end)?;
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

fn date(time: UnixTime) -> Result<OffsetDateTime, Error> {
    i64::try_from(time.as_secs())
        .ok()
        .and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok())
        .ok_or(Error::Time)
}

/// The validity starts early, for members whose clock is as slow as a farm allows.
pub(crate) const BACK_DATING: Duration = Duration::from_millis(proto::MAX_SKEW);
/// Limit of RFC 5280 for the common name. Longer host names are only in the URI.
const MAX_COMMON_NAME: usize = 64;

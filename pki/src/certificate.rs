//! Parses the fields of a certificate that this crate uses. [`create`] creates certificates.

pub(crate) mod create;

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use runtime::files::FileError;
use runtime::hex;
use rustls_pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::public_key::PublicKey;

use crate::name::{NameError, Subject, URI_SCHEME};
use crate::store;

/// The fields of a certificate. Parsing does not verify the signature.
#[derive(Debug)]
pub struct CertificateFacts {
    /// The organisation of the holder. In certificates of this crate, it is the name of the farm.
    pub organisation: String,
    /// The serial number in hexadecimal.
    pub serial: String,
    pub not_before: UnixTime,
    pub not_after: UnixTime,
    pub(crate) public_key: Vec<u8>,
    /// The public key with its algorithm.
    pub(crate) key_info: SubjectPublicKeyInfoDer<'static>,
    /// The type of the public key, for people.
    pub(crate) key_type: String,
    /// The DNS names and IPv4 addresses among the alternative names.
    pub(crate) hosts: Vec<String>,
    pub(crate) issuance: Issuance,
    /// The `x2gofarm` URIs among the alternative names, unparsed.
    farm_uris: Vec<String>,
}

/// How a leaf was issued. The leaf says so in further URIs, because the list of a CA can lack it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Issuance {
    /// The generation of the CA: 0 for the first one, and higher after each promotion of a spare.
    pub(crate) generation: u64,
    /// Whether `x2gobroker-ca issue` created it. Leaves up to version 0.3.0 don't tell.
    pub(crate) is_by_hand: bool,
}

impl Issuance {
    const GENERATION: &str = "urn:x2go:generation:";
    const BY_HAND: &str = "urn:x2go:by-hand";

    fn from_uris(uris: &[String]) -> Self {
        let generation = |uri: &String| uri.strip_prefix(Self::GENERATION)?.parse().ok();
        Self {
            generation: uris.iter().find_map(generation).unwrap_or_default(),
            is_by_hand: uris.iter().any(|uri| uri == Self::BY_HAND),
        }
    }

    fn to_uris(self) -> impl Iterator<Item = String> {
        let generation =
            (self.generation > 0).then(|| format!("{}{}", Self::GENERATION, self.generation));
        generation
            .into_iter()
            .chain(self.is_by_hand.then(|| Self::BY_HAND.to_owned()))
    }
}

/// Why a certificate could not be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FactsError {
    /// The bytes are not a certificate.
    #[error("it is not an X.509 certificate")]
    NotACertificate,
    /// The certificate does not name a member.
    #[error("it has no URI x2gofarm://FARM/ROLE/NODE among its alternative names")]
    NoSubject,
    /// The certificate names more than one member.
    #[error("it names {found} members instead of one")]
    ManySubjects { found: usize },
    /// The URI is malformed.
    #[error("its URI is malformed")]
    Subject(#[source] NameError),
}

impl FactsError {
    pub fn in_file(self, path: &Path) -> FileError {
        let text = format!("the certificate {} is not usable", path.display());
        FileError::because(text, self)
    }
}

impl CertificateFacts {
    /// Parses the first certificate of a PEM file.
    pub(crate) fn of_file(path: &Path) -> Result<Self, FileError> {
        Self::read(&store::read_certificate(path)?).map_err(|error| error.in_file(path))
    }

    /// Parses a certificate in DER.
    pub fn read(der: &[u8]) -> Result<Self, FactsError> {
        let Ok((&[], parsed)) = X509Certificate::from_der(der) else {
            return Err(FactsError::NotACertificate);
        };
        let organisation = parsed
            .subject()
            .iter_organization()
            .next()
            .and_then(|name| name.as_str().ok());
        let validity = parsed.validity();
        let uris = alternative_names(&parsed, uri).into_iter();
        let (farm_uris, other_uris): (Vec<_>, Vec<_>) =
            uris.partition(|uri| uri.starts_with(URI_SCHEME));
        Ok(Self {
            organisation: organisation.unwrap_or_default().to_owned(),
            serial: hex(parsed.raw_serial()),
            not_before: unix_time(validity.not_before.timestamp()),
            not_after: unix_time(validity.not_after.timestamp()),
            public_key: parsed.public_key().subject_public_key.data.to_vec(),
            key_info: parsed.public_key().raw.to_vec().into(),
            key_type: match parsed.public_key().parsed() {
                Ok(PublicKey::RSA(key)) => format!("RSA with {} bits", key.key_size()),
                // `key_size` counts whole bytes, so it is 528 for P-521.
                Ok(PublicKey::EC(point)) => format!("ECDSA P-{}", point.key_size().min(521)),
                _ => "unknown".to_owned(),
            },
            hosts: alternative_names(&parsed, host),
            issuance: Issuance::from_uris(&other_uris),
            farm_uris,
        })
    }

    /// Returns the member that the certificate names.
    pub fn subject(&self) -> Result<Subject, FactsError> {
        match self.farm_uris.as_slice() {
            [] => Err(FactsError::NoSubject),
            [uri] => Subject::from_uri(uri).map_err(FactsError::Subject),
            several => Err(FactsError::ManySubjects {
                found: several.len(),
            }),
        }
    }
}

/// Returns the certificate of a server first, and then each one after the one that it has issued. CAs deliver bundles
/// in any order, but clients expect this one. Others stay at the end.
pub(crate) fn in_order(bundle: Vec<CertificateDer<'static>>) -> Vec<CertificateDer<'static>> {
    let with_names = |der: CertificateDer<'static>| {
        let names = X509Certificate::from_der(&der).ok().map(|(_, parsed)| {
            (
                parsed.subject().as_raw().to_vec(),
                parsed.issuer().as_raw().to_vec(),
            )
        });
        (names.unwrap_or_default(), der)
    };
    let mut rest: Vec<_> = bundle.into_iter().map(with_names).collect();
    let has_issued = |name: &Vec<u8>| {
        rest.iter()
            .any(|((subject, issuer), _)| issuer == name && subject != name)
    };
    let mut next = rest
        .iter()
        .position(|((subject, _), _)| !has_issued(subject));
    let mut chain = Vec::new();
    while let Some(idx) = next {
        let ((_, issuer), der) = rest.remove(idx);
        chain.push(der);
        next = rest.iter().position(|((subject, _), _)| *subject == issuer);
    }
    chain.extend(rest.into_iter().map(|(_, der)| der));
    chain
}

fn alternative_names(
    parsed: &X509Certificate<'_>,
    select: fn(&GeneralName<'_>) -> Option<String>,
) -> Vec<String> {
    let Ok(Some(names)) = parsed.subject_alternative_name() else {
        return Vec::new();
    };
    names
        .value
        .general_names
        .iter()
        .filter_map(select)
        .collect()
}

fn uri(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::URI(uri) => Some((*uri).to_owned()),
        _ => None,
    }
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        GeneralName::IPAddress(&[a, b, c, d]) => Some(Ipv4Addr::new(a, b, c, d).to_string()),
        _ => None,
    }
}

/// Converts a timestamp. Times before 1970 become 0.
fn unix_time(timestamp: i64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(timestamp).unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use runtime::Clock;
    use rustls_pki_types::CertificateDer;
    use rustls_pki_types::pem::PemObject as _;

    use super::{CertificateFacts, FactsError};
    use crate::certificate::create::NewCa;
    use crate::name::FarmName;

    #[test]
    fn only_whole_certificates_are_parsed() {
        let farm = FarmName::parse("office").unwrap();
        let root = NewCa::create(&farm, Clock::system().now()).unwrap().root;
        let root = CertificateDer::from_pem_slice(root.as_bytes()).unwrap();
        let facts = CertificateFacts::read(&root).unwrap();
        assert_eq!(facts.organisation, "office");
        assert_eq!(facts.subject(), Err(FactsError::NoSubject));
        let longer = [&root[..], &[0]].concat();
        for bytes in [&b""[..], b"garbage", &[0x30, 0x82, 0xff, 0xff], &longer[..]] {
            let found = CertificateFacts::read(bytes);
            assert!(
                matches!(found, Err(FactsError::NotACertificate)),
                "{found:?}"
            );
        }
    }
}

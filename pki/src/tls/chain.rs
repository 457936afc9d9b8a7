//! Checks whether clients can follow the chain of an HTTPS certificate.

use std::path::Path;

use proto::{Code, Problem};
use runtime::files::FileError;
use runtime::printable;
use x509_parser::error::X509Error;
use x509_parser::oid_registry::OID_PKIX_AUTHORITY_INFO_ACCESS;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::https::read_chain;

/// Returns a warning if the chain in a file is broken, or a note if it is enough for clients that trust a private CA.
pub fn https_chain_problem(certificate: &Path) -> Option<Problem> {
    let (chain, _facts) = read_chain(certificate).ok()?;
    let parsed = chain
        .iter()
        .filter_map(|der| Some(X509Certificate::from_der(der).ok()?.1));
    let chain = Vec::from_iter(parsed);
    let own = chain.first()?;
    let is_orphan =
        |certificate: &&X509Certificate<'_>| !chain.iter().any(|ca| has_issued(ca, certificate));
    // The issuer of the last one is usually a root, which clients have.
    let orphan = chain
        .iter()
        .take((chain.len() - 1).max(1))
        .find(is_orphan)?;
    let issuer = printable(&orphan.issuer().to_string());
    let mut text = format!(
        "the chain lacks the issuer \"{issuer}\", so clients refuse the certificate unless they trust that CA itself"
    );
    let has_wrong_chain = orphan == own && chain.len() > 1;
    if has_wrong_chain {
        text += "; the other certificates in the file do not belong to it";
    }
    // Public CAs say where their certificate is, and never issue with a root.
    let may_be_public = orphan == own
        && own
            .extensions()
            .iter()
            .any(|it| it.oid == OID_PKIX_AUTHORITY_INFO_ACCESS);
    let code = if has_wrong_chain || may_be_public {
        Code::WebChainIncomplete
    } else {
        Code::SettingIgnored
    };
    Some(
        Problem::new(code, text)
            .in_file(certificate)
            .with_remedy(Code::WebChainIncomplete.remedy()),
    )
}

/// Returns whether the first certificate in a file is its own issuer.
pub fn is_self_signed(certificate: &Path) -> Result<bool, FileError> {
    let (chain, _facts) = read_chain(certificate)?;
    let own = chain.first().map(|der| X509Certificate::from_der(der));
    Ok(own.is_some_and(|own| own.is_ok_and(|(_, own)| has_issued(&own, &own))))
}

/// A CA can keep its name when it gets a new key. With an algorithm that is not supported, the name decides.
fn has_issued(ca: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    ca.subject().as_raw() == certificate.issuer().as_raw()
        && (ca == certificate
            || certificate.verify_signature(Some(ca.public_key()))
                != Err(X509Error::SignatureVerificationError))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, CertifiedIssuer, CustomExtension, DnType, KeyPair};

    use super::https_chain_problem;

    type Certified = CertifiedIssuer<'static, KeyPair>;

    fn issue(name: &str, by: Option<&Certified>) -> Certified {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        if name == "public" {
            let info_access =
                CustomExtension::from_oid_content(&[1, 3, 6, 1, 5, 5, 7, 1, 1], vec![0x30, 0]);
            params.custom_extensions.push(info_access);
        }
        let key = KeyPair::generate().unwrap();
        match by {
            Some(ca) => CertifiedIssuer::signed_by(params, key, ca).unwrap(),
            None => CertifiedIssuer::self_signed(params, key).unwrap(),
        }
    }

    #[test]
    fn broken_chains_are_warnings_and_doubtful_ones_notes() {
        let root = issue("root", None);
        let [ca, renewed, other] = ["ca", "ca", "other"].map(|name| issue(name, Some(&root)));
        let [own, public] = ["own", "public"].map(|name| issue(name, Some(&ca)));
        let below = issue("below", Some(&own));
        let table: [(&[&Certified], &str); 9] = [
            (&[&root], ""),
            (&[&own, &ca], ""),
            (&[&root, &ca, &own], ""),
            (&[&public, &ca], ""),
            (&[&own], "note"),
            (&[&below, &own, &root], "note"),
            (&[&public], "warning"),
            (&[&own, &other], "warning"),
            (&[&own, &renewed], "warning"),
        ];
        let file = tempfile::NamedTempFile::new().unwrap();
        for (row, (chain, expected)) in table.into_iter().enumerate() {
            std::fs::write(&file, String::from_iter(chain.iter().map(|it| it.pem()))).unwrap();
            let found = https_chain_problem(file.path())
                .map_or("", |it| if it.is_note() { "note" } else { "warning" });
            assert_eq!(found, expected, "row {row}");
        }
    }
}

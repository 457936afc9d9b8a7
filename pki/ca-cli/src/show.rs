//! `x2gobroker-ca show`, which the first version had, and scripts may use.

use std::path::Path;

use anyhow::{Result, ensure};
use runtime::{DAY, rfc3339};
use rustls_pki_types::UnixTime;

use pki::CertificateFacts;
use pki::store::{
    ISSUING_CERTIFICATE, LEAF_CERTIFICATE, ROOT_CERTIFICATE, ROOTS, read_certificates,
};

/// Describes the certificates in a file, or in the directory of a CA or member.
pub(crate) fn show(path: &Path, now: UnixTime) -> Result<String> {
    let mut files = vec![path.to_owned()];
    if path.is_dir() {
        files = [
            ROOT_CERTIFICATE,
            ISSUING_CERTIFICATE,
            LEAF_CERTIFICATE,
            ROOTS,
        ]
        .map(|name| path.join(name))
        .into_iter()
        .filter(|file| file.exists())
        .collect();
    }
    ensure!(!files.is_empty(), "{} has no certificates", path.display());
    let mut text = String::new();
    for file in files {
        for certificate in read_certificates(&file)? {
            let facts =
                CertificateFacts::read(&certificate).map_err(|error| error.in_file(&file))?;
            text += &format!("{}\n{}", file.display(), describe(&facts, now));
        }
    }
    Ok(text)
}

fn describe(facts: &CertificateFacts, now: UnixTime) -> String {
    let (role, node_line) = match facts.subject() {
        Ok(subject) => (
            subject.role.as_str(),
            format!("  node        {}\n", subject.node),
        ),
        Err(_) => ("CA", String::new()),
    };
    let days_left = match facts.not_after.as_secs().checked_sub(now.as_secs()) {
        Some(left) => (left / DAY.as_secs()).to_string(),
        None => "EXPIRED".to_owned(),
    };
    format!(
        "  farm        {}\n  role        {role}\n{node_line}  serial      {}\n  not before  {}\n  \
         not after   {}\n  days left   {days_left}\n",
        facts.organisation,
        facts.serial,
        rfc3339(facts.not_before),
        rfc3339(facts.not_after),
    )
}

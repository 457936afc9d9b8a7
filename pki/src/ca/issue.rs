//! Issues certificates that are copied to their hosts by hand: `x2gobroker-ca issue`.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use runtime::{Clock, files};
use rustls_pki_types::UnixTime;

use super::authority::{Authority, IssueRequest};
use super::member_files::write_member;
use crate::certificate::CertificateFacts;
use crate::certificate::create::new_key;
use crate::name::Subject;
use crate::store::LEAF_CERTIFICATE;

/// An issued leaf.
#[derive(Debug, Clone)]
pub struct Issued {
    /// The member.
    pub subject: Subject,
    /// The serial number of the leaf in hexadecimal.
    pub serial: String,
    /// End of the validity period.
    pub not_after: UnixTime,
    /// The directory with the member's three files.
    pub directory: PathBuf,
}

/// Issues a leaf with the CA in `ca_dir` and writes the member's files to `out`.
///
/// Replaces existing files of the same member, so that operators can renew a leaf.
pub fn issue(ca_dir: &Path, request: &IssueRequest, out: &Path, clock: &Clock) -> Result<Issued> {
    let mut authority = Authority::open(ca_dir, clock.now())?;
    let subject = authority.subject(request);
    refuse_other_member(out, &subject)?;
    // First, so that the list gets no certificate that can't be written.
    files::make_directory(out)?;
    let key = new_key()?;
    let (leaf, certificate) = authority.certify(request, &key, None)?;
    write_member(out, &certificate, &key)?;
    Ok(Issued {
        subject,
        serial: leaf.serial,
        not_after: leaf.not_after,
        directory: out.to_owned(),
    })
}

/// Refuses to overwrite the files of another member, which is probably a mistake.
fn refuse_other_member(out: &Path, wanted: &Subject) -> Result<()> {
    let path = out.join(LEAF_CERTIFICATE);
    if !files::exists(&path)? {
        return Ok(());
    }
    let found = CertificateFacts::of_file(&path)?
        .subject()
        .map_err(|error| error.in_file(&path))?;
    ensure!(
        found == *wanted,
        "{} holds the certificate of {found}, not of {wanted}; use another --out",
        out.display()
    );
    Ok(())
}

//! The certificate that a program needs: with its role, and for members of the mesh with their node.

use std::path::Path;

use proto::{Code, Problem};
use runtime::files::{self, FileError};
use runtime::{Clock, chain_text, printable, rfc3339};

use super::own::load_identity_as_root;
use super::publisher::IdentityWatch;
use super::reload::Reloader;
use crate::name::{NodeName, Role, Subject};
use crate::store::RENEWAL_PROBLEM;

/// Loads the certificate in `dir`, which must be for this role, and for `node` if there is one. The
/// reloader must run, so that a new certificate is used.
/// An error says how to get a certificate.
pub fn open_member(
    dir: &Path,
    role: Role,
    node: Option<&NodeName>,
    clock: &Clock,
) -> Result<(Reloader, IdentityWatch), FileError> {
    let (reloader, identity) =
        Reloader::open(dir, clock.clone()).map_err(|error| unusable(dir, role, node, error))?;
    check(dir, role, node, identity.borrow().subject())?;
    Ok((reloader, identity))
}

/// Checks the certificate in `dir`, which must be for this role, and for `node` if there is one. Root can also
/// check that of a service with another account. Returns a problem if it can't be used, or was not renewed.
pub fn certificate_problem(
    dir: &Path,
    role: Role,
    node: Option<&NodeName>,
    clock: &Clock,
) -> Option<Problem> {
    let loaded =
        load_identity_as_root(dir, clock).map_err(|error| unusable(dir, role, node, error));
    let checked = loaded.and_then(|identity| {
        check(dir, role, node, identity.subject())?;
        Ok(identity)
    });
    let identity = match checked {
        Ok(identity) => identity,
        Err(error) => {
            return Some(Problem::new(Code::CertificateUnusable, chain_text(&error)).in_file(dir));
        }
    };
    if !identity.expires_soon(clock.now()) {
        let why = files::read_optional(&dir.join(RENEWAL_PROBLEM)).unwrap_or_default();
        // The account of the service can change this file, and root may read the text in a terminal.
        return ca_problem(dir, &printable(&why));
    }
    let end = rfc3339(identity.not_after());
    let text = format!("the certificate expires at {end} and was not renewed");
    Some(Problem::new(Code::CertificateExpires, text).in_file(dir))
}

/// Returns a warning if x2gobroker-renew can't reach the CA service, for this reason.
fn ca_problem(dir: &Path, why: &str) -> Option<Problem> {
    if why.is_empty() {
        return None;
    }
    let text =
        format!("this host learns of no revocations, and can't renew its certificate: {why}");
    Some(Problem::new(Code::CaUnreachable, text).in_file(dir))
}

fn unusable(dir: &Path, role: Role, node: Option<&NodeName>, error: FileError) -> FileError {
    let text = format!(
        "the certificate in {} can't be used; where there is none yet, run on the host of the CA: \
         x2gobroker-ca token --role {role} --node {}",
        dir.display(),
        node.map_or("HOST", NodeName::as_str)
    );
    FileError::because(text, error)
}

fn check(
    dir: &Path,
    role: Role,
    node: Option<&NodeName>,
    found: &Subject,
) -> Result<(), FileError> {
    let node = node.unwrap_or(&found.node);
    if found.role == role && found.node == *node {
        return Ok(());
    }
    let first_advice = if found.role == role {
        "set node in the configuration, or "
    } else {
        ""
    };
    Err(FileError::new(format!(
        "the certificate in {} is for {}/{}, but this is {role}/{node}; {first_advice}run on \
         the host of the CA: x2gobroker-ca token --role {role} --node {node}",
        dir.display(),
        found.role,
        found.node
    )))
}

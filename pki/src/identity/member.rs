//! The certificate that a program needs: with its role, and for members of the mesh with their node.

use std::path::Path;

use proto::{Code, Problem, Severity};
use runtime::files::FileError;
use runtime::{Clock, chain_text, rfc3339};

use super::own::{load_identity_as_root, load_renewable_identity};
use super::publisher::IdentityWatch;
use super::reload::Reloader;
use crate::contact::CaOutage;
use crate::name::{NodeName, Role, Subject};

/// Loads the certificate in `dir`, which must be for this role, and for `node` if there is one. The
/// reloader must run, so that a new certificate is used.
/// An error says how to get a certificate.
pub fn open_member(
    dir: &Path,
    role: Role,
    node: Option<&NodeName>,
    clock: &Clock,
) -> Result<(Reloader, IdentityWatch), FileError> {
    let explain = |error| match ca_problem(dir, role, node, clock).filter(Problem::is_error) {
        Some(outage) => FileError::new(outage.to_string()),
        None => unusable(dir, role, node, error),
    };
    let (reloader, identity) = Reloader::open(dir, clock.clone()).map_err(explain)?;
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
    if let Some(problem) = ca_problem(dir, role, node, clock) {
        return Some(problem);
    }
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
        return None;
    }
    let end = rfc3339(identity.not_after());
    let text = format!("the certificate expires at {end} and was not renewed");
    Some(Problem::new(Code::CertificateExpires, text).in_file(dir))
}

/// Returns the outage of the CA, if nothing else is wrong with the certificate. It stays the problem after the expiry.
fn ca_problem(dir: &Path, role: Role, node: Option<&NodeName>, clock: &Clock) -> Option<Problem> {
    let outage = CaOutage::read(dir)?;
    let identity = load_renewable_identity(dir, clock).ok()?;
    check(dir, role, node, identity.subject()).ok()?;
    let mut problem = outage.problem().in_file(dir);
    if outage.deadline < clock.now() {
        problem.severity = Severity::Error;
    }
    Some(problem)
}

fn unusable(dir: &Path, role: Role, node: Option<&NodeName>, error: FileError) -> FileError {
    let text = format!(
        "the certificate in {} can't be used; where there is none yet, run on the host of the CA: \
         x2gobrokerctl token --role {role} --node {}",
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
         the host of the CA: x2gobrokerctl token --role {role} --node {node}",
        dir.display(),
        found.role,
        found.node
    )))
}

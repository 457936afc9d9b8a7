//! The CA on this host, and whether the host's certificates are from it.

use std::path::Path;

use anyhow::{Result, ensure};
use runtime::files;

use super::trusted::successors;
use crate::name::Role;
use crate::store::{
    self, DEFAULT_NODE_DIR, ISSUING_CERTIFICATE, LEAF_CERTIFICATE, ROOT_CERTIFICATE, ROOTS,
};

/// Returns whether this host has a CA. Fails if the host has a certificate from another one, also an expired one.
pub fn has_own_ca() -> Result<bool> {
    has_ca_of(store::ca_dir(), Path::new(DEFAULT_NODE_DIR))
}

fn has_ca_of(ca: &Path, members: &Path) -> Result<bool> {
    let has_ca = files::exists(&ca.join(ISSUING_CERTIFICATE))?;
    let mut roots = Vec::new();
    if has_ca {
        for dir in successors(ca)?.into_iter().chain([ca.to_owned()]) {
            roots.push(store::read_certificate(&dir.join(ROOT_CERTIFICATE))?);
        }
    }
    for member in Role::ALL.map(|role| members.join(role.as_str())) {
        if files::exists(&member.join(LEAF_CERTIFICATE))? {
            let trusted = store::read_certificates(&member.join(ROOTS))?;
            ensure!(
                trusted.iter().any(|root| roots.contains(root)),
                "this host is a member of a farm whose CA is elsewhere; to leave that farm, remove {}",
                member.display()
            );
        }
    }
    Ok(has_ca)
}

#[cfg(test)]
mod tests {
    use runtime::Clock;

    use super::has_ca_of;
    use crate::ca::{IssueRequest, init_ca, issue, rotate};
    use crate::name::{FarmName, NodeName, Role};

    #[test]
    fn member_of_another_farm_is_found_also_if_the_names_are_equal() {
        let here = tempfile::tempdir().unwrap();
        let [own, other, missing, members] =
            ["own", "other", "missing", "pki"].map(|name| here.path().join(name));
        let clock = Clock::system();
        assert!(!has_ca_of(&own, &members).unwrap());
        for ca in [&own, &other] {
            init_ca(ca, &FarmName::parse("office").unwrap(), &clock).unwrap();
        }
        rotate(&own, &clock).unwrap();
        let request = IssueRequest::new(Role::Agent, NodeName::parse("s1").unwrap());
        issue(&own, &request, &members.join("agent"), &clock).unwrap();
        assert!(has_ca_of(&own, &members).unwrap());
        for ca in [other, missing] {
            let error = has_ca_of(&ca, &members).unwrap_err().to_string();
            assert!(error.contains("CA is elsewhere"), "{error}");
        }
    }
}

//! The CA on this host, and whether the host's certificates are from it.

use std::path::{Path, PathBuf};

use anyhow::Result;
use runtime::files;

use super::generation::is_superseded;
use super::trusted::successors;
use crate::name::Role;
use crate::store::{
    self, DEFAULT_NODE_DIR, ISSUING_CERTIFICATE, LEAF_CERTIFICATE, ROOT_CERTIFICATE, ROOTS,
};

/// Where the CA of this host's farm is.
#[derive(Debug, PartialEq, Eq)]
pub enum CaLocation {
    /// This host has neither a CA nor a certificate.
    Nowhere,
    Here,
    /// This directory has a certificate from another CA, perhaps an expired one.
    Elsewhere(PathBuf),
}

impl CaLocation {
    pub fn of_this_host() -> Result<Self> {
        locate(store::ca_dir(), Path::new(DEFAULT_NODE_DIR))
    }
}

/// Returns the directory in which this host keeps its certificate for a role.
pub fn member_directory(role: Role) -> PathBuf {
    Path::new(DEFAULT_NODE_DIR).join(role.as_str())
}

fn locate(ca: &Path, members: &Path) -> Result<CaLocation> {
    let has_ca = files::exists(&ca.join(ISSUING_CERTIFICATE))? && !is_superseded(ca)?;
    let mut roots = Vec::new();
    if has_ca {
        for dir in successors(ca)?.into_iter().chain([ca.to_owned()]) {
            roots.push(store::read_certificate(&dir.join(ROOT_CERTIFICATE))?);
        }
    }
    for member in Role::ALL.map(|role| members.join(role.as_str())) {
        if files::exists(&member.join(LEAF_CERTIFICATE))? {
            let trusted = store::read_certificates(&member.join(ROOTS))?;
            if !trusted.iter().any(|root| roots.contains(root)) {
                return Ok(CaLocation::Elsewhere(member));
            }
        }
    }
    Ok(if has_ca {
        CaLocation::Here
    } else {
        CaLocation::Nowhere
    })
}

#[cfg(test)]
mod tests {
    use runtime::Clock;

    use super::{CaLocation, locate};
    use crate::ca::{IssueRequest, init_ca, issue, rotate};
    use crate::name::{FarmName, NodeName, Role};

    #[test]
    fn member_of_another_farm_is_found_also_if_the_names_are_equal() {
        let here = tempfile::tempdir().unwrap();
        let [own, other, missing, members] =
            ["own", "other", "missing", "pki"].map(|name| here.path().join(name));
        let clock = Clock::system();
        assert_eq!(locate(&own, &members).unwrap(), CaLocation::Nowhere);
        for ca in [&own, &other] {
            init_ca(ca, &FarmName::parse("office").unwrap(), &clock).unwrap();
        }
        rotate(&own, &clock).unwrap();
        let request = IssueRequest::new(Role::Agent, NodeName::parse("s1").unwrap());
        issue(&own, &request, &members.join("agent"), &clock).unwrap();
        assert_eq!(locate(&own, &members).unwrap(), CaLocation::Here);
        for ca in [other, missing] {
            let expected = CaLocation::Elsewhere(members.join("agent"));
            assert_eq!(locate(&ca, &members).unwrap(), expected);
        }
    }
}

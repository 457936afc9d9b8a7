//! The CAs that are stored on this host, and how they relate to the farm of its certificates.
//!
//! `root` is `/`, except in tests.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Result;
use runtime::{Clock, UnixTime, after, files};
use rustls_pki_types::CertificateDer;
use tokio::net::lookup_host;

use super::authority::ISSUED;
use super::generation;
use super::issued::IssuedLeaf;
use super::lines::List;
use super::search::{around_member, find_newest, on_hosts};
use super::spare::SpareCa;
use super::trusted::successors;
use crate::contact::ca_address;
use crate::name::{NodeName, Role};
use crate::renewal_schedule::RENEWABLE_FOR;
use crate::revocation::Revocations;
use crate::store::{
    self, DEFAULT_CA_DIR, DEFAULT_NODE_DIR, FIRST_CA_DIR, ISSUING_CERTIFICATE, ISSUING_KEY,
    LEAF_CERTIFICATE, ROOT_CERTIFICATE, ROOTS, below,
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

/// What root may read of a CA or a spare. The CA service controls these files, so nothing of them is copied.
#[derive(Debug, Default)]
pub struct StoredCa {
    roots: Vec<CertificateDer<'static>>,
    /// The lowest generation of a CA that makes this one dispensable.
    min_successor: u64,
    brokers: Vec<IssuedLeaf>,
}

impl CaLocation {
    pub fn below(root: &Path) -> Result<Self> {
        locate(&store::ca_dir(root), root)
    }
}

impl StoredCa {
    /// Reads the CA in the default directory.
    pub fn below(root: &Path) -> Result<Option<Self>> {
        Self::read(&store::ca_dir(root))
    }

    pub fn read(dir: &Path) -> Result<Option<Self>> {
        if !files::exists(&dir.join(ISSUING_CERTIFICATE))? {
            return Ok(None);
        }
        let mut roots = Vec::new();
        for dir in successors(dir)?.into_iter().chain([dir.to_owned()]) {
            roots.push(store::read_certificate(&dir.join(ROOT_CERTIFICATE))?);
        }
        let mut brokers = List::<IssuedLeaf>::read(&dir.join(ISSUED))?.entries;
        brokers.retain(|leaf| leaf.role == Role::Broker && !leaf.is_revoked);
        Ok(Some(Self {
            roots,
            min_successor: generation::read(dir)?.saturating_add(1),
            brokers,
        }))
    }

    /// Returns all CAs and the spare, each with the directory that holds nothing else.
    pub fn find_all(root: &Path) -> Result<Vec<(PathBuf, Self)>> {
        let mut found = Vec::new();
        for (outer, dir) in ca_directories(root) {
            // Nothing answers in place of a key without its certificates.
            let remnant = dir.join(ISSUING_KEY).exists().then(Self::default);
            // The operator may keep the CA on another disk.
            let outer = outer.canonicalize().unwrap_or(outer);
            found.extend(Self::read(&dir)?.or(remnant).map(|ca| (outer, ca)));
        }
        let spare = SpareCa::below(root);
        if spare.exists() {
            let roots = spare.read()?.certificates(ROOT_CERTIFICATE);
            found.push((
                spare.directory().canonicalize()?,
                Self {
                    roots,
                    min_successor: 0,
                    brokers: Vec::new(),
                },
            ));
        }
        Ok(found)
    }

    /// Returns whether this is the CA of a member that trusts these roots, in PEM format.
    pub fn has_one_of(&self, roots: &str) -> bool {
        store::contains_any(roots, &self.roots)
    }

    /// Returns the brokers that have a valid certificate, or can still renew theirs.
    pub fn brokers(&self, now: UnixTime) -> BTreeSet<NodeName> {
        let can_return =
            |leaf: &IssuedLeaf| !leaf.is_by_hand && now <= after(leaf.not_after, RENEWABLE_FOR);
        let current = self
            .brokers
            .iter()
            .filter(|leaf| now <= leaf.not_after || can_return(leaf));
        current.map(|leaf| leaf.node.clone()).collect()
    }

    /// Returns the address of a promoted CA that this host has heard from. Only root's certificates count, since a broker
    /// process could otherwise keep the CA from revoking it.
    pub fn known_successor(&self, root: &Path) -> Option<String> {
        Role::ALL
            .into_iter()
            .filter(|role| role.belongs_to_root())
            .find_map(|role| {
                let member = below(root, member_directory(role));
                let is_later = self.has_one_of(&files::read_text(&member.join(ROOTS)).ok()?)
                    && Revocations::read(&member).ok()?.generation >= self.min_successor;
                ca_address(&member).ok().filter(|_| is_later)
            })
    }

    /// Looks for a running CA that has this key, and makes this copy dispensable.
    pub async fn find_successor(&self, root: &Path, clock: &Clock) -> Option<SocketAddr> {
        let mut addresses = on_hosts(self.brokers.iter().filter_map(|leaf| leaf.address), None);
        for member in member_directories(root) {
            if let Ok(last) = ca_address(&member) {
                addresses.extend(around_member(&member, &last));
                addresses.extend(lookup_host(&last).await.into_iter().flatten());
            }
        }
        Some(
            find_newest(addresses, &self.roots, self.min_successor, clock)
                .await?
                .address,
        )
    }
}

/// Returns the directory in which this host keeps its certificate for a role.
pub fn member_directory(role: Role) -> PathBuf {
    Path::new(DEFAULT_NODE_DIR).join(role.as_str())
}

/// Returns where the CA of this host's farm is, for a message. None if the host is in no farm.
pub fn place_of_farm_ca(root: &Path) -> Option<String> {
    let member = member_directories(root).find(|member| member.join(LEAF_CERTIFICATE).exists())?;
    Some(ca_address(&member).map_or_else(
        |_by_hand| "on another host".to_owned(),
        |address| format!("at {address}"),
    ))
}

/// Returns whether this host has the key of any CA.
pub(crate) fn has_ca_key(root: &Path) -> bool {
    SpareCa::below(root).exists()
        || ca_directories(root).any(|(_, dir)| dir.join(ISSUING_KEY).exists())
}

fn member_directories(root: &Path) -> impl Iterator<Item = PathBuf> {
    Role::ALL
        .into_iter()
        .map(|role| below(root, member_directory(role)))
}

/// Returns where a CA can be, each after the outermost directory that exists only for it.
fn ca_directories(root: &Path) -> impl Iterator<Item = (PathBuf, PathBuf)> {
    let [default, first] = [DEFAULT_CA_DIR, FIRST_CA_DIR].map(|dir| below(root, dir));
    let prefix = format!("{}.before-", default.display());
    let siblings = fs::read_dir(files::directory_of(&default))
        .into_iter()
        .flatten()
        .flatten();
    let before_promotion = siblings
        .map(|entry| (entry.path(), entry.path().join("ca")))
        .filter(move |(outer, dir)| outer.to_string_lossy().starts_with(&prefix) && dir.is_dir());
    // An interrupted promotion leaves the first one.
    [default.with_extension("new"), default, first]
        .map(|dir| (dir.clone(), dir))
        .into_iter()
        .chain(before_promotion)
}

fn locate(dir: &Path, root: &Path) -> Result<CaLocation> {
    let is_superseded = generation::is_superseded(dir)?;
    let ca = StoredCa::read(dir)?.filter(|ca| !is_superseded && ca.known_successor(root).is_none());
    for member in member_directories(root) {
        if files::exists(&member.join(LEAF_CERTIFICATE))? {
            let trusted = store::read_certificates(&member.join(ROOTS))?;
            if !ca
                .as_ref()
                .is_some_and(|ca| trusted.iter().any(|root| ca.roots.contains(root)))
            {
                return Ok(CaLocation::Elsewhere(member));
            }
        }
    }
    Ok(ca.map_or(CaLocation::Nowhere, |_| CaLocation::Here))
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
            ["own", "other", "missing", "etc/x2go/pki"].map(|name| here.path().join(name));
        let clock = Clock::system();
        assert_eq!(locate(&own, here.path()).unwrap(), CaLocation::Nowhere);
        for ca in [&own, &other] {
            init_ca(ca, &FarmName::parse("office").unwrap(), &clock).unwrap();
        }
        rotate(&own, &clock).unwrap();
        let request = IssueRequest::new(Role::Agent, NodeName::parse("s1").unwrap());
        issue(&own, &request, &members.join("agent"), &clock).unwrap();
        assert_eq!(locate(&own, here.path()).unwrap(), CaLocation::Here);
        for ca in [other, missing] {
            let expected = CaLocation::Elsewhere(members.join("agent"));
            assert_eq!(locate(&ca, here.path()).unwrap(), expected);
        }
    }
}

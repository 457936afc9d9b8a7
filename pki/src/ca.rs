//! The CA of a farm, which issues certificates to members, for `x2gobroker-ca`.

mod absent;
mod address;
mod authority;
mod copy;
mod generation;
mod issue;
mod issued;
mod key_holders;
mod lines;
mod member_files;
mod membership;
mod promotion;
#[cfg(test)]
mod released;
mod rotation;
mod search;
mod serve;
mod service;
mod spare;
mod this_host;
mod tokens;
mod trusted;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use runtime::{Clock, after, files};

use crate::name::{FarmName, NodeName, Role};
use crate::renewal_schedule::RENEWABLE_FOR;
use crate::revocation::Ban;
use crate::store::{self, ISSUING_CERTIFICATE};
use authority::{Authority, Cause, ISSUED};
use issued::REVOKED;
use trusted::write_ca;

pub use absent::absent_member;
pub use address::{host_and_port, own_address, with_port};
pub use authority::IssueRequest;
pub use copy::CaCopy;
pub use generation::Superseded;
pub use issue::{Issued, issue};
pub use issued::IssuedLeaf;
pub use key_holders::{KEY_HOLDERS, key_holders};
pub use lines::MAX_ISSUED_BYTES;
pub(crate) use member_files::{next_key, write_member};
pub use promotion::{Knowledge, Promoted, promote};
pub use rotation::rotate;
pub(crate) use search::{around_member, find_newest};
pub use serve::{ServeOptions, serve};
pub use spare::SpareCa;
pub(crate) use this_host::has_ca_key;
pub use this_host::{CaLocation, StoredCa, member_directory, place_of_farm_ca};
pub use tokens::{StoredToken, TokenRequest, create_token, roles_of_host};

/// Returns the last valid certificate of each member and role.
pub fn members(dir: &Path, clock: &Clock) -> Result<Vec<IssuedLeaf>> {
    let authority = Authority::open(dir, clock.now())?;
    Ok(last_of_members(authority.usable()))
}

/// Returns the expired certificates that their hosts can still exchange for new ones.
pub fn absent_members(dir: &Path, clock: &Clock) -> Result<Vec<IssuedLeaf>> {
    let authority = Authority::open(dir, clock.now())?;
    let now = authority.now;
    let leaves = authority.leaves.iter();
    let mut last = last_of_members(leaves.filter(|leaf| !leaf.is_host_revocation()));
    last.retain(|leaf| {
        let is_in_time = leaf.not_after < now && now <= after(leaf.not_after, RENEWABLE_FOR);
        is_in_time && !leaf.is_revoked && !leaf.is_by_hand
    });
    Ok(last)
}

fn last_of_members<'a>(leaves: impl Iterator<Item = &'a IssuedLeaf>) -> Vec<IssuedLeaf> {
    // Oldest first, so the last certificate of a member replaces its earlier ones.
    let last: BTreeMap<_, _> = leaves
        .filter(|leaf| leaf.role != Role::Ca)
        .map(|leaf| ((leaf.role, leaf.node.clone()), leaf.clone()))
        .collect();
    last.into_values().collect()
}

/// Creates the root and the issuing CA of `farm` in `dir`. Creates `dir` if it is missing.
pub fn init_ca(dir: &Path, farm: &FarmName, clock: &Clock) -> Result<()> {
    files::make_directory(dir)?;
    let _lock = store::lock(dir)?;
    // An interrupted call leaves neither of them, so it can be repeated.
    for name in [ISSUING_CERTIFICATE, ISSUED] {
        let path = dir.join(name);
        ensure!(
            path.symlink_metadata().is_err(),
            "{} already exists: this directory holds a CA, and replacing it would disconnect all \
             its members; use another --dir",
            path.display()
        );
    }
    write_ca(dir, farm, clock.now())
}

/// What the revocation of a host has made invalid.
#[derive(Debug)]
pub struct Revoked {
    pub leaves: Vec<IssuedLeaf>,
    pub tokens: Vec<StoredToken>,
}

/// Lets brokers use a revoked host as one without an agent.
pub fn release(dir: &Path, node: &NodeName, clock: &Clock) -> Result<()> {
    let mut authority = Authority::open(dir, clock.now())?;
    ensure!(
        authority.revoked_hosts().any(|(host, _)| host == node),
        "{node} is not revoked, or has joined again; check that the name is right"
    );
    authority.published.exclusions.set_ban(node, Ban::Released);
    Ok(authority.save()?)
}

/// Revokes all certificates of a host, and removes the tokens that it could use. Its next certificates,
/// after it has joined again, are valid.
///
/// If the list has no certificate of the host, the name is probably wrong, and the call
/// fails. With `may_be_unknown`, it succeeds: the list of a restored CA can lack all certificates of a host.
pub fn revoke(dir: &Path, node: &NodeName, may_be_unknown: bool, clock: &Clock) -> Result<Revoked> {
    let mut authority = Authority::open(dir, clock.now())?;
    let revoked = authority.exclude(node, Cause::Revoked);
    authority.published.exclusions.set_ban(node, Ban::Lasting);
    // Lines that are not understood can be about this host, too.
    let mut has_unclear = false;
    for line in &mut authority.unclear {
        if line.split_whitespace().any(|word| word == node.as_str()) && !line.contains(REVOKED) {
            line.push_str(&format!(" {REVOKED}"));
            has_unclear = true;
        }
    }
    ensure!(
        may_be_unknown || has_unclear || !revoked.is_empty(),
        "{node} has no valid certificate; x2gobrokerctl members lists those that have one. If the \
         CA was promoted, or restored from a backup, add --unknown"
    );
    // If the tokens can't be removed, the certificates are revoked nevertheless.
    let removed = tokens::remove_for(&authority, node);
    authority.save()?;
    Ok(Revoked {
        leaves: revoked,
        tokens: removed
            .context("the certificates were revoked, but the tokens can't be removed")?,
    })
}

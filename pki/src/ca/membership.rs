//! Decides which certificates the CA service still honours. The list of a restored or promoted CA lacks the newest ones.

use anyhow::{bail, ensure};
use rcgen::PublicKey;
use runtime::after;

use super::authority::{Authority, Cause, DEFAULT_LEAF_VALIDITY, ISSUED};
use super::issued::IssuedLeaf;
use super::tokens;
use crate::certificate::create::{BACK_DATING, serial_of};
use crate::name::{NodeName, Role, Subject};
use crate::revocation::Stamp;
use crate::tls::PeerIdentity;

/// Checks a member's certificate with the list, since its connection can be older than a revocation. Adds it
/// if it is missing there.
pub(super) fn check_member(authority: &mut Authority, member: &PeerIdentity) -> anyhow::Result<()> {
    if authority.is_unclear(&member.serial) {
        if is_excluded(authority, member) {
            authority.revoke_unclear(&member.serial)?;
        }
        bail!(
            "{ISSUED} has a line about the certificate of the caller that is not understood; see the log \
             of the CA service"
        );
    }
    let known = authority
        .leaves
        .iter()
        .find(|leaf| leaf.serial == member.serial);
    let is_revoked = match known {
        Some(known) => known.is_revoked,
        None => {
            let is_revoked = is_excluded(authority, member);
            add_missing(authority, member, is_revoked)?;
            is_revoked
        }
    };
    ensure!(
        !is_revoked && authority.now <= member.not_after,
        "the certificate of the caller was revoked or has expired"
    );
    Ok(())
}

/// Returns whether the host of a member has joined with a token, or may have.
pub(super) fn is_renewable(authority: &Authority, member: &PeerIdentity) -> bool {
    // Released versions marked neither certificates that were issued by hand, nor hosts that joined with one. These
    // had the default validity.
    let has_default_validity = member.not_after >= after(member.not_before, DEFAULT_LEAF_VALIDITY);
    let mut known = authority
        .leaves
        .iter()
        .filter(|leaf| leaf.serial == member.serial);
    known.any(|leaf| !leaf.is_by_hand && (leaf.address.is_some() || has_default_validity))
}

/// Lets a host that joins with a token keep a certificate that was issued by hand, and renew it.
pub(super) fn adopt(
    authority: &mut Authority,
    member: &PeerIdentity,
    secret: &[u8],
) -> anyhow::Result<()> {
    ensure!(
        tokens::admits(authority, secret, &member.subject)?,
        tokens::UNUSABLE
    );
    for leaf in authority
        .leaves
        .iter_mut()
        .filter(|leaf| leaf.serial == member.serial)
    {
        leaf.is_by_hand = false;
        leaf.address = Some(member.address.ip().to_canonical());
    }
    Ok(authority.save()?)
}

/// Notes that a member calls from another address than before, so that others find it there.
pub(super) fn note_address(authority: &mut Authority, member: &PeerIdentity) -> anyhow::Result<()> {
    let current = member.address.ip().to_canonical();
    let mut leaves = authority.leaves.iter_mut();
    let leaf = leaves.find(|leaf| leaf.serial == member.serial);
    // A certificate without an address was issued by hand, and has to stay recognisable.
    if let Some(known) = leaf.and_then(|leaf| leaf.address.as_mut())
        && *known != current
    {
        *known = current;
        authority.save()?;
    }
    Ok(())
}

/// Revokes the certificates that a joining host has had in these roles, unless it repeats its request.
pub(super) fn revoke_replaced(
    authority: &mut Authority,
    node: &NodeName,
    requests: &[(Role, PublicKey)],
) {
    for (role, key) in requests {
        let serial = serial_of(key);
        if authority.leaves.iter().any(|leaf| leaf.serial == serial) {
            continue;
        }
        let is_of_member = |leaf: &IssuedLeaf| {
            leaf.role == *role && leaf.node == *node && !leaf.is_host_revocation()
        };
        // A promoted CA does not know all members.
        if authority.generation > 0 || authority.leaves.iter().any(is_of_member) {
            authority.exclude(node, Cause::Replaced(*role));
        }
    }
}

/// Returns whether a member was excluded after it got this certificate, or may have been.
fn is_excluded(authority: &Authority, member: &PeerIdentity) -> bool {
    let Subject { role, node, .. } = &member.subject;
    let exclusions = &authority.published.exclusions;
    let issued = stamp_of(member);
    // The first versions did not store the time of a revocation.
    let is_revoked_without_time = exclusions.of_host(node).next().is_none()
        && authority
            .leaves
            .iter()
            .any(|leaf| leaf.node == *node && leaf.is_revoked);
    Some(issued) <= exclusions.of_member(node, *role)
        || exclusions.has_forgotten(issued)
        || is_revoked_without_time
}

fn stamp_of(member: &PeerIdentity) -> Stamp {
    Stamp {
        generation: member.issuance.generation,
        seconds: after(member.not_before, BACK_DATING).as_secs(),
    }
}

/// Adds a certificate that is missing in the list, so that it can be revoked.
fn add_missing(
    authority: &mut Authority,
    member: &PeerIdentity,
    is_revoked: bool,
) -> anyhow::Result<()> {
    authority.leaves.push(IssuedLeaf {
        serial: member.serial.clone(),
        role: member.subject.role,
        node: member.subject.node.clone(),
        not_after: member.not_after,
        // An older version may have issued it by hand. That of an operator is renewed only if it has the usual validity.
        address: (member.subject.role != Role::Operator)
            .then(|| member.address.ip().to_canonical()),
        is_revoked,
        is_by_hand: member.issuance.is_by_hand,
        has_left: false,
        others: Vec::new(),
    });
    authority.save()?;
    if !is_revoked {
        let Subject { role, node, .. } = &member.subject;
        tracing::warn!(
            %role,
            %node,
            address = %member.address.ip(),
            "accepted a certificate that is newer than the list of this CA; revoke the host if it is no member"
        );
    }
    Ok(())
}

/// Checks that an absent member has its last certificate. So a key from an old backup is useless as soon as
/// the host has renewed its certificate or joined again. `next` is the key for the new certificate.
pub(super) fn check_last(
    authority: &mut Authority,
    member: &PeerIdentity,
    next: &PublicKey,
) -> anyhow::Result<()> {
    let Subject { role, node, .. } = &member.subject;
    // If the answer to the first call was lost, the list already has a certificate with the new key.
    let next_serial = serial_of(next);
    let is_earlier = |leaf: &&IssuedLeaf| {
        leaf.role == *role && leaf.node == *node && leaf.serial != next_serial && !leaf.is_revoked
    };
    let last = authority.leaves.iter().rev().find(is_earlier);
    let is_listed = authority
        .leaves
        .iter()
        .any(|leaf| leaf.serial == member.serial);
    let is_last = if is_listed {
        last.is_some_and(|last| last.serial == member.serial)
            && !authority
                .published
                .exclusions
                .has_forgotten(stamp_of(member))
    } else {
        last.is_none_or(|last| last.not_after <= member.not_after)
            && !is_excluded(authority, member)
            && !authority.is_unclear(&member.serial)
    };
    ensure!(
        *role != Role::Ca && is_last,
        "the certificate of {role} {node} was revoked or replaced; let the host join again with a new token"
    );
    if !is_listed {
        add_missing(authority, member, false)?;
    }
    Ok(())
}

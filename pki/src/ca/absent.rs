//! Renewals of members whose certificate has expired while their host was off.

use std::net::SocketAddr;

use anyhow::ensure;
use proto::v1::RenewRequest;
use runtime::{UnixTime, after};

use crate::certificate::CertificateFacts;
use crate::identity::Identity;
use crate::renewal_schedule::RENEWABLE_FOR;
use crate::signature::RENEWAL;
use crate::tls::PeerIdentity;

/// Returns the member that has sent a request. Its certificate is in the request, and is verified here with the roots
/// of `identity`, since TLS does not accept it.
pub fn absent_member(
    identity: &Identity,
    now: UnixTime,
    address: SocketAddr,
    request: &RenewRequest,
) -> anyhow::Result<PeerIdentity> {
    ensure!(!request.expired.is_empty(), MEMBERS_ONLY);
    let facts = CertificateFacts::read(&request.expired)?;
    ensure!(
        now <= after(facts.not_after, RENEWABLE_FOR),
        "the certificate of the caller has expired more than 90 days ago; let the host join again \
         with a new token"
    );
    let leaf = identity.trusted_leaf(&request.expired, now.min(facts.not_after))?;
    leaf.verify(RENEWAL, &request.csr, &request.signature)?;
    Ok(PeerIdentity {
        subject: leaf.subject().clone(),
        serial: facts.serial,
        not_before: facts.not_before,
        not_after: facts.not_after,
        issuance: facts.issuance,
        address,
    })
}

pub(super) const MEMBERS_ONLY: &str =
    "only members can call this; join the farm with x2gobroker-join";

//! The gRPC service that issues certificates to new hosts and renews those of members.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use proto::v1::certificate_authority_server::CertificateAuthority;
use proto::v1::{
    BrokerHost, CertificateRequest, IssuedCertificates, JoinRequest, LeaveRequest, LeaveResponse,
    RenewRequest, RevocationList, RevokedAddress, Roster, WatchRevocationsRequest,
};
use rcgen::PublicKey;
use runtime::{Clock, LogLimit, UnixTime, after, rfc3339};
use tokio::sync::{Semaphore, watch};
use tokio_stream::wrappers::WatchStream;
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Request, Response, Status};

use super::absent::{MEMBERS_ONLY, absent_member};
use super::address::own_name;
use super::authority::{Authority, Cause, DEFAULT_LEAF_VALIDITY, IssueRequest};
use super::membership::{
    adopt, check_last, check_member, is_renewable, note_address, revoke_replaced,
};
use super::{generation, key_holders, tokens};
use crate::certificate::create::requested_key;
use crate::identity::IdentityWatch;
use crate::name::{NodeName, Role, Subject};
use crate::renewal_schedule::RENEWABLE_FOR;
use crate::revocation::Ban;
use crate::tls::{HandshakeFailure, PeerIdentity};

/// The peer of a connection to the CA service.
#[derive(Debug, Clone)]
pub(super) struct Caller {
    /// None without a valid certificate: the host is no member yet, or its certificate has expired.
    member: Option<PeerIdentity>,
    address: SocketAddr,
}

impl Caller {
    #[expect(clippy::unnecessary_wraps, reason = "the type of other listeners")]
    pub(super) fn admit(
        member: Option<PeerIdentity>,
        address: SocketAddr,
    ) -> Result<Self, HandshakeFailure> {
        Ok(Self { member, address })
    }

    fn member(&self) -> anyhow::Result<&PeerIdentity> {
        self.member.as_ref().context(MEMBERS_ONLY)
    }
}

/// Handles the calls with the CA in a directory.
#[derive(Debug, Clone)]
pub(super) struct CaService {
    pub(super) dir: PathBuf,
    pub(super) clock: Clock,
    /// The identity of the service. Contains the list of revoked certificates.
    pub(super) identity: IdentityWatch,
    /// Validity period of leaves that their members renew.
    pub(super) leaf_validity: Duration,
    /// Limits the warnings about refused calls of a host.
    pub(super) refusals: Arc<LogLimit<IpAddr>>,
    /// Limits the calls that run at once. One that times out before it runs delays no others.
    pub(super) calls: Arc<Semaphore>,
    /// The roster of the whole farm, as of the last call or revocation.
    pub(super) roster: watch::Sender<Roster>,
}

#[tonic::async_trait]
impl CertificateAuthority for CaService {
    type WatchRevocationsStream =
        Pin<Box<dyn Stream<Item = Result<RevocationList, Status>> + Send>>;

    async fn watch_revocations(
        &self,
        request: Request<WatchRevocationsRequest>,
    ) -> Result<Response<Self::WatchRevocationsStream>, Status> {
        let caller = request.extensions().get::<Caller>();
        let member = caller.and_then(|caller| caller.member.clone());
        let serial = member.as_ref().map(|member| member.serial.clone());
        // The identity gets new revocations within a second, but a member that starts must know all.
        let first = self
            .run("list of revocations", request, Self::revocation_list)
            .await?
            .into_inner();
        let changes = WatchStream::new(self.identity.clone()).map(drop);
        let changes = changes.merge(WatchStream::from_changes(self.roster.subscribe()).map(drop));
        let service = self.clone();
        let later = changes.map(move |()| RevocationList {
            serials: Vec::from_iter(service.identity.borrow().revocations().lines()),
            roster: member
                .as_ref()
                .map(|member| service.roster_for(&member.subject)),
        });
        // The connection of a revoked member stays open for some seconds.
        let later = later.take_while(move |list| {
            serial
                .as_ref()
                .is_none_or(|own| !list.serials.contains(own))
        });
        let lists = tokio_stream::once(first).chain(later).map(Ok);
        Ok(Response::new(Box::pin(lists)))
    }

    async fn join(
        &self,
        request: Request<JoinRequest>,
    ) -> Result<Response<IssuedCertificates>, Status> {
        self.run("join", request, Self::issue_first).await
    }

    async fn renew(
        &self,
        request: Request<RenewRequest>,
    ) -> Result<Response<IssuedCertificates>, Status> {
        self.run("renewal", request, Self::issue_next).await
    }

    async fn leave(
        &self,
        request: Request<LeaveRequest>,
    ) -> Result<Response<LeaveResponse>, Status> {
        self.run("departure", request, |service, caller, _| {
            service.give_up(caller)
        })
        .await
    }
}

impl CaService {
    /// Runs a call on another thread, since it waits for the disk and for other calls.
    async fn run<Q: Send + 'static, T: Send + 'static>(
        &self,
        call: &'static str,
        request: Request<Q>,
        handler: fn(&Self, &Caller, &Q) -> anyhow::Result<T>,
    ) -> Result<Response<T>, Status> {
        let Some(caller) = request.extensions().get::<Caller>().cloned() else {
            return Err(Status::internal("the connection has no peer"));
        };
        let address = caller.address;
        let service = self.clone();
        // Can't fail, since the semaphore is never closed.
        let permit = Arc::clone(&self.calls).acquire_owned().await;
        let handle = move || {
            // Kept until the handler returns, even if the caller no longer waits.
            let _permit = permit;
            handler(&service, &caller, request.get_ref())
        };
        match tokio::task::spawn_blocking(handle).await {
            Ok(Ok(answer)) => Ok(Response::new(answer)),
            Ok(Err(refusal)) => {
                let error = format!("{refusal:#}");
                if let Some(count) = self.refusals.record(address.ip()) {
                    tracing::warn!(%address, count, error, "{call} refused");
                }
                // Hosts repeat only calls without an answer, see `crate::join`.
                Err(Status::failed_precondition(error))
            }
            Err(error) => {
                tracing::error!(%address, %error, "{call} failed");
                Err(Status::internal("the CA service has failed; see its log"))
            }
        }
    }

    fn open(&self) -> anyhow::Result<Authority> {
        Authority::open(&self.dir, self.clock.now())
    }

    /// Opens the CA, unless the certificate of the caller proves that there is a later one.
    fn open_for(&self, member: &PeerIdentity) -> anyhow::Result<Authority> {
        let authority = self.open()?;
        if member.issuance.generation > authority.generation {
            return Err(generation::give_way(&self.dir, member.issuance.generation));
        }
        Ok(authority)
    }

    /// Updates the roster after each revocation, which another process makes. Never returns.
    pub(super) async fn follow_revocations(self) {
        let mut changes = WatchStream::new(self.identity.clone());
        while changes.next().await.is_some() {
            let service = self.clone();
            let update = move || service.open().map(|authority| service.publish(&authority));
            // Calls report a CA that can't be opened.
            let _updated_or_not = tokio::task::spawn_blocking(update).await;
        }
        std::future::pending::<()>().await;
    }

    fn publish(&self, authority: &Authority) {
        let left = authority
            .departed()
            .map(|leaf| (&leaf.node, leaf.not_after));
        let revoked = BTreeMap::from_iter(authority.revoked_hosts());
        let is_announced = |(node, time): &(&NodeName, UnixTime)| {
            let ban = authority.published.exclusions.ban_of(node);
            match ban.filter(|_| revoked.contains_key(node)) {
                Some(ban) => ban == Ban::Lasting,
                None => authority.now <= after(*time, ANNOUNCED_FOR),
            }
        };
        let departed: BTreeSet<_> = left
            .chain(authority.revoked_hosts())
            .filter(is_announced)
            .map(|(node, _)| node.to_string())
            .collect();
        let addresses = authority.revoked_addresses().into_iter();
        let revoked_addresses = addresses
            .filter(|(node, _)| revoked.contains_key(node) && departed.contains(node.as_str()))
            .map(|(node, address)| RevokedAddress {
                node: node.to_string(),
                address: address.to_string(),
            })
            .collect();
        let next = Roster {
            revoked_addresses,
            brokers: brokers(authority),
            newest_root: authority.cas.newest_root(),
            departed: departed.into_iter().collect(),
            lets_all_roles_leave: crate::previous_release::LETS_ALL_ROLES_LEAVE,
        };
        self.roster.send_if_modified(|roster| {
            let is_new = *roster != next;
            *roster = next;
            is_new
        });
    }

    fn roster_for(&self, member: &Subject) -> Roster {
        let mut roster = self.roster.borrow().clone();
        if member.role == Role::Broker {
            let own = member.node.as_str();
            roster.brokers.retain(|broker| broker.node != own);
        } else {
            roster.departed.clear();
            roster.revoked_addresses.clear();
            roster.newest_root.clear();
        }
        roster
    }

    fn revocation_list(
        &self,
        caller: &Caller,
        request: &WatchRevocationsRequest,
    ) -> anyhow::Result<RevocationList> {
        let member = caller.member()?;
        let mut authority = self.open_for(member)?;
        check_member(&mut authority, member)?;
        if !request.secret.is_empty() && !is_renewable(&authority, member) {
            adopt(&mut authority, member, &request.secret)?;
        }
        if member.subject.role == Role::Broker {
            note_address(&mut authority, member)?;
        }
        if let Some(has_key) = request.has_ca_key
            && member.subject.role.belongs_to_root()
            // A full disk must not keep revocations from the caller.
            && let Err(error) = key_holders::note(&authority, &member.subject.node, has_key)
        {
            tracing::warn!(
                error = runtime::chain_text(&error),
                "a holder of the CA's key can't be noted"
            );
        }
        self.publish(&authority);
        Ok(RevocationList {
            serials: authority.revocations().lines().collect(),
            roster: Some(self.roster_for(&member.subject)),
        })
    }

    fn issue_first(
        &self,
        caller: &Caller,
        request: &JoinRequest,
    ) -> anyhow::Result<IssuedCertificates> {
        ensure!(
            tokens::exists(&self.dir, &request.secret)?,
            tokens::UNUSABLE
        );
        let node = NodeName::parse(&request.node)?;
        let requests = parse_requests(&request.requests)?;
        let mut authority = self.open()?;
        tokens::redeem(&authority, &request.secret, &node, &requests)?;
        revoke_replaced(&mut authority, &node, &requests);
        self.certify(&mut authority, &node, &requests, caller.address.ip())
    }

    fn issue_next(
        &self,
        caller: &Caller,
        request: &RenewRequest,
    ) -> anyhow::Result<IssuedCertificates> {
        let key = parse_key(&request.csr)?;
        let member = match &caller.member {
            Some(member) => member.clone(),
            None => {
                let identity = self.identity.borrow().clone();
                absent_member(&identity, self.clock.now(), caller.address, request)?
            }
        };
        // Locks the list. Only now, so that callers without a certificate don't delay others.
        let mut authority = self.open_for(&member)?;
        match caller.member {
            Some(_) => check_member(&mut authority, &member)?,
            None => check_last(&mut authority, &member, &key)?,
        }
        ensure!(
            is_renewable(&authority, &member),
            "the certificate of the caller was issued by hand, and ends when it was meant to; issue \
             another one, or run x2gobroker-join with a new token"
        );
        let Subject { role, node, .. } = &member.subject;
        let requests = [(*role, key)];
        let n_valid = authority
            .leaves
            .iter()
            .filter(|leaf| leaf.role == *role && leaf.node == *node)
            .filter(|leaf| authority.now <= leaf.not_after && !leaf.has_left)
            .count();
        ensure!(
            n_valid < MAX_LEAVES,
            "the caller has {MAX_LEAVES} valid certificates already"
        );
        self.certify(&mut authority, node, &requests, caller.address.ip())
    }

    /// Revokes the certificates of the caller, in its role.
    fn give_up(&self, caller: &Caller) -> anyhow::Result<LeaveResponse> {
        let member = caller.member()?;
        let Subject { role, node, .. } = &member.subject;
        ensure!(*role != Role::Ca, "the CA can't leave the farm");
        let mut authority = self.open_for(member)?;
        check_member(&mut authority, member)?;
        authority.exclude(node, Cause::Left(*role));
        authority.save()?;
        if role.belongs_to_root() {
            key_holders::note(&authority, node, false)?;
        }
        self.publish(&authority);
        tracing::info!(%role, %node, "a member has left the farm");
        Ok(LeaveResponse {})
    }

    /// Issues a certificate for each requested role and key.
    fn certify(
        &self,
        authority: &mut Authority,
        node: &NodeName,
        requests: &[(Role, PublicKey)],
        address: IpAddr,
    ) -> anyhow::Result<IssuedCertificates> {
        let mut certificates = Vec::new();
        for (role, key) in requests {
            let request = IssueRequest {
                role: *role,
                node: node.clone(),
                validity: match role {
                    // An operator's computer can be off for weeks.
                    Role::Operator => DEFAULT_LEAF_VALIDITY,
                    _ => self.leaf_validity,
                },
            };
            let address = Some(address.to_canonical());
            let (leaf, certificate) = authority.certify(&request, key, address)?;
            tracing::info!(
                %role,
                %node,
                serial = leaf.serial,
                not_after = rfc3339(leaf.not_after),
                "certificate issued"
            );
            certificates.push(certificate);
        }
        self.publish(authority);
        let is_broker = requests.iter().any(|(role, _)| *role == Role::Broker);
        let mut brokers = brokers(authority);
        brokers.retain(|broker| !is_broker || broker.node != node.as_str());
        Ok(IssuedCertificates {
            certificates,
            brokers,
            ca_host: own_name().map_or_else(|_unusable| String::new(), |name| name.to_string()),
        })
    }
}

/// Returns the addresses of the brokers, also of those that can still renew an expired certificate. Hosts find the other members with them.
fn brokers(authority: &Authority) -> Vec<BrokerHost> {
    authority
        .broker_addresses(|leaf| authority.now <= after(leaf.not_after, RENEWABLE_FOR))
        .into_iter()
        .map(|(node, address)| BrokerHost {
            node: node.to_string(),
            address: if address.is_loopback() {
                // This broker is on the CA host, whose address the caller has.
                String::new()
            } else {
                address.to_string()
            },
        })
        .collect()
}

fn parse_requests(requests: &[CertificateRequest]) -> anyhow::Result<Vec<(Role, PublicKey)>> {
    ensure!(
        (1..=MAX_REQUESTS).contains(&requests.len()),
        "expected 1 to {MAX_REQUESTS} certificate requests"
    );
    let parse =
        |request: &CertificateRequest| Ok((Role::parse(&request.role)?, parse_key(&request.csr)?));
    requests.iter().map(parse).collect()
}

fn parse_key(request: &[u8]) -> anyhow::Result<PublicKey> {
    requested_key(request).context("a certificate request is not usable")
}

/// For a server that has left, or that a version up to 0.5.0 has revoked. Brokers remember one that is down for a week.
const ANNOUNCED_FOR: Duration = Duration::from_secs(7 * 24 * 3600);
/// A broker host needs two certificates.
const MAX_REQUESTS: usize = 4;
/// Valid certificates of a member. Usually there are three or four; each failed renewal can add one. Without a
/// limit, a single member could fill the list, and nothing could be issued or revoked any more.
const MAX_LEAVES: usize = 256;

#[cfg(test)]
mod tests;

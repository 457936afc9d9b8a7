//! Renewal of the certificates on this host: `x2gobroker-renew`.

pub mod cli;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use proto::v1::certificate_authority_client::CertificateAuthorityClient;
use proto::v1::{
    IssuedCertificate, IssuedCertificates, LeaveRequest, RenewRequest, RevocationList, Roster,
    WatchRevocationsRequest,
};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use tokio::sync::watch;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout};
use tonic::Status;
use tonic::transport::Channel;

use crate::ca::{around_member, find_newest, has_ca_key, next_key, write_member};
use crate::certificate::CertificateFacts;
use crate::certificate::create::signing_request;
use crate::contact::{CaOutage, ca_address, has_joined, note_contact, set_ca_address};
use crate::identity::{
    Identity, IdentityPublisher, load_identity_as_root, load_renewable_identity,
};
use crate::join::{one_connection, resolve, with_name};
use crate::join_token::root_hash;
use crate::name::Role;
use crate::renewal_schedule::{CHECK_INTERVAL, renewal_time, retry_interval};
use crate::revocation::Revocations;
use crate::roster::{store_departed, store_listed, store_newest_root};
use crate::signature::RENEWAL;
use crate::store::{
    CA_ADDRESS, DEFAULT_NODE_DIR, LEAF_CERTIFICATE, LEAF_KEY, ROOTS, below, read_certificates,
};
use crate::tls::{Expect, connect_pinned, mesh_connect};
use runtime::files::{self, FileError, cannot};
use runtime::{Clock, rfc3339};

/// A directory with the certificate of a service on this host.
#[derive(Debug, Clone)]
struct Member {
    dir: PathBuf,
    clock: Clock,
}

/// The CA service at this `HOST:PORT` can't be reached.
#[derive(Debug, thiserror::Error)]
#[error("no connection to the CA service at {0}; does x2gobroker-ca run there?")]
struct NoConnection(String);

type CaClient = CertificateAuthorityClient<Channel>;

/// Fails unless the member with this certificate directory reaches a CA service that lets members leave.
pub async fn reach_ca(dir: &Path, clock: &Clock) -> anyhow::Result<()> {
    // Both came with the same version.
    ensure!(
        fetch_roster(dir, clock).await?.is_some(),
        "the CA service is too old for this; update x2gobroker-ca"
    );
    Ok(())
}

/// What the CA service says about the certificate in a directory.
#[derive(Clone, Copy, Debug)]
pub enum CertificateStatus {
    Missing,
    Accepted,
    /// It was revoked, has expired, or was copied by hand.
    Unusable,
}

/// Fails if the CA service does not answer. Right after a promotion, waits until `x2gobroker-renew` has found the new one.
pub async fn certificate_status(dir: &Path, clock: &Clock) -> anyhow::Result<CertificateStatus> {
    let asked = ca_address(dir).ok();
    let status = ask_for_status(dir, clock).await;
    if status.is_ok() {
        return status;
    }
    let roots = read_certificates(&dir.join(ROOTS))?;
    let generation = Revocations::read(dir)?.generation;
    let deadline = Instant::now() + SEARCH_PAUSE * 6;
    while Instant::now() < deadline
        && find_promoted(dir, &roots, generation, clock)
            .await
            .is_some()
    {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    if ca_address(dir).ok() == asked {
        return status;
    }
    ask_for_status(dir, clock).await
}

/// Returns the address of a CA after this generation, unless the member in `dir` has stored it.
async fn find_promoted(
    dir: &Path,
    roots: &[CertificateDer<'_>],
    generation: u64,
    clock: &Clock,
) -> Option<String> {
    let last = ca_address(dir).ok()?;
    let higher = generation.saturating_add(1);
    let found = find_newest(around_member(dir, &last), roots, higher, clock).await?;
    Some(found.address.to_string()).filter(|address| *address != last)
}

async fn ask_for_status(dir: &Path, clock: &Clock) -> anyhow::Result<CertificateStatus> {
    if !files::exists(&dir.join(LEAF_CERTIFICATE))? {
        return Ok(CertificateStatus::Missing);
    }
    if !has_joined(dir) {
        return Ok(CertificateStatus::Unusable);
    }
    let member = Member {
        dir: dir.to_owned(),
        clock: clock.clone(),
    };
    let roots = read_certificates(&dir.join(ROOTS))?;
    let generation = Revocations::read(dir)?.generation;
    // The service closes the connection of a revoked member, as it does at a restart. So that must happen twice, while it
    // accepts connections without a certificate.
    for _attempt in 0..2 {
        match fetch_roster(dir, clock).await {
            Ok(_roster) => return Ok(CertificateStatus::Accepted),
            Err(error) if error.is::<Elapsed>() => return Err(error),
            Err(_) => drop(
                member
                    .connect_without_certificate(&roots, generation)
                    .await?,
            ),
        }
    }
    Ok(CertificateStatus::Unusable)
}

async fn fetch_roster(dir: &Path, clock: &Clock) -> anyhow::Result<Option<Roster>> {
    let mut ca = connect_member(dir, clock).await?;
    let first_list = async {
        let lists = ca
            .watch_revocations(WatchRevocationsRequest::default())
            .await?;
        lists.into_inner().message().await
    };
    let list = timeout(CALL_TIMEOUT, first_list).await;
    let list = list
        .context("the CA service does not answer")?
        .map_err(call_error)?;
    Ok(list.and_then(|list| list.roster))
}

/// Has the certificate in a directory revoked, and removes it.
pub async fn give_up_certificate(dir: &Path, clock: &Clock) -> anyhow::Result<()> {
    let mut request = tonic::Request::new(LeaveRequest {});
    request.set_timeout(CALL_TIMEOUT);
    let mut ca = connect_member(dir, clock).await?;
    ca.leave(request).await.map_err(call_error)?;
    // The address first, so that x2gobroker-renew does not look after this directory again.
    for name in [CA_ADDRESS, LEAF_KEY, LEAF_CERTIFICATE] {
        let path = dir.join(name);
        std::fs::remove_file(&path).map_err(cannot("remove", &path))?;
    }
    Ok(())
}

async fn connect_member(dir: &Path, clock: &Clock) -> anyhow::Result<CaClient> {
    ensure!(
        files::exists(&dir.join(CA_ADDRESS))?,
        "the certificate of this host was copied by hand, so the host knows no CA service; revoke it with \
         x2gobrokerctl revoke"
    );
    let member = Member {
        dir: dir.to_owned(),
        clock: clock.clone(),
    };
    member.connect(load_identity_as_root(dir, clock)?).await
}

impl Member {
    /// Keeps the files of the member up to date. `is_current` is true while the CA service sends changes
    /// of the list of revoked certificates.
    async fn run(self, is_current: watch::Sender<bool>) {
        loop {
            // The first two never end. They begin again with a new CA.
            tokio::select! {
                () = self.keep_certificate() => {}
                () = self.keep_revocations(&is_current) => {}
                () = self.wait_for_promotion(&is_current) => {}
            }
            is_current.send_replace(false);
        }
    }

    /// Returns when the address of a CA with a higher generation is stored. Looks for one while the CA does not answer,
    /// and once at the start, because a superseded CA may have come back with this host.
    async fn wait_for_promotion(&self, is_current: &watch::Sender<bool>) {
        while *is_current.borrow() || self.switch_to_promoted().await.is_none() {
            tokio::time::sleep(SEARCH_PAUSE).await;
        }
    }

    /// The other tasks report files that can't be read.
    async fn switch_to_promoted(&self) -> Option<()> {
        let identity = load_renewable_identity(&self.dir, &self.clock).ok()?;
        let generation = identity.revocations().generation;
        let address = find_promoted(&self.dir, identity.roots(), generation, &self.clock).await?;
        stored(set_ca_address(&self.dir, &address))?;
        tracing::warn!(dir = %self.dir.display(), address, "switching to a promoted CA");
        Some(())
    }

    async fn keep_certificate(&self) {
        loop {
            let pause = self.renew_if_due().await;
            tokio::time::sleep(pause).await;
        }
    }

    async fn keep_revocations(&self, is_current: &watch::Sender<bool>) {
        let mut is_reported = false;
        let mut lost_at = Instant::now();
        loop {
            let result = self.follow_revocations(is_current).await;
            let was_current = is_current.send_replace(false);
            if was_current {
                is_reported = false;
                lost_at = Instant::now();
            }
            if let Err(error) = &result
                && lost_at.elapsed() >= CA_RESTART
                // With an expired certificate, only the renewal calls the CA.
                && load_identity_as_root(&self.dir, &self.clock).is_ok()
            {
                self.store_outage(error);
            }
            if let Err(error) = result
                && !is_reported
            {
                tracing::warn!(
                    dir = %self.dir.display(),
                    error = format!("{error:#}"),
                    "the list of revoked certificates can't be updated"
                );
                is_reported = true;
            }
            tokio::time::sleep(RECONNECT_PAUSE).await;
        }
    }

    fn store_outage(&self, error: &anyhow::Error) {
        stored(CaOutage::store(&self.dir, &error.root_cause().to_string()));
    }

    /// Renews the certificate if it is time. Returns the pause before the next call.
    async fn renew_if_due(&self) -> Duration {
        let identity = match load_renewable_identity(&self.dir, &self.clock) {
            Ok(identity) => identity,
            Err(error) => {
                self.warn(&error.into());
                return CHECK_INTERVAL;
            }
        };
        let begin = identity.not_before();
        let end = identity.not_after();
        if self.clock.now() < renewal_time(begin, end, identity.serial()) {
            return CHECK_INTERVAL.min(retry_interval(begin, end));
        }
        let result = self
            .renew(identity)
            .await
            .inspect_err(|error| self.warn(error));
        let left = end.as_secs().checked_sub(self.clock.now().as_secs());
        match (left, result) {
            (None, Err(error)) if error.is::<NoConnection>() => self.store_outage(&error),
            (None, _) => drop(stored(CaOutage::clear(&self.dir))),
            (Some(_), _) => {}
        }
        // The services of this host are out of order with an expired certificate, so attempts get more frequent.
        let half = Duration::from_secs(left.unwrap_or_default() / 2);
        retry_interval(begin, end).min(half.max(CHECK_INTERVAL))
    }

    fn warn(&self, error: &anyhow::Error) {
        tracing::warn!(
            dir = %self.dir.display(),
            error = format!("{error:#}"),
            "the certificate can't be renewed"
        );
    }

    async fn renew(&self, identity: Identity) -> anyhow::Result<()> {
        let key = next_key(&self.dir, &format!("Renewal of {}\n", identity.serial()))?;
        let answer = self.request(identity, signing_request(&key)?).await?;
        let issued = answer
            .certificates
            .first()
            .context("the CA service sent no certificate")?;
        self.wait_until_valid(issued).await?;
        write_member(&self.dir, issued, &key)?;
        let named = with_name(&ca_address(&self.dir)?, &answer.ca_host).await;
        set_ca_address(&self.dir, &named)?;
        let renewed = load_identity_as_root(&self.dir, &self.clock)?;
        tracing::info!(
            dir = %self.dir.display(),
            serial = renewed.serial(),
            not_after = rfc3339(renewed.not_after()),
            "certificate renewed"
        );
        Ok(())
    }

    /// Waits if the clock of the CA host is slightly ahead, so that the services can always start with the
    /// stored certificate.
    async fn wait_until_valid(&self, issued: &IssuedCertificate) -> anyhow::Result<()> {
        let leaf = CertificateDer::from_pem_slice(issued.chain.as_bytes())?;
        let facts = CertificateFacts::read(&leaf)?;
        let now = self.clock.now();
        let wait = facts.not_before.as_secs().saturating_sub(now.as_secs());
        ensure!(
            wait <= MAX_SKEW && now < facts.not_after,
            "the new certificate is valid from {} to {}, but not now; check the clocks of both hosts",
            rfc3339(facts.not_before),
            rfc3339(facts.not_after)
        );
        tokio::time::sleep(Duration::from_secs(wait)).await;
        Ok(())
    }

    async fn request(
        &self,
        identity: Identity,
        csr: Vec<u8>,
    ) -> anyhow::Result<IssuedCertificates> {
        let mut request = RenewRequest {
            csr,
            ..RenewRequest::default()
        };
        let mut ca = if identity.not_after() < self.clock.now() {
            // TLS refuses the expired certificate, so it is part of the request, with a proof of its key.
            request.signature = identity.sign(RENEWAL, &request.csr)?.to_vec();
            request.expired = identity
                .chain()
                .first()
                .map_or(Vec::new(), |leaf| leaf.to_vec());
            self.connect_without_certificate(identity.roots(), identity.revocations().generation)
                .await?
        } else {
            self.connect(identity).await?
        };
        let mut request = tonic::Request::new(request);
        request.set_timeout(CALL_TIMEOUT);
        Ok(ca.renew(request).await.map_err(call_error)?.into_inner())
    }

    /// Stores the list of revoked certificates and the roster after each change, until the connection to the CA
    /// service ends.
    async fn follow_revocations(&self, is_current: &watch::Sender<bool>) -> anyhow::Result<()> {
        let identity = load_identity_as_root(&self.dir, &self.clock)?;
        let is_authservice = identity.subject().role == Role::Auth;
        let mut known = identity.revocations().clone();
        let mut ca = self.connect(identity).await?;
        let reported = self.has_ca_key();
        let mut lists = ca
            .watch_revocations(WatchRevocationsRequest {
                has_ca_key: reported,
                secret: Vec::new(),
            })
            .await
            .map_err(call_error)?
            .into_inner();
        let mut stored_roster = None;
        // A new call reports the change.
        while self.has_ca_key() == reported {
            if is_authservice && *is_current.borrow() {
                stored(note_contact(&self.dir, self.clock.now()));
            }
            // Pings end a connection that is dead.
            let Ok(next) = timeout(CHECK_INTERVAL, lists.message()).await else {
                continue;
            };
            let Some(list) = next.map_err(call_error)? else {
                return Ok(());
            };
            let RevocationList { serials, roster } = list;
            let revocations = Revocations::from_iter(serials).with_earlier(&known);
            if revocations != known {
                revocations.write(&self.dir)?;
                tracing::info!(dir = %self.dir.display(), "new list of revoked certificates");
                known = revocations;
            }
            if let Some(roster) = roster.filter(|roster| stored_roster.as_ref() != Some(roster)) {
                store_departed(&self.dir, &roster)?;
                store_newest_root(&self.dir, &roster.newest_root)?;
                store_listed(&self.dir, &roster.brokers, &ca_address(&self.dir)?).await?;
                stored_roster = Some(roster);
            }
            stored(CaOutage::clear(&self.dir));
            is_current.send_replace(true);
        }
        Ok(())
    }

    /// Returns None unless the member is in the usual directory of a host.
    fn has_ca_key(&self) -> Option<bool> {
        let is_root = |root: &&Path| self.dir.parent() == Some(&below(root, DEFAULT_NODE_DIR));
        self.dir.ancestors().find(is_root).map(has_ca_key)
    }

    /// Tries all addresses of the CA service. Returns the error of the last one.
    async fn connect(&self, identity: Identity) -> anyhow::Result<CaClient> {
        let (_publisher, identity) = IdentityPublisher::new(identity);
        let ca = ca_address(&self.dir)?;
        let mut last_error = anyhow!("the CA service has no address");
        for address in resolve(&ca).await.context(NoConnection(ca.clone()))? {
            match mesh_connect(address, &CA, &identity, CONNECT_TIMEOUT).await {
                Ok(stream) => return Ok(CaClient::new(one_connection(stream).await?)),
                Err(error) => last_error = error.into(),
            }
        }
        Err(last_error.context(NoConnection(ca)))
    }

    /// Connects like a new host. The service must have one of these roots, and at least this generation.
    async fn connect_without_certificate(
        &self,
        roots: &[CertificateDer<'_>],
        generation: u64,
    ) -> anyhow::Result<CaClient> {
        let ca = ca_address(&self.dir)?;
        let mut last_error = anyhow!("the CA service has no address");
        for address in resolve(&ca).await.context(NoConnection(ca.clone()))? {
            for root in roots {
                let connecting = connect_pinned(address, root_hash(root), generation, &self.clock);
                match timeout(CONNECT_TIMEOUT, connecting).await {
                    Ok(Ok(found)) => {
                        return Ok(CaClient::new(one_connection(found.stream).await?));
                    }
                    Ok(Err(error)) => last_error = error.into(),
                    Err(elapsed) => last_error = elapsed.into(),
                }
            }
        }
        Err(last_error.context(NoConnection(ca)))
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
fn call_error(status: Status) -> anyhow::Error {
    anyhow!("the call to the CA service failed: {}", status.message())
}

/// Logs why a note about the CA can't be stored.
fn stored(result: Result<(), FileError>) -> Option<()> {
    let log = |error: &FileError| {
        tracing::warn!(
            error = runtime::chain_text(error),
            "a note about the CA can't be stored"
        );
    };
    result.inspect_err(log).ok()
}

const CA: Expect = Expect::AnyOf(&[Role::Ca]);
/// Short, like the pause, so that a host that was cut off soon learns revocations.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);
const SEARCH_PAUSE: Duration = Duration::from_secs(5);
/// The difference between the clocks of two hosts that is accepted, in seconds.
const MAX_SKEW: u64 = proto::MAX_SKEW / 1000;
/// The CA host is back sooner after an update or a reboot.
const CA_RESTART: Duration = Duration::from_secs(120);
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

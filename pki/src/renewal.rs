//! Renewal of the certificates on this host: `x2gobroker-renew`.

pub mod cli;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use proto::v1::certificate_authority_client::CertificateAuthorityClient;
use proto::v1::{
    IssuedCertificate, IssuedCertificates, LeaveRequest, RenewRequest, RevocationList,
    WatchRevocationsRequest,
};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tonic::Status;
use tonic::transport::Channel;

use crate::ca::{next_key, write_member};
use crate::certificate::CertificateFacts;
use crate::certificate::create::signing_request;
use crate::identity::{
    Identity, IdentityPublisher, load_identity_as_root, load_renewable_identity,
};
use crate::join::{one_connection, resolve, with_name};
use crate::join_token::{parse_address, root_hash};
use crate::name::Role;
use crate::renewal_schedule::{CHECK_INTERVAL, renewal_time, retry_interval};
use crate::revocation::Revocations;
use crate::roster::{store_departed, store_listed};
use crate::signature::RENEWAL;
use crate::store::{CA_ADDRESS, LEAF_CERTIFICATE, LEAF_KEY, RENEWAL_PROBLEM};
use crate::tls::{Expect, connect_pinned, mesh_connect};
use runtime::files::{self, PUBLIC, cannot};
use runtime::{Clock, rfc3339};

/// A directory with the certificate of a service on this host.
#[derive(Debug, Clone)]
struct Member {
    dir: PathBuf,
    clock: Clock,
}

type CaClient = CertificateAuthorityClient<Channel>;

/// Fails unless the member with this certificate directory reaches a CA service that lets members leave.
pub async fn reach_ca(dir: &Path, clock: &Clock) -> anyhow::Result<()> {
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
    // Both came with the same version.
    ensure!(
        list.is_some_and(|list| list.roster.is_some()),
        "the CA service is too old for this; update x2gobroker-ca"
    );
    Ok(())
}

/// Has the certificate in a directory revoked, and removes it. The agent with this certificate leaves its farm.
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
         x2gobroker-ca revoke"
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
        tokio::join!(self.keep_certificate(), self.keep_revocations(&is_current));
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
            {
                self.store_problem(&format!("{error:#}\n"));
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

    /// Stores why the CA service can't be reached, for the checks of the service with this certificate. Empty if it
    /// can.
    fn store_problem(&self, why: &str) {
        let path = self.dir.join(RENEWAL_PROBLEM);
        if files::read_optional(&path).is_ok_and(|known| known == why) {
            return;
        }
        if let Err(error) = files::write_file(&path, why, PUBLIC) {
            let error = runtime::chain_text(&error);
            tracing::warn!(error, "a problem can't be stored");
        }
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
        if let Err(error) = self.renew(identity).await {
            self.warn(&error);
        }
        // The services of this host can't start with an expired certificate, so the next attempt is soon.
        if end < self.clock.now() {
            CHECK_INTERVAL
        } else {
            retry_interval(begin, end)
        }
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
        let address = self.ca_address()?;
        let named = with_name(&address, &answer.ca_host).await;
        if named != address {
            files::write_file(&self.dir.join(CA_ADDRESS), format!("{named}\n"), PUBLIC)?;
        }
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
            self.connect_without_certificate(&identity).await?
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
        let mut stored = identity.revocations().clone();
        let mut ca = self.connect(identity).await?;
        let mut lists = ca
            .watch_revocations(WatchRevocationsRequest::default())
            .await
            .map_err(call_error)?
            .into_inner();
        let mut stored_roster = None;
        while let Some(list) = lists.message().await.map_err(call_error)? {
            let RevocationList { serials, roster } = list;
            let revocations = Revocations::from_iter(serials).with_earlier(&stored);
            if revocations != stored {
                revocations.write(&self.dir)?;
                tracing::info!(dir = %self.dir.display(), "new list of revoked certificates");
                stored = revocations;
            }
            if let Some(roster) = roster.filter(|roster| stored_roster.as_ref() != Some(roster)) {
                store_departed(&self.dir, &roster.departed)?;
                store_listed(&self.dir, &roster.brokers, &self.ca_address()?).await?;
                stored_roster = Some(roster);
            }
            self.store_problem("");
            is_current.send_replace(true);
        }
        Ok(())
    }

    /// Tries all addresses of the CA service. Returns the error of the last one.
    async fn connect(&self, identity: Identity) -> anyhow::Result<CaClient> {
        let (_publisher, identity) = IdentityPublisher::new(identity);
        let ca = self.ca_address()?;
        let mut last_error = anyhow!("the CA service has no address");
        for address in resolve(&ca).await? {
            match mesh_connect(address, &CA, &identity, CONNECT_TIMEOUT).await {
                Ok(stream) => return Ok(CaClient::new(one_connection(stream).await?)),
                Err(error) => last_error = error.into(),
            }
        }
        Err(last_error.context(no_connection(&ca)))
    }

    /// Connects like a new host. The service must have one of the roots of `identity`.
    async fn connect_without_certificate(&self, identity: &Identity) -> anyhow::Result<CaClient> {
        let ca = self.ca_address()?;
        let mut last_error = anyhow!("the CA service has no address");
        for address in resolve(&ca).await? {
            for root in identity.roots() {
                let connecting = connect_pinned(address, root_hash(root), &self.clock);
                match timeout(CONNECT_TIMEOUT, connecting).await {
                    Ok(Ok((stream, _farm))) => {
                        return Ok(CaClient::new(one_connection(stream).await?));
                    }
                    Ok(Err(error)) => last_error = error.into(),
                    Err(elapsed) => last_error = elapsed.into(),
                }
            }
        }
        Err(last_error.context(no_connection(&ca)))
    }

    fn ca_address(&self) -> anyhow::Result<String> {
        let path = self.dir.join(CA_ADDRESS);
        // The error omits the text: the owner of the directory could have linked to a secret of root.
        parse_address(files::read_text(&path)?.trim())
            .with_context(|| format!("{} is not of the form HOST:PORT", path.display()))
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
fn call_error(status: Status) -> anyhow::Error {
    anyhow!("the call to the CA service failed: {}", status.message())
}

/// Returns the text of an error with this address, `HOST:PORT`.
fn no_connection(ca: &str) -> String {
    format!("no connection to the CA service at {ca}; does x2gobroker-ca run there?")
}

const CA: Expect = Expect::AnyOf(&[Role::Ca]);
/// Short, like the pause, so that a host that was cut off soon learns revocations.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);
/// The difference between the clocks of two hosts that is accepted, in seconds.
const MAX_SKEW: u64 = proto::MAX_SKEW / 1000;
/// The CA host is back sooner after an update or a reboot.
const CA_RESTART: Duration = Duration::from_secs(120);
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

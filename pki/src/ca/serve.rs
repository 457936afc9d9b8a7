//! The CA service: `x2gobroker-ca serve`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use proto::v1::certificate_authority_server::CertificateAuthorityServer;
use runtime::files::{self, PRIVATE};
use runtime::process::notify_ready;
use runtime::{Clock, DAY, LogLimit, rfc3339};
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use super::authority::{Authority, IssueRequest, SERVICE};
use super::generation;
use super::issue::issue;
use super::rotation::rotate_if_due;
use super::search::{find_newest, on_hosts};
use super::service::{CaService, Caller};
use crate::identity::{IdentityWatch, Reloader};
use crate::name::{NodeName, Role};
use crate::renewal_schedule::renewal_time;
use crate::tls::{ChannelLimits, ListenerLimits, MeshListener, mesh_server};

/// The settings of the CA service.
#[derive(Debug, Clone)]
pub struct ServeOptions {
    /// The directory of the CA.
    pub dir: PathBuf,
    /// The address to listen on.
    pub listen: SocketAddr,
    /// Validity period of the leaves that members renew.
    pub leaf_validity: Duration,
}

impl ServeOptions {
    /// Returns the validity period of leaves without an option. A promoted CA has that of its predecessor.
    pub fn default_validity(dir: &Path) -> anyhow::Result<Duration> {
        let path = dir.join(LIFE);
        match files::read_optional(&path)?.trim() {
            "" => Ok(DEFAULT_VALIDITY),
            text => text
                .strip_suffix('s')
                .and_then(|seconds| seconds.parse().ok().map(Duration::from_secs))
                .filter(|life| !life.is_zero())
                .with_context(|| format!("{} is damaged; remove it", path.display())),
        }
    }
}

/// Runs the service until `stop`, or until it is superseded.
pub async fn serve(
    options: &ServeOptions,
    clock: &Clock,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    renew_own(options, clock)?;
    let (reloader, identity) = Reloader::open(&options.dir.join(SERVICE), clock.clone())?;
    let life = format!("{}s\n", options.leaf_validity.as_secs());
    files::write_file(&options.dir.join(SERVICE).join(LIFE), life, PRIVATE)?;
    look_for_successor(options, clock, &identity).await?;
    let limits = ListenerLimits {
        connections: CONNECTIONS,
        after_revocation: LAST_ANSWER,
        ..ListenerLimits::default()
    };
    let listener =
        MeshListener::bind_with(options.listen, identity.clone(), limits, Caller::admit)?;
    tracing::info!(address = %listener.local_addr(), "the CA service is ready");
    notify_ready();
    let ca = CaService {
        dir: options.dir.clone(),
        clock: clock.clone(),
        identity: identity.clone(),
        leaf_validity: options.leaf_validity,
        refusals: Arc::new(LogLimit::new(WARN_PERIOD)),
        calls: Arc::new(Semaphore::new(CONCURRENT_CALLS)),
        roster: watch::Sender::default(),
    };
    let following = ca.clone().follow_revocations();
    let service = CertificateAuthorityServer::new(ca).max_decoding_message_size(MAX_REQUEST_BYTES);
    let server = mesh_server(ChannelLimits::default())
        .timeout(CALL_TIMEOUT)
        .concurrency_limit_per_connection(CALLS_PER_CONNECTION)
        .add_service(service);
    let serving =
        server.serve_with_incoming_shutdown(listener.incoming(), stop.clone().cancelled_owned());
    let shutdown_limit = async {
        stop.cancelled().await;
        tokio::time::sleep(SHUTDOWN_TIMEOUT).await;
    };
    tokio::select! {
        result = serving => result.context("the gRPC server has failed"),
        () = shutdown_limit => Ok(()),
        superseded = wait_for_successor(options, clock, &identity) => Err(superseded),
        // These never end.
        () = following => Ok(()),
        () = reloader.run(CancellationToken::new()) => Ok(()),
        () = keep_own_certificate(options, clock, &identity) => Ok(()),
    }
}

/// Fails with [`generation::Superseded`] if a broker host has a CA of a higher generation.
async fn look_for_successor(
    options: &ServeOptions,
    clock: &Clock,
    identity: &IdentityWatch,
) -> anyhow::Result<()> {
    let (dir, now) = (options.dir.clone(), clock.now());
    // After a long absence of this host, all listed certificates have expired.
    let read =
        move || Authority::open(&dir, now).map(|ca| (ca.generation, ca.broker_addresses(|_| true)));
    let (own, brokers) = tokio::task::spawn_blocking(read).await??;
    let addresses = on_hosts(brokers.into_values(), Some(options.listen.port()));
    let identity = identity.borrow().clone();
    match find_newest(addresses, identity.roots(), own.saturating_add(1), clock).await {
        Some(found) => Err(generation::give_way(&options.dir, found.generation)
            .context(format!("the CA is at {}", found.address))),
        None => Ok(()),
    }
}

async fn wait_for_successor(
    options: &ServeOptions,
    clock: &Clock,
    identity: &IdentityWatch,
) -> anyhow::Error {
    loop {
        tokio::time::sleep(SEARCH_INTERVAL).await;
        // Calls report a CA that can't be opened.
        if let Err(error) = look_for_successor(options, clock, identity).await
            && error.is::<generation::Superseded>()
        {
            return error;
        }
    }
}

/// Renews the certificate of the service like members renew theirs. The reloader notices the new files.
async fn keep_own_certificate(options: &ServeOptions, clock: &Clock, identity: &IdentityWatch) {
    loop {
        let current = identity.borrow().clone();
        let begin = current.not_before();
        let end = current.not_after();
        let renewal = renewal_time(begin, end, current.serial());
        // If the clock was corrected after the start, the validity can begin in the future.
        if (begin..renewal).contains(&clock.now()) {
            tokio::time::sleep(CHECK_INTERVAL).await;
            continue;
        }
        let owned = options.clone();
        let clock = clock.clone();
        match tokio::task::spawn_blocking(move || renew_own(&owned, &clock)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::error!(
                error = format!("{error:#}"),
                "the certificate of the CA service can't be renewed"
            ),
            Err(error) => tracing::error!(%error, "the renewal has failed"),
        }
        // Limits the attempts, and leaves the reloader time.
        tokio::time::sleep((options.leaf_validity / 100).max(2 * CHECK_INTERVAL)).await;
    }
}

/// Issues the next certificate of the service, and creates a successor of the CA in its last year.
fn renew_own(options: &ServeOptions, clock: &Clock) -> anyhow::Result<()> {
    let request = IssueRequest {
        role: Role::Ca,
        node: NodeName::parse(SERVICE)?,
        validity: options.leaf_validity,
    };
    let directory = options.dir.join(SERVICE);
    issue(&options.dir, &request, &directory, clock)?;
    if let Some(begin) = rotate_if_due(&options.dir, clock)? {
        tracing::warn!(
            dir = %options.dir.display(),
            begin = rfc3339(begin),
            "the CA ends within a year, so it has a successor now; renew the backup and the spare"
        );
    }
    Ok(())
}

/// A file with a validity period of leaves: in the directory of the service the one in use, in that of the CA the default.
pub(super) const LIFE: &str = "certificate-life";
/// Hosts renew within a third of it, so they last 20 days without their CA.
const DEFAULT_VALIDITY: Duration = Duration::from_secs(30 * DAY.as_secs());
/// After a partition, two CAs serve for at most this long.
const SEARCH_INTERVAL: Duration = Duration::from_secs(20);
/// Interval between checks whether the service must renew its certificate. The reloader has the same.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum time between two warnings about refused calls of a host.
const WARN_PERIOD: Duration = Duration::from_secs(1);
/// A request for a certificate has about 300 bytes.
const MAX_REQUEST_BYTES: usize = 16 * 1024;
/// A call signs with a P-256 key and syncs a few files to disk.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// A server that leaves revokes its own certificate, and still needs the answer to that call.
const LAST_ANSWER: Duration = Duration::from_secs(5);
/// Members watch the list of revoked certificates, so calls never all end.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// More than members need, which make one call over each connection.
const CALLS_PER_CONNECTION: usize = 4;
/// More would only wait for the lock of the CA.
const CONCURRENT_CALLS: usize = 8;
/// Two for each certificate of a farm with 7,000 members: one gets revocations, the other renews it. Each
/// takes about 50 KB.
const CONNECTIONS: usize = 16 * 1024;

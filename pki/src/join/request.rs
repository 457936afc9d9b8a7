//! The calls of a joining host to the CA service.

use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use hyper_util::rt::TokioIo;
use proto::v1::certificate_authority_client::CertificateAuthorityClient;
use proto::v1::{IssuedCertificates, JoinRequest, WatchRevocationsRequest};
use runtime::Clock;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::Code;
use tonic::transport::{Channel, Endpoint, Uri};

use crate::identity::{Identity, IdentityPublisher};
use crate::join_token::{JoinToken, parse_address};
use crate::name::{FarmName, Role};
use crate::tls::{
    Expect, HandshakeFailure, MeshStream, PinnedCa, connect_pinned, connect_until_accepted,
};

/// The CA service can't be reached or did not answer. The same call can succeed later.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Temporary(String);

/// Requests the first certificates of a host from a CA of at least this generation. Returns them with the name
/// of the farm.
///
/// Repeats the call if it gets no answer, since the CA service may only restart.
pub(super) async fn join(
    token: &JoinToken,
    request: &JoinRequest,
    generation: u64,
    clock: &Clock,
) -> anyhow::Result<(FarmName, IssuedCertificates)> {
    for _ in 1..ATTEMPTS {
        match attempt(token, request, generation, clock).await {
            Err(error) if error.is::<Temporary>() => tokio::time::sleep(PAUSE).await,
            result => return result,
        }
    }
    attempt(token, request, generation, clock).await
}

async fn attempt(
    token: &JoinToken,
    request: &JoinRequest,
    generation: u64,
    clock: &Clock,
) -> anyhow::Result<(FarmName, IssuedCertificates)> {
    let PinnedCa { stream, farm, .. } = connect(token, generation, clock).await?;
    let channel = one_connection(stream).await.with_context(no_answer)?;
    let mut request = tonic::Request::new(request.clone());
    request.set_timeout(CALL_TIMEOUT);
    match CertificateAuthorityClient::new(channel).join(request).await {
        Ok(issued) => Ok((farm, issued.into_inner())),
        Err(status) => match status.code() {
            Code::Unavailable | Code::Unknown | Code::Cancelled | Code::DeadlineExceeded => {
                Err(status).with_context(no_answer)
            }
            _ => Err(anyhow!("the CA service refused: {}", status.message())),
        },
    }
}

fn no_answer() -> Temporary {
    Temporary("the call to the CA service failed".to_owned())
}

/// Returns whether the CA service still accepts a certificate: if it was revoked while its host was off,
/// the host does not know that.
pub(super) async fn is_accepted(
    token: &JoinToken,
    identity: Identity,
    clock: &Clock,
) -> anyhow::Result<bool> {
    let generation = identity.revocations().generation;
    let (_publisher, identity) = IdentityPublisher::new(identity);
    let service = Expect::AnyOf(&[Role::Ca]);
    for address in resolve(&token.address).await? {
        let connecting = connect_until_accepted(address, &service, &identity);
        match tokio::time::timeout(CONNECT_TIMEOUT, connecting).await {
            Ok(Ok(stream)) => return is_member(stream, token).await,
            // The next address may work.
            Err(_) | Ok(Err(HandshakeFailure::Network(_))) => {}
            Ok(Err(_refused)) => break,
        }
    }
    // The service closes the connection of a revoked member, but so does a proxy while the service is down.
    // Without a certificate, only the service itself accepts a connection.
    let _connection = connect(token, generation, clock).await?;
    Ok(false)
}

/// Asks over a connection of a member. The service learns a revocation some moments before TLS does.
async fn is_member(stream: MeshStream, token: &JoinToken) -> anyhow::Result<bool> {
    let channel = one_connection(stream).await.with_context(no_answer)?;
    let mut ca = CertificateAuthorityClient::new(channel);
    let list = ca.watch_revocations(WatchRevocationsRequest {
        secret: token.secret.to_vec(),
        has_ca_key: None,
    });
    match tokio::time::timeout(CALL_TIMEOUT, list).await {
        Ok(Ok(_list)) => Ok(true),
        Ok(Err(status)) if status.code() == Code::FailedPrecondition => Ok(false),
        Ok(Err(status)) => Err(status).with_context(no_answer),
        Err(elapsed) => Err(elapsed).with_context(no_answer),
    }
}

/// Tries all addresses of the service. Returns the error of the last one.
async fn connect(token: &JoinToken, generation: u64, clock: &Clock) -> anyhow::Result<PinnedCa> {
    let mut last_error = anyhow!("the CA service has no address");
    for address in resolve(&token.address).await? {
        let connecting = connect_pinned(address, token.root, generation, clock);
        last_error = match tokio::time::timeout(CONNECT_TIMEOUT, connecting).await {
            Ok(Ok(connected)) => return Ok(connected),
            Ok(Err(HandshakeFailure::Network(source))) => {
                anyhow::Error::new(source).context(Temporary(format!(
                    "no connection to the CA service at {address}; is x2gobroker-ca serve running \
                     there, and the port open?"
                )))
            }
            Ok(Err(HandshakeFailure::Revoked)) => anyhow!(
                "a spare has superseded the CA at {address}; stop that CA, and create a token on the host of the new one"
            ),
            Ok(Err(source)) => anyhow::Error::new(source)
                .context(format!("{address} is not the CA service of this token")),
            Err(_elapsed) => anyhow::Error::new(Temporary(format!(
                "the CA service at {address} did not answer within {CONNECT_TIMEOUT:?}"
            ))),
        };
    }
    Err(last_error)
}

/// Returns the addresses of a CA service, given as `HOST:PORT`.
pub(crate) async fn resolve(address: &str) -> anyhow::Result<Vec<SocketAddr>> {
    let unknown = || {
        let text = format!("the address {address} of the CA service can't be resolved");
        Temporary(text)
    };
    let found = tokio::net::lookup_host(address)
        .await
        .with_context(unknown)?;
    let mut addresses = Vec::from_iter(found.take(MAX_ADDRESSES));
    // The CA gives a broker's address to new hosts as a seed, and some of these may have only IPv4.
    addresses.sort_by_key(SocketAddr::is_ipv6);
    Ok(addresses)
}

/// Replaces the IP address in `IP:PORT` of a CA service by the name of its host, if that leads to the same
/// address here. So the CA host can get another address later.
pub(crate) async fn with_name(address: &str, name: &str) -> String {
    let Ok(ip_and_port) = address.parse::<SocketAddr>() else {
        return address.to_owned();
    };
    let named = format!("{name}:{}", ip_and_port.port());
    match resolve(&named).await {
        Ok(found) if found.contains(&ip_and_port) && parse_address(&named).is_some() => named,
        _ => address.to_owned(),
    }
}

/// Returns a gRPC channel that uses an open connection, and fails when that is closed.
pub(crate) async fn one_connection(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<Channel, tonic::transport::Error> {
    let unused = Mutex::new(Some(TokioIo::new(stream)));
    // tonic calls this again after the end of the connection.
    let connect = move |_: Uri| {
        let stream = unused.lock().unwrap_or_else(PoisonError::into_inner).take();
        std::future::ready(stream.ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected)))
    };
    Endpoint::from_static("http://ca.x2gofarm.internal")
        .http2_keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE)
        .keep_alive_while_idle(true)
        .connect_with_connector(tower::service_fn(connect))
        .await
}

/// Interval and timeout of pings. A dead CA host is noticed after twice this time.
const KEEPALIVE: Duration = Duration::from_secs(5);
/// Pause between two attempts. The CA service restarts within this time.
const PAUSE: Duration = Duration::from_secs(1);
const ATTEMPTS: u32 = 3;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The service waits for its disk.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// A host rarely has more than one IPv4 and one IPv6 address.
const MAX_ADDRESSES: usize = 4;

#[cfg(test)]
mod tests {
    use super::with_name;

    #[tokio::test]
    async fn name_of_the_ca_replaces_only_an_address_that_it_leads_to() {
        for (address, expected) in [
            ("127.0.0.1:7467", "localhost:7467"),
            ("192.0.2.1:7467", "192.0.2.1:7467"),
            ("ca.example.org:7467", "ca.example.org:7467"),
        ] {
            assert_eq!(with_name(address, "localhost").await, expected);
        }
    }
}

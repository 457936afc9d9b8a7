//! The SSH front end: answers requests of x2gobroker-ssh over a Unix socket. sshd starts that
//! program for each request of a client.
//!
//! The kernel tells the daemon which user is connected, so clients need no password. Everything
//! else works as over HTTP.

mod listen;
pub mod message;
mod request;
mod socket;

use std::net::IpAddr;
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use proto::Secret;
use proto::v1::SshConnection;
use runtime::LogLimit;
use tracing::{debug, info, warn};

use message::{LocalAnswer, LocalRequest};
pub use socket::{SshSocket, SshSocketError, open_socket};

use crate::access::accounts::Accounts;
use crate::auth::pam::Pam;
use crate::auth::{LocalPeer, Source, WhyDenied};
use crate::frontend::{form, plain};
use crate::requests::Broker;
use crate::telemetry::typed_names;

#[derive(Clone, Debug)]
pub struct SshFrontend {
    pub broker: Broker,
    /// Maps user IDs of connected processes to account names.
    pub accounts: Accounts,
    /// Tells when and from where the user of a process has logged in.
    pub pam: Pam,
    /// The account that can send requests for other users, and name their addresses.
    pub magic_user: String,
}

impl SshFrontend {
    /// The answer takes a millisecond, unless the host is overloaded.
    pub const AUTHSERVICE_TIMEOUT: Duration = Duration::from_secs(10);

    /// Answers a request of a process with this user ID at the other end of `socket`.
    async fn answer(
        &self,
        uid: u32,
        socket: Option<Arc<OwnedFd>>,
        request: &LocalRequest,
    ) -> LocalAnswer {
        let account = match self.accounts.name_of(uid).await {
            Ok(Some(account)) => account,
            Ok(None) => {
                warn!(uid, "SSH request refused: the user ID has no account");
                return LocalAnswer::NoAccount;
            }
            Err(error) => {
                warn!(uid, error = %error, "SSH request refused: the account lookup failed");
                return LocalAnswer::Unavailable;
            }
        };
        let requested = form::cleaned(&request.user);
        let Ok(mut peer) = LocalPeer::new(&account, &requested, &self.magic_user) else {
            warn!(
                uid,
                ?account,
                "SSH request refused: the name of this account is not a valid user name"
            );
            return LocalAnswer::NoAccount;
        };
        let client = if account == self.magic_user {
            request::client(&request.client_address)
        } else {
            let connection = self.connection_at(socket.as_deref()).await;
            peer.since = connection.since;
            request::verified_client(connection.address.as_deref())
        };
        peer.socket = socket;
        let user = peer.user();
        let notice = if requested.is_empty() || request::is_name_of_user(&requested, user.as_str())
        {
            String::new()
        } else {
            let requested = typed_names::loggable(&requested);
            info!(%user, requested, "SSH request for another user; using the account of the client");
            format!("you can't send requests for other users; the answer is for {user}")
        };
        self.answer_user(peer, client, request, notice).await
    }

    async fn connection_at(&self, socket: Option<&OwnedFd>) -> SshConnection {
        static UNKNOWN: LogLimit<()> = LogLimit::new(Duration::from_secs(3600));
        let Some(socket) = socket else {
            return SshConnection::default();
        };
        let answer = self.pam.ssh_connection(socket.as_fd()).await;
        let error = answer
            .as_ref()
            .err()
            .map(|error| runtime::chain_text(error));
        let connection = answer.unwrap_or_default();
        if connection.address.is_none() && UNKNOWN.record(()).is_some() {
            info!(
                error,
                "the address of an SSH client is unknown, so it is in no allowed network and in every denied one; \
                 sshd needs UsePAM yes, UseDNS no, and pam_systemd in its PAM service"
            );
        }
        connection
    }

    async fn answer_user(
        &self,
        peer: LocalPeer,
        client: IpAddr,
        request: &LocalRequest,
        notice: String,
    ) -> LocalAnswer {
        let settings = self.broker.settings();
        let name = form::cleaned(&request.backend);
        let Some(backend) = settings.backend(&name) else {
            return if settings.knows_backend(&name) {
                LocalAnswer::BackendOff
            } else {
                LocalAnswer::UnknownBackend
            };
        };
        let client = client.into();
        let request = request::convert(request, &peer);
        debug!(task = request.task_word.as_str(), user = %peer.user(), %client, "request over SSH");
        let source = Source {
            client,
            peer: Some(peer),
        };
        match self.broker.answer(backend, &request, source).await {
            Ok(reply) => LocalAnswer::Answered {
                text: Secret::new(plain::answer(&reply)),
                notice,
            },
            Err(WhyDenied::Ended) => LocalAnswer::Refused {
                notice: "your login has been ended; close this SSH connection, and log in again"
                    .to_owned(),
            },
            Err(_denied) => LocalAnswer::Refused { notice },
        }
    }
}

//! The source of a request: its client address and, for Unix sockets, the user that the kernel
//! reports.

use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::sync::Arc;

use proto::{BrokerUser, UsernameError};

use crate::config::{AuthConfig, Mechanism};
use crate::net::ClientAddress;

/// Where a request comes from.
#[derive(Clone, Debug)]
pub struct Source {
    pub client: ClientAddress,
    /// The user, if known without a password.
    pub peer: Option<LocalPeer>,
}

/// A local user, known by the account of the process at the other end of a Unix socket.
#[derive(Clone, Debug)]
pub struct LocalPeer {
    user: BrokerUser,
    /// Whether this user owns the process, and is not only named by the account of the broker.
    pub(super) is_owner: bool,
    /// The socket, with which the authservice can identify the user, too.
    pub(crate) socket: Option<Arc<OwnedFd>>,
    /// When the user has logged in at sshd, in milliseconds since 1970.
    pub(crate) since: Option<u64>,
}

impl<A: Into<ClientAddress>> From<A> for Source {
    fn from(client: A) -> Self {
        Self {
            client: client.into(),
            peer: None,
        }
    }
}

impl LocalPeer {
    /// Returns the user of a request through a Unix socket. `account` owns the process at its
    /// other end; `wanted` is the user that it asks for, or empty. Only `magic`, the account of the
    /// broker, may ask for another user; for all others `wanted` is ignored.
    pub fn new(account: &str, wanted: &str, magic: &str) -> Result<Self, UsernameError> {
        let is_magic = !magic.is_empty() && account == magic;
        let user = if is_magic && !wanted.is_empty() {
            wanted
        } else {
            account
        };
        Ok(Self {
            user: BrokerUser::parse(user)?,
            is_owner: user == account,
            socket: None,
            since: None,
        })
    }

    pub(super) fn socket(&self) -> Option<BorrowedFd<'_>> {
        self.socket.as_ref().map(|socket| socket.as_fd())
    }

    pub fn user(&self) -> &BrokerUser {
        &self.user
    }
}

/// Returns the configuration for a user whom the kernel has identified: as `config`, but without a
/// password check. An AUTHID issued this way is not valid where passwords are checked.
pub(super) fn without_password(config: &AuthConfig) -> AuthConfig {
    AuthConfig {
        mechanism: Mechanism::LocalPeer,
        ..config.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::LocalPeer;

    #[test]
    fn only_the_magic_user_may_ask_for_others() {
        let cases = [
            ("alice", "", "x2gobroker", Some("alice")),
            ("alice", "alice", "x2gobroker", Some("alice")),
            ("alice", "bob", "x2gobroker", Some("alice")),
            ("root", "bob", "x2gobroker", Some("root")),
            ("x2gobroker", "bob", "x2gobroker", Some("bob")),
            ("x2gobroker", "", "x2gobroker", Some("x2gobroker")),
            ("x2gobroker", "-x", "x2gobroker", None),
            // An empty magic user matches no account.
            ("", "bob", "", None),
            ("a:b", "", "x2gobroker", None),
        ];
        for (account, wanted, magic, expected) in cases {
            let peer = LocalPeer::new(account, wanted, magic).ok();
            let user = peer.as_ref().map(|peer| peer.user().as_str());
            assert_eq!(user, expected, "{account} for {wanted:?}");
        }
    }
}

//! What is known about a request during its authentication.

use proto::BrokerUser;

use super::peer::LocalPeer;
use super::proof::{Credentials, PasswordUse, Terms};
use crate::config::AuthConfig;
use crate::net::ClientAddress;

/// An authentication in progress. The user is valid, but not authenticated yet.
#[derive(Clone, Copy)]
pub(super) struct Attempt<'a> {
    /// Where AUTHIDs are valid: at a broker, or at one of its pages.
    pub(super) audience: &'a str,
    pub(super) config: &'a AuthConfig,
    pub(super) credentials: &'a Credentials,
    pub(super) user: Option<&'a BrokerUser>,
    pub(super) client: ClientAddress,
    pub(super) peer: Option<&'a LocalPeer>,
    pub(super) terms: Terms,
}

impl Attempt<'_> {
    /// Whether an expired password is enough, because the request can change it.
    pub(super) fn replaces_password(&self) -> bool {
        self.terms.password == PasswordUse::Replaced && self.config.allow_password_change
    }
}

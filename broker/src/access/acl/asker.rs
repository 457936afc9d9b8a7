//! What is known about the user and the client of a request.

use std::net::IpAddr;

use super::client::ClientNames;
use crate::access::names::Matching;

/// The user and the client of a request, and what is known about them.
#[derive(Clone, Copy, Debug)]
pub struct Asker<'a> {
    /// The entries of user lists that mean the authenticated user; None if no login is required.
    pub user: Option<&'a Matching>,
    /// The entries of group lists that mean a group of that user; None if the groups were not looked up.
    pub groups: Option<&'a Matching>,
    /// The address of the client; None if it is unknown.
    pub client: Option<IpAddr>,
    /// The addresses of the clients that ACLs name.
    pub client_names: &'a ClientNames,
}

//! What the tasks of the HTTP front end share: its state, and the facts about the connection of a request.

use std::time::Duration;

use http::StatusCode;
use http::request::Parts;
use runtime::Clock;

use super::body::BodyReader;
use crate::net::ClientAddress;
use crate::net::connection_limits::{ConnectionPermit, Processing};
use crate::requests::Broker;

/// State of the HTTP front end of one broker.
#[derive(Clone, Debug)]
pub struct Frontend {
    pub broker: Broker,
    pub request_timeout: Duration,
    /// Shared by all brokers in a daemon, since it limits their memory.
    pub bodies: BodyReader,
    pub clock: Clock,
}

/// Returns the address of the client, which the listener has stored.
pub(super) fn client(head: &Parts) -> Result<ClientAddress, StatusCode> {
    head.extensions
        .get()
        .copied()
        .ok_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// Marks a request as completely received. As long as the returned value exists, no new connection
/// replaces that of the request.
pub(super) fn processing(head: &Parts) -> Option<Processing> {
    head.extensions.get().map(ConnectionPermit::process)
}

//! The farm as known to this broker, which is one running daemon: its servers, their names, and calls to
//! their agents and to the other brokers.

pub mod agents;
pub(crate) mod departed;
pub(crate) mod ended_logins;
pub mod failed_starts;
pub(crate) mod maintenance;
pub mod names;
pub mod network;
pub mod peers;
mod relay;
pub(crate) mod remembered;
pub mod routes;
pub mod view;
pub(crate) mod xpra_sessions;

use pki::{PeerIdentity, Role};
use tokio::sync::watch;
use tonic::{Request, Status};

use crate::process::Phase;

/// Refuses members without one of these roles.
pub(crate) fn authorise<T>(request: &Request<T>, roles: &[Role]) -> Result<(), Status> {
    let peer = request.extensions().get::<PeerIdentity>();
    if peer.is_some_and(|peer| roles.contains(&peer.subject.role)) {
        return Ok(());
    }
    let roles: Vec<String> = roles.iter().map(ToString::to_string).collect();
    let text = format!(
        "this needs a certificate with the role {}",
        roles.join(" or ")
    );
    Err(Status::permission_denied(text))
}

/// Refuses callers until this broker knows the farm. Otherwise, its answers would lack servers: callers
/// use the first answer of several brokers, and operators would drain only a part of a rack.
pub(crate) fn check_started(phase: &watch::Receiver<Phase>) -> Result<(), Status> {
    if *phase.borrow() == Phase::Starting {
        let text = "this broker has just started and does not know the farm yet";
        return Err(Status::unavailable(text));
    }
    Ok(())
}

//! The access log. It omits query strings and bodies, which contain passwords.

use std::time::Duration;

use http::{Method, StatusCode};
use tracing::{debug, info, warn};

use crate::net::ClientAddress;
use crate::telemetry::log::ACCESS;

/// Writes the entry of an answered request. As in x2gobroker 0.0.4.3, successful requests appear only
/// with debug logging.
pub(super) fn log(
    client: ClientAddress,
    method: &Method,
    path: &str,
    took: Duration,
    status: StatusCode,
) {
    let status = status.as_u16();
    match status {
        ..400 => debug!(target: ACCESS, status, %method, path, %client, ?took, "answered"),
        400..500 => info!(target: ACCESS, status, %method, path, %client, ?took, "refused"),
        500.. => warn!(target: ACCESS, status, %method, path, %client, ?took, "failed"),
    }
}

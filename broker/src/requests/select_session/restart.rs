//! Waits for agents that restart, for example because their package is updated.

use std::sync::Arc;
use std::time::Duration;

use proto::Username;
use tokio::time::{Instant, timeout};

use crate::farm::view::FarmView;
use crate::requests::services::FarmServices;

/// Returns the view of the farm as soon as no server with a session of the user restarts its agent. The user
/// would get a second session on another server meanwhile.
pub(super) async fn view_after_restarts(services: &FarmServices, user: &Username) -> Arc<FarmView> {
    let mut views = services.feed.views();
    let are_back =
        |view: &Arc<FarmView>| !view.has_stopped_server_of(user, RESTART_LIMIT, Instant::now());
    match timeout(RESTART_LIMIT, views.wait_for(are_back)).await {
        Ok(Ok(view)) => Arc::clone(&view),
        // The server does not return soon, or this replica stops.
        Ok(Err(_)) | Err(_) => services.feed.view(),
    }
}

/// An agent stops within a second, starts as fast, and is then found within another one.
const RESTART_LIMIT: Duration = Duration::from_secs(4);

//! Whether this server can show desktops in browsers.

use proto::screen::BrowserAccess;
use tokio::sync::watch;
use tracing::info;

use crate::screen::missing_program;
use crate::steps::Steps;

/// Publishes how brokers log in for browsers, or the first thing that prevents it. Blocks.
///
/// Only brokers know whether users want browsers, so they report the problem.
pub(super) fn publish(steps: &Steps, published: &watch::Sender<BrowserAccess>) {
    let found = match missing_program() {
        Some(path) => Err(format!("{path} is missing; install x2gobroker-browser")),
        None => steps.sshd_for_browsers(),
    };
    let has_changed = *published.borrow() != found;
    if has_changed {
        let obstacle = found.as_ref().err();
        info!(obstacle, "support for browsers has changed");
        published.send_modify(|published| *published = found);
    }
}

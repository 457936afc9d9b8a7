//! Whether this server can show desktops in browsers.

use std::time::Duration;

use proto::screen::{BrowserAccess, BrowserSshd};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::info;

use crate::host;
use crate::host::browser_programs::{SoundSystem, missing_program};
use crate::steps::Steps;

/// Returns how brokers log in for browsers, or the first thing that prevents it. Blocks briefly.
pub(crate) fn access(steps: &Steps) -> BrowserAccess {
    match missing_program() {
        Some(path) => Err(format!("{path} is missing; install x2gobroker-browser")),
        None => Ok(BrowserSshd {
            lacks_sound: SoundSystem::installed().is_none(),
            ..steps.sshd_for_browsers()?
        }),
    }
}

/// Keeps `published` up to date until `stop`. It also looks at each login, so that only one user meets a new obstacle.
///
/// Only brokers know whether users want browsers, so they report the problem.
pub(crate) async fn publish(
    steps: Steps,
    published: watch::Sender<BrowserAccess>,
    round: Duration,
    stop: CancellationToken,
) {
    let repeating = async {
        let mut logins = steps.logins();
        loop {
            if steps.are_needed() {
                steps.prepare().await;
            }
            let own_steps = steps.clone();
            if let Some(found) = host::look(move || access(&own_steps)).await
                && *published.borrow() != found
            {
                let obstacle = found.as_ref().err();
                info!(obstacle, "support for browsers has changed");
                published.send_modify(|published| *published = found);
            }
            let _or_due = timeout(round * PAUSE, logins.changed()).await;
        }
    };
    let _stopped: Option<()> = stop.run_until_cancelled(repeating).await;
}

/// In rounds of gossip.
const PAUSE: u32 = 5;

//! Whether this server can show desktops in browsers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use proto::screen::{BrowserAccess, BrowserSshd};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::host;
use crate::host::browser_programs::{
    KDRIVE, KDRIVE_CLIENT, OPENBOX, SoundSystem, has, missing_program,
};
use crate::shim_client::{ShimClient, ShimError};
use crate::steps::Steps;

/// Returns how brokers log in for browsers, or the first thing that prevents it. Blocks briefly.
pub(crate) fn access(steps: &Steps, sound_fails: bool) -> BrowserAccess {
    match missing_program() {
        Some(path) => Err(format!("{path} is missing; install x2gobroker-browser")),
        None => Ok(BrowserSshd {
            lacks_sound: sound_fails || SoundSystem::installed().next().is_none(),
            shows_rootless: has(&[OPENBOX]),
            shows_kdrive: has(&[KDRIVE, KDRIVE_CLIENT]),
            ..steps.sshd_for_browsers()?
        }),
    }
}

/// Keeps `published` up to date until `stop`. It also looks at each login, so that only one user meets a new obstacle.
///
/// Only brokers know whether users want browsers, so they report the problem.
pub(crate) async fn publish(
    steps: Steps,
    shim: ShimClient,
    published: watch::Sender<BrowserAccess>,
    round: Duration,
    stop: CancellationToken,
) {
    let sound_fails = AtomicBool::new(false);
    let repeating = async {
        let mut logins = steps.logins();
        loop {
            if steps.are_needed() {
                steps.prepare().await;
            }
            let own_steps = steps.clone();
            let sound_fails = sound_fails.load(Ordering::Relaxed);
            if let Some(found) = host::look(move || access(&own_steps, sound_fails)).await
                && *published.borrow() != found
            {
                let obstacle = found.as_ref().err();
                info!(obstacle, "support for browsers has changed");
                published.send_modify(|published| *published = found);
            }
            let _or_due = timeout(round * PAUSE, logins.changed()).await;
        }
    };
    let both = async { tokio::join!(repeating, watch_sound(&steps, &shim, &sound_fails)) };
    let _stopped: Option<((), ())> = stop.run_until_cancelled(both).await;
}

/// Tries whether the sound server starts: after logins, and for as long as it fails.
async fn watch_sound(steps: &Steps, shim: &ShimClient, fails: &AtomicBool) {
    let mut logins = steps.logins();
    while steps.are_needed() {
        if missing_program().is_none() && SoundSystem::installed().next().is_some() {
            match shim.check_sound().await {
                Ok(()) => fails.store(false, Ordering::Relaxed),
                Err(error @ (ShimError::Failed { .. } | ShimError::TimedOut))
                    if !error.is_refusal() =>
                {
                    if !fails.swap(true, Ordering::Relaxed) {
                        warn!(%error, "the sound server for browsers does not start");
                    }
                }
                // The check has not run. Another one reports a broken helper.
                Err(_) => {}
            }
        }
        sleep(SOUND_PAUSE).await;
        if !fails.load(Ordering::Relaxed) {
            let _steps_outlive_this = logins.changed().await;
        }
    }
}

/// In rounds of gossip.
const PAUSE: u32 = 5;
/// A check takes a tenth of a second of CPU time.
const SOUND_PAUSE: Duration = Duration::from_secs(45);

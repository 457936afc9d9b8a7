//! Whether this server can show desktops in browsers.

use std::fs;

use proto::PublicKey;
use proto::screen::BrowserSshd;
use tokio::sync::watch;
use tracing::info;

use crate::screen::missing_program;
use crate::steps::Steps;

/// Publishes the key and ports of sshd if this server has all that browsers need, and otherwise None. Blocks.
///
/// Only brokers know whether users want browsers, so they report the problem.
pub(super) fn publish(steps: &Steps, published: &watch::Sender<Option<BrowserSshd>>) {
    let found = look_up(steps);
    let sshd = found.as_ref().ok().cloned();
    let has_changed = *published.borrow() != sshd;
    if has_changed {
        info!(missing = found.err(), "support for browsers has changed");
        published.send_replace(sshd);
    }
}

/// Returns the sshd, or the first thing that is missing.
fn look_up(steps: &Steps) -> Result<BrowserSshd, &'static str> {
    if let Some(missing) = missing_program() {
        return Err(missing);
    }
    if steps.sshd_ignores_keys() {
        return Err("an sshd that accepts temporary keys");
    }
    let line = fs::read_to_string(HOST_KEY).or(Err(HOST_KEY))?;
    Ok(BrowserSshd {
        host_key: PublicKey::parse(line.trim()).or(Err(HOST_KEY))?,
        ports: steps.sshd_ports(),
    })
}

const HOST_KEY: &str = "/etc/ssh/ssh_host_ed25519_key.pub";

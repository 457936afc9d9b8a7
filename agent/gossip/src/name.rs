//! The name of a member whose host is renamed.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use pki::load_identity_as_root;
use proto::{Code, NodeId, Problem};
use runtime::Clock;

use crate::generation::last_start;

/// Returns the name in the member's certificate, if the member has already run since this host booted. Blocks.
///
/// A renamed host then stays the same member across restarts and updates, so its users keep their sessions. A copy of its
/// disk that boots under another name has none, and must not pass for the original.
pub fn name_since_boot(identity: &Path, state_directory: &Path) -> Option<NodeId> {
    let clock = Clock::system();
    if !(boot_time()?..=clock.since_epoch()).contains(&last_start(state_directory)) {
        return None;
    }
    let identity = load_identity_as_root(identity, &clock).ok()?;
    Some(identity.subject().node.clone())
}

/// Returns a warning if the host that was called `before` has another name `now`.
pub fn rename_problem(before: &NodeId, now: &str) -> Option<Problem> {
    let text = format!("the host name has changed from {before} to {now}");
    (NodeId::parse(now).ok().as_ref() != Some(before))
        .then(|| Problem::new(Code::HostRenamed, text))
}

/// The kernel's own time of boot won't do, since containers share it.
fn boot_time() -> Option<Duration> {
    let folder = std::fs::metadata(CREATED_AT_BOOT).ok()?;
    // tmpfs has times of creation from Linux 5.18.
    let time = folder.created().or_else(|_| folder.modified()).ok()?;
    time.duration_since(UNIX_EPOCH).ok()
}

/// See sd_booted(3).
const CREATED_AT_BOOT: &str = "/run/systemd/system";

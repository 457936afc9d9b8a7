//! What follows from the ID of one of the user's sessions: its folder and its X server.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use nix::unistd::getuid;
use proto::{SessionId, SessionKind, Username};

/// Returns x2goserver's folder for a session. The link to it is elsewhere if a login file changes `HOME`.
pub(super) fn folder_of(id: &SessionId) -> PathBuf {
    let link = std::env::home_dir()
        .unwrap_or_default()
        .join(format!(".x2go/C-{id}"));
    let user = std::env::var("USER").unwrap_or_default();
    let target = PathBuf::from(format!("/tmp/.x2go-{user}/C-{id}"));
    let is_own = fs::symlink_metadata(&target).is_ok_and(|it| it.uid() == getuid().as_raw());
    if is_own && !link.exists() {
        target
    } else {
        link
    }
}

pub(super) fn own_name() -> Option<Username> {
    Username::parse(&std::env::var("USER").ok()?).ok()
}

/// Returns the session in the environment, and its kind.
pub(super) fn current_session() -> Result<(SessionId, SessionKind)> {
    let session = std::env::var("X2GO_SESSION").context("this is no X2Go session")?;
    let session = SessionId::parse(&session)?;
    let kind = own_name().and_then(|user| session.kind(&user));
    Ok((session, kind.unwrap_or(SessionKind::Rootless)))
}

pub(super) fn is_kdrive(id: &SessionId) -> bool {
    own_name()
        .and_then(|user| id.kind(&user))
        .is_some_and(SessionKind::is_kdrive)
}

//! Files of this server that decide whether sessions can start.

use std::fs;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use runtime::distribution::X2GOSERVER_FOLDERS;

use super::shutdown::Shutdown;

/// What these files say.
#[derive(Debug)]
pub(super) struct Host {
    /// When the software for sessions last changed, since 1970-01-01 UTC.
    pub(super) software_changed: Option<Duration>,
    /// The file that keeps all users except root from logging in, if it exists: pam_nologin(8).
    pub(super) barrier: Option<&'static str>,
    pub(super) shutdown: Option<Shutdown>,
}

impl Host {
    /// Reads them. Takes some microseconds.
    pub(super) fn read() -> Self {
        let changed = |folder: &&str| {
            let at = fs::metadata(folder).ok()?.modified().ok()?;
            at.duration_since(UNIX_EPOCH).ok()
        };
        let folders = X2GOSERVER_FOLDERS.iter().chain(&SOFTWARE);
        Self {
            software_changed: folders.filter_map(changed).max(),
            barrier: BARRIERS.into_iter().find(|file| Path::new(file).exists()),
            shutdown: Shutdown::read(),
        }
    }
}

/// Other folders that change when a program for sessions is installed, or a setting for logins is replaced.
const SOFTWARE: [&str; 5] = [
    "/usr/local/bin",
    "/usr/share/xsessions",
    "/etc/pam.d",
    "/etc/ssh",
    "/etc/x2go",
];

/// An operator creates the first one, systemd the second one while it starts or stops the system.
const BARRIERS: [&str; 2] = ["/etc/nologin", "/run/nologin"];

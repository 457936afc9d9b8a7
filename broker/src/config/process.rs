//! Settings for the daemon process: user, group and log level.

use super::raw::RawConfig;
use crate::config_keys::ENV;

/// User, group and log level of the daemon. Changes need a restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessConfig {
    /// The user for `--drop-privileges`.
    pub user: String,
    /// The group for `--drop-privileges`.
    pub group: String,
    /// `X2GOBROKER_DEBUG`: enables debug messages in the log.
    pub debug: bool,
}

impl ProcessConfig {
    pub(super) fn build(raw: &mut RawConfig<'_>) -> Self {
        Self {
            user: raw.text(ENV, "X2GOBROKER_DAEMON_USER").to_owned(),
            group: raw.text(ENV, "X2GOBROKER_DAEMON_GROUP").to_owned(),
            debug: raw.flag(ENV, "X2GOBROKER_DEBUG"),
        }
    }
}

//! Additional brokers in the same daemon.

use std::path::PathBuf;

use super::raw::RawConfig;

/// An additional broker with its own configuration file. Sockets, trusted proxies, limits on connections,
/// the audit log, the mesh and the list of brokers are set in the main file only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedBroker {
    /// Its name in the log.
    pub name: String,
    pub config_file: PathBuf,
}

/// Parses the keys of `[brokers]`: `NAME = FILE`.
pub(super) fn named(raw: &mut RawConfig<'_>) -> Vec<NamedBroker> {
    let mut brokers = Vec::new();
    for key in raw.keys_of("brokers") {
        let file = PathBuf::from(key.value());
        if !file.is_absolute() {
            raw.error(
                key,
                "write the absolute path of the broker's x2gobroker.conf",
            );
        }
        brokers.push(NamedBroker {
            name: key.name().to_owned(),
            config_file: file,
        });
    }
    if brokers.len() > MAX_BROKERS {
        raw.file_error("more than 100 brokers in [brokers]; run some of them in other daemons");
    }
    brokers
}

/// Each broker checks its files every second.
pub const MAX_BROKERS: usize = 100;

//! The operator hosts that save this server's usage. A server that leaves waits for them.

use std::collections::BTreeMap;
use std::path::Path;

use runtime::files::{FileError, PRIVATE, read_optional, write_file};
use serde::{Deserialize, Serialize};

/// By their names. Its functions block.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Keepers(BTreeMap<String, Keeper>);

/// Times are seconds since 1970.
#[derive(Debug, Serialize, Deserialize)]
struct Keeper {
    asked_at: u64,
    saved_until: u64,
}

impl Keepers {
    /// A damaged file is like an empty one.
    pub(crate) fn read(state_directory: &Path) -> Result<Self, FileError> {
        let text = read_optional(&state_directory.join(FILE))?;
        Ok(serde_json::from_str(&text).unwrap_or_default())
    }

    /// Notes a request, and forgets the hosts that no longer ask.
    pub(super) fn note(
        state_directory: &Path,
        host: &str,
        saved_until: u64,
        now: u64,
    ) -> Result<(), FileError> {
        let Self(mut all) = Self::read(state_directory)?;
        all.retain(|_, keeper| keeper.asked_at.abs_diff(now) < FORGET_AFTER);
        let earlier = all.get(host).map_or(0, |keeper| keeper.saved_until);
        let keeper = Keeper {
            asked_at: now,
            saved_until: saved_until.max(earlier).min(now),
        };
        all.insert(host.to_owned(), keeper);
        let text = serde_json::json!(all).to_string();
        write_file(&state_directory.join(FILE), text, PRIVATE)
    }

    /// Returns the names of those that have saved the usage beyond this time, and of the others.
    pub(crate) fn partition(self, time: u64) -> [Vec<String>; 2] {
        let (done, behind): (BTreeMap<_, _>, _) =
            (self.0.into_iter()).partition(|(_, keeper)| keeper.saved_until > time);
        [done, behind].map(|hosts| hosts.into_keys().collect())
    }
}

const FILE: &str = "usage-keepers";
/// In seconds. A keeper asks at least every ten minutes.
const FORGET_AFTER: u64 = 1800;

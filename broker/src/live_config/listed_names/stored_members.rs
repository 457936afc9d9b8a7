//! The last known members of the groups in lists, for a start during a directory outage.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::{Path, PathBuf};

use runtime::files::{PRIVATE, read_optional, write_file};
use tracing::warn;

use crate::access::names::Entry;
use crate::access::system::Kind;

/// The file of one broker, as JSON.
#[derive(Debug)]
pub(super) struct StoredMembers {
    path: PathBuf,
    groups: BTreeMap<String, BTreeSet<String>>,
}

impl StoredMembers {
    /// `site` is the name of the broker; empty for the main broker.
    pub(super) fn read(state_directory: &Path, site: &str) -> Self {
        let path = state_directory.join("group-members").with_extension(site);
        // The next lookup replaces a damaged file.
        let groups =
            serde_json::from_str(&read_optional(&path).unwrap_or_default()).unwrap_or_default();
        Self { path, groups }
    }

    pub(super) fn by_name(&self) -> HashMap<(Kind, Entry), BTreeSet<String>> {
        let groups = self.groups.iter();
        groups
            .map(|(group, members)| ((Kind::Group, group.as_str().into()), members.clone()))
            .collect()
    }

    /// Blocks briefly if the members have changed.
    pub(super) fn save(&mut self, members: &HashMap<(Kind, Entry), BTreeSet<String>>) {
        let groups = members.iter().filter(|(_, members)| !members.is_empty());
        let groups = groups
            .map(|((_, group), members)| (group.to_string(), members.clone()))
            .collect();
        if self.groups == groups {
            return;
        }
        match write_file(&self.path, serde_json::json!(groups).to_string(), PRIVATE) {
            Ok(()) => self.groups = groups,
            Err(error) => warn!(
                error = runtime::chain_text(&error),
                "the members of groups can't be saved for the next start"
            ),
        }
    }
}

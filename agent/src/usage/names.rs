//! The names under which this server has kept its history. Operator hosts have saved the past under the former ones.

use std::path::Path;

use proto::NodeId;
use proto::usage::MAX_FORMER_NAMES;
use proto::v1::FormerName;
use runtime::files::{FileError, PRIVATE, read_optional, write_file};
use serde::{Deserialize, Serialize};

/// The oldest comes first. Its functions block.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Names(Vec<Name>);

#[derive(Debug, Serialize, Deserialize)]
struct Name {
    name: String,
    /// In seconds since 1970.
    since: u64,
}

impl Names {
    /// A damaged file is like an empty one.
    pub(super) fn read(state_directory: &Path) -> Result<Self, FileError> {
        let text = read_optional(&state_directory.join(FILE))?;
        Ok(serde_json::from_str(&text).unwrap_or_default())
    }

    pub(super) fn note(state_directory: &Path, node: &NodeId, now: u64) -> Result<(), FileError> {
        let Self(mut all) = Self::read(state_directory)?;
        if all.last().is_some_and(|last| last.name == node.as_str()) {
            return Ok(());
        }
        all.drain(..all.len().saturating_sub(MAX_FORMER_NAMES));
        all.push(Name {
            name: node.to_string(),
            since: now,
        });
        let text = serde_json::json!(all).to_string();
        write_file(&state_directory.join(FILE), text, PRIVATE)
    }

    pub(super) fn former(&self) -> Vec<FormerName> {
        let former = self.0.array_windows().map(|[former, next]| FormerName {
            name: former.name.clone(),
            until: next.since,
        });
        former.collect()
    }
}

const FILE: &str = "usage-names";

//! The hosts that are known to have the key of the CA: as the CA itself, as a spare, or as a superseded CA.
//!
//! `x2gobroker-renew` reports this with root's certificates. A revoked host can't report any more, so it stays listed.

use std::collections::BTreeSet;
use std::path::Path;

use runtime::files::{self, FileError, PRIVATE};

use super::authority::Authority;
use crate::name::NodeName;

pub fn key_holders(dir: &Path) -> Result<BTreeSet<String>, FileError> {
    let text = files::read_optional(&dir.join(KEY_HOLDERS))?;
    Ok(text.split_whitespace().map(str::to_owned).collect())
}

pub(super) fn note(authority: &Authority, node: &NodeName, has_key: bool) -> Result<(), FileError> {
    let mut holders = key_holders(&authority.dir)?;
    let has_changed = if has_key {
        holders.insert(node.to_string())
    } else {
        holders.remove(node.as_str())
    };
    if !has_changed {
        return Ok(());
    }
    let text: String = holders.into_iter().map(|node| node + "\n").collect();
    files::write_file(&authority.dir.join(KEY_HOLDERS), text, PRIVATE)
}

/// A line with the name of each host.
pub const KEY_HOLDERS: &str = "key-holders";

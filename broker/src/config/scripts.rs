//! Settings for the operator's hook scripts.

use std::collections::BTreeMap;

use super::raw::RawConfig;
use crate::scripts::{ScriptsConfig, Stage};

/// The keys with the names of the scripts are those of x2gobroker 0.0.4.3. `[scripts]` sets their
/// directory.
pub(super) fn scripts(raw: &mut RawConfig<'_>) -> ScriptsConfig {
    let stages = [
        (Stage::PreAuth, "pre_auth_scripts"),
        (Stage::PostAuth, "post_auth_scripts"),
        (Stage::SelectSession, "select_session_scripts"),
    ];
    ScriptsConfig {
        directory: raw.text("scripts", "directory").into(),
        deadline: raw.seconds("scripts", "deadline", 1..=60),
        names: BTreeMap::from(stages.map(|(stage, key)| (stage, raw.list("global", key, script)))),
    }
}

fn script(name: &str) -> Result<String, String> {
    let in_name = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if name.chars().all(in_name) && !name.starts_with(['.', '-']) {
        Ok(name.to_owned())
    } else {
        Err(format!(
            "{name:?} is not a file name; write only the names of files in the directory of [scripts]"
        ))
    }
}

//! Plans the change of single keys in `x2gobroker.conf`.

use anyhow::{Context as _, Result};
use broker::config::edit::{Key, Settings};
use provision::{Change, FileFacts};

/// Returns the change that sets keys in `x2gobroker.conf`, if one is needed.
pub(crate) fn set_in_file(
    file: Option<&FileFacts>,
    values: &[(Key<'_>, &str)],
) -> Result<Option<Change>> {
    let file = file.context("x2gobroker.conf is missing")?;
    let mut settings = Settings(file.content.to_vec());
    for (key, value) in values {
        settings.set(*key, Some(value))?;
    }
    Ok(Change::edit(file, settings.0))
}

//! The preset AUTHID, which clients send with their first request.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use proto::Secret;
use tracing::warn;

use crate::config::AuthIdConfig;

/// Returns the preset AUTHID from the file, or else from the configuration. The file is read
/// for each request, because it may change at any time. If it exists but can't be read, there
/// is no preset AUTHID.
pub(super) async fn of(config: &AuthIdConfig) -> Option<Secret> {
    let Some(path) = config.preset_file.clone() else {
        return config.preset.clone();
    };
    let shown = path.display().to_string();
    let found = tokio::task::spawn_blocking(move || read(&path)).await;
    match found.unwrap_or_else(|panic| Err(io::Error::other(panic))) {
        Ok(Some(preset)) => Some(preset),
        Ok(None) => config.preset.clone(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => config.preset.clone(),
        Err(error) => {
            warn!(path = shown, error = %error, "the file in my-cookie-file can't be read");
            None
        }
    }
}

fn read(path: &Path) -> io::Result<Option<Secret>> {
    let mut text = Vec::new();
    File::open(path)?.take(MAX_BYTES).read_to_end(&mut text)?;
    Ok(AuthIdConfig::preset_in(&text).map(Secret::new))
}

/// The packaged file has some lines of comment and one value.
const MAX_BYTES: u64 = 64 * 1024;

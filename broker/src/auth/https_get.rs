//! Password checks by a web server (`https_get`).
//!
//! Sends one GET request with Basic authentication per check. The server's certificate must be
//! valid for its name and lead to a trusted root. Status 200 to 299 accepts the password, 401
//! and 403 reject it.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Uri;
use pki::http_client;
use pki::https_client_config;
use proto::{BrokerUser, Secret};
use runtime::distribution::system_roots;
use runtime::files::FileError;
use tokio_rustls::rustls::ClientConfig;
use zeroize::Zeroizing;

use crate::config::HttpsGetConfig;
use crate::keyed_limiter::KeyedLimiter;

/// Client of the web servers that check passwords.
#[derive(Debug)]
pub(super) struct HttpsGet {
    /// The trusted roots by file. Each broker of a daemon can use its own file.
    by_file: Mutex<HashMap<PathBuf, Trust>>,
    /// For each web server, so that one that hangs blocks only its own users.
    permits: KeyedLimiter<String>,
    deadline: Duration,
}

/// The trusted roots of a file, and when the file was last modified.
#[derive(Debug)]
struct Trust {
    modified: Option<SystemTime>,
    config: Arc<ClientConfig>,
}

/// Why a web server could not check a password.
#[derive(Debug, thiserror::Error)]
pub(super) enum HttpsGetError {
    #[error("the trusted root certificates can't be loaded")]
    Trust(#[from] FileError),
    #[error("the request to {url} failed")]
    Network { url: Uri, source: io::Error },
    #[error("the web server did not answer within {0:?}")]
    TimedOut(Duration),
    #[error("the web server answered with status {0}; expected 200 to 299, 401 or 403")]
    Status(u16),
}

impl Default for HttpsGet {
    fn default() -> Self {
        Self {
            by_file: Mutex::default(),
            permits: KeyedLimiter::per_key(MAX_CONCURRENT),
            deadline: DEADLINE,
        }
    }
}

impl HttpsGet {
    /// Returns whether the web server accepts the password.
    pub(super) async fn accepts(
        &self,
        config: &HttpsGetConfig,
        user: &BrokerUser,
        password: &Secret,
    ) -> Result<bool, HttpsGetError> {
        tokio::time::timeout(self.deadline, self.ask(config, user, password))
            .await
            .unwrap_or(Err(HttpsGetError::TimedOut(self.deadline)))
    }

    async fn ask(
        &self,
        config: &HttpsGetConfig,
        user: &BrokerUser,
        password: &Secret,
    ) -> Result<bool, HttpsGetError> {
        let server = config.url.authority().map(ToString::to_string);
        let _permit = self.permits.acquire(server).await;
        let trust = self.trust(config.ca_file.as_deref().unwrap_or_else(|| system_roots()))?;
        let credentials = basic(user, password);
        let answer = http_client::get(&config.url, Some(trust), Some(&credentials))
            .await
            .map_err(|source| HttpsGetError::Network {
                url: config.url.clone(),
                source,
            })?;
        is_accepted(answer.response.status().as_u16())
    }

    /// Returns the roots in `path`, which is read again when it changed. Blocks for a small
    /// local file, and only rarely.
    fn trust(&self, path: &Path) -> Result<Arc<ClientConfig>, FileError> {
        let modified = fs::metadata(path).and_then(|found| found.modified()).ok();
        let mut by_file = self.by_file.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = by_file.get(path)
            && known.modified == modified
        {
            return Ok(Arc::clone(&known.config));
        }
        let config = https_client_config(path)?;
        let read = Trust {
            modified,
            config: Arc::clone(&config),
        };
        by_file.insert(path.to_owned(), read);
        Ok(config)
    }
}

/// Interprets a status. Others than these say nothing about the password, so they do not count
/// as failures.
fn is_accepted(status: u16) -> Result<bool, HttpsGetError> {
    match status {
        200..=299 => Ok(true),
        401 | 403 => Ok(false),
        status => Err(HttpsGetError::Status(status)),
    }
}

/// Returns the credentials for Basic authentication (RFC 7617).
fn basic(user: &BrokerUser, password: &Secret) -> Zeroizing<String> {
    let plain = Zeroizing::new(format!("{user}:{}", password.expose()));
    let encoded = Zeroizing::new(STANDARD.encode(plain.as_bytes()));
    Zeroizing::new(format!("Basic {}", encoded.as_str()))
}

/// Timeout for name lookup, connection and answer together.
const DEADLINE: Duration = Duration::from_secs(10);

/// Concurrent requests to one web server; more wait, within their deadline.
const MAX_CONCURRENT: usize = 64;

#[cfg(test)]
mod tests;

//! The cookie that a browser keeps while it is at the provider. Each attempt has its own, so several tabs work.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{HeaderMap, Uri};
use logins::sign_on::SignOnAttempt;

use crate::web::common::{cookie_value, cookies};

pub(super) struct PendingSignOn {
    pub(super) attempt: SignOnAttempt,
    /// Its query can name the desktop to open afterwards.
    pub(super) link: Uri,
    pub(super) is_from_other_site: bool,
}

impl PendingSignOn {
    /// Returns the attempt that this browser has begun with this state.
    pub(super) fn find(headers: &HeaderMap, state: &str) -> Option<Self> {
        let value = URL_SAFE_NO_PAD
            .decode(cookie_value(headers, &format!("{PREFIX}{state}"))?)
            .ok()?;
        let (secret, rest) = value.split_first_chunk()?;
        let (is_from_other_site, query) = rest.split_first()?;
        let pending = Self {
            attempt: SignOnAttempt(*secret),
            link: Uri::try_from([b"/?", query].concat()).ok()?,
            is_from_other_site: *is_from_other_site != 0,
        };
        (pending.attempt.state() == state).then_some(pending)
    }

    /// Returns values for `Set-Cookie`. They also remove the oldest attempts, or requests would become too large.
    pub(super) fn store(&self, headers: &HeaderMap) -> Vec<String> {
        // Browsers send older cookies first.
        let mut states =
            Vec::from_iter(cookies(headers).filter_map(|(name, _)| name.strip_prefix(PREFIX)));
        states.truncate(states.len().saturating_sub(MAX_ATTEMPTS - 1));
        let removals = states.into_iter().map(|state| set_cookie(state, "", 0));
        let query = self
            .link
            .query()
            .filter(|query| query.len() <= MAX_QUERY_BYTES)
            .unwrap_or_default();
        let value = [
            &self.attempt.0[..],
            &[self.is_from_other_site.into()],
            query.as_bytes(),
        ]
        .concat();
        let own = set_cookie(
            &self.attempt.state(),
            &URL_SAFE_NO_PAD.encode(value),
            LIFETIME_SECONDS,
        );
        removals.chain([own]).collect()
    }

    /// Returns a value for `Set-Cookie`.
    pub(super) fn removal(&self) -> String {
        set_cookie(&self.attempt.state(), "", 0)
    }
}

/// With `SameSite=Strict`, the cookie would not reach the callback.
fn set_cookie(state: &str, value: &str, seconds: u32) -> String {
    format!("{PREFIX}{state}={value}; Max-Age={seconds}; Path=/; Secure; HttpOnly; SameSite=Lax")
}

/// Other hosts in the domain can't set a cookie with this prefix.
const PREFIX: &str = "__Host-x2go-sign-on-";
const MAX_ATTEMPTS: usize = 4;
/// For the IDs of a profile and a session.
const MAX_QUERY_BYTES: usize = 600;
/// Enough to enrol a second factor on the way.
const LIFETIME_SECONDS: u32 = 30 * 60;

//! The values that tie a callback to the browser that has begun the sign-on.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use runtime::sha256;
use runtime::{NoRandomness, random_bytes};

/// Random bytes that the browser keeps. All values are derived from them, so any broker can take the callback.
pub struct SignOnAttempt(pub [u8; 32]);

impl SignOnAttempt {
    pub fn begin() -> Result<Self, NoRandomness> {
        random_bytes().map(Self)
    }

    pub fn state(&self) -> String {
        self.derive("state")
    }

    pub fn nonce(&self) -> String {
        self.derive("nonce")
    }

    pub fn code_verifier(&self) -> String {
        self.derive("code verifier")
    }

    /// Uses the method S256 of RFC 7636.
    pub fn code_challenge(&self) -> String {
        URL_SAFE_NO_PAD.encode(sha256::<32>(self.code_verifier().as_bytes()))
    }

    fn derive(&self, label: &str) -> String {
        URL_SAFE_NO_PAD.encode(sha256::<32>(&[label.as_bytes(), &self.0].concat()))
    }
}

/// Omits the secret.
impl fmt::Debug for SignOnAttempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SignOnAttempt").finish_non_exhaustive()
    }
}

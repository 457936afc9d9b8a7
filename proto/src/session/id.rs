//! The ID of a session.

use std::fmt;
use std::sync::Arc;

/// A session ID of x2goserver, such as `alice-50-1795323502_stRTERMINAL_dp24`.
///
/// Printable ASCII without spaces, `|`, quotes and slashes, at most 500 bytes (the width of the
/// column in x2goserver's database).
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SessionId(Arc<str>);

/// A text that is not a valid session ID.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a session ID must be 1 to {MAX_ID_BYTES} ASCII letters, digits and _ . @ + - : , = %")]
pub struct SessionIdError;

impl SessionId {
    /// Parses a session ID.
    pub fn parse(text: &str) -> Result<Self, SessionIdError> {
        let allowed = |b: u8| b.is_ascii_alphanumeric() || b"_.@+-:,=%".contains(&b);
        if text.is_empty() || text.len() > MAX_ID_BYTES || !text.bytes().all(allowed) {
            return Err(SessionIdError);
        }
        Ok(Self(text.into()))
    }

    /// Returns the ID of an xpra session, `xpra:DISPLAY:UID`. IDs of x2goserver start with the name of
    /// a user, which has no colon.
    pub fn of_xpra(display: u32, uid: u32) -> Self {
        Self(format!("{XPRA}{display}:{uid}").into())
    }

    /// Returns whether this is an xpra session.
    pub fn is_xpra(&self) -> bool {
        self.0.starts_with(XPRA)
    }

    /// Returns the user ID in the ID of an xpra session.
    pub fn xpra_uid(&self) -> Option<u32> {
        let (_, uid) = self.as_str().rsplit_once(':').filter(|_| self.is_xpra())?;
        uid.parse().ok()
    }

    /// The ID as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

const MAX_ID_BYTES: usize = 500;
const XPRA: &str = "xpra:";

#[cfg(test)]
mod tests {
    use super::SessionId;

    #[test]
    fn ids_of_x2goserver_are_accepted() {
        for id in [
            "alice-50-1795323502_stRTERMINAL_dp24",
            "bob-51-1795323503_stDMATE_dp32",
            "carol-52-1795323504_stSSHADOWalice_dp24",
            "j.doe@example.org-53-1795323505_stRx2go-firefox_dp24",
        ] {
            assert_eq!(SessionId::parse(id).unwrap().as_str(), id);
        }
    }

    #[test]
    fn ids_of_xpra_sessions_are_accepted() {
        let id = SessionId::of_xpra(50, 1001);
        assert!(id.is_xpra());
        assert_eq!(SessionId::parse("xpra:50:1001"), Ok(id));
    }

    #[test]
    fn ids_that_would_break_a_record_or_a_path_are_refused() {
        for id in [
            "",
            "a|b",
            "a b",
            "a/b",
            "a\nb",
            "é",
            "$(id)",
            "a;b",
            &"x".repeat(501),
        ] {
            assert!(SessionId::parse(id).is_err(), "{id:?}");
        }
    }
}

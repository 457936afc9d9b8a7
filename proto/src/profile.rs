//! The ID of a session profile.

use std::fmt;
use std::sync::Arc;

/// The ID of a session profile: its section name in the configuration.
///
/// One line of printable text, without brackets and without white space at its ends, which
/// requests lose in transit; at most 256 bytes. X2Go Client does not URL-encode the ID, so only
/// IDs of URL characters work with every client. Other IDs are accepted because x2gobroker
/// accepts them.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SessionProfileId(Arc<str>);

/// A text that is not a valid profile ID.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a profile ID must be 1 to {MAX_BYTES} printable characters without [ and ]")]
pub struct SessionProfileIdError;

impl SessionProfileId {
    /// Parses a profile ID.
    pub fn parse(text: &str) -> Result<Self, SessionProfileIdError> {
        let printable = |c: char| !c.is_control() && !"[]\u{2028}\u{2029}".contains(c);
        let has_form = text.chars().all(printable) && text.trim() == text;
        if text.is_empty() || text.len() > MAX_BYTES || !has_form {
            return Err(SessionProfileIdError);
        }
        Ok(Self(text.into()))
    }

    /// The ID as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for SessionProfileId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

pub const MAX_BYTES: usize = 256;

#[cfg(test)]
mod tests {
    use super::SessionProfileId;

    #[test]
    fn ids_are_printable_and_bounded() {
        for id in ["farm", "a-one", "Büro 2", "x"] {
            assert_eq!(SessionProfileId::parse(id).unwrap().as_str(), id);
        }
        let long = "x".repeat(257);
        for id in [
            "",
            " ",
            " a",
            "a ",
            "a\nb",
            "a\rb",
            "a\0b",
            "a]b",
            "[a",
            "a\u{2028}b",
            "a\u{85}b",
            &long,
        ] {
            assert!(SessionProfileId::parse(id).is_err(), "{id:?}");
        }
    }
}

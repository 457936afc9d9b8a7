//! The sessions that a browser can resume.

use proto::{Session, SessionId, SessionKind};

use crate::profiles::SessionProfile;

/// The session that the user of a browser wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WantedDesktop {
    /// The best desktop to resume, or else a new one.
    Any,
    /// This desktop, and never a new one.
    Only(SessionId),
}

impl WantedDesktop {
    /// Returns whether a browser gets this session through `profile`. The desktop of another profile may have other
    /// rules for browsers and the clipboard.
    pub fn accepts(&self, session: &Session, profile: &SessionProfile) -> bool {
        let is_meant = match self {
            Self::Any => true,
            Self::Only(id) => session.id == *id,
        };
        let is_of_profile = session.profile.as_ref().is_none_or(|id| *id == profile.id);
        is_meant && is_of_profile && session.kind() == Some(SessionKind::Desktop)
    }
}

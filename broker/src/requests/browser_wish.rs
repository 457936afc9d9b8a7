//! Where the selection for a browser differs: it can show only desktops, and only on servers with a VNC server.

use proto::{NodeId, Session, SessionId, SessionKind, Username};

use crate::farm::view::FarmView;
use crate::profiles::SessionProfile;

/// The session that the user of a browser wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BrowserWish {
    /// The best desktop to resume, or else a new one.
    AnyDesktop,
    /// This desktop, and never a new one.
    Only(SessionId),
}

impl BrowserWish {
    /// Returns whether a browser gets this session through `profile`. The desktop of another profile may have other
    /// rules for browsers and the clipboard.
    pub fn accepts(&self, session: &Session, profile: &SessionProfile) -> bool {
        let is_meant = match self {
            Self::AnyDesktop => true,
            Self::Only(id) => session.id == *id,
        };
        let is_of_profile = session.profile.as_ref().is_none_or(|id| *id == profile.id);
        is_meant && is_of_profile && session.kind() == Some(SessionKind::Desktop)
    }

    /// Returns the server with the wanted desktop, if only X2Go Client can resume it there. A new desktop elsewhere
    /// would hide it.
    pub fn unfit_server<'v>(
        &self,
        view: &'v FarmView,
        profile: &SessionProfile,
        user: &'v Username,
    ) -> Option<&'v NodeId> {
        let of_profile = view.servers_of(profile);
        let with_desktop = view.servers_with(user).filter(|(server, here)| {
            of_profile.position(&server.node).is_some()
                && server.reachability.is_streaming()
                && here
                    .sessions
                    .iter()
                    .any(|session| self.accepts(session, profile))
        });
        let (fit, unfit): (Vec<_>, Vec<_>) =
            with_desktop.partition(|(server, _)| server.serves_browsers());
        let (server, _) = unfit.first().filter(|_| fit.is_empty())?;
        Some(&server.node)
    }
}

//! The sessions that a browser can resume.

use proto::{Session, SessionId};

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
        let Ok(options) = &profile.browser else {
            return false;
        };
        let is_of_profile = match &session.profile {
            Some(id) => *id == profile.id,
            None => !options.kind.is_rootless() || session.runs(&options.command),
        };
        is_meant && is_of_profile && session.kind() == Some(options.kind)
    }
}

#[cfg(test)]
mod tests {
    use proto::{Session, SessionProfileId};

    use super::WantedDesktop;
    use crate::farm::view::testing::session;
    use crate::profiles::SessionProfiles;

    #[test]
    fn session_opens_through_its_own_profile_or_else_through_one_of_its_kind_and_program() {
        let text = "[DEFAULT]\nhost=s1\nbroker-browser-kinds=desktop,application,published,kdrive\n\
            [mate]\ncommand=MATE\n[gnome]\ncommand=GNOME\nkdrive=yes\n[menu]\npublished=yes\n\
            [gimp]\ncommand=/usr/bin/gimp-3.0 --no-splash\n[xterm]\ncommand=xterm\n";
        let (profiles, _) = SessionProfiles::parse("p", text).unwrap();
        for (kind_and_program, started_with, expected) in [
            ("DXFCE", "", "mate"),
            ("KGNOME", "", "gnome"),
            ("RPUBLISHED", "", "menu"),
            ("Rgimp30", "", "gimp"),
            ("Rinkscape", "", ""),
            ("Axterm", "", ""),
            ("Rxterm", "gimp", "gimp"),
            ("Rxterm", "mate", ""),
            ("Rxterm", "hidden", ""),
        ] {
            let session = Session {
                profile: SessionProfileId::parse(started_with).ok(),
                ..session("ann", &format!("ann-50-1_st{kind_and_program}_dp24"))
            };
            let accepting = profiles
                .iter()
                .filter(|profile| WantedDesktop::Any.accepts(&session, profile));
            let accepting = String::from_iter(accepting.map(|profile| profile.id.as_str()));
            assert_eq!(
                accepting, expected,
                "{kind_and_program} of {started_with:?}"
            );
        }
    }
}

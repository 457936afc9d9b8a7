//! The profiles that the list offers. The selection checks each of them again.

use std::collections::BTreeMap;

use proto::NodeId;

use super::card::Card;
use super::own_sessions::{OwnSession, User, own_sessions};
use crate::farm::view::FarmView;
use crate::live_config::Settings;
use crate::profiles::{BrowserExclusion, SessionProfile};
use crate::requests::WantedDesktop;
use crate::web::common::{Language, OtherSession};

/// The profiles that a user may use, unless they are hidden from browsers.
pub(super) struct Offers<'a> {
    /// None if the broker shows no desktops.
    profiles: Option<Vec<&'a SessionProfile>>,
    view: &'a FarmView,
}

/// How a session can be resumed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Resume {
    /// In the browser, through the profile with this ID.
    Here(String),
    OnlyWithXpra,
    OnlyWithX2GoClient,
    /// The broker shows no desktops, so there is nothing to explain.
    Unmentioned,
}

/// A profile without a session.
#[derive(Debug)]
pub(super) struct Start {
    pub(super) id: String,
    pub(super) card: Card,
    pub(super) needs_client: bool,
}

impl<'a> Offers<'a> {
    pub(super) fn new(settings: &'a Settings, view: &'a FarmView, user: &User) -> Self {
        let backend = settings
            .backend("")
            .filter(|_| settings.frontends.novnc.is_some());
        let profiles = backend.map(|backend| {
            let allowed = user.servers.profiles.iter();
            allowed
                .filter_map(|id| backend.profiles.get(id.as_str()))
                .collect()
        });
        Self::of_profiles(profiles, view)
    }

    pub(super) fn of_profiles(
        mut profiles: Option<Vec<&'a SessionProfile>>,
        view: &'a FarmView,
    ) -> Self {
        if let Some(profiles) = &mut profiles {
            profiles.retain(|profile| !matches!(profile.browser, Err(BrowserExclusion::Hidden(_))));
        }
        Self { profiles, view }
    }

    pub(super) fn profile(&self, id: &str) -> Option<&'a SessionProfile> {
        self.profiles
            .iter()
            .flatten()
            .copied()
            .find(|it| it.id.as_str() == id)
    }

    pub(super) fn to_resume(&self, own: &OwnSession) -> Resume {
        let Some(profiles) = &self.profiles else {
            return Resume::Unmentioned;
        };
        let server = self.view.node(&own.node);
        let is_fit = |profile| server.is_some_and(|it| it.serves_browsers(profile));
        match profiles.iter().find(|profile| self.resumes(profile, own)) {
            Some(profile) if is_fit(profile) => Resume::Here(profile.id.to_string()),
            _ if own.session.id.is_xpra() => Resume::OnlyWithXpra,
            _ => Resume::OnlyWithX2GoClient,
        }
    }

    pub(super) fn sessions_on(
        &self,
        node: &NodeId,
        user: &User,
        language: &Language,
    ) -> Vec<OtherSession> {
        let sessions = own_sessions(self.view, user);
        sessions
            .iter()
            .filter(|own| own.node == *node)
            .map(|own| self.describe(own, language))
            .collect()
    }

    pub(super) fn describe(&self, own: &OwnSession, language: &Language) -> OtherSession {
        let profile = match self.to_resume(own) {
            Resume::Here(id) => Some(id),
            _ => None,
        };
        let started_with = own
            .session
            .profile
            .as_ref()
            .and_then(|id| self.profile(id.as_str()));
        OtherSession {
            name: language.render(
                &started_with
                    .map_or_else(|| Card::of_session(&own.session), Card::of_profile)
                    .name,
            ),
            session: own.session.id.to_string(),
            profile,
        }
    }

    /// Returns the profiles that would start a new session, by their folders. `cards.js` sorts them.
    pub(super) fn to_start(&self, sessions: &[OwnSession]) -> BTreeMap<String, Vec<Start>> {
        let is_new = |profile: &&&SessionProfile| {
            let mut live = sessions.iter().filter(|own| !own.server_down);
            !live.any(|own| match profile.browser {
                Ok(_) => self.resumes(profile, own),
                Err(_) => own.session.profile.as_ref() == Some(&profile.id),
            })
        };
        let mut folders: BTreeMap<String, Vec<Start>> = BTreeMap::new();
        for profile in self.profiles.iter().flatten().filter(is_new) {
            let card = Card::of_profile(profile);
            folders.entry(card.folder.clone()).or_default().push(Start {
                id: profile.id.to_string(),
                card,
                needs_client: self.needs_client(profile),
            });
        }
        folders
    }

    /// Other faults of servers may pass, so the user learns of them after the click.
    fn needs_client(&self, profile: &SessionProfile) -> bool {
        let servers = self.view.servers_of(profile);
        let lacks_kind = |position| {
            servers
                .at(position)
                .is_some_and(|(_, server)| server.remedy_for_kind(profile).is_some())
        };
        profile.browser.is_err() || (servers.count() > 0 && (0..servers.count()).all(lacks_kind))
    }

    fn resumes(&self, profile: &SessionProfile, own: &OwnSession) -> bool {
        WantedDesktop::Any.accepts(&own.session, profile)
            && self.view.servers_of(profile).position(&own.node).is_some()
    }
}

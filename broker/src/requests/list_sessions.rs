//! `listsessions`: session profiles of a user, each with a session to resume. Computed from the
//! farm view, without calls to servers.

use std::collections::HashMap;

use proto::{NodeId, SessionProfileId, SessionState, Username};

use crate::farm::view::{FarmView, PlacedSession};
use crate::profiles::{AgentQueryMode, ProfileHost, SessionProfile};

/// A profile that the user may use.
#[derive(Clone, Debug)]
pub struct Listed<'a> {
    pub profile: &'a SessionProfile,
    /// The user's session on one of its hosts; suspended sessions take precedence over running
    /// ones.
    pub session: Option<ListedSession>,
    /// The user's session counts, if the configuration enables them.
    pub counts: Option<SessionCounts>,
    /// Whether the answer to `selectsession` will include a key for the X2Go server, so that the
    /// client need not ask for a password. Set it only if a key will certainly be available.
    pub autologin: bool,
    /// Whether the user has typed a code after the password. Clients are then told not to use that text elsewhere.
    pub has_code: bool,
    /// Whether clients see all hosts of the profile, because its query mode is `NONE`.
    pub shows_all_hosts: bool,
    /// A few words about a notice that the user has not seen, or about a fault, to be shown beside the name.
    pub remark: Option<String>,
    /// Its hosts to which nobody may be sent.
    pub revoked_hosts: Vec<&'a ProfileHost>,
}

/// Number of a user's sessions on the hosts of a profile.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionCounts {
    pub running: u32,
    pub suspended: u32,
}

/// The session that a client shows for a profile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedSession {
    /// Suspended or running.
    pub state: SessionState,
    /// Node name of its server.
    pub server: NodeId,
}

impl<'a> Listed<'a> {
    pub fn trusted_hosts(&self) -> impl Iterator<Item = &'a ProfileHost> {
        self.profile
            .hosts
            .iter()
            .filter(|host| !self.revoked_hosts.contains(host))
    }

    /// Returns the host that clients see: that of the user's session, otherwise the first. `SHADOW`
    /// profiles always show their first host. Returns None if clients see all hosts.
    pub fn only_host(&self) -> Option<&str> {
        let first = self.profile.hosts.first().map(|host| host.name.as_str());
        if self.profile.is_shadow() {
            return first;
        }
        if self.shows_all_hosts {
            return None;
        }
        match &self.session {
            Some(session) => Some(session.server.as_str()),
            None => first,
        }
    }
}

/// Returns these profiles with the user's sessions, also those on legacy servers. The caller has
/// already filtered `profiles` by ACL. `mode` applies to profiles without their own query mode.
pub fn list_sessions<'a>(
    profiles: impl Iterator<Item = &'a SessionProfile>,
    view: &FarmView,
    legacy: &HashMap<SessionProfileId, Vec<PlacedSession>>,
    user: Option<&Username>,
    mode: AgentQueryMode,
    include_counts: bool,
) -> Vec<Listed<'a>> {
    let sessions = user.map(|user| view.sessions_of(user)).unwrap_or_default();
    profiles
        .map(|profile| {
            let mut on_hosts = if profile.is_shadow() {
                Vec::new()
            } else {
                view.servers_of(profile).resumable(&sessions)
            };
            on_hosts.extend(legacy.get(&profile.id).into_iter().flatten());
            Listed {
                profile,
                session: best_of(&on_hosts),
                counts: include_counts.then(|| count(&on_hosts)),
                autologin: false,
                has_code: false,
                remark: None,
                revoked_hosts: view.revoked_hosts(profile),
                shows_all_hosts: profile.query_mode.unwrap_or(mode) == AgentQueryMode::None,
            }
        })
        .collect()
}

fn best_of(on_hosts: &[&PlacedSession]) -> Option<ListedSession> {
    let best = on_hosts
        .iter()
        .min_by_key(|placed| suspended_first(placed.session.state))?;
    Some(ListedSession {
        state: best.session.state,
        server: best.node.clone(),
    })
}

fn count(on_hosts: &[&PlacedSession]) -> SessionCounts {
    let mut counts = SessionCounts::default();
    for placed in on_hosts {
        match placed.session.state {
            SessionState::Running => counts.running += 1,
            SessionState::Suspended => counts.suspended += 1,
        }
    }
    counts
}

/// Returns the rank of a session: the lowest one is shown.
fn suspended_first(state: SessionState) -> u8 {
    match state {
        SessionState::Suspended => 0,
        SessionState::Running => 1,
    }
}

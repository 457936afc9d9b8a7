//! The result of a selection, and whether it still holds after a wait.

use std::time::Duration;

use proto::screen::BrowserSshd;
use proto::{Readiness, Session, SessionId, SessionState};
use tokio::time::Instant;

use crate::farm::agents::Purpose;
use crate::farm::view::FarmView;
use crate::profiles::BrowserLogin;
use crate::requests::Desktop;
use crate::requests::GivenKey;

/// A selected desktop, with what the selection knew of its server.
pub(super) struct Choice {
    pub(super) desktop: Desktop,
    /// The user's sessions on the server.
    pub(super) known: Vec<SessionId>,
    sshd: Option<BrowserSshd>,
    made_at: Instant,
}

/// What an opening has waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// It is still in line.
    Queue,
    /// Its turn at sshd has come, and the key is needed now.
    Turn,
    FailedLogin,
    /// sshd has accepted the user. From here on, the screen itself looks for the sessions of other tabs.
    Login,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Validity {
    Valid,
    /// The key may have expired. If a new selection needs the same turn, it keeps the turn.
    Stale,
    /// The opening begins again.
    Outdated,
}

impl Choice {
    /// `view` is the farm before the selection.
    pub(super) fn new(desktop: Desktop, view: &FarmView, now: Instant) -> Self {
        Self {
            known: sessions(view, &desktop)
                .iter()
                .map(|session| session.id.clone())
                .collect(),
            sshd: sshd_settings(view, &desktop).cloned(),
            desktop,
            made_at: now,
        }
    }

    pub(super) fn validity(
        &self,
        after: Wait,
        view: &FarmView,
        now: Instant,
        since_epoch: Duration,
    ) -> Validity {
        match after {
            _ if self.is_drained(view, since_epoch) => Validity::Outdated,
            Wait::Queue if self.has_new_session(view) => Validity::Outdated,
            Wait::FailedLogin if self.has_other_sshd(view) => Validity::Outdated,
            Wait::Turn if now.duration_since(self.made_at) > MAX_AGE => Validity::Stale,
            Wait::Queue | Wait::Turn | Wait::FailedLogin | Wait::Login => Validity::Valid,
        }
    }

    /// Returns whether the turn that an `earlier` choice has got for `purpose` is good for this one.
    pub(super) fn fits_turn(
        &self,
        earlier: &Self,
        purpose: Purpose<'_>,
        view: &FarmView,
        profile: &str,
    ) -> bool {
        self.desktop.node == earlier.desktop.node
            && self.desktop.options.login == earlier.desktop.options.login
            && !self.lacks_key()
            && [purpose, Purpose::Attach].contains(&self.purpose(view, profile))
    }

    pub(super) fn purpose<'a>(&self, view: &FarmView, profile: &'a str) -> Purpose<'a> {
        match self.session_to_resume(view) {
            _ if self.desktop.resume.is_none() => Purpose::Start(profile),
            Some(session) if session.state == SessionState::Running => Purpose::Attach,
            _ => Purpose::Resume,
        }
    }

    pub(super) fn lacks_key(&self) -> bool {
        match self.desktop.key {
            GivenKey::OfBrowser(_) => false,
            // The user may be able to answer sshd instead.
            GivenKey::Withheld => !self.has_prompts(),
            _ => self.desktop.options.login != BrowserLogin::Password,
        }
    }

    pub(super) fn has_prompts(&self) -> bool {
        self.desktop.options.login != BrowserLogin::Key
    }

    /// A drain stops starts at once, and resumes at its deadline.
    fn is_drained(&self, view: &FarmView, since_epoch: Duration) -> bool {
        match view
            .node(&self.desktop.node)
            .map(|server| &server.state.readiness)
        {
            Some(Readiness::Draining(drain)) => {
                self.desktop.resume.is_none() || drain.is_closed(since_epoch)
            }
            _ => false,
        }
    }

    /// Another tab of the user was ahead in the queue.
    fn has_new_session(&self, view: &FarmView) -> bool {
        let mut sessions = sessions(view, &self.desktop).iter();
        self.desktop.resume.is_none() && sessions.any(|session| !self.known.contains(&session.id))
    }

    /// sshd has just got other keys or algorithms. The agent looks at its settings at each login.
    fn has_other_sshd(&self, view: &FarmView) -> bool {
        let current = sshd_settings(view, &self.desktop);
        current != self.sshd.as_ref() && current.is_some_and(|sshd| sshd.login_key.is_some())
    }

    fn session_to_resume<'a>(&self, view: &'a FarmView) -> Option<&'a Session> {
        find_session(view, &self.desktop, &self.desktop.resume.as_ref()?.id)
    }
}

pub(super) fn find_session<'a>(
    view: &'a FarmView,
    desktop: &Desktop,
    id: &SessionId,
) -> Option<&'a Session> {
    sessions(view, desktop)
        .iter()
        .find(|session| session.id == *id)
}

pub(super) fn sshd_settings<'a>(view: &'a FarmView, desktop: &Desktop) -> Option<&'a BrowserSshd> {
    view.node(&desktop.node)?.browser_sshd.as_ref().ok()
}

/// Returns the sessions of the desktop's user on its server.
fn sessions<'a>(view: &'a FarmView, desktop: &Desktop) -> &'a [Session] {
    view.node(&desktop.node).map_or(&[], |server| {
        server.occupancy.get(&desktop.account).sessions
    })
}

/// A small part of the life of a key.
const MAX_AGE: Duration = Duration::from_secs(2);

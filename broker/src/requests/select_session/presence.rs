//! Whether the user has a desktop on a server, given the view and what the servers have replied in this login.

use std::cmp::Reverse;

use proto::{NodeId, Session};

use super::facts::Facts;
use crate::farm::view::{NodeView, UserOnServer};
use crate::placement::{Prior, Reason};

/// What one login knows of its user: from the view, and from the replies of all servers, including legacy ones.
#[derive(Debug)]
pub(super) struct UserPresence<'a> {
    /// The servers on which the view has something of the user, sorted by name.
    servers: Vec<Known<'a>>,
    /// A server can be asked several times, and all of its replies count.
    replies: Vec<(&'a NodeId, Reply)>,
}

#[derive(Debug)]
struct Known<'a> {
    server: &'a NodeView,
    here: UserOnServer<'a>,
    /// Whether this login could resume one of the sessions.
    has_desktop: bool,
}

/// A reply other than an acceptance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// The agent was too slow, and may only be busy.
    TimedOut,
    /// The call failed in another way.
    Failed,
    /// The server has no session for this client, although it seemed to have one or a reservation.
    NoSession,
    /// With [`Self::NoSession`]: this request has ended the reservation there, since the user's last start has failed.
    ReservationEnded,
    /// The server refuses because of a fault or a restart, which may pass.
    NotReady,
    /// The server refuses on purpose, for example in a drain. Waiting would not help.
    Refused,
}

/// What the user has on one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    Nothing,
    /// A slot from an earlier login, in which no session has started.
    Reservation,
    /// A reservation on a silent server. It may have become a session since the last report.
    PossibleDesktop,
    /// A session that the client can resume.
    Desktop,
    /// Such a session on a server that refuses to resume it.
    WithheldDesktop,
}

/// What counts for the limit of a user on one server.
#[derive(Debug)]
pub(super) struct Slots<'a> {
    pub(super) server: &'a NodeView,
    pub(super) sessions: Vec<&'a Session>,
    pub(super) has_reservation: bool,
}

impl<'a> Slots<'a> {
    pub(super) fn new(server: &'a NodeView, here: UserOnServer<'a>) -> Self {
        Self {
            server,
            sessions: here.sessions.iter().collect(),
            has_reservation: here.reservation.is_some(),
        }
    }
}

impl<'a> UserPresence<'a> {
    pub(super) fn new(facts: &Facts<'a>) -> Self {
        let known = |(server, here): (_, UserOnServer<'a>)| Known {
            server,
            here,
            has_desktop: !facts.seeks_alternative()
                && here
                    .sessions
                    .iter()
                    .any(|session| facts.applicant.can_resume(session)),
        };
        let silent = facts
            .legacy
            .iter()
            .filter(|server| server.sessions.is_none());
        Self {
            servers: facts
                .view
                .servers_with(facts.applicant.user)
                .map(known)
                .collect(),
            replies: silent.map(|server| (&server.node, Reply::Failed)).collect(),
        }
    }

    pub(super) fn record(&mut self, node: &'a NodeId, reply: Reply) {
        self.replies.push((node, reply));
    }

    pub(super) fn n_timeouts(&self) -> usize {
        self.replies
            .iter()
            .filter(|(_, reply)| *reply == Reply::TimedOut)
            .count()
    }

    pub(super) fn on(&self, node: &NodeId) -> Presence {
        let Some(known) = self.find(node) else {
            return Presence::Nothing;
        };
        let is_withheld = self.has_replied(node, Reply::Refused);
        let is_outdated = !known.server.reachability.is_streaming() || self.is_silent(node);
        if known.has_desktop && !self.has_replied(node, Reply::NoSession) {
            if is_withheld {
                Presence::WithheldDesktop
            } else {
                Presence::Desktop
            }
        } else if known.here.reservation.is_none() {
            Presence::Nothing
        } else if is_outdated && !is_withheld {
            Presence::PossibleDesktop
        } else {
            Presence::Reservation
        }
    }

    /// Returns whether the view has a desktop there, whatever the server has replied since.
    pub(super) fn is_desktop_in_view(&self, node: &NodeId) -> bool {
        self.find(node).is_some_and(|known| known.has_desktop)
    }

    /// Returns all servers on which the view has something of the user, including those that are down.
    pub(super) fn servers(&self) -> impl Iterator<Item = (&'a NodeView, UserOnServer<'a>)> {
        self.servers.iter().map(|known| (known.server, known.here))
    }

    /// Like [`Self::servers`], for the limit of the user. Unlike [`Self::on`], this has the sessions of all profiles,
    /// unless their server has said that they have ended. It says nothing of those that the client can't resume.
    pub(super) fn taken_slots(&self, facts: &Facts<'a>) -> impl Iterator<Item = Slots<'a>> {
        self.servers().map(|(server, here)| {
            let mut slots = Slots::new(server, here);
            if self.has_replied(&server.node, Reply::NoSession) {
                slots
                    .sessions
                    .retain(|session| !facts.applicant.can_resume(session));
            }
            slots
        })
    }

    /// Returns a server for each session that the client could resume, even if it is down or not in the profile.
    pub(super) fn resumable(&self, facts: &Facts<'a>) -> Vec<Prior<'a>> {
        let mut found = Vec::new();
        for (server, here) in self.servers() {
            let sessions = here
                .sessions
                .iter()
                .filter(|session| facts.applicant.can_resume(session));
            found.extend(sessions.map(|session| Prior {
                reason: session.state.into(),
                last_used: Reverse(session.last_used),
                node: &server.node,
            }));
        }
        for server in facts.legacy {
            found.extend(server.sessions.iter().flatten().map(|record| Prior {
                reason: record.state.into(),
                // The agent reports it in the local time of its server.
                last_used: Reverse(0),
                node: &server.node,
            }));
        }
        found
    }

    /// Returns the live servers with a reservation of the user.
    pub(super) fn reserved(&self) -> Vec<Prior<'a>> {
        let live = self
            .servers()
            .filter(|(server, _)| server.reachability.is_live());
        let mut reserved: Vec<_> = live
            .filter_map(|(server, here)| Some((here.reservation?.since, &server.node)))
            .collect();
        reserved.sort_unstable();
        let prior = |((_, node), number)| Prior {
            reason: Reason::Reserved,
            last_used: Reverse(number),
            node,
        };
        reserved.into_iter().zip(0..).map(prior).collect()
    }

    /// Returns whether a call to this server has got no answer.
    pub(super) fn is_silent(&self, node: &NodeId) -> bool {
        self.has_replied(node, Reply::TimedOut) || self.has_replied(node, Reply::Failed)
    }

    /// Returns whether this server has refused the user. A reservation there is void.
    pub(super) fn has_refused(&self, node: &NodeId) -> bool {
        self.has_replied(node, Reply::NotReady) || self.has_replied(node, Reply::Refused)
    }

    pub(super) fn has_replied(&self, node: &NodeId, reply: Reply) -> bool {
        self.replies.contains(&(node, reply))
    }

    /// Returns whether any server has given this reply.
    pub(super) fn has_any(&self, reply: Reply) -> bool {
        self.replies.iter().any(|(_, given)| *given == reply)
    }

    fn find(&self, node: &NodeId) -> Option<&Known<'a>> {
        self.servers.iter().find(|known| known.server.node == *node)
    }
}

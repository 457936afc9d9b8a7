//! What an operator host knows about the usage history of one server. It names no user.

use proto::operator::Server;
use serde::{Deserialize, Serialize};

use super::times::{ALWAYS, Span, Times};
use crate::operator_service::server_state::ServerState;

/// Times are seconds since 1970. The default stands for a record that is damaged, and promises nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    /// When the first known history of this name begins.
    pub(super) begin: u64,
    /// Up to when the server has told its usage.
    pub(super) until: u64,
    /// The times for which no usage is missing.
    pub(super) complete: Times,
    pub(super) presence: Presence,
    pub(super) first_asked: u64,
    pub(super) last_asked: u64,
    /// The number of running sessions at `last_asked`.
    pub(super) running: u32,
    pub(super) labels: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Presence {
    #[default]
    Member,
    /// Since this time, the brokers have not listed it.
    Unlisted(u64),
    /// It had no session after [`Record::until`].
    Left,
}

impl Record {
    /// Combines two records of one name. The time between a server and its successor lacks nothing.
    pub(super) fn merge(self, other: Self) -> Self {
        let (older, mut newer) = if other.until < self.until {
            (other, self)
        } else {
            (self, other)
        };
        let absence = older.end().map(|end| [end, newer.begin]);
        newer
            .complete
            .add(older.complete.within(ALWAYS).chain(absence));
        newer.complete.limit(MAX_SPANS);
        if older.until == newer.until {
            newer.presence = newer.presence.max(older.presence);
        }
        Self {
            begin: older.begin.min(newer.begin),
            first_asked: older.first_asked.min(newer.first_asked),
            last_asked: older.last_asked.max(newer.last_asked),
            ..newer
        }
    }

    /// Returns when the server has ceased to be a member.
    pub(super) fn end(&self) -> Option<u64> {
        match self.presence {
            Presence::Member => None,
            Presence::Unlisted(since) => Some(since),
            Presence::Left => Some(self.until),
        }
    }

    /// Returns the parts of this time for which usage may be missing.
    pub(super) fn gaps(&self, [from, until]: Span) -> Vec<Span> {
        let incomplete = self.complete.inverse();
        incomplete.within([from.max(self.begin), until]).collect()
    }

    /// Returns whether a server that the brokers list has left. They list it for a little longer, in various states.
    pub(super) fn has_left(&self, listed: &Server) -> bool {
        let state = ServerState::of(listed);
        let is_back = matches!(state, ServerState::Ready | ServerState::Full)
            || (state.is_live() && listed.running > 0);
        self.presence == Presence::Left && !is_back
    }
}

/// Returns whether `x2gobrokerctl leave` has emptied this server, and waits until its usage is saved.
pub(super) fn is_leaving(server: &Server) -> bool {
    ServerState::of(server) == ServerState::Draining
        && server.reason == proto::Drain::LEAVING
        && (server.running, server.suspended) == (0, 0)
}

/// A gap on each day. Beyond that, gaps grow together.
const MAX_SPANS: usize = 400;

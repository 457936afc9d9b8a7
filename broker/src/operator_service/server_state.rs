//! The state of a server as operators see it.

use proto::operator::Server;

/// The state of a server. Messages carry its name, so that newer replicas can add states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerState {
    Ready,
    Full,
    Draining,
    NotReady,
    Leaving,
    /// Gone after it announced its end.
    Stopped,
    /// Gone without an announcement.
    Down,
    /// A state of a newer replica. Operators see the name that the replica has sent.
    Unknown,
}

impl ServerState {
    /// The reason of a server that is stopped, and that nobody need look after.
    pub(crate) const AFTER_DRAIN: &str = "after a drain";

    /// Parses the state in a message.
    pub fn of(server: &Server) -> Self {
        let is_named = |state: &Self| state.name() == server.state;
        KNOWN.into_iter().find(is_named).unwrap_or(Self::Unknown)
    }

    /// Returns whether the server is neither down nor stopped.
    pub fn is_live(self) -> bool {
        !matches!(self, Self::Down | Self::Stopped)
    }

    /// Returns the name in messages, JSON and metrics.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Full => "full",
            Self::Draining => "draining",
            Self::NotReady => "not ready",
            Self::Leaving => "leaving",
            Self::Stopped => "stopped",
            Self::Down => "down",
            Self::Unknown => "unknown",
        }
    }
}

const KNOWN: [ServerState; 7] = [
    ServerState::Ready,
    ServerState::Full,
    ServerState::Draining,
    ServerState::NotReady,
    ServerState::Leaving,
    ServerState::Stopped,
    ServerState::Down,
];

#[cfg(test)]
mod tests {
    use proto::operator::Server;

    use super::ServerState;

    #[test]
    fn states_are_parsed_and_unknown_ones_count_as_live() {
        for (name, expected, is_live) in [
            ("ready", ServerState::Ready, true),
            ("full", ServerState::Full, true),
            ("draining", ServerState::Draining, true),
            ("not ready", ServerState::NotReady, true),
            ("leaving", ServerState::Leaving, true),
            ("stopped", ServerState::Stopped, false),
            ("down", ServerState::Down, false),
            ("hibernating", ServerState::Unknown, true),
        ] {
            let state = ServerState::of(&Server {
                state: name.to_owned(),
                ..Server::default()
            });
            assert_eq!((state, state.is_live()), (expected, is_live), "{name}");
        }
    }
}

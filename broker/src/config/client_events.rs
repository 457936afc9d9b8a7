//! Extensions of the client protocol beyond x2gobroker 0.0.4.3.
//!
//! Those that older clients may not understand are off by default.

use std::time::Duration;

use super::raw::RawConfig;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientConfig {
    /// Whether and how clients report session events.
    pub events: Option<ClientEvents>,
    /// Whether each profile includes the numbers of running and suspended sessions.
    pub session_counts: bool,
    /// Whether the names of profiles mention notices.
    pub notices: bool,
    /// Whether they also mention that a desktop was just taken over. Only browsers make that an everyday event.
    pub take_overs: bool,
    /// Which sessions of a user are offered.
    pub offered: Offered,
}

/// Settings for session events from clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientEvents {
    /// Interval of events for a running session.
    pub live: Duration,
}

/// Which sessions are offered to their user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Offered {
    /// Only the best one, as in x2gobroker 0.0.4.3. If it runs, it is suspended first.
    #[default]
    Best,
    /// All sessions on the profile's servers. If there are several, the user chooses, and none is
    /// suspended.
    All,
}

impl ClientConfig {
    pub(super) fn build(raw: &mut RawConfig<'_>) -> Self {
        // With the default of 30 seconds, 1000 sessions cause 33 requests per second.
        let live = raw.seconds("global", "client-live-event", 1..=3600);
        let events = raw.flag("global", "client-events");
        Self {
            events: events.then_some(ClientEvents { live }),
            session_counts: raw.flag("global", "session-counts"),
            notices: raw.flag("global", "notices-in-names"),
            take_overs: raw.flag("http", "browser-desktops"),
            offered: if raw.flag("global", "offer-all-sessions") {
                Offered::All
            } else {
                Offered::Best
            },
        }
    }
}

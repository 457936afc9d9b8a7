//! Whether a server is there, as far as this broker can tell. docs/architecture.md has the state diagram.
//!
//! The stream in which the agent reports is proof. Gossip is only a hint, since it can be silent or forged: it brings
//! a server back, but a server is down only if its stream is closed, too.

use std::sync::Arc;
use std::time::Duration;

use proto::Problem;
use tokio::time::Instant;

/// The state of a server, and the signs of trouble that this broker has seen.
#[derive(Clone, Debug)]
pub struct Reachability {
    state: State,
    gossip: Gossip,
    changed_at: Option<Instant>,
    silent_since: Option<Instant>,
    /// The last event before which it had a [sign of life](Self::has_sign_of_life).
    alive_at: Option<Instant>,
    /// When its stream last closed.
    closed_at: Option<Instant>,
    /// When it last failed to answer a login.
    failed_at: Option<Instant>,
    /// Logins avoid it at least until this time, and longer if it stays silent.
    suspect_until: Option<Instant>,
    unreachable: Option<Arc<Unreachable>>,
    broken_link: Option<BrokenLink>,
}

/// The states of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Its stream is open.
    Direct,
    /// Its stream is open, but only through another broker.
    Relayed,
    /// Its stream is closed, so its sessions in the view may be outdated. Gossip hears it, or the stream has only just
    /// closed.
    Disconnected,
    /// Its stream stays closed, and gossip does not hear it.
    Down,
}

/// What gossip says about a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Gossip {
    Heard,
    Silent,
    /// Gossip drops a server that has been silent for some minutes.
    Unlisted,
}

/// The way of the connection to an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Direct,
    Relayed,
}

/// All that can change a [`Reachability`].
#[derive(Clone, Debug)]
pub(super) enum Event {
    Gossip(Gossip),
    /// A stream has begun with a snapshot.
    Opened(Route),
    /// Calls take this route from now on.
    Rerouted(Route),
    Closed,
    /// The stream could not be opened.
    ConnectFailed(Box<Problem>),
    /// The stream has brought a report.
    Reported,
    /// The agent has answered a login.
    Answered,
    /// The agent has not answered a login.
    NoAnswer,
    /// Another broker has a direct stream.
    ReachedByPeer,
    /// Another broker knows when the agent last reported, and this one has never heard from it.
    LastReport(Option<Instant>),
    ReadinessChanged,
    /// It has counted as down only because this broker was starting.
    NeverAway,
    /// Time has passed.
    Tick,
    /// Checks whether the server [is lost](Reachability::is_lost).
    Check {
        is_leaving: bool,
    },
}

/// Shows that the fault is in the link between this broker and a server.
#[derive(Clone, Copy, Debug)]
pub struct BrokenLink {
    pub since: Instant,
    /// When another broker last said that it reaches the server.
    pub confirmed_at: Instant,
}

/// Why an agent can't be reached.
#[derive(Clone, Debug)]
pub struct Unreachable {
    pub since: Instant,
    pub why: Problem,
}

impl Reachability {
    /// For a server that gossip lists for the first time.
    pub(super) fn new(gossip: Gossip) -> Self {
        Self {
            state: match gossip {
                Gossip::Heard => State::Disconnected,
                Gossip::Silent | Gossip::Unlisted => State::Down,
            },
            gossip,
            changed_at: None,
            silent_since: None,
            alive_at: None,
            closed_at: None,
            failed_at: None,
            suspect_until: None,
            unreachable: None,
            broken_link: None,
        }
    }

    /// For a server that only an earlier run of this broker has known.
    pub(super) fn remembered(last_seen: Option<Instant>) -> Self {
        Self {
            changed_at: last_seen,
            ..Self::new(Gossip::Unlisted)
        }
    }

    pub(super) fn apply(&mut self, event: Event, now: Instant) {
        let state = self.state_after(&event, now);
        if (state == State::Down) != (self.state == State::Down) {
            self.changed_at = Some(now);
        }
        if self.has_sign_of_life() {
            self.alive_at = Some(now);
        }
        self.note(event, now);
        self.state = state;
    }

    fn state_after(&self, event: &Event, now: Instant) -> State {
        use State::{Direct, Disconnected, Down, Relayed};
        match (self.state, event) {
            (Down, Event::Gossip(Gossip::Heard)) | (Direct | Relayed, Event::Closed) => {
                Disconnected
            }
            (_, Event::Opened(route)) | (Direct | Relayed, Event::Rerouted(route)) => match route {
                Route::Direct => Direct,
                Route::Relayed => Relayed,
            },
            (Disconnected, &Event::Check { is_leaving }) if self.is_lost(is_leaving, now) => Down,
            (state, _) => state,
        }
    }

    /// Updates the signs of trouble. The state is still the one before the event.
    fn note(&mut self, event: Event, now: Instant) {
        let has_passed = |time: Option<Instant>, wait| time.is_none_or(|time| now >= time + wait);
        match event {
            Event::Gossip(gossip) => self.gossip = gossip,
            Event::Opened(route) => {
                // A stream that replaces an open one does not show that logins work again.
                if !self.is_streaming() {
                    self.silent_since = None;
                }
                if route == Route::Direct {
                    self.broken_link = None;
                }
                self.unreachable = None;
            }
            Event::Closed if self.is_streaming() => {
                self.closed_at = Some(now);
                self.silent_since = Some(now);
                self.suspect_until = Some(now + SUSPICION);
            }
            Event::ConnectFailed(why) => {
                let since = self.unreachable.as_ref().map_or(now, |known| known.since);
                self.unreachable = Some(Arc::new(Unreachable { since, why: *why }));
            }
            // Data in the first seconds of a suspicion was often sent before the server failed.
            Event::Reported => self.suspect_until = self.suspect_until.filter(|until| now < *until),
            Event::Answered => {
                self.note(Event::Reported, now);
                if self.is_streaming() {
                    self.silent_since = None;
                }
            }
            Event::NoAnswer => {
                self.failed_at = Some(now);
                self.silent_since.get_or_insert(now);
                self.suspect_until = Some(now + SUSPICION);
            }
            Event::ReachedByPeer if self.state != State::Direct => {
                self.broken_link = Some(BrokenLink {
                    since: self.broken_link.map_or(now, |known| known.since),
                    confirmed_at: now,
                });
            }
            Event::LastReport(time) => {
                self.silent_since = time;
                self.alive_at = self.alive_at.max(time);
                if self.state == State::Down {
                    self.changed_at = time;
                }
            }
            Event::ReadinessChanged => self.changed_at = Some(now),
            Event::NeverAway => self.changed_at = None,
            // An idle server sends no reports, so its open stream has to do.
            Event::Tick if self.is_streaming() => {
                if has_passed(self.suspect_until, STREAM_CHECKED) {
                    self.suspect_until = None;
                }
                if has_passed(self.failed_at, FAILURE_KEPT) {
                    self.silent_since = None;
                }
            }
            Event::Rerouted(_)
            | Event::Closed
            | Event::ReachedByPeer
            | Event::Tick
            | Event::Check { .. } => {}
        }
    }

    /// Returns whether a disconnected server has to count as down now. After a pause of this broker or of the network,
    /// gossip is silent and all streams close, so a stream gets some time, unless its agent has announced its stop.
    pub(super) fn is_lost(&self, is_leaving: bool, now: Instant) -> bool {
        let may_reconnect = self
            .closed_at
            .is_some_and(|at| now < at + RECONNECT_TIMEOUT);
        self.state == State::Disconnected && !self.is_heard() && (is_leaving || !may_reconnect)
    }

    /// A host that refuses the connection to its agent is alive, too.
    fn has_sign_of_life(&self) -> bool {
        let is_refused = |failure: &Unreachable| failure.why.code.host_answered();
        self.is_streaming() || self.is_heard() || self.unreachable().is_some_and(is_refused)
    }

    fn last_alive(&self, now: Instant) -> Option<Instant> {
        self.has_sign_of_life().then_some(now).or(self.alive_at)
    }

    /// Returns whether it has had a sign of life less than `time` before `now`.
    pub fn was_alive_within(&self, time: Duration, now: Instant) -> bool {
        self.last_alive(now).is_some_and(|last| now < last + time)
    }

    /// Returns whether its last sign of life came soon after its agent's stop, as in a shutdown.
    pub fn has_ended_with_its_agent(&self, now: Instant) -> bool {
        let times = self.silent_since.zip(self.last_alive(now));
        times.is_some_and(|(stopped, last)| last < stopped + SHUTDOWN_TIME)
    }

    /// Returns whether [`Event::Tick`] may change something.
    pub(super) fn needs_tick(&self) -> bool {
        self.is_streaming() && (self.is_suspect() || self.silent_since.is_some())
    }

    pub(super) fn is_listed(&self) -> bool {
        self.gossip != Gossip::Unlisted
    }

    pub fn state(&self) -> State {
        self.state
    }

    /// Returns whether it is not down.
    pub fn is_live(&self) -> bool {
        self.state != State::Down
    }

    /// Returns whether its stream is open, so that the view has its current sessions.
    pub fn is_streaming(&self) -> bool {
        matches!(self.state, State::Direct | State::Relayed)
    }

    pub fn is_direct(&self) -> bool {
        self.state == State::Direct
    }

    /// Returns whether gossip hears its agent, directly or through other members.
    pub fn is_heard(&self) -> bool {
        self.gossip == Gossip::Heard
    }

    /// Returns whether it failed to answer, and has not proved since that it works.
    pub fn is_suspect(&self) -> bool {
        self.suspect_until.is_some()
    }

    /// Returns whether a call will probably get an answer.
    pub fn is_responsive(&self) -> bool {
        self.is_live() && !self.is_suspect()
    }

    /// Returns when it last came back, went down or changed its readiness. None if that was before the start of this
    /// broker.
    pub fn changed_at(&self) -> Option<Instant> {
        self.changed_at
    }

    /// Returns since when its stream is closed, or its agent has failed all logins.
    pub fn silent_since(&self) -> Option<Instant> {
        self.silent_since
    }

    /// Returns why the stream can't be opened.
    pub fn unreachable(&self) -> Option<&Unreachable> {
        self.unreachable.as_deref()
    }

    /// Returns Some if another broker has reached the server directly since this one did.
    pub fn broken_link(&self) -> Option<BrokenLink> {
        self.broken_link
    }
}

/// The time to reopen a stream: three attempts on a busy network.
pub(super) const RECONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// systemd gives a service 90 s to stop, and a broker calls a stopped agent about every 30 s.
const SHUTDOWN_TIME: Duration = Duration::from_secs(150);

/// The minimum time that logins avoid a suspect server.
pub(super) const SUSPICION: Duration = Duration::from_secs(5);

/// Time after [`SUSPICION`] until an open stream proves that its server is alive: the pings of the connection detect a
/// dead host within 10 s.
pub(super) const STREAM_CHECKED: Duration = Duration::from_secs(5);

/// Failed logins at a server with an open stream belong to one outage if they are closer than this. Longer than users
/// wait until they try again.
pub(super) const FAILURE_KEPT: Duration = Duration::from_secs(90);

#[cfg(test)]
mod tests;

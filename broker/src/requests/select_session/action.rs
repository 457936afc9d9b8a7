//! What a selection asks its caller to do, and what the caller answers.

use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::time::Duration;

use proto::notice::Notice;
use proto::{NodeId, SessionId, SessionRecord};
use tokio::time::Instant;

use super::facts::MeshServer;
use crate::farm::agents::{Admission, AskError, Attempt};
use crate::farm::names::ServerAddress;
use crate::farm::peers::claims::{Competitors, Usage};
use crate::farm::view::Admitted;
use crate::farm::view::feed::FarmEvent;
use crate::legacy_agents::{CallError, LegacyServer};
use crate::profiles::ProfileHost;
use crate::requests::selected::Selected;

/// The next thing to do.
#[derive(Debug)]
pub(super) enum Action<'a> {
    /// Make the call, and pass on its [`Answer`].
    Call(Call<'a>),
    Select(Box<Selected>),
    Refuse(NoServer),
}

/// The result of a step, unless something has to be done first. After a call, the step runs again from its
/// start, and takes the answer. So all that it does before a call must be repeatable.
pub(super) type Flow<'a, T> = ControlFlow<Action<'a>, T>;

/// Everything that a selection waits for. Each call has the [`Answer`] with the same name.
#[derive(Debug)]
pub(super) enum Call<'a> {
    /// Ask an agent for a session or a slot.
    Admit(MeshServer<'a>, Attempt, AdmitTimeout),
    /// Suspend a running session, so that this client can resume it.
    Suspend(MeshServer<'a>, SessionId),
    /// The same on a legacy server, which then lists the user's sessions.
    SuspendLegacy(&'a LegacyServer<'a>, SessionId),
    /// List the user's sessions on these servers.
    ListSessions(Vec<MeshServer<'a>>),
    /// Find out which of these hosts are alive, although their agents are silent.
    ProbeHosts(Vec<Probe<'a>>),
    /// Find out which of these agents answer.
    Ping(Vec<MeshServer<'a>>),
    /// Announce the login to all brokers. Without the usage of the profile, a limit counts as near.
    Compete(Option<Usage>),
    /// Wait for the first of the legacy agents that were too slow.
    AwaitLegacy,
    /// Find the first of these hosts whose SSH port is open.
    FindOpenHost(Vec<&'a ProfileHost>),
    /// Count a session on this host like a reservation, although no agent has admitted it.
    ExpectSession(&'a ProfileHost),
}

/// The result of a [`Call`].
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "most answers are admissions, and a login holds one at a time"
)]
pub(super) enum Answer<'a> {
    Admit(Result<Admission, AskError>),
    Suspend(Result<(), AskError>),
    SuspendLegacy(Result<Vec<SessionRecord>, CallError>),
    /// In the order of the call.
    ListSessions(Vec<(MeshServer<'a>, Result<Vec<SessionRecord>, AskError>)>),
    /// The servers whose hosts are alive.
    ProbeHosts(Vec<&'a NodeId>),
    /// The servers that have answered first.
    Ping(Vec<&'a NodeId>),
    /// The logins that go first.
    Compete(Competitors),
    AwaitLegacy(Option<(&'a LegacyServer<'a>, Vec<SessionRecord>)>),
    FindOpenHost(Option<&'a ProfileHost>),
    ExpectSession,
}

/// How long to wait for an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AdmitTimeout {
    /// The deadline of this server, after which another one is the better choice.
    Usual,
    /// The upper bound, unless the server turns out to be down, or to need another link.
    Longest,
    /// This long, unless its host accepts no connections either.
    WhileAlive(Duration),
}

/// The addresses at which a host shows that it is alive.
#[derive(Debug)]
pub(super) struct Probe<'a> {
    pub(super) node: &'a NodeId,
    pub(super) agent: SocketAddr,
    /// The address in the profile, if the server is in it.
    pub(super) sshd: Option<ServerAddress>,
    /// The extra time for a distant host.
    pub(super) allowance: Duration,
}

/// Something to tell the rest of the broker before the next action. It takes no time, and has no answer.
#[derive(Debug)]
pub(super) enum Effect<'a> {
    /// News for the farm view.
    Report(Box<FarmEvent>),
    /// A slot that other logins have to count.
    TakeSlot(Admitted),
    /// The login no longer competes.
    EndClaim,
    /// An entry for the history of the user's logins.
    Explain {
        server: String,
        text: String,
    },
    /// The same, with the reasons for the selected server.
    ExplainPlacement {
        server: String,
        text: String,
    },
    /// The same, for a server with a session to resume.
    ExplainResume {
        server: String,
        text: String,
    },
    CountRefusal(&'static str),
    CountSecondDesktop,
    /// A legacy server gets a new session.
    PlaceOnLegacy(&'a LegacyServer<'a>),
    /// A session on a legacy server was taken over. Its agent does not report that.
    LegacyTakeOver(&'a NodeId, Notice),
}

/// One moment on both clocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Now {
    pub(super) instant: Instant,
    /// For the deadlines of drains.
    pub(super) since_epoch: Duration,
}

/// No server accepts the session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoServer {
    /// The reason, for the log. Clients are not told.
    pub why: String,
    pub cause: Cause,
}

/// The kinds of [`NoServer`] that are answered or counted differently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// All servers refuse or are down.
    Unavailable,
    /// The user or the profile has its maximum number of sessions.
    Limit,
    /// Other logins that are under way may take the last places under a limit.
    Contested,
    /// This server has a session of the user, and may be back soon.
    WaitingFor(NodeId),
}

impl Cause {
    pub(super) fn is_limit(&self) -> bool {
        matches!(self, Self::Limit | Self::Contested)
    }
}

impl NoServer {
    pub(super) fn because(why: impl Into<String>) -> Self {
        Self {
            why: why.into(),
            cause: Cause::Unavailable,
        }
    }

    pub(super) fn waiting_for(node: &NodeId) -> Self {
        Self {
            why: format!("{node} has the user's desktop, but can't resume it now"),
            cause: Cause::WaitingFor(node.clone()),
        }
    }
}

/// Ends a selection without a server.
pub(super) fn refuse<'a, T>(none: NoServer) -> Flow<'a, T> {
    ControlFlow::Break(Action::Refuse(none))
}

/// Ends a selection with the error, if there is one.
pub(super) fn or_refuse<'a, T>(result: Result<T, NoServer>) -> Flow<'a, T> {
    match result {
        Ok(value) => ControlFlow::Continue(value),
        Err(none) => refuse(none),
    }
}

/// Interrupts a step for a call.
pub(super) fn call<T>(call: Call<'_>) -> Flow<'_, T> {
    ControlFlow::Break(Action::Call(call))
}

//! What a desktop needs of the rest of the broker. The simulation in `tests/faults` replaces the gate.

use std::io;
use std::sync::Arc;

use proto::screen::{ByKeyType, Keyboard, Locales, Size, Tab};
use proto::{NodeId, PublicKey, Username};
use runtime::Clock;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::task::TaskTracker;

use crate::auth::Credentials;
use crate::auth::tabs::OpeningTab;
use crate::farm::routes::Routes;
use crate::farm::view::FarmView;
use crate::farm::view::feed::FeedHandle;
use crate::keyed_limiter::KeyedLimiter;
use crate::net::ClientAddress;
use crate::requests::{Desktop, NoDesktop, WantedDesktop};
use crate::web::common::{Language, OtherSession};

/// The services that all desktops of a broker share.
#[derive(Debug)]
pub struct DesktopServices<G> {
    pub gate: G,
    pub feed: FeedHandle,
    pub clock: Clock,
    pub limits: DesktopLimits,
    /// The tasks that keep places in the queues of servers.
    pub turns: TaskTracker,
}

/// Limits the desktops in browsers, in total and for each user. All brokers in a daemon share it.
#[derive(Clone, Debug)]
pub struct DesktopLimits(pub(super) Arc<KeyedLimiter<Username>>);

/// What a browser asks for.
#[derive(Debug)]
pub struct DesktopRequest {
    /// None without a cookie.
    pub credentials: Option<Credentials>,
    pub client: ClientAddress,
    pub language: Language,
    pub profile: String,
    pub wanted: WantedDesktop,
    pub size: Size,
    pub keyboard: Keyboard,
    pub locales: Locales,
    pub tab: Tab,
}

/// The result of a login at which sshd may ask the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PromptOutcome {
    Granted,
    WrongAnswer,
    Unanswered,
    NotReached,
}

/// The user's login at the page, the selection of a server, and the way to its sshd.
pub trait DesktopGate {
    type Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static;

    /// Checks the login, selects a server, and has one of `keys` installed there.
    fn select(
        &self,
        request: &DesktopRequest,
        keys: ByKeyType<PublicKey>,
    ) -> impl Future<Output = Result<Desktop, NoDesktop>>;

    /// Returns the user's sessions on a server, as the list of sessions offers them.
    fn sessions_on(
        &self,
        node: &NodeId,
        request: &DesktopRequest,
        view: &FarmView,
    ) -> impl Future<Output = Vec<OtherSession>>;

    /// Returns when the login has ended, for whatever reason.
    fn logged_out(&self, request: &DesktopRequest) -> impl Future<Output = ()>;

    /// Counts the tab among those of its browser. None if the request has no login.
    fn begin_tab(&self, request: &DesktopRequest) -> Option<OpeningTab>;

    /// Ends the login, unless its browser has a session open. Returns whether it has done so.
    fn log_out_if_unused(&self, request: &DesktopRequest, desktop: &Desktop) -> bool;

    fn connect(&self, routes: &Routes) -> impl Future<Output = io::Result<Self::Stream>>;

    /// Returns the function that records the outcome; None after too many failures. Dropping it counts a failure.
    fn begin_prompts(
        &self,
        desktop: &Desktop,
        client: ClientAddress,
    ) -> Option<impl FnOnce(PromptOutcome)>;
}

impl DesktopLimits {
    /// Leaves half of the connections to logins.
    pub fn new(max_connections: usize) -> Self {
        Self(Arc::new(KeyedLimiter::new(
            max_connections / 2,
            MAX_DESKTOPS_OF_USER,
        )))
    }
}

/// Includes the connections that a browser has lost, until the broker notices it.
const MAX_DESKTOPS_OF_USER: usize = 16;

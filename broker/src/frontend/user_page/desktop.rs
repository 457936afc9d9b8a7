//! Connects a browser to a desktop: selects the session, logs in to its server, and relays the screen.
//!
//! All of this happens in one WebSocket, so the replica keeps nothing between requests. After a fault, the page opens
//! another one at any replica, which takes the session over.

use std::net::IpAddr;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use hyper_util::rt::TokioIo;
use proto::notice::{Cause, Kind};
use proto::screen::{Keyboard, ScreenRequest, ScreenSession, Size};
use proto::{NodeId, SessionId};
use runtime::{LogLimit, chain_text};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tracing::{info, warn};

use super::login::credentials_in;
use super::relay::{Browser, Gone, News};
use super::state::{PageState, UserPage};
use crate::auth::Credentials;
use crate::farm::view::FarmView;
use crate::frontend::form::field;
use crate::frontend::https::{ClientAddress, Upgrade, failure};
use crate::net::websocket;
use crate::requests::{Desktop, NoDesktop, WantedDesktop};
use crate::screen::{LoginKey, Screen, ScreenError, Sshd};

/// What a browser asks for.
struct Visit {
    /// None without a cookie.
    credentials: Option<Credentials>,
    client: IpAddr,
    profile: String,
    wanted: WantedDesktop,
    size: Size,
    keyboard: Keyboard,
}

/// Why a browser sees no desktop, or no longer. The texts are for users.
#[derive(Debug, thiserror::Error)]
enum End {
    #[error("The connection was lost.")]
    BrowserGone,
    #[error(transparent)]
    NoDesktop(#[from] NoDesktop),
    #[error("Too many desktops are open in browsers; close one, or try again later.")]
    TooMany,
    #[error("{}", sentence(.0, .1))]
    Server(NodeId, ScreenError),
    /// The session was suspended or has ended, for the reason in this sentence.
    #[error("{0}")]
    Session(String),
}

pub(super) async fn socket(
    State(page): PageState,
    Extension(ClientAddress(client)): Extension<ClientAddress>,
    Extension(upgrade): Extension<Upgrade>,
    mut request: Request,
) -> Response {
    if page.gate.settings().frontends.novnc.is_none() {
        return failure(StatusCode::NOT_FOUND).into_response();
    }
    let Some(visit) = Visit::read(&request, client) else {
        return failure(StatusCode::BAD_REQUEST).into_response();
    };
    let response = websocket::handshake(request.headers());
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let stream = hyper::upgrade::on(&mut request);
        // The login is checked afterwards, because a script can't read why a WebSocket was refused.
        upgrade.continue_with(async move {
            let Ok(stream) = stream.await else { return };
            let mut browser = Browser::new(TokioIo::new(stream));
            let Err(end) = page.serve(&mut browser, &visit).await;
            let text = &end.to_string();
            let may_pass = end.may_pass();
            let needs_login = matches!(end, End::NoDesktop(NoDesktop::LoggedOut));
            browser
                .close(News::End {
                    text,
                    may_pass,
                    needs_login,
                })
                .await;
        });
    }
    response
}

impl UserPage {
    async fn serve<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        browser: &mut Browser<S>,
        visit: &Visit,
    ) -> Result<std::convert::Infallible, End> {
        let credentials = visit.credentials.as_ref().ok_or(NoDesktop::LoggedOut)?;
        let key = LoginKey::generate().ok_or(NoDesktop::Unchecked)?;
        let wanted = (visit.profile.as_str(), &visit.wanted);
        let select = self.gate.select_desktop(
            credentials.clone(),
            visit.client,
            wanted,
            key.public.clone(),
        );
        let desktop = browser
            .wait_for("Looking for your desktop…", Box::pin(select))
            .await??;
        let permit = self.desktops.0.try_acquire(desktop.account.clone());
        let _permit = permit.ok_or(End::TooMany)?;
        let end = tokio::select! {
            Err(end) = self.show(browser, visit, &desktop, key) => end,
            () = self.gate.withdrawn(&credentials.authid) => NoDesktop::LoggedOut.into(),
        };
        self.report_end(&desktop, visit.client, &end);
        Err(end)
    }

    async fn show<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        browser: &mut Browser<S>,
        visit: &Visit,
        desktop: &Desktop,
        key: LoginKey,
    ) -> Result<std::convert::Infallible, End> {
        let Desktop { account, node, .. } = desktop;
        let of_server = |error| End::Server(node.clone(), error);
        let sshd = sshd_of(&self.feed.view(), desktop).ok_or(NoDesktop::NoServer)?;
        let login = Screen::log_in(&sshd, account, key);
        let text = format!("Logging in to {}…", node.short());
        let mut screen = browser
            .wait_for(&text, Box::pin(login))
            .await?
            .map_err(of_server)?;

        let (text, session) = match &desktop.resume {
            Some(record) => (
                "Resuming your desktop…",
                ScreenSession::Resume(record.clone().into()),
            ),
            None => (
                "Starting your desktop…",
                ScreenSession::Start(desktop.options.command.clone()),
            ),
        };
        let shown = screen.show(ScreenRequest {
            session,
            size: visit.size,
            keyboard: visit.keyboard.clone(),
            clipboard: desktop.options.clipboard,
            client: visit.client,
        });
        let session = browser
            .wait_for(text, Box::pin(shown))
            .await?
            .map_err(of_server)?;
        info!(user = %account, client = %visit.client, %node, %session, "a browser shows a desktop");
        let known = last_notice(&self.feed.view(), node);

        browser
            .tell(News::Shown {
                session: session.as_str(),
            })
            .await?;
        browser.relay(&mut screen).await?;
        // Also after a failure: a page that reconnects would take the session back from whoever has it now.
        if let Some(why) = self.why_disconnected(desktop, &session, known).await {
            return Err(End::Session(why));
        }
        Err(match screen.failure() {
            Some(error) => of_server(error),
            None => End::Session("Your desktop was suspended, or has ended.".to_owned()),
        })
    }

    /// Returns what the agent reports about the session after the notice `known`.
    async fn why_disconnected(
        &self,
        desktop: &Desktop,
        session: &SessionId,
        known: u64,
    ) -> Option<String> {
        let why = |view: &FarmView| {
            let server = view.node(&desktop.node)?;
            let mut news = server.notices.values().filter(|notice| notice.id > known);
            if let Some(notice) = news.rfind(|it| it.session == *session && it.is_outcome()) {
                return Some(match (notice.kind, notice.cause) {
                    (Kind::Suspended, Cause::TakeOver) => TAKEN_OVER.to_owned(),
                    _ => notice.text(desktop.node.short(), &runtime::local_time(notice.time)),
                });
            }
            let here = server.occupancy.get(&desktop.account);
            let exists = here.sessions.iter().any(|known| known.id == *session);
            (server.reachability.is_streaming() && !exists)
                .then(|| "Your session has ended.".to_owned())
        };
        let mut views = self.feed.views();
        let view = timeout(NOTICE_LIMIT, views.wait_for(|view| why(view).is_some())).await;
        why(&*view.ok()?.ok()?)
    }

    fn report_end(&self, desktop: &Desktop, client: IpAddr, end: &End) {
        static FAILURES: LogLimit<NodeId> = LogLimit::new(Duration::from_secs(10));
        let Desktop {
            account: user,
            node,
            ..
        } = desktop;
        let End::Server(_, error) = end else {
            return info!(%user, %client, %node, why = %end, "a browser no longer shows a desktop");
        };
        let error = chain_text(error);
        let event = format!("got no desktop in a browser on {node}: {error}");
        self.feed.history().login(user, node.as_str(), event);
        if FAILURES.record(node.clone()).is_some() {
            warn!(%user, %client, %node, error, "a browser got no desktop");
        }
    }
}

impl Visit {
    fn read(request: &Request, client: IpAddr) -> Option<Self> {
        let field = |name| field(request.uri().query().unwrap_or_default().as_bytes(), name);
        Some(Self {
            credentials: credentials_in(request.headers()),
            client,
            profile: field("profile"),
            wanted: match field("session").as_str() {
                "" => WantedDesktop::Any,
                id => WantedDesktop::Only(SessionId::parse(id).ok()?),
            },
            size: Size::nearest(field("width").parse().ok()?, field("height").parse().ok()?),
            keyboard: Keyboard::parse(&field("keyboard"))?,
        })
    }
}

impl End {
    /// Returns whether a page that has lost its desktop should try again by itself.
    fn may_pass(&self) -> bool {
        matches!(
            self,
            Self::BrowserGone
                | Self::TooMany
                | Self::NoDesktop(
                    NoDesktop::Unchecked | NoDesktop::Waiting(_) | NoDesktop::NoKey(_)
                )
                | Self::Server(_, ScreenError::Connection(_) | ScreenError::Program(_))
        )
    }
}

impl From<Gone> for End {
    fn from(Gone: Gone) -> Self {
        Self::BrowserGone
    }
}

fn sentence(node: &NodeId, error: &ScreenError) -> String {
    let server = node.short();
    match error {
        ScreenError::Connection(_) => format!("The connection to {server} failed."),
        ScreenError::HostKey => {
            format!("{server} could not prove its identity; tell your administrator.")
        }
        ScreenError::Refused => {
            format!("{server} does not let your account log in; ask your administrator.")
        }
        ScreenError::Program(why) => format!("{server} can't show your desktop: {why}."),
    }
}

fn sshd_of(view: &FarmView, desktop: &Desktop) -> Option<Sshd> {
    Some(Sshd {
        address: view.link(&desktop.node)?.address().ip(),
        for_clients: desktop.server.clone(),
        host_key: view.node(&desktop.node)?.browser_host_key.clone()?,
    })
}

/// Returns the ID of a server's latest notice.
fn last_notice(view: &FarmView, node: &NodeId) -> u64 {
    let last = view.node(node).and_then(|it| it.notices.keys().next_back());
    last.copied().unwrap_or_default()
}

const TAKEN_OVER: &str =
    "You have opened this desktop in another browser window or in X2Go Client.";
/// An agent reports a suspension when x2goserver has recorded it.
const NOTICE_LIMIT: Duration = Duration::from_secs(4);

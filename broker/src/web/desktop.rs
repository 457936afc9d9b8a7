//! Connects a browser to a desktop: opens it, relays the screen, and tells why that has ended.
//!
//! All of this happens in one WebSocket, so the replica keeps nothing between requests. After a fault, the page opens
//! another one at any replica, which attaches to the same desktop.

mod ending;
mod gate;
mod opening;
pub(super) mod ssh;

use std::convert::Infallible;
use std::net::IpAddr;
use std::time::Duration;

use proto::notice::{Cause, Kind};
use proto::screen::{LINGER, Report};
use proto::{NodeId, SessionId, SessionState};
use runtime::LogLimit;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout};
use tracing::{info, warn};

use crate::farm::view::FarmView;
use crate::requests::{Desktop, NoDesktop};
use crate::web::common::{Browser, News};
use ending::{End, Symptom};
pub use gate::{DesktopGate, DesktopLimits, DesktopRequest, DesktopServices, PromptOutcome};
use opening::{Choice, Opening, Shown};
use ssh::Screen;

/// What the agent reports about a session that has left the screen.
enum Fate {
    Noticed(End),
    Suspended,
    Ended,
}

impl<G: DesktopGate> DesktopServices<G> {
    /// Serves the WebSocket of a page until its desktop ends.
    pub async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        visit: &DesktopRequest,
        on_admission: impl FnOnce(),
    ) {
        let mut browser = Browser::new(stream);
        let opening = Opening {
            page: self,
            browser: &mut browser,
            visit,
        };
        let Err(end) = self.run(opening, on_admission).await;
        browser.close(end.news(&end.to_string())).await;
    }

    async fn run<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        mut opening: Opening<'_, G, S>,
        on_admission: impl FnOnce(),
    ) -> Result<Infallible, End> {
        let visit = opening.visit;
        let address = visit.client;
        opening.browser.tell(News::Address { address }).await?;
        visit.credentials.as_ref().ok_or(NoDesktop::LoggedOut)?;
        let mut choice = opening.select().await?;
        let permit = self.limits.0.try_acquire(choice.desktop.account.clone());
        let _permit = permit.ok_or(End::TooMany)?;
        on_admission();
        let mut screen = None;
        let mut end = tokio::select! {
            Err(end) = self.show(opening, &mut choice, &mut screen) => end,
            () = self.gate.logged_out(visit) => NoDesktop::LoggedOut.into(),
        };
        if let (Some(mut screen), End::NoDesktop(NoDesktop::LoggedOut)) = (screen, &end) {
            screen.suspend().await;
        }
        Box::pin(end.find_cause(&self.feed.view(), &choice.desktop)).await;
        self.report_end(&choice.desktop, visit.client, &end);
        Err(end)
    }

    async fn show<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        mut opening: Opening<'_, G, S>,
        choice: &mut Choice,
        screen: &mut Option<Screen>,
    ) -> Result<Infallible, End> {
        // Boxed, so that an open desktop does not keep the memory of its start.
        let Shown {
            session,
            has_frames,
        } = Box::pin(opening.open(choice, screen)).await?;
        let screen = screen.as_mut().ok_or(NoDesktop::NoServer)?;
        let desktop = &choice.desktop;
        let Desktop { account, node, .. } = desktop;
        info!(user = %account, client = %opening.visit.client, %node, %session, "a browser shows a desktop");
        let known = last_notice(&self.feed.view(), node);
        let shown_at = Instant::now();

        let shown = News::Shown {
            server: node.as_str(),
            session: session.as_str(),
            has_frames,
        };
        let relayed = async {
            opening.browser.tell(shown).await?;
            opening.browser.relay(screen).await
        };
        if relayed.await.is_err() {
            // The desktop would wait on its own, but then a logout could not reach it.
            let _or_not_replaced = timeout(LINGER, screen.wait_for_end()).await;
            screen.suspend().await;
            return Err(End::BrowserGone);
        }
        if screen.has_reported(&Report::Replaced) {
            return Err(End::TakenOver);
        }
        // Finding the reason can take seconds.
        let text = "Your desktop is closing…";
        opening.browser.tell(News::Progress { text }).await?;
        let is_young = desktop.resume.is_none() && shown_at.elapsed() < SETTLED;
        // Also after a failure: a page that reconnects would take the session back from whoever has it now.
        let mut fate = self.fate_of(desktop, &session, known).await;
        for _ in 0..MAX_FURTHER_WAITS {
            // On a busy server, the scripts that end a session take longer.
            if fate.is_none() && screen.failure().is_none() {
                opening.browser.tell(News::Progress { text }).await?;
                fate = self.fate_of(desktop, &session, known).await;
            }
        }
        Err(match (fate, screen.failure()) {
            (Some(Fate::Noticed(end)), _) => end,
            (Some(Fate::Ended), _) if is_young => {
                End::on_server(desktop, Symptom::EndedAtOnce, None)
            }
            (Some(Fate::Ended), _) => End::Finished("Your session has ended.".to_owned()),
            (_, Some(error)) => End::on_server(desktop, Symptom::Interrupted(error), None),
            (Some(Fate::Suspended), None) => {
                End::Suspended("Your desktop was suspended.".to_owned())
            }
            (None, None) => End::Suspended("Your desktop was suspended, or has ended.".to_owned()),
        })
    }

    /// Returns what the agent reports about the session after the notice `known`.
    async fn fate_of(&self, desktop: &Desktop, session: &SessionId, known: u64) -> Option<Fate> {
        let fate = |view: &FarmView| {
            let server = view.node(&desktop.node)?;
            let mut news = server.notices.values().filter(|notice| notice.id > known);
            if let Some(notice) =
                news.rfind(|notice| notice.session == *session && notice.is_outcome())
            {
                let text = notice.text(desktop.node.short(), &runtime::local_time(notice.time));
                return Some(Fate::Noticed(match (notice.kind, notice.cause) {
                    (Kind::Suspended, Cause::TakeOver) => End::TakenOver,
                    (Kind::Suspended, _) => End::Suspended(text),
                    _ => End::Finished(text),
                }));
            }
            let here = server.occupancy.get(&desktop.account);
            match here.sessions.iter().find(|known| known.id == *session) {
                _ if !server.reachability.is_streaming() => None,
                Some(known) => (known.state == SessionState::Suspended).then_some(Fate::Suspended),
                None => Some(Fate::Ended),
            }
        };
        // A notice or the end of the session may follow a suspension.
        let is_final = |view: &FarmView| matches!(fate(view), Some(Fate::Noticed(_) | Fate::Ended));
        let mut views = self.feed.views();
        let _or_too_late = timeout(NOTICE_LIMIT, views.wait_for(|view| is_final(view)))
            .await
            .map(drop);
        fate(&self.feed.view())
    }

    fn report_end(&self, desktop: &Desktop, client: IpAddr, end: &End) {
        static FAILURES: LogLimit<NodeId> = LogLimit::new(Duration::from_secs(10));
        let Desktop {
            account: user,
            node,
            ..
        } = desktop;
        let End::Server(failure) = end else {
            return info!(%user, %client, %node, why = %end, "a browser no longer shows a desktop");
        };
        let error = failure.details();
        let event = format!("got no desktop in a browser on {node}: {error}");
        self.feed.history().login(user, node.as_str(), event);
        if FAILURES.record(node.clone()).is_some() {
            warn!(%user, %client, %node, error, "a browser got no desktop");
        }
    }
}

/// Returns the ID of a server's latest notice.
fn last_notice(view: &FarmView, node: &NodeId) -> u64 {
    let last = view
        .node(node)
        .and_then(|server| server.notices.keys().next_back());
    last.copied().unwrap_or_default()
}

/// An agent reports a suspension when x2goserver has recorded it.
const NOTICE_LIMIT: Duration = Duration::from_secs(4);
const MAX_FURTHER_WAITS: usize = 3;
/// A desktop that is missing or crashes has gone from the page before this time. On a busy server, x2goserver's scripts
/// alone take 15 s to end its session. An agent waits less, because it draws conclusions about the whole server.
const SETTLED: Duration = Duration::from_secs(45);

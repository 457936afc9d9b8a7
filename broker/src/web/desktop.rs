//! Connects a browser to a desktop: opens it, relays the screen, and tells why that has ended.
//!
//! All of this happens in one WebSocket, so the replica keeps nothing between requests. After a fault, the page opens
//! another one at any replica, which attaches to the same desktop.

mod choice;
mod ending;
mod gate;
mod opening;
mod relay;
mod ssh;
#[cfg(test)]
mod tests;

use std::future::pending;
use std::time::Duration;

use proto::v1::{CheckLoginRequest, LoginTarget};
use proto::{AttemptStage, NodeId};
use runtime::LogLimit;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::net::ClientAddress;
use crate::requests::{Desktop, NoDesktop};
use crate::web::common::{BrowserSocket, ServerMessage};
pub use crate::web::common::{Language, OtherSession};
use ending::{EndReason, ServerFailure};
pub use gate::{DesktopGate, DesktopLimits, DesktopRequest, DesktopServices, PromptOutcome};
use opening::Opening;
use relay::alongside;
pub(super) use ssh::connect;

impl<G: DesktopGate> DesktopServices<G> {
    /// Serves the WebSocket of a page until its desktop ends. `on_admission` runs once the desktop counts for its limits.
    pub async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        request: &DesktopRequest,
        on_admission: impl FnOnce(),
    ) {
        let mut browser = BrowserSocket::new(stream, request.language.clone());
        let Err(end) = self.run(&mut browser, request, on_admission).await;
        let text = request.language.render(&end.text());
        browser.close(end.message(&text)).await;
    }

    async fn run(
        &self,
        browser: &mut BrowserSocket<impl AsyncRead + AsyncWrite + Unpin>,
        request: &DesktopRequest,
        on_admission: impl FnOnce(),
    ) -> Result<!, EndReason> {
        let client = request.client;
        browser
            .send(ServerMessage::Address {
                address: client.peer(),
            })
            .await?;
        request.credentials.as_ref().ok_or(NoDesktop::LoggedOut)?;
        let tab = self.gate.begin_tab(request);
        let (mut opening, selected) = Opening::begin(self, browser, request).await?;
        let permit = self
            .limits
            .0
            .try_acquire(opening.choice.desktop.account.clone());
        let _permit = permit.ok_or(EndReason::TooMany)?;
        on_admission();

        let logout = CancellationToken::new();
        let mut watching = Box::pin(async {
            self.gate.logged_out(request).await;
            logout.cancel();
            pending().await
        });
        // Boxed, so that an open desktop does not keep the memory of its start.
        let opened = alongside(&mut watching, Box::pin(opening.open(selected, &logout))).await;
        let Opening { choice, stage, .. } = opening;
        let desktop = &choice.desktop;
        let mut end = match opened {
            Ok(shown) => {
                let user = &desktop.account;
                let node = &desktop.node;
                let session = &shown.session;
                info!(%user, %client, %node, %session, "a browser shows a desktop");
                let relay = shown.relay(browser, tab, &self.feed, desktop, &logout);
                alongside(watching, relay).await
            }
            Err(end) => {
                drop(tab);
                end
            }
        };
        if matches!(end, EndReason::Quit) && self.gate.log_out_if_unused(request, desktop) {
            end = EndReason::QuitAndLoggedOut;
        }
        if let EndReason::Server(failure) = &mut end {
            match Box::pin(self.find_handover(failure, request, &desktop.node)).await {
                Some(handover) => end = handover,
                None => Box::pin(self.find_cause(failure, desktop)).await,
            }
        }
        self.report_end(desktop, client, stage, &end);
        Err(end)
    }

    /// Returns a better reason if the program may have handed over to another session of the user.
    async fn find_handover(
        &self,
        failure: &ServerFailure,
        request: &DesktopRequest,
        node: &NodeId,
    ) -> Option<EndReason> {
        let candidates = Some(failure.handover_candidates()).filter(|ids| !ids.is_empty())?;
        let mut sessions = self
            .gate
            .sessions_on(node, request, &self.feed.view())
            .await;
        sessions.retain(|other| candidates.iter().any(|id| id.as_str() == other.session));
        (!sessions.is_empty()).then_some(EndReason::HandedOver(sessions))
    }

    /// Asks the agent for the cause of a failure, with the steps of `x2gobrokerctl check-login`.
    async fn find_cause(&self, failure: &mut ServerFailure, desktop: &Desktop) {
        let view = self.feed.view();
        if let Some(server) = view.node(&desktop.node)
            && server.reachability.is_streaming()
            && server
                .problems
                .iter()
                .all(|problem| problem.code != proto::Code::SshPortClosed)
        {
            failure.note_listening_sshd();
        }
        let Some(agent) = view.link(&desktop.node).filter(|_| failure.needs_check()) else {
            return;
        };
        let target = LoginTarget {
            port: 0,
            command: desktop.options.command.clone(),
            methods: None,
            is_for_browser: true,
        };
        let request = CheckLoginRequest {
            user: desktop.account.to_string(),
            target: Some(target),
            proof: desktop.proof.clone(),
            runs_login: false,
            profiles: Vec::new(),
        };
        let check = agent.check_login(request, CHECK_TIMEOUT);
        failure.explain(check.await.map(|it| it.steps).unwrap_or_default());
    }

    fn report_end(
        &self,
        desktop: &Desktop,
        client: ClientAddress,
        stage: AttemptStage,
        end: &EndReason,
    ) {
        static FAILURES: LogLimit<NodeId> = LogLimit::new(Duration::from_secs(10));
        let Desktop {
            account: user,
            node,
            ..
        } = desktop;
        let EndReason::Server(failure) = end else {
            return info!(%user, %client, %node, why = %end, "a browser no longer shows a desktop");
        };
        let error = failure.details();
        self.feed
            .history()
            .browser_failed(user, node, stage, &error);
        if FAILURES.record(node.clone()).is_some() {
            warn!(%user, %client, %node, error, "a browser got no desktop");
        }
    }
}

/// The page waits for 15 s without a sign of life.
const CHECK_TIMEOUT: Duration = Duration::from_secs(8);

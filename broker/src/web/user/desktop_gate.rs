//! Gives desktops what they need of the user page: its login, its selection of a server, and its list of sessions.

use std::io;

use proto::screen::ByKeyType;
use proto::{NodeId, PublicKey, SessionState};
use tokio::net::TcpStream;

use super::locked::narrow;
use super::login::restricted_login;
use super::offers::Offers;
use super::own_sessions::User;
use crate::auth::WhyDenied;
use crate::auth::tabs::OpeningTab;
use crate::farm::routes::Routes;
use crate::farm::view::FarmView;
use crate::net::ClientAddress;
use crate::requests::{Desktop, NoDesktop, PageGate};
use crate::telemetry::audit::Field;
use crate::web::common::OtherSession;
use crate::web::desktop::{DesktopGate, DesktopRequest, PromptOutcome, connect};

impl DesktopGate for PageGate {
    type Stream = TcpStream;

    async fn select(
        &self,
        request: &DesktopRequest,
        keys: ByKeyType<PublicKey>,
    ) -> Result<Desktop, NoDesktop> {
        let credentials = request.credentials.clone().ok_or(NoDesktop::LoggedOut)?;
        let mut wanted = request.wanted.clone();
        if let Some(login) = restricted_login(self, &credentials) {
            let user = User::logged_in(self, Some(credentials.clone()), request.client);
            let user = Box::pin(user).await?;
            let reconnects = request.tab.reconnects;
            let narrowed = narrow(
                self,
                (&user, login),
                (&request.profile, &wanted),
                reconnects,
            );
            wanted = narrowed.ok_or(NoDesktop::Locked)?;
        }
        self.select_desktop(
            credentials,
            request.client,
            (&request.profile, &wanted),
            keys,
        )
        .await
    }

    async fn sessions_on(
        &self,
        node: &NodeId,
        request: &DesktopRequest,
        view: &FarmView,
    ) -> Vec<OtherSession> {
        let Ok(user) = User::logged_in(self, request.credentials.clone(), request.client).await
        else {
            return Vec::new();
        };
        Offers::new(&self.settings(), view, &user).sessions_on(node, &user, &request.language)
    }

    async fn logged_out(&self, request: &DesktopRequest) {
        if let Some(credentials) = &request.credentials {
            self.withdrawn(&credentials.authid, request.client).await;
        }
    }

    fn begin_tab(&self, request: &DesktopRequest) -> Option<OpeningTab> {
        let login = self.cookie_login(request.credentials.as_ref()?)?;
        Some(self.tabs().begin(login.for_tabs()))
    }

    fn log_out_if_unused(&self, request: &DesktopRequest, desktop: &Desktop) -> bool {
        let view = self.view();
        let servers = view.nodes();
        let sessions = servers.flat_map(|server| server.occupancy.get(&desktop.account).sessions);
        let running = sessions.filter(|session| session.state == SessionState::Running);
        let running = Vec::from_iter(running.map(|session| session.id.clone()));
        let unused = request.credentials.as_ref().filter(|credentials| {
            self.cookie_login(credentials)
                .is_some_and(|login| !self.tabs().has_open_tab(login.for_tabs(), &running))
        });
        unused
            .inspect(|credentials| self.log_out(credentials, request.client))
            .is_some()
    }

    async fn connect(&self, routes: &Routes) -> io::Result<TcpStream> {
        connect(routes).await
    }

    fn begin_prompts(
        &self,
        desktop: &Desktop,
        client: ClientAddress,
    ) -> Option<impl FnOnce(PromptOutcome)> {
        let Desktop { account, node, .. } = desktop;
        let record = self
            .record(client)
            .with(Field::Task, "sshd login")
            .with(Field::Account, account.as_str())
            .with(Field::Server, node.as_str());
        let guesses = match self.begin_server_guesses(account, node, client) {
            Ok(guesses) => guesses,
            Err(why) => {
                self.audit(record.denied(why));
                return None;
            }
        };
        Some(move |outcome| match outcome {
            PromptOutcome::Granted => {
                guesses.succeed();
                self.audit(record.with(Field::Answer, "granted"));
            }
            PromptOutcome::WrongAnswer => self.audit(record.denied(WhyDenied::Password)),
            PromptOutcome::Unanswered => self.audit(record.denied(WhyDenied::Unanswered)),
            PromptOutcome::NotReached => guesses.forget(),
        })
    }
}

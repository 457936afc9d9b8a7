//! Gives desktops what they need of the user page: its login, its selection of a server, and its list of sessions.

use std::io;

use proto::screen::ByKeyType;
use proto::{NodeId, PublicKey};
use tokio::net::TcpStream;

use super::offers::Offers;
use super::own_sessions::User;
use crate::auth::WhyDenied;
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
        self.select_desktop(
            credentials,
            request.client,
            (&request.profile, &request.wanted),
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
        let Some(user) = User::logged_in(self, request.credentials.clone(), request.client).await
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

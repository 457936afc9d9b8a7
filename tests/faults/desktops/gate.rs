//! The way from a desktop to the simulated farm.

use std::io;
use std::time::Duration;

use broker::auth::tabs::OpeningTab;
use broker::farm::routes::Routes;
use broker::farm::view::FarmView;
use broker::net::ClientAddress;
use broker::profiles::{BrowserLogin, BrowserOptions};
use broker::requests::GivenKey;
use broker::requests::{Cause, Desktop, NoDesktop, SelectedAgent};
use broker::web::desktop::{DesktopGate, DesktopRequest, OtherSession, PromptOutcome};
use proto::screen::{ByKeyType, Clipboard, Files, LoginKeyType};
use proto::{NodeId, PublicKey};
use tests::faults::{Client, Profile};
use tokio::io::DuplexStream;
use tokio::time::sleep;

use super::scene::{Scene, Wait};

impl DesktopGate for &Scene<'_> {
    type Stream = DuplexStream;

    async fn select(
        &self,
        request: &DesktopRequest,
        _: ByKeyType<PublicKey>,
    ) -> Result<Desktop, NoDesktop> {
        if self.logout.is_cancelled() {
            return Err(NoDesktop::LoggedOut);
        }
        let selection = self.replica.select_server(
            &self.user,
            Profile::Farm,
            Client::Browser,
            Some(&request.wanted),
        );
        let selected = selection.await.map_err(|none| match none.cause {
            Cause::WaitingFor(node) => NoDesktop::Waiting(node),
            _ => NoDesktop::NoServer,
        })?;
        let Some(SelectedAgent::Mesh(node)) = selected.agent else {
            return Err(NoDesktop::NoServer);
        };
        self.server.set(
            self.farm
                .wires
                .host_at(selected.server.host.parse().unwrap()),
        );
        self.begin(Wait::Selection);
        // The installation of the key.
        sleep(Duration::from_millis(400)).await;
        let login = self.script.login;
        Ok(Desktop {
            account: self.user.clone(),
            node,
            server: selected.server,
            resume: selected.resume.into_iter().next(),
            options: BrowserOptions {
                kind: proto::SessionKind::Desktop,
                command: "MATE".to_owned(),
                keyboard: None,
                clipboard: Clipboard::default(),
                has_sound: true,
                files: Files::default(),
                login,
            },
            key: match login {
                BrowserLogin::Password => GivenKey::Nothing,
                _ => GivenKey::OfBrowser(LoginKeyType::Ed25519),
            },
            proof: None,
        })
    }

    async fn sessions_on(&self, _: &NodeId, _: &DesktopRequest, _: &FarmView) -> Vec<OtherSession> {
        // Only applications hand over, and this farm has desktops.
        Vec::new()
    }

    async fn logged_out(&self, _: &DesktopRequest) {
        self.logout.cancelled().await;
    }

    fn begin_tab(&self, _: &DesktopRequest) -> Option<OpeningTab> {
        None
    }

    fn log_out_if_unused(&self, _: &DesktopRequest, _: &Desktop) -> bool {
        // As if the browser had another session open.
        false
    }

    async fn connect(&self, routes: &Routes) -> io::Result<DuplexStream> {
        self.begin(Wait::Connection);
        sleep(Duration::from_millis(700)).await;
        let address = routes.iter().next().unwrap().host.parse().unwrap();
        let (ours, theirs) = tokio::io::duplex(1 << 16);
        self.connections
            .try_send((self.farm.wires.host_at(address), theirs))
            .unwrap();
        Ok(ours)
    }

    fn begin_prompts(&self, _: &Desktop, _: ClientAddress) -> Option<impl FnOnce(PromptOutcome)> {
        Some(|outcome| self.record("audit", format!("{outcome:?}")))
    }
}

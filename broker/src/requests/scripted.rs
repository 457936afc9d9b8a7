//! Runs the operator's hook scripts at each stage of a request.

use super::request::Request;
use super::selected::{NewSession, Selected};
use crate::net::ClientAddress;
use crate::profiles::SessionProfile;
use crate::scripts::{Facts, Refused, Scripts, ScriptsConfig, Stage};

/// The scripts of one broker, for one request.
#[derive(Clone, Copy, Debug)]
pub struct Scripted<'a> {
    pub scripts: &'a Scripts,
    pub config: &'a ScriptsConfig,
    pub client: ClientAddress,
}

impl Scripted<'_> {
    /// Runs the scripts before authentication. Returns the changed request, or `None` if there are
    /// no scripts.
    pub async fn before_auth(&self, request: &Request) -> Result<Option<Request>, Refused> {
        let Some(mut facts) = self.facts(Stage::PreAuth, request) else {
            return Ok(None);
        };
        self.scripts.run(self.config, &mut facts).await?;
        let mut request = request.clone();
        request.credentials.user = facts.user;
        request.credentials.login = facts.login;
        request.sid = facts.profile;
        Ok(Some(request))
    }

    /// Runs the scripts after authentication. Returns the profile they choose, or `None` if there
    /// are no scripts. Scripts can't admit a user whose authentication failed.
    pub async fn after_auth(
        &self,
        request: &Request,
        authenticated: bool,
    ) -> Result<Option<String>, Refused> {
        let Some(mut facts) = self.facts(Stage::PostAuth, request) else {
            return Ok(None);
        };
        facts.authenticated = Some(authenticated);
        self.scripts.run(self.config, &mut facts).await?;
        Ok(Some(facts.profile))
    }

    /// Runs the scripts after server selection. They can replace the server.
    pub(super) async fn selected(
        &self,
        request: &Request,
        profile: &SessionProfile,
        mut selected: Selected,
    ) -> Result<Selected, Refused> {
        let Some(mut facts) = self.facts(Stage::SelectSession, request) else {
            return Ok(selected);
        };
        profile.id.as_str().clone_into(&mut facts.profile);
        facts.authenticated = Some(true);
        facts.server = Some(selected.server.host.clone());
        facts.port = Some(selected.server.port);
        self.scripts.run(self.config, &mut facts).await?;
        if let (Some(server), Some(port)) = (facts.server, facts.port) {
            // The sessions exist only on the selected server, and only its agent was asked.
            if server != selected.server.host {
                selected.resume.clear();
                selected.agent = None;
                selected.new_session = NewSession::Here;
            }
            if let NewSession::On(other, _) = &mut selected.new_session {
                other.port = port;
            }
            selected.server.host = server;
            selected.server.port = port;
        }
        Ok(selected)
    }

    /// Returns the input for the scripts of a stage, or `None` if there are no scripts.
    fn facts(&self, stage: Stage, request: &Request) -> Option<Facts> {
        if self.config.of(stage).is_empty() {
            return None;
        }
        Some(Facts {
            stage,
            task: request.task_word.clone(),
            user: request.credentials.user.clone(),
            login: request.credentials.login.clone(),
            profile: request.sid.clone(),
            client: self.client.or_unspecified(),
            authenticated: None,
            server: None,
            port: None,
        })
    }
}

//! The main job of the broker: answering the request of a client. A [`Request`] goes into
//! [`Broker::answer`], a [`Reply`] comes out, and each front end encodes it in its own format.

pub mod access;
mod audit;
mod check_login;
mod client_event;
mod farm_service;
mod list_profiles;
pub mod list_sessions;
mod login;
mod login_keys;
mod login_rules;
mod open_servers;
mod pages;
mod remarks;
mod reply;
pub mod request;
mod scripted;
mod select_session;
mod selected;
mod services;
mod shared_account;
mod wanted_desktop;

use std::borrow::Cow;
use std::sync::Arc;

use crate::auth::{Authenticator, Granted, Source, WhyDenied};
use crate::live_config::{Backend, Settings, SettingsWatch};
use crate::net::ClientAddress;
use crate::placement::PlacementKey;
use crate::scripts::Scripts;
use access::Directory;
use audit::Decision;
use client_event::log_client_event;
pub(crate) use farm_service::FarmService;
use list_profiles::list_profiles;
use login::{Denial, Gate, log_in};
pub use open_servers::OpenServers;
pub use pages::{Desktop, NoDesktop, PageGate, PageLogin};
pub use reply::{Answer, Reply};
use request::{Request, Task};
pub use scripted::Scripted;
use select_session::select_session;
pub use select_session::{Applicant, Cause, Client, NoServer, select_server};
pub use selected::{GivenKey, NewSession, Selected, SelectedAgent};
pub use services::{FarmServices, Searches};
use shared_account::with_login_as_user;
pub use wanted_desktop::WantedDesktop;

/// Answers requests of clients.
#[derive(Clone, Debug)]
pub struct Broker {
    settings: SettingsWatch,
    authenticator: Authenticator,
    services: FarmServices,
    directory: Directory,
    scripts: Scripts,
}

impl Broker {
    pub fn new(
        settings: SettingsWatch,
        authenticator: Authenticator,
        directory: Directory,
        services: FarmServices,
    ) -> Self {
        Self {
            settings,
            authenticator,
            services,
            directory,
            scripts: Scripts::default(),
        }
    }

    /// Returns the settings in force. A request uses one snapshot from start to end.
    pub fn settings(&self) -> Arc<Settings> {
        Arc::clone(&self.settings.borrow())
    }

    pub(crate) fn placement_key(&self) -> PlacementKey {
        self.services.key
    }

    /// Returns the user name in an e-mail address, if this host has an account with this name, and none with
    /// the whole address.
    pub async fn name_in_address<'a>(
        &self,
        backend: &Backend,
        address: &'a str,
    ) -> Option<&'a str> {
        self.directory.name_in_address(backend, address).await
    }

    /// Authenticates the client, performs the task, and writes the audit record.
    pub async fn answer<'a>(
        &self,
        backend: &'a Backend,
        request: &Request,
        source: impl Into<Source>,
    ) -> Result<Reply<'a>, WhyDenied> {
        let source = source.into();
        let with_user = with_login_as_user(backend, request).map(Box::new);
        let request = with_user.as_deref().unwrap_or(request);
        let mut decision = Decision::begin(
            self.authenticator.audit(),
            &self.services.requests,
            self.authenticator.site(),
            request,
            source.client,
        );
        let reply = self.process(backend, request, source, &mut decision).await;
        decision.end(&reply);
        reply.map_err(|denial| denial.why())
    }

    fn gate<'a>(&'a self, backend: &'a Backend, client: ClientAddress) -> Gate<'a> {
        Gate {
            authenticator: &self.authenticator,
            directory: &self.directory,
            scripted: Scripted {
                scripts: &self.scripts,
                config: &backend.scripts,
                client,
            },
        }
    }

    /// Lets a request pass the gate, and performs its task.
    async fn process<'a>(
        &self,
        backend: &'a Backend,
        request: &Request,
        source: Source,
        decision: &mut Decision,
    ) -> Result<Reply<'a>, Denial> {
        let Self {
            authenticator,
            services,
            directory,
            ..
        } = self;
        let gate = self.gate(backend, source.client);
        let terms = request.terms();
        let mut request = Cow::Borrowed(request);
        let login = log_in(gate, backend, &mut request, source, terms).await;
        if let Cow::Owned(rewritten) = &request {
            decision.set_request(rewritten);
        }
        let mut login = login?;
        let request = request.as_ref();
        if let Some(profile) = &login.profile {
            decision.set_profile(request.task, profile);
        }

        let answer = match request.task {
            Task::ListSessions => {
                list_profiles(services, directory, backend, request, &login.granted.who).await
            }
            Task::SelectSession => {
                select_session(services, directory, backend, request, &login, gate.scripted).await
            }
            // A change can't be undone, so it comes after all scripts that may reject the request.
            Task::SetPassword => {
                self.check_any_profile(backend, &login.granted.who).await?;
                let why_kept = authenticator
                    .set_password(
                        &backend.auth,
                        &request.credentials,
                        &request.new_password,
                        &mut login.granted,
                    )
                    .await
                    .map_err(Denial::Credentials)?;
                match why_kept {
                    None => Answer::PasswordChanged,
                    Some(why) => Answer::PasswordKept(why),
                }
            }
            Task::TestConnection => Answer::TestConnection,
            Task::ClientEvent => {
                if !login.is_shared {
                    log_client_event(&services.feed.view(), backend, &login.granted.who, request);
                }
                Answer::Granted
            }
            Task::Other => Answer::Granted,
        };
        let Granted {
            who, authid, proof, ..
        } = login.granted;
        Ok(Reply {
            who,
            authid,
            proof,
            answer,
        })
    }
}

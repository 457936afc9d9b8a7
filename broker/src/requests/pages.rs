//! Logins at the pages for browsers. They pass the same gate as other clients, with a password or with single sign-on.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use proto::screen::ByKeyType;
use proto::v1::{LoginProof, SignOnAnswer, SignOnCallback};
use proto::{BrokerUser, NodeId, PublicKey, Secret, SessionRecord, Text, Username, text};
use tracing::{info, warn};

use super::login::{Denial, log_in};
use super::open_servers::OpenServers;
use super::request::{Request, Task};
use super::selected::{GivenKey, SelectedAgent};
use super::{Answer, Broker, WantedDesktop};
use crate::auth::tabs::BrowserTabs;
use crate::auth::{
    Authenticated, CookieLogin, Credentials, Granted, ServerGuesses, Terms, WhyDenied, WhyKept,
};
use crate::config::{AuthConfig, Mechanism};
use crate::farm::maintenance::Closure;
use crate::farm::names::ServerAddress;
use crate::farm::view::FarmView;
use crate::live_config::{Backend, Settings};
use crate::net::ClientAddress;
use crate::profiles::BrowserOptions;
use crate::telemetry::audit::{Field, Record};

/// The way into one page.
#[derive(Clone, Debug)]
pub struct PageGate {
    broker: Broker,
    page: Page,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Page {
    Users,
    Operators,
}

/// A user who has passed the gate of a page.
#[derive(Debug)]
pub struct PageLogin {
    pub user: BrokerUser,
    pub granted: Granted,
    /// How long the login lasts.
    pub timeout: Duration,
    pub servers: OpenServers,
}

/// The place of a desktop for a browser.
#[derive(Clone, Debug)]
pub struct Desktop {
    pub account: Username,
    pub node: NodeId,
    pub server: ServerAddress,
    /// None for a new session.
    pub resume: Option<SessionRecord>,
    pub options: BrowserOptions,
    /// The broker's key that the server has installed.
    pub key: GivenKey,
    pub proof: Option<LoginProof>,
}

/// Why a browser gets no desktop.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.text())]
pub enum NoDesktop {
    LoggedOut,
    /// A screen lock restricts the login.
    Locked,
    Unchecked,
    NoSuchProfile,
    Limit,
    Waiting(NodeId),
    NoServer,
    /// All servers of the profile are drained.
    Closed(Text),
    NoSuchSession,
}

impl NoDesktop {
    pub fn text(&self) -> Text {
        match self {
            Self::LoggedOut => text!("You are no longer logged in."),
            Self::Locked => {
                text!("A desktop in this browser was locked. Unlock it, or log in again.")
            }
            Self::Unchecked => text!("Your login can't be checked at the moment."),
            Self::NoSuchProfile => text!("You may not open this desktop in a browser."),
            Self::Limit => {
                text!("The limit on sessions is reached; end one of yours, or try again later.")
            }
            Self::Waiting(node) => text!(
                "Your desktop is on {server}, which does not answer at the moment.",
                server = node.as_str()
            ),
            Self::NoServer => text!(
                "No server can show this desktop in a browser at the moment. Try again later, or ask your administrator."
            ),
            Self::Closed(text) => text.clone(),
            Self::NoSuchSession => {
                text!("This desktop has ended, or only X2Go Client can resume it.")
            }
        }
    }
}

impl From<WhyDenied> for NoDesktop {
    fn from(why: WhyDenied) -> Self {
        match why {
            WhyDenied::Unavailable => Self::Unchecked,
            _ => Self::LoggedOut,
        }
    }
}

impl Broker {
    /// Fails if the ACLs leave the user no profile at this address.
    pub(super) async fn check_any_profile(
        &self,
        backend: &Backend,
        who: &Authenticated,
    ) -> Result<(), WhyDenied> {
        let Some(user) = who.user() else {
            return Ok(());
        };
        let settings = self.settings();
        let servers = self
            .open_servers(&settings, backend, user, who.client())
            .await;
        if servers.are_all_profiles_closed {
            return Err(WhyDenied::NoProfile);
        }
        Ok(())
    }
}

impl PageGate {
    pub fn for_users(broker: &Broker) -> Self {
        let broker = Broker {
            authenticator: broker.authenticator.at_user_page(),
            ..broker.clone()
        };
        Self {
            broker,
            page: Page::Users,
        }
    }

    /// Operators need no session profile. The caller checks their group.
    pub fn for_operators(broker: &Broker) -> Self {
        let broker = Broker {
            authenticator: broker.authenticator.at_operator_page(),
            ..broker.clone()
        };
        Self {
            broker,
            page: Page::Operators,
        }
    }

    pub fn settings(&self) -> Arc<Settings> {
        self.broker.settings()
    }

    /// Returns whether a login needs the preset AUTHID beside the password.
    pub fn needs_cookie(&self) -> bool {
        let settings = self.settings();
        settings
            .backend("")
            .is_some_and(|it| it.auth.require_authid)
    }

    /// Returns whether PAM may ask for more than the password.
    pub fn has_second_factor(&self) -> bool {
        !self.broker.services.peers.own_logins().factors.is_empty()
    }

    /// Returns whether users can change their passwords.
    pub fn can_change_passwords(&self) -> bool {
        let settings = self.settings();
        let backend = settings.backend("");
        backend
            .is_some_and(|it| it.auth.allow_password_change && it.auth.mechanism == Mechanism::Pam)
    }

    /// Replaces a password, also an expired one, like `setpass` of other clients. Returns why it is kept, if it is.
    pub async fn change_password(
        &self,
        credentials: Credentials,
        new_password: Secret,
        client: ClientAddress,
    ) -> Result<Option<WhyKept>, WhyDenied> {
        if !self.can_change_passwords() {
            return Ok(Some(WhyKept::Off));
        }
        let backend = self.backend(&self.settings())?;
        let request = Request {
            task: Task::SetPassword,
            new_password,
            ..Request::log_in("setpass", credentials)
        };
        match self.broker.answer(&backend, &request, client).await?.answer {
            Answer::PasswordKept(why) => Ok(Some(why)),
            _ => Ok(None),
        }
    }

    /// Returns where a single sign-on begins.
    pub(crate) async fn begin_sign_on(
        &self,
        client: ClientAddress,
    ) -> Result<SignOnAnswer, SignOnAnswer> {
        self.auth_for_sign_on()?;
        self.broker.authenticator.begin_sign_on(client).await
    }

    /// Returns the credentials with which the user of a callback can try [`Self::pass`].
    pub(crate) async fn finish_sign_on(
        &self,
        callback: SignOnCallback,
        client: ClientAddress,
    ) -> Result<Credentials, SignOnAnswer> {
        let auth = self.auth_for_sign_on()?;
        self.broker
            .authenticator
            .finish_sign_on(&auth, callback, client)
            .await
    }

    /// Records a failure that [`Self::finish_sign_on`] has not seen.
    pub(crate) fn report_failed_sign_on(&self, client: ClientAddress, refusal: &SignOnAnswer) {
        self.broker
            .authenticator
            .report_sign_on(client, Err(refusal));
    }

    fn auth_for_sign_on(&self) -> Result<Arc<AuthConfig>, SignOnAnswer> {
        let auth = self
            .backend(&self.settings())
            .map_err(SignOnAnswer::unavailable)?
            .auth;
        match auth.sign_on_conflict() {
            Some(conflict) => Err(SignOnAnswer::unavailable(conflict)),
            None => Ok(auth),
        }
    }

    /// Checks a password, or the AUTHID of an earlier login at this page.
    pub async fn pass(
        &self,
        credentials: Credentials,
        client: ClientAddress,
        terms: Terms,
    ) -> Result<PageLogin, WhyDenied> {
        let settings = self.settings();
        let backend = self.backend(&settings)?;
        let task_word = match self.page {
            Page::Users => "userpage",
            Page::Operators => "operatorpage",
        };
        let mut request = Cow::Owned(Request::log_in(task_word, credentials));
        let gate = self.broker.gate(&backend, client);
        let login = log_in(gate, &backend, &mut request, client.into(), terms).await;
        let login = login.map_err(|denial| {
            // The authentication has a record of its own.
            if matches!(denial, Denial::Script(_)) {
                let record = self.record(client).of_user(&request.credentials);
                self.audit(denial.add_to(record.with(Field::Task, task_word)));
            }
            denial.why()
        })?;
        let user = login.granted.who.user().ok_or(WhyDenied::User)?.clone();
        let servers = self
            .broker
            .open_servers(&settings, &backend, &user, client)
            .await;
        if self.page == Page::Users && servers.are_all_profiles_closed {
            let why = WhyDenied::NoProfile;
            info!(%user, %client, %why, "access denied");
            let record = self.record(client).of_user(&request.credentials);
            self.audit(record.with(Field::Task, task_word).denied(why));
            return Err(why);
        }
        Ok(PageLogin {
            user,
            granted: login.granted,
            timeout: backend.auth.authid.timeout,
            servers,
        })
    }

    /// Selects a desktop with `selectsession`, as for other clients, and installs `key` for its account. A running
    /// session stays with its client.
    pub async fn select_desktop(
        &self,
        credentials: Credentials,
        client: ClientAddress,
        (profile, wanted): (&str, &WantedDesktop),
        keys: ByKeyType<PublicKey>,
    ) -> Result<Desktop, NoDesktop> {
        let backend = self.backend(&self.settings())?;
        let request = Request {
            task: Task::SelectSession,
            sid: profile.to_owned(),
            browser_keys: Some(keys),
            browser: Some(wanted.clone()),
            ..Request::log_in("selectsession", credentials)
        };
        let reply = self.broker.answer(&backend, &request, client).await?;
        let selected = match reply.answer {
            Answer::Selected(selected) => selected,
            Answer::NoServer { is_limit: true, .. } => return Err(NoDesktop::Limit),
            Answer::NoServer { .. } if *wanted != WantedDesktop::Any => {
                return Err(NoDesktop::NoSuchSession);
            }
            Answer::NoServer { .. } => {
                let now = self.broker.services.clock.since_epoch();
                let profile = backend.profiles.get(profile);
                let closure = profile.and_then(|it| Closure::of_profile(&self.view(), it, now));
                let closure = closure.filter(Closure::has_begun);
                return Err(closure.map_or(NoDesktop::NoServer, |it| NoDesktop::Closed(it.text())));
            }
            Answer::TryAgain { node, .. } => return Err(NoDesktop::Waiting(node)),
            _ => return Err(NoDesktop::NoSuchProfile),
        };
        // A script can have chosen a server that was not asked.
        let (Some(SelectedAgent::Mesh(node)), Some(options), Some(account)) =
            (selected.agent, selected.browser, reply.who.account())
        else {
            return Err(NoDesktop::NoServer);
        };
        Ok(Desktop {
            account: account.clone(),
            node,
            server: selected.server,
            resume: selected.resume.into_iter().next(),
            options: *options,
            key: selected.key,
            proof: reply.proof,
        })
    }

    /// Fails if a person has given too many wrong answers to the sshd of servers.
    pub(crate) fn begin_server_guesses(
        &self,
        account: &Username,
        server: &NodeId,
        client: ClientAddress,
    ) -> Result<ServerGuesses, WhyDenied> {
        let backend = self.backend(&self.settings())?;
        let authenticator = &self.broker.authenticator;
        authenticator.begin_server_guesses(&backend.auth, account, server, client)
    }

    /// Returns None unless this farm has signed the cookie.
    pub fn cookie_login(&self, credentials: &Credentials) -> Option<CookieLogin> {
        let auth = self.backend(&self.settings()).ok()?.auth;
        let authenticator = &self.broker.authenticator;
        authenticator.cookie_login(&auth, &credentials.authid)
    }

    pub fn tabs(&self) -> &Arc<BrowserTabs> {
        &self.broker.authenticator.shared().tabs
    }

    pub fn view(&self) -> Arc<FarmView> {
        self.broker.services.feed.view()
    }

    /// Ends the login of a cookie. No script, ACL or service can prevent that.
    pub fn log_out(&self, credentials: &Credentials, client: ClientAddress) {
        let Ok(backend) = self.backend(&self.settings()) else {
            return;
        };
        if let Some(user) = self
            .broker
            .authenticator
            .log_out(&backend.auth, &credentials.authid)
        {
            info!(%user, %client, "user logged out of the page of sessions");
            let record = self.record(client).with(Field::User, user.as_str());
            self.audit(
                record
                    .with(Field::Task, "logout")
                    .with(Field::Answer, "granted"),
            );
        }
    }

    /// Returns when the login of this AUTHID has been ended.
    pub async fn withdrawn(&self, authid: &Secret, client: ClientAddress) {
        if let Ok(auth) = self.backend(&self.settings()).map(|backend| backend.auth) {
            self.broker
                .authenticator
                .withdrawn(&auth, authid, client)
                .await;
        }
    }

    /// Fails if a login from the time `first` no longer holds: an operator has ended it, or the account is closed.
    pub async fn check_login(
        &self,
        user: &BrokerUser,
        client: ClientAddress,
        first: u64,
    ) -> Result<(), WhyDenied> {
        let backend = self.backend(&self.settings())?;
        let authenticator = &self.broker.authenticator;
        authenticator
            .check_login(&backend.auth, user, client, first)
            .await
    }

    /// Starts the audit record of a decision.
    pub fn record(&self, client: ClientAddress) -> Record {
        Record::new("decision", self.broker.authenticator.site(), client)
            .by_client(self.broker.authenticator.client_kind())
    }

    pub fn audit(&self, record: Record) {
        self.broker.authenticator.audit().take(record);
    }

    /// Returns the default backend, with the settings for logins at this page.
    fn backend(&self, settings: &Settings) -> Result<Backend, WhyDenied> {
        let checks_passwords = |backend: &&Backend| backend.auth.mechanism != Mechanism::None;
        let Some(backend) = settings.backend("").filter(checks_passwords) else {
            let page = self.page;
            warn!(
                ?page,
                "nobody can log in: the default backend is disabled, or has auth-mech = none"
            );
            return Err(WhyDenied::Unavailable);
        };
        let mut auth = AuthConfig {
            require_password: true,
            ..AuthConfig::clone(&backend.auth)
        };
        // A desktop needs the login whenever it reconnects.
        if self.page == Page::Users && settings.frontends.novnc.is_none() {
            auth.authid.timeout = auth.authid.timeout.min(LONGEST_OF_USER);
        }
        // Otherwise, nobody could log out, and the ticket of a login would stay valid.
        auth.authid.is_static = false;
        Ok(Backend {
            auth: Arc::new(auth),
            ..backend.clone()
        })
    }
}

/// Enough to end a session. Others may use the same browser later.
const LONGEST_OF_USER: Duration = Duration::from_secs(30 * 60);

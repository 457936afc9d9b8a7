//! Login of xpra clients.

use broker::access::acl::ClientPattern;
use broker::access::groups::GroupsHandle;
use broker::auth::decision::is_same;
use broker::auth::guard::Guard;
use broker::auth::password::Passwords;
use broker::auth::{Credentials, WhyDenied};
use broker::config::{Config, GatewayLogin};
use broker::net::ClientAddress;
use broker::net::connection_limits::{ConnectionPermit, Processing};
use broker::requests::Scripted;
use broker::requests::request::Request;
use broker::scripts::Scripts;
use broker::telemetry::audit::{Audit, Field, Record};
use broker::telemetry::typed_names;
use proto::{BrokerUser, Secret};
use tracing::{error, warn};

use crate::attempts::AttemptReports;
use crate::challenge::Challenge;
use crate::demands::LiveDemands;
use crate::farm::{Farm, Ticket};
use crate::hello::Hello;
use crate::origin::Origin;
use crate::packet::PacketError;
use crate::prompt::{ask_user, random_salt};
use crate::refusal::Refusal;
use crate::session::{Session, Startable};
use crate::shared_failures::SharedFailures;
use crate::stream::{BoxedStream, ReceiveError};
use crate::this_host::{self, ThisHost};
use crate::users::{self, UserRecord};

/// Logs users in, and finds their sessions.
pub(crate) struct Logins {
    pub(crate) config: Config,
    pub(crate) method: GatewayLogin,
    pub(crate) passwords: Passwords,
    pub(crate) guard: Guard<SharedFailures>,
    pub(crate) audit: Audit,
    pub(crate) attempts: AttemptReports,
    /// None if the gateway does not belong to a farm.
    pub(crate) farm: Option<Farm>,
    pub(crate) groups: GroupsHandle,
    pub(crate) scripts: Scripts,
    pub(crate) demands: LiveDemands,
}

/// A user who has logged in.
pub(crate) struct LoggedIn {
    /// The name that the client has sent; for the log only.
    pub(crate) name: String,
    /// The last hello, which is for the session.
    pub(crate) hello: Hello,
    pub(crate) found: UserSessions,
    /// From the answer of the client on, a new connection must not replace this one.
    pub(crate) processing: Processing,
}

/// What a user may connect to.
#[derive(Default)]
pub(crate) struct UserSessions {
    pub(crate) sessions: Vec<Session>,
    /// Where the user may start sessions, if anywhere.
    pub(crate) startable: Option<Startable>,
    pub(crate) without_compression: bool,
}

/// What a client has sent to prove its password.
pub(crate) enum Sent {
    Nothing,
    /// The password itself.
    Password(Secret),
    /// A digest of the password, in a hello that answers this challenge.
    Digest(Challenge, Hello),
}

impl Sent {
    fn proves(&self, own: &Secret) -> bool {
        match self {
            Self::Nothing => false,
            Self::Password(sent) => is_same(own, sent),
            Self::Digest(challenge, hello) => challenge.is_answered(hello, own),
        }
    }
}

impl Logins {
    /// Logs a user in. Clients that have no password yet ask the user for it.
    pub(crate) async fn log_in(
        &self,
        client: &mut BoxedStream,
        first: Hello,
        origin: &Origin,
        permit: &ConnectionPermit,
    ) -> Result<LoggedIn, Refusal> {
        if first.wants_encryption() {
            return Err(ReceiveError::from(PacketError::Encrypted).into());
        }
        // Clients that expect a challenge fail without one. So for them, the login in the browser's HTTP
        // request does not count.
        let expects_challenge = first.expects_challenge();
        let browser_login = if expects_challenge {
            None
        } else {
            origin.login.as_ref()
        };
        // PAM can't check a digest.
        let needs_clear_text = self.method == GatewayLogin::Broker;
        if (browser_login.is_some() || needs_clear_text) && !origin.is_encrypted {
            return Err(Refusal::Unencrypted);
        }
        let sends_challenge = match &self.method {
            GatewayLogin::Users | GatewayLogin::Broker => true,
            // No password is needed, and clients in other networks are refused anyway.
            GatewayLogin::Allow(networks) => {
                expects_challenge && is_allowed(networks, origin.address)
            }
        };
        let name = match browser_login {
            Some(login) => login.name.clone(),
            None => first.user_name(),
        };
        let (hello, sent) = match browser_login {
            Some(login) => (first, Sent::Password(login.password.clone())),
            None if sends_challenge => ask_for_password(client, first, needs_clear_text).await?,
            None => (first, Sent::Nothing),
        };
        let processing = permit.process();
        let found = self.sessions_of(&name, &sent, origin.address).await?;
        Ok(LoggedIn {
            name,
            hello,
            found,
            processing,
        })
    }

    /// Checks a login, and returns the user's sessions.
    pub(crate) async fn sessions_of(
        &self,
        name: &str,
        sent: &Sent,
        address: ClientAddress,
    ) -> Result<UserSessions, Refusal> {
        let checked = self.check(name, sent, address).await;
        if checked.is_ok() {
            typed_names::confirm(name);
        }
        let mechanism = match &self.method {
            GatewayLogin::Users => "users file",
            GatewayLogin::Broker => self.config.auth.inifile.mechanism.as_str(),
            GatewayLogin::Allow(_) => "network",
        };
        let record =
            audit_record("authentication", name, address).with(Field::Mechanism, mechanism);
        self.audit.take(with_result(record, checked.as_ref().err()));
        self.attempts
            .add(name, address.peer(), checked.as_ref().err());
        checked
    }

    async fn check(
        &self,
        name: &str,
        sent: &Sent,
        address: ClientAddress,
    ) -> Result<UserSessions, Refusal> {
        let valid_user = || BrokerUser::parse(name).map_err(|_invalid| Refusal::Password);
        let mut found = UserSessions::default();
        let record = match &self.method {
            GatewayLogin::Allow(networks) => {
                if !is_allowed(networks, address) {
                    return Err(Refusal::Network);
                }
                self.records(name).await?.into_iter().next()
            }
            GatewayLogin::Users => {
                let check = async {
                    let records = self.records(name).await?;
                    if !records.is_empty() {
                        typed_names::confirm(name);
                    }
                    records
                        .into_iter()
                        .find(|record| {
                            !record.password.expose().is_empty() && sent.proves(&record.password)
                        })
                        .ok_or(Refusal::Password)
                };
                Some(self.guarded(&valid_user()?, address, check).await?)
            }
            GatewayLogin::Broker => {
                let Sent::Password(password) = sent else {
                    return Err(Refusal::Password);
                };
                let (name, of_user) = Box::pin(self.like_broker(name, password, address)).await?;
                found = of_user;
                self.records(&name).await?.into_iter().next()
            }
        };
        found.without_compression = record.as_ref().is_some_and(|it| it.without_compression);
        // A user whose sessions can't be used does not get those of everybody.
        let urls = record.and_then(|record| record.sessions);
        let urls = urls.unwrap_or_else(|| self.config.gateway.sessions.clone());
        found.sessions.extend(urls.into_iter().map(Session::At));
        Ok(found)
    }

    /// Checks a password like the broker, with its hook scripts. Returns the name of the user, which a script can
    /// change, and the user's sessions.
    async fn like_broker(
        &self,
        name: &str,
        password: &Secret,
        address: ClientAddress,
    ) -> Result<(String, UserSessions), Refusal> {
        let demands = self.demands.get().await;
        if demands.needs_cookie {
            return Err(Refusal::Cookie);
        }
        let scripted = Scripted {
            scripts: &self.scripts,
            config: &demands.scripts,
            client: address,
        };
        let credentials = Credentials {
            user: name.to_owned(),
            ..Credentials::default()
        };
        let request = Request::log_in("xpra", credentials);
        let rewritten = scripted.before_auth(&request).await;
        let request = rewritten.or(Err(Refusal::Script))?.unwrap_or(request);
        let found = match BrokerUser::parse(&request.credentials.user) {
            Err(_invalid) => Err(Refusal::Password),
            Ok(user) if this_host::is_served(&self.config) => {
                self.on_this_host(&user, password, address).await
            }
            Ok(user) => self.on_servers(&user, password, address).await,
        };
        let accepted = scripted.after_auth(&request, found.is_ok()).await;
        let found = found?;
        accepted.or(Err(Refusal::Script))?;
        Ok((request.credentials.user, found))
    }

    /// Checks the password, and returns the user's sessions on this host.
    async fn on_this_host(
        &self,
        user: &BrokerUser,
        password: &Secret,
        address: ClientAddress,
    ) -> Result<UserSessions, Refusal> {
        let check = async {
            let checked = self.passwords.check_for_xpra(user, password, address);
            checked.await.map_err(refusal_of_login)
        };
        let answer = self.guarded(user, address, check).await?;
        if !answer.refusal.is_empty() {
            warn!(%user, error = answer.refusal, "no xpra sessions on this host can be used");
            return Err(Refusal::Lookup);
        }
        let may_start = this_host::may_start(&self.config, &self.groups, user).await;
        let (host, sessions) = ThisHost::after_login(self.passwords.pam.clone(), answer);
        Ok(UserSessions {
            sessions: sessions.into_iter().map(Session::Here).collect(),
            startable: may_start.then_some(Startable::Here(host)),
            without_compression: false,
        })
    }

    /// Runs a password check within the limits of the guard.
    async fn guarded<T>(
        &self,
        user: &BrokerUser,
        address: ClientAddress,
        check: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        let limits = &self.config.auth.inifile.failures;
        self.guard
            .check(limits, user, address.peer(), check)
            .await?
    }

    /// Checks the password like the broker, and returns the user's sessions on X2Go servers.
    async fn on_servers(
        &self,
        user: &BrokerUser,
        password: &Secret,
        address: ClientAddress,
    ) -> Result<UserSessions, Refusal> {
        let request = self
            .farm
            .as_ref()
            .and_then(|farm| farm.proof_request(address.peer()));
        let mechanism = &self.config.auth.inifile.mechanism;
        let check = async {
            self.passwords
                .check(mechanism, user, password, address, request)
                .await
                .map_err(refusal_of_login)
        };
        let proof = self.guarded(user, address, check).await?;
        let Some(farm) = &self.farm else {
            return Ok(UserSessions::default());
        };
        // An empty login asks for the user's own account, which is always granted.
        let Ok(login) = self.config.accounts.logins.login(user, "") else {
            return Ok(UserSessions::default());
        };
        let ticket = Ticket {
            account: login.account,
            proof,
        };
        let found = farm
            .sessions(ticket, user, address.or_unspecified())
            .await
            .map_err(|error| {
                warn!(%error, "the sessions on X2Go servers are unknown");
                Refusal::Lookup
            })?;
        let may_start = !found.startable.is_empty();
        Ok(UserSessions {
            sessions: found.running.into_iter().map(Session::On).collect(),
            startable: may_start.then_some(Startable::OnServers(found.startable)),
            without_compression: false,
        })
    }

    /// Returns the records of a user in the users file, if there is such a file.
    async fn records(&self, name: &str) -> Result<Vec<UserRecord>, Refusal> {
        let Some(path) = &self.config.gateway.users else {
            return Ok(Vec::new());
        };
        let file = path.clone();
        let name = name.to_owned();
        tokio::task::spawn_blocking(move || users::find(&file, &name))
            .await
            .unwrap_or_else(|stopped| Err(stopped.into()))
            .map_err(|error| {
                error!(%error, path = %path.display(), "the users file can't be read");
                Refusal::Lookup
            })
    }
}

/// Starts an audit record about an xpra client.
pub(crate) fn audit_record(kind: &str, name: &str, client: ClientAddress) -> Record {
    Record::new(kind, "", client)
        .with(Field::Frontend, "xpra")
        .with_typed(Field::User, name)
}

/// Adds the result to an audit record.
pub(crate) fn with_result(record: Record, refusal: Option<&Refusal>) -> Record {
    match refusal {
        None => record.with(Field::Answer, "granted"),
        Some(why) => record
            .with(Field::Answer, "denied")
            .with(Field::Why, why.to_string()),
    }
}

fn refusal_of_login(why: WhyDenied) -> Refusal {
    match why {
        _ if why.is_of_password() => Refusal::Password,
        _ => Refusal::Unavailable,
    }
}

fn is_allowed(networks: &[ClientPattern], address: ClientAddress) -> bool {
    let is_listed = |address| networks.iter().any(|network| network.contains(address));
    address.known().is_some_and(is_listed)
}

/// Sends a challenge, and receives the hello with the answer. Meanwhile, nothing of the first hello
/// stays in memory.
async fn ask_for_password(
    client: &mut BoxedStream,
    first: Hello,
    needs_clear_text: bool,
) -> Result<(Hello, Sent), Refusal> {
    let challenge =
        Challenge::new(&first, needs_clear_text, random_salt()?).ok_or(Refusal::Digest)?;
    let packet = challenge.packet(first.encoding(), "password");
    drop(first);
    let hello = ask_user(client, &packet).await?;
    let sent = match challenge.password(&hello) {
        Some(password) => Sent::Password(password),
        None => Sent::Digest(challenge, hello.clone()),
    };
    Ok((hello, sent))
}

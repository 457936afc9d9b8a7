//! Authentication of client requests.
//!
//! [`Authenticator::authenticate`] names the steps. [`decision`] holds the rules as pure functions: which
//! credential decides, and whether an AUTHID is valid. [`guard`] limits password checks, `password` runs
//! them, and `issue` verifies and issues AUTHIDs. [`SharedState`] is what all replicas know: which
//! AUTHIDs were used, and which logins failed.

mod account;
mod attempt;
mod audit;
pub mod authid;
mod change;
mod check_limits;
mod cookie_login;
pub mod decision;
pub mod failures;
pub mod guard;
mod https_get;
mod issue;
pub mod pam;
pub mod password;
mod peer;
mod person;
mod preset;
mod proof;
mod running_checks;
mod server_guesses;
mod shared_state;
pub mod sharing;
mod sign_on;
mod steps;
pub mod tabs;
pub mod used_authids;

use std::fmt;
use std::future::pending;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use logins::ended_logins::{Login, Scope};
use pki::IdentityWatch;
use proto::Secret;
use proto::logins::LoginRules;
use proto::v1::ProofBasis;
use proto::{AccountCheck, BrokerUser, Dialogue, LoginClient, NodeId, PamVerdict, Username};
use runtime::Clock;
use tokio::time::sleep;
use tracing::{debug, info};

use crate::config::{AuthConfig, Mechanism};
use crate::net::ClientAddress;
use crate::telemetry::audit::Audit;
use crate::telemetry::typed_names;
use account::Standing;
use attempt::Attempt;
use audit::{CheckedBy, Report};
pub use change::WhyKept;
use check_limits::SignOnLimits;
pub use cookie_login::{CookieLogin, LoginState};
use decision::Step;
use failures::Failures;
use guard::FailureCounts as _;
use issue::{AuthIds, Issued};
pub(crate) use password::LONGEST_PASSWORD;
use password::Passwords;
pub use peer::{LocalPeer, Source};
pub(crate) use person::Asked;
pub use person::Person;
pub use proof::{Authenticated, Credentials, Granted, PasswordUse, Terms, WhyDenied};
use running_checks::RunningChecks;
pub(crate) use server_guesses::ServerGuesses;
pub use shared_state::SharedState;

/// Checks credentials. Cheap to clone; clones share all state.
#[derive(Clone)]
pub struct Authenticator {
    parts: Arc<Parts>,
    /// The name of the broker whose clients are checked; empty for the main broker.
    site: Arc<str>,
    /// Where its AUTHIDs are valid.
    audience: Arc<str>,
    /// None for the operator page.
    client_kind: Option<LoginClient>,
}

struct Parts {
    passwords: Arc<Passwords>,
    checks: Arc<RunningChecks>,
    sign_on_limits: SignOnLimits,
    authids: AuthIds,
    shared: Arc<SharedState>,
    audit: Audit,
}

/// With the time for which an answer is reused, a desktop closes within a minute of a lock.
const RECHECK_PAUSE: Duration = Duration::from_secs(25);
/// How the audience of a page for users begins.
const USER_PAGE: &str = "user page ";

impl Authenticator {
    /// Creates an authenticator that verifies AUTHIDs against the farm's root in `identity`,
    /// and asks PAM through the socket `authservice`.
    pub fn new(identity: IdentityWatch, clock: Clock, authservice: &Path, audit: Audit) -> Self {
        let failures = Failures::of_farm(&identity.borrow());
        let shared = Arc::new(SharedState::new(clock.clone(), failures));
        let passwords = Passwords::new(authservice);
        let authids = AuthIds::new(identity, clock, passwords.pam.clone(), Arc::clone(&shared));
        let parts = Parts {
            passwords: Arc::new(passwords),
            checks: Arc::new(RunningChecks::new(Arc::clone(&shared))),
            sign_on_limits: SignOnLimits::default(),
            authids,
            shared,
            audit,
        };
        Self {
            parts: Arc::new(parts),
            site: "".into(),
            audience: "".into(),
            client_kind: Some(LoginClient::X2GoClient),
        }
    }

    /// Returns an authenticator for the clients of the broker `site`. An AUTHID of one broker
    /// is not valid at another.
    pub fn at(&self, site: &str) -> Self {
        Self {
            parts: Arc::clone(&self.parts),
            site: site.into(),
            audience: site.into(),
            client_kind: self.client_kind,
        }
    }

    /// Returns an authenticator for the page for users. Its AUTHIDs are valid only there.
    pub(crate) fn at_user_page(&self) -> Self {
        Self {
            // Names of brokers have no spaces.
            audience: format!("{USER_PAGE}{}", self.site).into(),
            client_kind: Some(LoginClient::Browser),
            ..self.clone()
        }
    }

    pub(crate) fn at_operator_page(&self) -> Self {
        Self {
            client_kind: None,
            ..self.at(proto::LoginProof::OPERATOR_PAGE)
        }
    }

    pub(crate) fn client_kind(&self) -> Option<LoginClient> {
        self.client_kind
    }

    pub(crate) fn is_at_user_page(&self) -> bool {
        self.audience.starts_with(USER_PAGE)
    }

    /// Fails if a login from the time `first` no longer holds: it has been ended, or the account is closed.
    pub(crate) async fn check_login(
        &self,
        config: &AuthConfig,
        user: &BrokerUser,
        client: ClientAddress,
        first: u64,
    ) -> Result<(), WhyDenied> {
        let Parts {
            authids, shared, ..
        } = &*self.parts;
        if shared
            .ended
            .list
            .has_ended(&shared.ended.login_of_user(user, first).await)
        {
            return Err(WhyDenied::Ended);
        }
        authids
            .check_account(&config.mechanism, user, client, AccountCheck::Broker)
            .await
    }

    /// Ends the login of an AUTHID, and returns its user, unless it has ended before. A valid signature is enough,
    /// since this only takes rights away.
    pub(crate) fn log_out(&self, config: &AuthConfig, authid: &Secret) -> Option<BrokerUser> {
        let Parts {
            authids, shared, ..
        } = &*self.parts;
        let facts = authids.facts_of(authid, &self.audience, &config.mechanism)?;
        if shared.ended.list.has_ended(&Login::of(&facts)) {
            return None;
        }
        let now = shared.now();
        shared
            .ended
            .list
            .learn(Scope::of_login(&facts), now.max(facts.first));
        // For the time after later logouts have displaced the entry.
        let _or_used_before = shared.use_up(&facts, now);
        facts.user
    }

    /// Returns when the login of an AUTHID has been ended. Its expiry does not count. Keeps checking the account for a
    /// user at `client`.
    pub(crate) async fn withdrawn(
        &self,
        config: &AuthConfig,
        authid: &Secret,
        client: ClientAddress,
    ) {
        let Parts {
            authids, shared, ..
        } = &*self.parts;
        let Some(facts) = authids.facts_of(authid, &self.audience, &config.mechanism) else {
            return;
        };
        let login = shared.ended.login_of(&facts).await;
        let refused = async {
            let (Mechanism::Pam, Some(user)) = (&config.mechanism, &facts.user) else {
                return pending().await;
            };
            loop {
                sleep(RECHECK_PAUSE).await;
                // Boxed, so that an open desktop needs its memory only during a check.
                let standing = Box::pin(authids.accounts.standing(
                    user,
                    client,
                    AccountCheck::Broker,
                ));
                if matches!(standing.await, Some(Standing::Refused | Standing::Closed)) {
                    info!(%user, %client, "PAM no longer accepts the user, so a login is ended");
                    let until = shared.now().max(facts.first);
                    return shared.ended.list.learn(Scope::of_login(&facts), until);
                }
            }
        };
        tokio::select! {
            () = shared.ended.list.wait_for_end(&login) => {}
            () = refused => {}
        }
    }

    /// Checks the credentials of a request from `source`: an address, or a process of this host
    /// whose user the kernel reports, so that no password is needed.
    ///
    /// A login with another account than the user's own needs a login rule, because the answer
    /// contains the sessions of that account.
    pub async fn authenticate(
        &self,
        config: &AuthConfig,
        logins: &LoginRules,
        credentials: &Credentials,
        source: impl Into<Source>,
        terms: Terms,
    ) -> Result<Granted, WhyDenied> {
        let Source { client, peer } = source.into();
        if let Some(peer) = peer.as_ref().filter(|peer| peer.is_owner) {
            typed_names::confirm(peer.user().as_str());
        }
        let without_password = peer.is_some().then(|| peer::without_password(config));
        let config = without_password.as_ref().unwrap_or(config);
        let report = Report::new(
            &self.parts.audit,
            &self.site,
            peer.as_ref()
                .map_or(self.client_kind, |_| Some(LoginClient::Ssh)),
            config,
            credentials,
            client,
        );
        let preset = preset::of(&config.authid).await;

        let login = match decision::login(logins, credentials, peer.as_ref()) {
            Ok(login) => login,
            Err(why) => return Err(report.denied(CheckedBy::Nothing, why)),
        };
        let step = match decision::step(config, credentials, preset.as_ref()) {
            Ok(step) => step,
            Err(why) => return Err(report.denied(CheckedBy::Nothing, why)),
        };

        let attempt = Attempt {
            audience: &self.audience,
            config,
            credentials,
            user: login.as_ref().map(|login| &login.user),
            client,
            peer: peer.as_ref(),
            terms,
        };
        // sshd checked the account when the connection was opened, which can be long ago.
        let of_peer = match peer.as_ref().filter(|peer| peer.is_owner) {
            Some(peer) => {
                let accounts = &self.parts.authids.accounts;
                Box::pin(accounts.check(peer.user(), client, AccountCheck::Sshd)).await
            }
            None => Ok(()),
        };
        if of_peer == Err(WhyDenied::Closed) {
            return Err(report.denied(CheckedBy::Kernel, WhyDenied::Closed));
        }
        if let Some(peer) = &peer
            && Box::pin(self.has_connection_ended(peer)).await
        {
            return Err(report.denied(CheckedBy::Kernel, WhyDenied::Ended));
        }
        let issued = match step {
            Step::LetIn => {
                report.granted(CheckedBy::Nothing);
                Issued::default()
            }
            Step::LetInByPreset => {
                report.granted(CheckedBy::PresetAuthId);
                Issued {
                    authid: preset,
                    proof: None,
                }
            }
            Step::CheckAuthId => match self.parts.authids.renew(attempt).await {
                Ok(issued) => {
                    report.granted(CheckedBy::AuthId);
                    issued
                }
                Err(why) if decision::works_without_authid(attempt, why) => {
                    let user = typed_names::loggable(&credentials.user);
                    debug!(%user, %client, %why, "ignoring the AUTHID");
                    // Boxed, because few requests need it.
                    Box::pin(self.log_in(attempt, report)).await?
                }
                Err(why) => return Err(report.denied(CheckedBy::AuthId, why)),
            },
            Step::AskForPassword => self.log_in(attempt, report).await?,
        };
        let is_delegated = peer.is_some() || issued.is_sign_on();
        Ok(Granted {
            who: Authenticated {
                login,
                client,
                is_delegated,
            },
            authid: issued.authid,
            // SSH logins work without an authservice, but agents must not act for an unchecked account.
            proof: issued.proof.filter(|_| of_peer.is_ok()),
        })
    }

    /// An SSH connection is a login, too: it needs no further password.
    async fn has_connection_ended(&self, peer: &LocalPeer) -> bool {
        let ended = &self.parts.shared.ended;
        match peer.since {
            Some(since) => ended
                .list
                .has_ended(&ended.login_of_user(peer.user(), since).await),
            None => false,
        }
    }

    /// Checks the password, unless the mechanism needs none, and issues the first AUTHID of a login.
    async fn log_in(&self, attempt: Attempt<'_>, report: Report) -> Result<Issued, WhyDenied> {
        let Attempt { config, client, .. } = attempt;
        let authids = &self.parts.authids;
        let draft = authids.first_draft(attempt);
        if matches!(config.mechanism, Mechanism::None | Mechanism::LocalPeer) {
            let issued = match draft {
                Some(draft) => authids.issue_to_peer(&draft, attempt.peer).await,
                None => Issued::default(),
            };
            report.granted(match attempt.peer {
                Some(_) => CheckedBy::Kernel,
                None => CheckedBy::Nothing,
            });
            return Ok(issued);
        }
        let Some(user) = attempt.user else {
            return Err(report.denied(CheckedBy::Password, WhyDenied::Password));
        };

        let request = draft
            .as_ref()
            .map(|draft| issue::request(draft, ProofBasis::Password));
        let check = {
            let parts = Arc::clone(&self.parts);
            let mechanism = config.mechanism.clone();
            let dialogue = if config.allow_password_change {
                Dialogue::LoginAndChange
            } else {
                Dialogue::Login
            };
            let user = user.clone();
            let Credentials {
                password, person, ..
            } = attempt.credentials.clone();
            // Returns the proof, and when the login begins if the password was changed.
            async move {
                let Parts {
                    passwords, shared, ..
                } = &*parts;
                let (Some(person), Mechanism::Pam) = (&person, &mechanism) else {
                    let checked = passwords.check(&mechanism, &user, &password, client, request);
                    return Ok((checked.await?, None));
                };
                let answer =
                    passwords.converse(&user, &password, client, request, (person, dialogue));
                let answer = Box::pin(answer).await?;
                if answer.verdict != PamVerdict::Changed {
                    return Ok((answer.proof, None));
                }
                let first =
                    change::end_earlier_logins(shared, &user, client, answer.proof.as_ref()).await;
                change::wait_for_new_login(shared, first).await;
                Ok((answer.proof, Some(first)))
            }
        };
        let checked = self.parts.checks.run(report, attempt, user, check).await;
        if matches!(checked, Err(WhyDenied::Expired)) {
            if attempt.replaces_password() || self.is_at_user_page() {
                // It counted as a failure, for which the change would have to wait.
                self.parts.shared.forgive(user, client.peer());
            }
            if attempt.replaces_password() {
                return Ok(Issued::default());
            }
        }
        let (proof, first) = checked?;
        authids.accounts.accept(user, client);
        Ok(match (draft, first) {
            (Some(draft), Some(first)) => authids.issue(&draft.begun_at(first), proof),
            (Some(draft), None) => authids.issue(&draft, proof),
            (None, _) => Issued::default(),
        })
    }

    /// Changes the password of a client that has logged in with [`PasswordUse::Replaced`], and ends the user's logins.
    /// The client gets the AUTHID of a new one. Returns why the password was not changed, if it was not. The old
    /// password must be correct even if an AUTHID was enough for the login. Wrong ones count as failed logins.
    pub async fn set_password(
        &self,
        config: &AuthConfig,
        credentials: &Credentials,
        new: &Secret,
        granted: &mut Granted,
    ) -> Result<Option<WhyKept>, WhyDenied> {
        let Parts {
            authids,
            shared,
            checks,
            ..
        } = &*self.parts;
        let client = granted.who.client();
        let keep = |why: WhyKept| {
            let user = granted.who.user().map(tracing::field::display);
            info!(user, %client, %why, "a password was not changed");
            Ok(Some(why))
        };
        let user = match change::changing_user(config, credentials, &granted.who) {
            Ok(user) => user,
            Err(why) => return keep(why),
        };
        let attempt = Attempt {
            audience: &self.audience,
            config,
            credentials,
            user: Some(user),
            client,
            peer: None,
            terms: Terms::USUAL,
        };
        // The login did not use up its AUTHID, because the change can fail.
        let has_login = granted.authid.is_some() || !credentials.authid.expose().is_empty();
        let draft = authids.first_draft(attempt).filter(|_| has_login);
        let change = {
            let (passwords, shared) = (Arc::clone(&self.parts.passwords), Arc::clone(shared));
            let (user, old, new) = (user.clone(), credentials.password.clone(), new.clone());
            let request = draft
                .as_ref()
                .map(|draft| issue::request(draft, ProofBasis::Password));
            // In the task of the change, which also runs to its end if the client leaves.
            async move {
                let changed = passwords.change(&user, &old, &new, client, request).await?;
                let proof = match changed {
                    Ok(proof) => proof,
                    Err(why) => return Ok(Err(why)),
                };
                let first =
                    change::end_earlier_logins(&shared, &user, client, proof.as_ref()).await;
                Ok(Ok((proof, first)))
            }
        };
        let report = Report::new(
            &self.parts.audit,
            &self.site,
            self.client_kind,
            config,
            credentials,
            client,
        );
        let (proof, first) = match checks.run(report, attempt, user, change).await? {
            Ok(changed) => changed,
            Err(why) => return keep(why),
        };
        change::wait_for_new_login(shared, first).await;
        if let Some(facts) =
            authids.facts_of(&credentials.authid, &self.audience, &config.mechanism)
        {
            let _or_used_before = shared.use_up(&facts, shared.now());
        }
        granted.authid =
            draft.and_then(|draft| authids.issue(&draft.begun_at(first), proof).authid);
        Ok(None)
    }

    /// Fails if a person has given too many wrong answers to the sshd of servers.
    pub(crate) fn begin_server_guesses(
        &self,
        config: &AuthConfig,
        account: &Username,
        server: &NodeId,
        client: ClientAddress,
    ) -> Result<ServerGuesses, WhyDenied> {
        ServerGuesses::begin(
            &self.parts.shared,
            &config.failures,
            account,
            server,
            client.peer(),
        )
    }

    /// Waits until the running password checks and changes have ended, so that their results
    /// are recorded. Gives up after `limit`.
    pub async fn wait_for_checks(&self, limit: Duration) {
        self.parts.checks.wait_for_checks(limit).await;
    }

    /// What this replica exchanges with others.
    pub fn shared(&self) -> &Arc<SharedState> {
        &self.parts.shared
    }

    pub(crate) fn audit(&self) -> &Audit {
        &self.parts.audit
    }

    pub(crate) fn site(&self) -> &str {
        &self.site
    }
}

impl fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authenticator").finish_non_exhaustive()
    }
}

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

//! Single sign-on: the authservice turns a callback of the OpenID provider into the first AUTHID of a login.

use std::time::Duration;

use proto::v1::{ProofBasis, SignOnAnswer, SignOnCallback, SignOnResult};
use proto::{BrokerUser, PamVerdict};
use tokio::time::{Instant, sleep};
use tracing::info;

use super::Authenticator;
use super::attempt::Attempt;
use super::authid::chain;
use super::issue;
use super::pam::PamError;
use super::proof::{Credentials, Terms};
use crate::config::AuthConfig;
use crate::net::ClientAddress;
use crate::telemetry::audit::{Field, Record};
use crate::telemetry::history::Access;

impl Authenticator {
    /// Returns where a sign-on begins. The error says why none can.
    pub(crate) async fn begin_sign_on(
        &self,
        client: ClientAddress,
    ) -> Result<SignOnAnswer, SignOnAnswer> {
        let pam = self.parts.passwords.pam.clone();
        let describe = async move { pam.describe_sign_on().await };
        let described = self.within_limits(client, describe).await?;
        let answer = *described
            .map_err(|error| unanswered(&error))?
            .sign_on
            .unwrap_or_default();
        if answer.is_accepted() {
            Ok(answer)
        } else {
            Err(answer)
        }
    }

    /// Returns the user of a callback with an AUTHID, which must still pass the gate. The error is the refusal.
    pub(crate) async fn finish_sign_on(
        &self,
        config: &AuthConfig,
        callback: SignOnCallback,
        client: ClientAddress,
    ) -> Result<Credentials, SignOnAnswer> {
        let authenticator = self.clone();
        let config = config.clone();
        let finish = async move {
            let result = authenticator.redeem(&config, callback, client).await;
            authenticator.report_sign_on(client, result.as_ref());
            if result.is_ok() {
                authenticator
                    .parts
                    .sign_on_limits
                    .note_success(client.peer());
            } else {
                sleep(REFUSAL_DELAY).await;
            }
            result
        };
        self.within_limits(client, Box::pin(finish))
            .await
            .inspect_err(|refusal| self.report_sign_on(client, Err(refusal)))?
    }

    /// Runs a step in its own task, so that a client can't free its permits by hanging up.
    async fn within_limits<T: Send + 'static>(
        &self,
        client: ClientAddress,
        step: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, SignOnAnswer> {
        let permits = self.parts.sign_on_limits.acquire(client.peer()).await;
        let permits = permits
            .ok_or_else(|| SignOnAnswer::unavailable("too many sign-ons from this address"))?;
        let task = self.parts.checks.running.spawn(async move {
            let _permits = permits;
            step.await
        });
        task.await.map_err(SignOnAnswer::unavailable)
    }

    async fn redeem(
        &self,
        config: &AuthConfig,
        callback: SignOnCallback,
        client: ClientAddress,
    ) -> Result<Credentials, SignOnAnswer> {
        let authids = &self.parts.authids;
        let no_authid = || SignOnAnswer::unavailable("no AUTHID could be issued");
        let draft_for = |user: Option<&BrokerUser>| {
            let attempt = Attempt {
                audience: &self.audience,
                config,
                credentials: &Credentials::default(),
                user,
                client,
                peer: None,
                terms: Terms::USUAL,
            };
            authids.first_draft(attempt).ok_or_else(no_authid)
        };
        let request = issue::request(&draft_for(None)?, ProofBasis::SignOn);
        let waiting = Instant::now();
        let answer = self
            .parts
            .passwords
            .pam
            .sign_on(callback, client.or_unspecified(), request)
            .await;
        let answer = answer.map_err(|error| unanswered(&error))?;
        let Some(found) = answer.sign_on else {
            return Err(SignOnAnswer::refusal(
                SignOnResult::Invalid,
                "the callback is too long",
            ));
        };
        if answer.verdict != PamVerdict::Granted {
            return Err(*found);
        }
        let user = BrokerUser::parse(&found.name).map_err(SignOnAnswer::unavailable)?;
        let login_age = Duration::from_secs(found.login_age_seconds);
        let login_age = login_age.saturating_add(waiting.elapsed());
        // The lock is looked up by the user, because the person at the browser can delete its cookies.
        let owner = chain::owner(Some(&user), client.or_unspecified());
        let locked_for = self.parts.shared.tabs.time_since_last_lock(owner);
        if locked_for.is_some_and(|time| time + AGE_PRECISION < login_age) {
            let reason = "the ID token has no auth_time after the user's last screen lock";
            return Err(SignOnAnswer {
                name: found.name,
                ..SignOnAnswer::refusal(SignOnResult::TooOld, reason)
            });
        }
        authids.accounts.accept(&user, client);
        // The ID of a login depends on its user, whom the first draft could not name.
        let authid = authids
            .renewed(&draft_for(Some(&user))?.after_sign_on(), answer.proof)
            .await;
        Ok(Credentials {
            user: found.name,
            authid: authid
                .map_err(|error| unanswered(&error))?
                .ok_or_else(no_authid)?,
            ..Credentials::default()
        })
    }

    /// Writes the result into the audit log, and a refusal into the log as well.
    pub(crate) fn report_sign_on(
        &self,
        client: ClientAddress,
        result: Result<&Credentials, &SignOnAnswer>,
    ) {
        let record = Record::new("authentication", &self.site, client)
            .by_client(self.client_kind)
            .with(Field::Mechanism, "pam")
            .with(Field::By, "single sign-on");
        self.parts.audit.take(match result {
            Ok(credentials) => record
                .of_user(credentials)
                .shown_as(Some(Access::LoggedIn))
                .with(Field::Answer, "granted"),
            Err(SignOnAnswer { name, reason, .. }) => {
                let user = runtime::log_name(name);
                info!(%user, %client, why = reason, "single sign-on refused");
                record
                    .with(
                        Field::User,
                        Some(name.as_str()).filter(|name| !name.is_empty()),
                    )
                    .shown_as(Some(Access::RefusedAfterSignOn(reason.clone())))
                    .with(Field::Answer, "denied")
                    .with(Field::Why, reason.as_str())
            }
        });
    }
}

fn unanswered(error: &PamError) -> SignOnAnswer {
    SignOnAnswer::unavailable(runtime::chain_text(error))
}

/// The times in an ID token are whole seconds.
const AGE_PRECISION: Duration = Duration::from_secs(1);
/// Each false callback costs a process and requests to the provider. This limits them to a few per second and address.
const REFUSAL_DELAY: Duration = Duration::from_secs(1);

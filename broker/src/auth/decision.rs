//! The rules of authentication, as pure functions: which credential decides a request, and
//! whether an AUTHID is valid.

use std::net::IpAddr;

use proto::logins::{Login, LoginRules};
use proto::{BrokerUser, MAX_SKEW, Secret};
use tracing::debug;

use super::attempt::Attempt;
use super::authid::Facts;
use super::peer::LocalPeer;
use super::proof::{Authenticated, Credentials, PasswordUse, WhyDenied};
use crate::config::{AuthConfig, AuthIdConfig, Refusal};
use crate::telemetry::typed_names;

/// What decides a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// No credentials are required.
    LetIn,
    /// The request has the preset AUTHID, and no password is required.
    LetInByPreset,
    /// The password decides.
    AskForPassword,
    /// The AUTHID of an earlier answer decides; the password is ignored.
    CheckAuthId,
}

/// Returns the user of a request and the account to log in with; None if the request names neither.
/// A local peer can only log in as itself.
pub fn login(
    logins: &LoginRules,
    credentials: &Credentials,
    peer: Option<&LocalPeer>,
) -> Result<Option<Login>, WhyDenied> {
    let login = match (credentials.user.as_str(), credentials.login.as_str()) {
        ("", "") => None,
        ("", _) => return Err(WhyDenied::Login),
        (user, account) => {
            let user = BrokerUser::parse(user).or(Err(WhyDenied::User))?;
            Some(allowed_login(logins, &user, account)?)
        }
    };
    let user = login.as_ref().map(|login| &login.user);
    if peer.is_some_and(|peer| user != Some(peer.user())) {
        return Err(WhyDenied::Peer);
    }
    Ok(login)
}

fn allowed_login(
    logins: &LoginRules,
    user: &BrokerUser,
    account: &str,
) -> Result<Login, WhyDenied> {
    logins.login(user, account).map_err(|_refused| {
        let [user, account] = [user.as_str(), account].map(typed_names::loggable);
        debug!(%user, %account, "login refused by the login rules");
        WhyDenied::Login
    })
}

impl Authenticated {
    /// Replaces the account by the one that these rules allow to a user who asks for `login`.
    pub(crate) fn use_account(
        &mut self,
        logins: &LoginRules,
        login: &str,
    ) -> Result<(), WhyDenied> {
        if let Some(current) = &mut self.login {
            *current = allowed_login(logins, &current.user, login)?;
        }
        Ok(())
    }
}

/// Returns what decides a request. The order of the checks is that of x2gobroker 0.0.4.3.
pub fn step(
    config: &AuthConfig,
    credentials: &Credentials,
    preset: Option<&Secret>,
) -> Result<Step, WhyDenied> {
    let authid = &credentials.authid;
    let is_preset = preset.is_some_and(|preset| is_same(preset, authid));
    if !config.requires_credentials() {
        return Ok(Step::LetIn);
    }
    if credentials.user == PROBE_USER && credentials.password.expose() == PROBE_PASSWORD {
        return Err(WhyDenied::Probe);
    }
    if config.require_authid && authid.expose().is_empty() {
        return Err(WhyDenied::AuthIdMissing);
    }
    if !config.require_password {
        return if is_preset {
            Ok(Step::LetInByPreset)
        } else {
            Err(WhyDenied::AuthIdMissing)
        };
    }
    if authid.expose().is_empty() || is_preset {
        return Ok(Step::AskForPassword);
    }
    Ok(Step::CheckAuthId)
}

/// Whether a request can succeed without its AUTHID, which was refused. X2Go Client keeps such an
/// AUTHID, and sends it with each password that the user types afterwards. But after a session, the client
/// sends it with the old password. Both requests look the same, so PAM can get an old one-time code once.
pub(super) fn works_without_authid(attempt: Attempt<'_>, refused: WhyDenied) -> bool {
    if attempt.peer.is_some() {
        // X2Go Client would send an expired one with each request until it is restarted.
        return matches!(refused, WhyDenied::AuthIdOld | WhyDenied::Ended);
    }
    if attempt.config.require_authid && refused == WhyDenied::AuthIdForeign {
        // The client has never sent the preset AUTHID, or it would have one of this farm.
        return false;
    }
    let has_password = match attempt.terms.password {
        PasswordUse::LogIn | PasswordUse::Replaced => {
            !attempt.credentials.password.expose().is_empty()
        }
        PasswordUse::Remembered => false,
    };
    attempt.config.refusal == Refusal::LoginForm && has_password
}

/// Compares digests, so that the duration reveals nothing about the secret.
pub fn is_same(secret: &Secret, given: &Secret) -> bool {
    let digest = |secret: &Secret| runtime::sha256::<32>(secret.expose().as_bytes());
    digest(secret) == digest(given)
}

/// Checks whether an AUTHID of this farm is valid for this request. The caller checks
/// afterwards whether it was used before: a request by another user or from another address
/// must not use up the AUTHID.
pub fn check_authid(
    config: &AuthIdConfig,
    facts: &Facts,
    user: Option<&BrokerUser>,
    client: IpAddr,
    now: u64,
) -> Result<(), WhyDenied> {
    if facts.user.as_ref() != user {
        return Err(WhyDenied::AuthIdUser);
    }
    if config.verify_ip && facts.client != client.to_canonical() {
        return Err(WhyDenied::AuthIdAddress);
    }
    let timeout = runtime::milliseconds(config.timeout);
    let is_fresh = now.saturating_sub(facts.first) <= timeout && now <= facts.expires;
    let is_past =
        facts.first <= now.saturating_add(MAX_SKEW) && facts.issued <= now.saturating_add(MAX_SKEW);
    if is_fresh && is_past {
        Ok(())
    } else {
        Err(WhyDenied::AuthIdOld)
    }
}

/// Greeters send these credentials to find out whether credentials are checked at all.
const PROBE_USER: &str = "check-credentials";
const PROBE_PASSWORD: &str = "FALSE";

#[cfg(test)]
mod tests;

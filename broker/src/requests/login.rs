//! The gate that all front ends pass: hook scripts, credentials, the account, and hook scripts again.

use std::borrow::Cow;

use proto::BrokerUser;

use super::access::Directory;
use super::request::Request;
use super::scripted::Scripted;
use super::shared_account::is_shared_account;
use crate::auth::{Authenticator, Granted, Source, Terms, WhyDenied};
use crate::live_config::Backend;
use crate::scripts::Refused;
use crate::telemetry::audit::Record;
use crate::telemetry::history::Access;

/// The outcome of a successful authentication.
pub(super) struct Login {
    pub(super) granted: Granted,
    /// The profile that a script chose instead of the requested one.
    pub(super) profile: Option<String>,
    /// Whether the session belongs to an account of the profile, not of the user.
    pub(super) is_shared: bool,
    /// Whether this host has the account, so that its name is spelled as on the X2Go servers.
    pub(super) has_account: bool,
}

/// Why a request has not passed the gate.
#[derive(Debug)]
pub(super) enum Denial {
    /// The authentication has failed, and has put that into the history.
    Credentials(WhyDenied),
    /// The user may not have this account, or do this task.
    Rule(WhyDenied),
    Script(Refused),
}

impl From<WhyDenied> for Denial {
    fn from(why: WhyDenied) -> Self {
        Self::Rule(why)
    }
}

impl Denial {
    pub(super) fn why(&self) -> WhyDenied {
        match self {
            Self::Credentials(why) | Self::Rule(why) => *why,
            Self::Script(_) => WhyDenied::Script,
        }
    }

    /// Only the history gets a script's reason, which may quote a typed name.
    pub(super) fn add_to(&self, record: Record) -> Record {
        match self {
            Self::Credentials(why) => record.denied(*why).shown_as(None),
            Self::Rule(why) => record.denied(*why),
            Self::Script(refused) => record
                .denied(WhyDenied::Script)
                .shown_as(Some(Access::Refused(refused.to_string()))),
        }
    }
}

/// What a login needs of its broker.
#[derive(Clone, Copy)]
pub(super) struct Gate<'a> {
    pub(super) authenticator: &'a Authenticator,
    pub(super) directory: &'a Directory,
    pub(super) scripted: Scripted<'a>,
}

/// Runs the scripts, which can change the request, authenticates the client, and runs the scripts for that stage.
/// These run for denied clients, too.
pub(super) async fn log_in(
    gate: Gate<'_>,
    backend: &Backend,
    request: &mut Cow<'_, Request>,
    source: Source,
    terms: Terms,
) -> Result<Login, Denial> {
    let Gate {
        authenticator,
        directory,
        scripted,
    } = gate;
    if let Some(rewritten) = scripted
        .before_auth(request)
        .await
        .map_err(Denial::Script)?
    {
        *request = Cow::Owned(rewritten);
    }
    let authenticated =
        authenticate(authenticator, directory, backend, request, source, terms).await;
    let chosen = scripted.after_auth(request, authenticated.is_ok()).await;
    let (mut granted, is_shared) = authenticated?;
    let profile = chosen.map_err(Denial::Script)?;
    let spelled = match granted.who.account() {
        Some(account) => directory.spelling_of(account).await,
        None => None,
    };
    let has_account = spelled.is_some();
    if let Some(spelled) = spelled {
        granted.who.spell_account(spelled);
    }
    Ok(Login {
        granted,
        profile,
        is_shared,
        has_account,
    })
}

/// Authenticates the client, then selects its account. Also returns whether this is an account of the profile.
///
/// Only users who have authenticated cause lookups. From the time that these take, others could find out which
/// accounts exist, and they could keep the name service busy.
async fn authenticate(
    authenticator: &Authenticator,
    directory: &Directory,
    backend: &Backend,
    request: &Request,
    source: Source,
    terms: Terms,
) -> Result<(Granted, bool), Denial> {
    let sent = &request.credentials;
    // These compare names as texts, without lookups.
    let as_texts = &backend.accounts.logins;
    let mut credentials = sent.clone();
    let is_refused =
        BrokerUser::parse(&sent.user).is_ok_and(|user| as_texts.login(&user, &sent.login).is_err());
    if is_refused || is_shared_account(backend, as_texts, request) {
        // Whether the user may have this account is decided below.
        credentials.login.clear();
    }
    let mut granted = authenticator
        .authenticate(&backend.auth, as_texts, &credentials, source, terms)
        .await
        .map_err(Denial::Credentials)?;
    let rules = directory
        .login_rules(backend, &sent.user, &sent.login)
        .await;
    let is_shared = is_shared_account(backend, &rules, request);
    // A shared account needs no login rule, because the answer contains nothing about it.
    let login = if is_shared { "" } else { &sent.login };
    granted.who.use_account(&rules, login)?;
    Ok((granted, is_shared))
}

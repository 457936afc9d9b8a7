//! Temporary keys for logins: whether a profile gets one, and installing it.

use std::time::Duration;

use proto::logins::LoginRules;
use proto::v1::LoginProof;
use proto::{KeyGrant, KeyOutcome, Username};
use tokio::time::Instant;
use tracing::{debug, warn};

use super::list_sessions::Listed;
use super::request::Request;
use super::selected::{GivenKey, NewSession, Selected, SelectedAgent};
use super::services::FarmServices;
use crate::auth::{Authenticated, Granted};
use crate::autologin::Plan;
use crate::farm::names::address_for_client;
use crate::farm::view::FarmView;
use crate::legacy_agents::{self, LegacyAgent};
use crate::live_config::Backend;
use crate::profiles::{AgentQueryMode, ProfileHost, SessionProfile};

/// Marks the profiles whose `selectsession` answer will contain a key, and starts to create keys.
pub(super) fn promise_keys(
    services: &FarmServices,
    backend: &Backend,
    rules: &LoginRules,
    who: &Authenticated,
    view: &FarmView,
    profiles: &mut [Listed<'_>],
) {
    if who.account().is_none() {
        return;
    }
    // Users get no key for an account that a profile sets for all, unless a login rule allows it.
    let is_allowed = |account: &str| {
        who.user()
            .is_some_and(|user| rules.login(user, account).is_ok())
    };
    for Listed {
        profile, autologin, ..
    } in profiles.iter_mut()
    {
        let mode = profile.query_mode.unwrap_or(backend.query_mode);
        let installs = |host: &ProfileHost| installs_keys(mode, host, view, services.warm_up);
        *autologin = profile.shared_account().is_none_or(is_allowed)
            && plan_of(profile, backend)
                .is_some_and(|plan| plan.is_certain(&view.host_of_each_kind(profile), installs));
    }
    if profiles.iter().any(|listed| listed.autologin) {
        services.keys.prepare();
    }
}

/// Installs a key for the login on the selected server, on the one for a new session, and on the SSH
/// proxy. Returns the key for the client: its own, or that of a new pair.
pub(super) async fn give_key(
    services: &FarmServices,
    backend: &Backend,
    profile: &SessionProfile,
    request: &Request,
    login: &Granted,
    selected: &Selected,
) -> GivenKey {
    let Some(agent) = &selected.agent else {
        return GivenKey::Nothing;
    };
    let Some(user) = login.who.account() else {
        return GivenKey::Nothing;
    };
    let view = services.feed.view();
    let proof = login.proof.as_ref();
    if let (Some(_), Some(key)) = (&request.browser, &request.pubkey) {
        let grant = Plan::grant_for_browser(profile, &backend.autologin, key.clone());
        let is_installed = install_key(services, &view, agent, user, grant, proof).await;
        return if is_installed {
            GivenKey::OfClient
        } else {
            GivenKey::Nothing
        };
    }
    let Some(plan) = plan_of(profile, backend) else {
        return GivenKey::Nothing;
    };
    let mode = profile.query_mode.unwrap_or(backend.query_mode);
    // The agent of this host can't install keys on others.
    let is_local = matches!(agent, SelectedAgent::Legacy(_)) && mode == AgentQueryMode::Local;
    let installs = |host: &ProfileHost| installs_keys(mode, host, &view, services.warm_up);
    let hosts = view.host_of_each_kind(profile);
    if is_local || !plan.is_possible(&hosts, installs) {
        return GivenKey::Nothing;
    }
    let (key, given) = match &request.pubkey {
        Some(own) => (own.clone(), GivenKey::OfClient),
        None => match services.keys.take(user).await {
            Ok(pair) => (pair.public, GivenKey::Private(pair.private)),
            Err(error) => {
                let error = runtime::chain_text(&error);
                warn!(%user, profile = %profile.id, error, "no key; the user types their password");
                return GivenKey::Nothing;
            }
        },
    };
    let client = login.who.client();
    let life = if selected.resume.is_empty() {
        backend.autologin.life
    } else {
        backend.autologin.life.max(CHOICE_LIFE)
    };
    let grant = KeyGrant {
        life,
        ..plan.grant(key.clone(), client)
    };
    let on_server = install_key(services, &view, agent, user, grant.clone(), proof);
    // Without this key, the user still resumes a session without a password.
    let for_new_session = async {
        if let NewSession::On(_, agent) = &selected.new_session {
            install_key(services, &view, agent, user, grant, proof).await;
        }
    };
    // Returns whether the client can log in to the proxy, if there is one. It may need no key there.
    let on_proxy = async {
        let Some(proxy) = plan.proxy() else {
            return true;
        };
        let agent = match view.node_installing_keys(&proxy.host) {
            Some(node) => SelectedAgent::Mesh(node.clone()),
            None if proxy.same_key && installs(&proxy.host) == Some(true) => {
                let config = &backend.legacy_agents;
                let policy = profile.host_key_policy.unwrap_or(config.host_key_policy);
                let server = address_for_client(&proxy.host, proxy.port);
                SelectedAgent::Legacy(LegacyAgent::over_ssh(server, policy, config))
            }
            None => return !proxy.same_key,
        };
        let grant = KeyGrant {
            life,
            ..plan.proxy_grant(key, client)
        };
        install_key(services, &view, &agent, user, grant, proof).await || !proxy.same_key
    };
    let (is_on_server, passes_proxy, ()) = tokio::join!(on_server, on_proxy, for_new_session);
    if is_on_server && passes_proxy {
        given
    } else {
        GivenKey::Nothing
    }
}

/// Returns whether the agent has installed the key.
async fn install_key(
    services: &FarmServices,
    view: &FarmView,
    agent: &SelectedAgent,
    user: &Username,
    grant: KeyGrant,
    proof: Option<&LoginProof>,
) -> bool {
    let outcome = match agent {
        SelectedAgent::Legacy(agent) => {
            let agents = &services.legacy_agents;
            Ok(legacy_agents::install_key(agents, agent, user, grant).await)
        }
        SelectedAgent::Mesh(node) => match view.link(node) {
            Some(link) => link.add_key(user, grant, proof).await,
            None => Ok(KeyOutcome::Failed),
        },
    };
    match outcome {
        Ok(KeyOutcome::Installed) => {
            debug!(%user, node = %agent, "installed a temporary key");
            true
        }
        Ok(outcome) => {
            warn!(%user, node = %agent, ?outcome, "no key; the user types their password");
            false
        }
        Err(error) => {
            let error = runtime::chain_text(&error);
            warn!(%user, node = %agent, error, "no key; the user types their password");
            false
        }
    }
}

/// Returns `None` if the profile or its query mode does not use keys.
fn plan_of<'p>(profile: &'p SessionProfile, backend: &'p Backend) -> Option<Plan<'p>> {
    match profile.query_mode.unwrap_or(backend.query_mode) {
        AgentQueryMode::None => None,
        AgentQueryMode::Mesh | AgentQueryMode::Local | AgentQueryMode::Ssh => {
            Plan::of(profile, &backend.autologin)
        }
    }
}

/// Returns whether the host's agent installs keys, or `None` if no agent is known. Legacy
/// agents install keys on their own host only.
fn installs_keys(
    mode: AgentQueryMode,
    host: &ProfileHost,
    view: &FarmView,
    warm_up: Duration,
) -> Option<bool> {
    if let Some(installs) = view.installs_keys(host) {
        return Some(installs);
    }
    let legacy_agent_installs = match mode {
        AgentQueryMode::Mesh | AgentQueryMode::None => return None,
        AgentQueryMode::Local => false,
        AgentQueryMode::Ssh => true,
    };
    let has_legacy_agent = view.is_outside(host, warm_up, Instant::now());
    has_legacy_agent.then_some(legacy_agent_installs)
}

/// The life of a key if the user can resume a session. X2Go Client then lets the user choose before it
/// logs in, and logs in again for each choice.
const CHOICE_LIFE: Duration = Duration::from_secs(300);

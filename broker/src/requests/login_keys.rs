//! Temporary keys for logins: whether a profile gets one, and installing it.

use std::time::Duration;

use logins::pam_stack::split_code;
use proto::logins::LoginRules;
use proto::v1::{AddKeyRequest, LoginProof};
use proto::{KeyGrant, KeyOutcome, Username};
use tokio::time::Instant;
use tracing::{debug, warn};

use super::list_sessions::Listed;
use super::request::Request;
use super::selected::{GivenKey, NewSession, Selected, SelectedAgent};
use super::services::FarmServices;
use crate::auth::{Authenticated, Granted};
use crate::autologin::{KeyPair, NoKey, Plan};
use crate::config::{KeyType, Mechanism};
use crate::farm::routes::Routes;
use crate::farm::view::FarmView;
use crate::legacy_agents::{self, LegacyAgent};
use crate::live_config::Backend;
use crate::profiles::{AgentQueryMode, BrowserLogin, ProfileHost, SessionProfile};

/// Returns whether the password of a request ends with a code. sshd would refuse that text, and must not learn the code.
pub(super) fn has_code(services: &FarmServices, backend: &Backend, request: &Request) -> bool {
    let password = request.credentials.password.expose().as_bytes();
    let separator = services.peers.own_logins().code_separator;
    backend.auth.mechanism == Mechanism::Pam
        && separator.is_some_and(|separator| split_code(password, separator).is_some())
}

/// Marks the profiles whose `selectsession` answer will contain a key.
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
    for listed in profiles {
        let profile = listed.profile;
        listed.autologin = profile.shared_account().is_none_or(is_allowed)
            && plan_of(profile, backend, listed.has_code).is_some_and(|(plan, mode)| {
                let installs =
                    |host: &ProfileHost| installs_keys(mode, host, view, services.warm_up);
                plan.is_certain(&view.host_of_each_kind(profile), installs)
            });
    }
}

/// Starts to create RSA keys if the client was promised one.
pub(super) fn prepare_keys(
    services: &FarmServices,
    backend: &Backend,
    request: &Request,
    profiles: &[Listed<'_>],
) {
    let is_promised = |listed: &&Listed<'_>| listed.autologin;
    let needs_pool = |listed: &Listed<'_>| {
        PairChoice::new(
            backend.autologin.key_type,
            listed.profile,
            request,
            listed.has_code,
        ) != PairChoice::Ecdsa
    };
    if profiles.iter().filter(is_promised).any(needs_pool) {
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
    let Some(user) = login.who.account() else {
        return GivenKey::Nothing;
    };
    let view = services.feed.view();
    let mut login_for_key = KeyLogin {
        user,
        proof: login.proof.as_ref(),
        limit: KeyLimit::of_login(services, backend, &login.who),
        has_other_type: false,
    };
    let without_key = |why: NoKey| {
        services.requests.login_without_key(why.label());
        services.missing_keys.add(user, &why, Instant::now());
        match why {
            NoKey::Withheld(_) => GivenKey::Withheld,
            _ => GivenKey::Nothing,
        }
    };
    if let Some(keys) = request.browser_keys.clone() {
        let Some(agent @ SelectedAgent::Mesh(node)) = &selected.agent else {
            return GivenKey::Nothing;
        };
        let options = profile.browser.as_ref().ok();
        if options.is_some_and(|options| options.login == BrowserLogin::Password) {
            return GivenKey::Nothing;
        }
        let sshd = view
            .node(node)
            .and_then(|server| server.browser_sshd.as_ref().ok());
        let kind = sshd.and_then(|sshd| sshd.login_key).unwrap_or_default();
        let grant = Plan::grant_for_browser(profile, &backend.autologin, keys.take(kind));
        return match install_key(services, &view, agent, login_for_key, grant).await {
            Ok(()) => GivenKey::OfBrowser(kind),
            Err(why @ NoKey::Withheld(_)) => without_key(why),
            Err(_logged) => GivenKey::Nothing,
        };
    }
    let has_code = has_code(services, backend, request);
    let Some((plan, mode)) = plan_of(profile, backend, has_code) else {
        return GivenKey::Nothing;
    };
    if plan.replaces_password && !backend.autologin.may_skip_factors {
        login_for_key.limit = KeyLimit::ReplacesPassword;
    }
    let installs = |host: &ProfileHost| installs_keys(mode, host, &view, services.warm_up);
    if !plan.is_possible(&view.host_of_each_kind(profile), installs) {
        return without_key(NoKey::NoAgent);
    }
    let agent = match &selected.agent {
        // The agent of this host can't install keys on others.
        Some(SelectedAgent::Legacy(_)) if mode == AgentQueryMode::Local => {
            return without_key(NoKey::NoAgent);
        }
        Some(agent) => agent,
        None => return without_key(NoKey::NoAgent),
    };
    let mut choice = PairChoice::new(backend.autologin.key_type, profile, request, has_code);
    login_for_key.has_other_type = request.pubkey.is_none() && choice != PairChoice::Rsa;
    loop {
        let (key, given) = match &request.pubkey {
            Some(own) => (own.clone(), GivenKey::OfClient),
            None => match new_pair(services, choice, user).await {
                Ok(pair) => (pair.public, GivenKey::Private(pair.private)),
                Err(error) => {
                    warn!(%user, profile = %profile.id, %error, "no key; the user types their password");
                    return without_key(NoKey::NoPair);
                }
            },
        };
        let is_rsa = key.is_rsa();
        let client = login.who.client().peer();
        let life = if selected.resume.is_empty() {
            backend.autologin.life
        } else {
            backend.autologin.life.max(CHOICE_LIFE)
        };
        let grant = KeyGrant {
            life,
            ..plan.grant(key.clone(), client)
        };
        let on_server = install_key(services, &view, agent, login_for_key, grant.clone());
        // Without this key, the user still resumes a session without a password.
        let for_new_session = async {
            if let NewSession::On(_, agent) = &selected.new_session {
                let as_it_is = KeyLogin {
                    has_other_type: false,
                    ..login_for_key
                };
                let _logged = install_key(services, &view, agent, as_it_is, grant).await;
            }
        };
        // Fails only if the client needs the key to log in to the proxy.
        let on_proxy = async {
            let Some(proxy) = plan.proxy() else {
                return Ok(());
            };
            let agent = match view.node_installing_keys(&proxy.host) {
                Some(node) => SelectedAgent::Mesh(node.clone()),
                None if proxy.same_key && installs(&proxy.host) == Some(true) => {
                    let config = &backend.legacy_agents;
                    let policy = profile.host_key_policy.unwrap_or(config.host_key_policy);
                    let routes = Routes::by_name(&proxy.host, proxy.port);
                    SelectedAgent::Legacy(LegacyAgent::over_ssh(routes, policy, config))
                }
                None if proxy.same_key => return Err(NoKey::NoAgent),
                None => return Ok(()),
            };
            let grant = KeyGrant {
                life,
                ..plan.proxy_grant(key, client)
            };
            let installed = install_key(services, &view, &agent, login_for_key, grant).await;
            if proxy.same_key { installed } else { Ok(()) }
        };
        let (on_server, on_proxy, ()) = tokio::join!(on_server, on_proxy, for_new_session);
        match on_server.and(on_proxy) {
            Ok(()) => return given,
            Err(NoKey::OtherType(_)) if login_for_key.has_other_type => {
                login_for_key.has_other_type = false;
                choice = if is_rsa {
                    PairChoice::Ecdsa
                } else {
                    PairChoice::Rsa
                };
            }
            // No fault: the operator has not asked for a key, and the user answers sshd's questions.
            Err(NoKey::Withheld(_)) if plan.replaces_password => return GivenKey::Withheld,
            Err(why) => return without_key(why),
        }
    }
}

/// The login for which agents install a key.
#[derive(Clone, Copy)]
struct KeyLogin<'a> {
    user: &'a Username,
    proof: Option<&'a LoginProof>,
    limit: KeyLimit,
    /// Whether the client can get the other type of key, if sshd refuses this one.
    has_other_type: bool,
}

/// Why agents must withhold a key if their sshd asks for more than a password.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyLimit {
    /// They need not.
    None,
    /// The broker has asked for no more.
    PasswordAlone,
    /// The profile would have sent the password, and then left the rest to sshd.
    ReplacesPassword,
}

impl KeyLimit {
    fn of_login(services: &FarmServices, backend: &Backend, who: &Authenticated) -> Self {
        let auth = &backend.auth;
        let uses_pam = auth.mechanism == Mechanism::Pam && auth.require_password;
        let has_factor = uses_pam && !services.peers.own_logins().factors.is_empty();
        if has_factor || who.is_delegated || backend.autologin.may_skip_factors {
            Self::None
        } else {
            Self::PasswordAlone
        }
    }
}

/// The key pair that a client gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PairChoice {
    Ecdsa,
    /// RSA, even after a long wait.
    Rsa,
    /// RSA if the pool keeps up. Most clients also accept ECDSA.
    RsaOrEcdsa,
    /// RSA if the pool keeps up. Otherwise the client logs in with the broker password, which all of them can do.
    RsaOrNone,
}

impl PairChoice {
    fn new(
        configured: KeyType,
        profile: &SessionProfile,
        request: &Request,
        has_code: bool,
    ) -> Self {
        // A shared account does not have the user's password.
        let has_password = profile.uses_broker_password()
            && !has_code
            && profile.shared_account().is_none()
            && !request.credentials.password.expose().is_empty();
        match configured {
            _ if request.needs_rsa => Self::Rsa,
            KeyType::Ecdsa => Self::Ecdsa,
            KeyType::Rsa if has_password => Self::RsaOrNone,
            KeyType::Rsa => Self::RsaOrEcdsa,
        }
    }
}

async fn new_pair(
    services: &FarmServices,
    choice: PairChoice,
    user: &Username,
) -> anyhow::Result<KeyPair> {
    Ok(match choice {
        PairChoice::Ecdsa => KeyPair::generate_ecdsa()?,
        PairChoice::Rsa => services.keys.take(user).await?,
        PairChoice::RsaOrNone => services.keys.take_if_soon(user).await?,
        PairChoice::RsaOrEcdsa => match services.keys.take_if_soon(user).await {
            Ok(pair) => pair,
            Err(why) => {
                debug!(%user, %why, "sending an ECDSA key instead of an RSA key");
                services.requests.ecdsa_fallback();
                KeyPair::generate_ecdsa()?
            }
        },
    })
}

/// Has an agent install the key, and logs a failure.
async fn install_key(
    services: &FarmServices,
    view: &FarmView,
    agent: &SelectedAgent,
    login: KeyLogin<'_>,
    grant: KeyGrant,
) -> Result<(), NoKey> {
    let KeyLogin {
        user,
        proof,
        limit,
        has_other_type,
    } = login;
    let outcome = match agent {
        SelectedAgent::Legacy(agent) => {
            let agents = &services.legacy_agents;
            Ok(legacy_agents::install_key(agents, agent, user, grant).await)
        }
        SelectedAgent::Mesh(node) => match view.link(node) {
            Some(link) => {
                let request = AddKeyRequest {
                    node: node.to_string(),
                    user: user.to_string(),
                    key: Some(grant.into()),
                    proof: proof.cloned(),
                    is_for_password_alone: limit != KeyLimit::None,
                    has_other_type,
                };
                link.add_key(request).await
            }
            None => Ok(KeyOutcome::Failed),
        },
    };
    match outcome {
        Ok(KeyOutcome::Installed) => {
            debug!(%user, node = %agent, "installed a temporary key");
            return Ok(());
        }
        Ok(KeyOutcome::OtherType) => return Err(NoKey::OtherType(agent.to_string())),
        Ok(KeyOutcome::Withheld) if limit == KeyLimit::ReplacesPassword => {
            debug!(%user, node = %agent, "no key in place of the password: sshd there asks for more");
            return Err(NoKey::Withheld(agent.to_string()));
        }
        Ok(KeyOutcome::Withheld) => {
            warn!(%user, node = %agent, "no key: sshd there takes no password alone from this user; ask for a second factor at the brokers, or set keys-may-skip-factors = yes");
            return Err(NoKey::Withheld(agent.to_string()));
        }
        Ok(outcome) => {
            warn!(%user, node = %agent, ?outcome, "no key; the user types their password");
        }
        Err(error) => {
            let error = runtime::chain_text(&error);
            warn!(%user, node = %agent, error, "no key; the user types their password");
        }
    }
    Err(NoKey::NotInstalled(agent.to_string()))
}

/// Returns the plan, and the mode in which its keys are installed. `None` if the profile or its query mode does not use keys.
fn plan_of<'p>(
    profile: &'p SessionProfile,
    backend: &'p Backend,
    has_code: bool,
) -> Option<(Plan<'p>, AgentQueryMode)> {
    let plan = Plan::of(profile, &backend.autologin, has_code)?;
    match profile.query_mode.unwrap_or(backend.query_mode) {
        AgentQueryMode::None => None,
        // Legacy agents would install the key whatever their sshd asks for. In this mode, they get none.
        AgentQueryMode::Ssh if plan.replaces_password => Some((plan, AgentQueryMode::Local)),
        mode => Some((plan, mode)),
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

#[cfg(test)]
mod tests {
    use super::PairChoice::{self, Ecdsa, Rsa, RsaOrEcdsa, RsaOrNone};
    use crate::config::KeyType;
    use crate::frontend::form::{self, Protocol};
    use crate::profiles::SessionProfiles;

    #[test]
    fn pair_depends_on_the_setting_the_client_and_its_other_ways_to_log_in() {
        let (plain, json) = (Protocol::Plain, Protocol::Json);
        let reuse = "usebrokerpass=yes";
        for (configured, protocol, option, password, expected) in [
            (KeyType::Ecdsa, plain, "", "pw", Ecdsa),
            (KeyType::Ecdsa, plain, reuse, "pw", Ecdsa),
            (KeyType::Ecdsa, json, "", "pw", Rsa),
            (KeyType::Rsa, json, reuse, "pw", Rsa),
            (KeyType::Rsa, plain, "", "pw", RsaOrEcdsa),
            (KeyType::Rsa, plain, "usebrokerpass=no", "pw", RsaOrEcdsa),
            (KeyType::Rsa, plain, reuse, "pw", RsaOrNone),
            (KeyType::Rsa, plain, reuse, "", RsaOrEcdsa),
            (KeyType::Rsa, plain, reuse, "pw,123456", RsaOrEcdsa),
            (
                KeyType::Rsa,
                plain,
                "usebrokerpass=yes\nuser=kiosk",
                "pw",
                RsaOrEcdsa,
            ),
        ] {
            let text = format!("[a]\nhost=s1\n{option}");
            let (profiles, _) = SessionProfiles::parse("profiles", &text).unwrap();
            let request = form::parse(protocol, &format!("password={password}"), "", b"").unwrap();
            let found = PairChoice::new(
                configured,
                profiles.get("a").unwrap(),
                &request,
                password.contains(','),
            );
            assert_eq!(
                found, expected,
                "{configured:?} {protocol:?} {option} {password}"
            );
        }
    }
}

//! `selectsession`: selects the server on which a user starts or resumes a session.
//!
//! The farm view ranks the servers, but the agent decides: the selected server has confirmed the session in this
//! request, unless no agent can be asked. [`selection`] has the steps and [`guards`] the promises that they keep. They
//! do no I/O, but return actions, which [`perform`] carries out.

mod action;
mod facts;
mod guards;
mod inquiry;
mod perform;
mod presence;
mod probes;
mod progress;
mod search;
mod selection;
mod shadow;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod without_agent;

use std::time::Duration;

use proto::Username;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use super::access::{Access, Directory};
use super::login::Login;
use super::login_keys::give_key;
use super::reply::Answer;
use super::request::Request;
use super::scripted::Scripted;
use super::selected::Selected;
use super::services::FarmServices;
use crate::autologin::methods;
use crate::farm::view::feed::FarmEvent;
use crate::legacy_agents::{legacy_hosts, list_servers};
use crate::live_config::Backend;
use crate::profiles::{AgentQueryMode, SessionProfile};
pub use action::{Cause, NoServer};
pub use facts::{Applicant, Client};
use facts::{Facts, Policy};
use shadow::select_shadow;
use without_agent::{pick_without_agent, select_anonymous};

/// Checks whether the user may use the profile, selects a server, runs the operator's scripts, and
/// installs a key for the login.
pub(super) async fn select_session(
    services: &FarmServices,
    directory: &Directory,
    backend: &Backend,
    request: &Request,
    login: &Login,
    scripted: Scripted<'_>,
) -> Answer<'static> {
    if let Some(server) = backend.fixed_server.clone() {
        return Answer::Selected(Selected::without_agent(server));
    }
    let who = &login.granted.who;
    let sid = login.profile.as_deref().unwrap_or(&request.sid);
    let profile = backend.profiles.get(sid);
    let access = Access::load(
        directory,
        who.user(),
        who.client(),
        backend,
        profile.into_iter(),
    )
    .await;
    let suits_client =
        |profile: &&SessionProfile| request.browser.is_none() || profile.browser.is_ok();
    let Some(profile) = profile
        .filter(|profile| access.may_use(profile))
        .filter(suits_client)
    else {
        debug!(profile = sid, "no such profile for this user");
        return Answer::NoSuchProfile;
    };

    // The account of a profile is not the user's, so no agent would admit the user to it.
    let user = if login.is_shared { None } else { who.account() };
    let found = match user {
        Some(user) => {
            let applicant = Applicant {
                user,
                profile,
                profiles: &backend.profiles,
                proof: login.granted.proof.as_ref(),
                has_account: login.has_account,
                address: who.client(),
                client: match &request.browser {
                    Some(wish) => Client::Browser(wish),
                    None if request.credentials.login.is_empty() => Client::Basic,
                    // Only these clients send the login.
                    None => Client::Choosing,
                },
            };
            // Boxed: the future is large, and every request would reserve its size.
            Box::pin(select_server(services, backend, applicant)).await
        }
        None => select_anonymous(services, profile).await,
    };
    let selected = match found {
        Ok(selected) => selected,
        Err(none) => {
            report_no_server(services, profile, user, &none);
            let sshport = profile.sshport;
            return match none.cause {
                Cause::WaitingFor(node) => Answer::TryAgain { sshport, node },
                cause => Answer::NoServer {
                    sshport,
                    is_limit: cause.is_limit(),
                },
            };
        }
    };

    let mut selected = match scripted.selected(request, profile, selected).await {
        Ok(selected) => selected,
        Err(refused) => {
            if let Some(user) = user {
                services
                    .feed
                    .history()
                    .refused(user, format!("got no server: {refused}"));
            }
            return Answer::NoServer {
                sshport: profile.sshport,
                is_limit: false,
            };
        }
    };
    let key = give_key(
        services,
        backend,
        profile,
        request,
        &login.granted,
        &selected,
    );
    selected.key = Box::pin(key).await;
    Answer::Selected(selected)
}

/// Selects a server. Tries again with newer views of the farm, for ten seconds, while the server with the user's session
/// is not available, or other logins compete for the last slots under a limit.
///
/// # Time limits
/// * A mesh server has 250 ms to answer, and up to 1 s if it is distant. If the user has a session there, it has 2 s. A
///   busy server gets the rest of 2 s if no other one accepts the session.
/// * Legacy servers take longer. All of the profile are queried first, concurrently, for at most
///   [`LIST_TIMEOUT`](crate::legacy_agents::LIST_TIMEOUT). If no server accepts the session, the
///   silent ones are asked again, for at most
///   [`SLOW_TIMEOUT`](crate::legacy_agents::SLOW_TIMEOUT).
/// * Suspending a running session takes at most
///   [`SUSPEND_TIMEOUT`](crate::farm::agents::SUSPEND_TIMEOUT) in the mesh, and about 12 s on a
///   legacy server, but never more than 21 s.
pub async fn select_server(
    services: &FarmServices,
    backend: &Backend,
    applicant: Applicant<'_>,
) -> Result<Selected, NoServer> {
    let Applicant {
        user,
        profile,
        proof,
        ..
    } = applicant;
    let mode = profile.query_mode.unwrap_or(backend.query_mode);
    if profile.is_shadow() {
        // Boxed to keep this future small: few profiles need it.
        return Box::pin(select_shadow(services, mode, profile, user, proof)).await;
    }
    let policy = Policy {
        offered: backend.clients.offered,
        other_server_after: backend.accounts.other_server_after,
        max_of_user: backend.accounts.max_sessions,
        key: services.key,
    };
    if matches!(mode, AgentQueryMode::Local | AgentQueryMode::Ssh) {
        wait_for_warm_up(services, profile).await;
    }
    let (view, now) = (services.feed.view(), Instant::now());
    let hosts = legacy_hosts(
        profile,
        mode,
        &backend.legacy_agents,
        &view,
        services.warm_up,
    );
    let legacy = list_servers(&services.legacy_agents, &hosts, user).await;
    if let Some(node) = Facts::new(applicant, policy, &view, &legacy).find_unfit_server() {
        return Err(NoServer::because(format!(
            "{node} has the user's desktop, but can't show it in a browser"
        )));
    }
    let warm_up = match mode {
        // This mode is for hosts without agents, so there are none to wait for.
        AgentQueryMode::None => Duration::ZERO,
        AgentQueryMode::Mesh | AgentQueryMode::Local | AgentQueryMode::Ssh => services.warm_up,
    };
    let has_no_agent = |host| view.is_outside(host, warm_up, now);
    if !applicant.is_browser() && legacy.is_empty() && profile.hosts.iter().all(has_no_agent) {
        return Box::pin(pick_without_agent(services, &view, profile, user)).await;
    }

    services.peers.catch_up().await;

    let deadline = Instant::now() + WAIT_TIMEOUT;
    let mut has_waited = false;
    let methods = if applicant.is_browser() {
        methods::of_browser(profile, &backend.autologin)
    } else {
        methods::of_x2go_client(profile, &backend.autologin)
    };
    loop {
        let view = services.feed.view();
        let none = match perform::select(
            services,
            Facts::new(applicant, policy, &view, &legacy),
            methods.clone(),
        )
        .await
        {
            Err(none) if Instant::now() < deadline => none,
            found => return found,
        };
        match &none.cause {
            Cause::WaitingFor(node) => {
                if !std::mem::replace(&mut has_waited, true) {
                    info!(%user, %node, "waiting for the server with the user's session");
                    let waits = FarmEvent::UserWaits(node.clone(), user.clone());
                    services.feed.report(waits);
                }
                sleep(WAIT_PAUSE).await;
            }
            Cause::Contested => sleep(CONTEST_PAUSE).await,
            Cause::Unavailable | Cause::Limit => return Err(none),
        }
    }
}

/// Waits until this broker can tell which hosts of a profile have legacy agents. Before, it would ask none of them, and
/// miss the user's session there.
async fn wait_for_warm_up(services: &FarmServices, profile: &SessionProfile) {
    let is_unsure = || {
        let (view, now) = (services.feed.view(), Instant::now());
        let mut hosts = view.unknown_hosts(profile).into_iter();
        hosts
            .any(|host| view.never_had_agent(host) && !view.is_outside(host, services.warm_up, now))
    };
    let deadline = Instant::now() + services.warm_up;
    while Instant::now() < deadline && is_unsure() {
        sleep(WAIT_PAUSE).await;
    }
}

/// Logs why there is no server, and adds it to the user's history.
fn report_no_server(
    services: &FarmServices,
    profile: &SessionProfile,
    user: Option<&Username>,
    none: &NoServer,
) {
    let why = &none.why;
    if let Some(user) = user {
        let history = services.feed.history();
        history.refused(user, format!("got no server: {why}"));
    }
    let user = user.map(tracing::field::display);
    if none.cause.is_limit() {
        info!(user, profile = %profile.id, why, "a limit allows no other session");
    } else {
        warn!(user, profile = %profile.id, why, "no server for a session");
    }
}

/// How long a login waits for the server with the user's session. systemd restarts an agent within this time.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between two attempts.
const WAIT_PAUSE: Duration = Duration::from_millis(500);
/// The same while other logins compete. They take a few milliseconds.
const CONTEST_PAUSE: Duration = Duration::from_millis(50);

//! `selectsession`: selects the server on which a user starts or resumes a session.
//!
//! The farm view ranks the servers, but the agent decides: the selected server has confirmed the
//! session in this request, unless no agent can be asked. Servers that hold a session or a reservation
//! of the user are asked first, then the servers that placement proposes, one after the other, until
//! one accepts the session.

mod admission;
mod anonymous;
mod ask;
mod existing_session;
mod legacy;
mod limits;
mod new_session;
mod offer;
mod place;
mod selection;
mod shadow;
mod silent_servers;
mod take_over;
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
use crate::live_config::Backend;
use crate::profiles::{AgentQueryMode, SessionProfile};
use anonymous::select_anonymous;
use existing_session::{try_servers_with_reservations, try_servers_with_sessions};
use legacy::{legacy_servers, wait_for_slow_server};
use limits::{UserLimit, check_limits};
use new_session::server_for_new_session;
use place::{any_server_refused, place};
use selection::{Cause, LOGIN_LIMIT, NoServer, Progress, Selection};
use shadow::select_shadow;
use silent_servers::{check_silent_servers, report_second_desktop};
use without_agent::{hand_out_silent_host, pick_without_agent};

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
    let access = Access::load(directory, who, backend, profile.into_iter()).await;
    let Some(profile) = profile.filter(|profile| access.may_use(profile)) else {
        debug!(profile = sid, "no such profile for this user");
        return Answer::NoSuchProfile;
    };

    // The account of a profile is not the user's, so no agent would admit the user to it.
    let user = if login.is_shared { None } else { who.account() };
    let found = match user {
        // Boxed: the future is large, and every request would reserve its size.
        Some(user) => {
            Box::pin(select_server(
                services, backend, profile, user, login, request,
            ))
            .await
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
                    is_limit: cause == Cause::Limit,
                },
            };
        }
    };

    let Ok(mut selected) = scripted.selected(request, profile, selected).await else {
        return Answer::NoServer {
            sshport: profile.sshport,
            is_limit: false,
        };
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

/// Selects a server for a session of `user`, who may use the profile. If the server with the user's session is
/// not available, tries again with newer views of the farm, for [`WAIT_LIMIT`].
async fn select_server(
    services: &FarmServices,
    backend: &Backend,
    profile: &SessionProfile,
    user: &Username,
    login: &Login,
    request: &Request,
) -> Result<Selected, NoServer> {
    let deadline = Instant::now() + WAIT_LIMIT;
    let mut is_first = true;
    loop {
        let found = try_select(services, backend, profile, user, login, request).await;
        match &found {
            Err(NoServer {
                cause: Cause::WaitingFor(node),
                ..
            }) if Instant::now() < deadline => {
                if std::mem::take(&mut is_first) {
                    info!(%user, %node, "waiting for the server with the user's session");
                }
                sleep(WAIT_PAUSE).await;
            }
            _ => return found,
        }
    }
}

/// Selects a server with the current view. The proof in `login` shows agents that the user has logged in.
///
/// # Time limits
/// * A mesh server has 250 ms to answer. If the user has a session there, and the server is only
///   busy, it has up to [`LOGIN_LIMIT`].
/// * After [`LOGIN_LIMIT`], no further server with a session of the user is asked, and after the same
///   time again, no further server at all.
/// * Legacy servers take longer. All of the profile are queried first, concurrently, for at most
///   [`LIST_DEADLINE`](crate::legacy_agents::LIST_DEADLINE). If no server accepts the session, the
///   silent ones are asked again, for at most
///   [`SLOW_DEADLINE`](crate::legacy_agents::SLOW_DEADLINE).
/// * Suspending a running session takes at most
///   [`SUSPEND_DEADLINE`](crate::farm::agents::SUSPEND_DEADLINE) in the mesh, and about 12 s on a
///   legacy server, but never more than 21 s.
async fn try_select(
    services: &FarmServices,
    backend: &Backend,
    profile: &SessionProfile,
    user: &Username,
    login: &Login,
    request: &Request,
) -> Result<Selected, NoServer> {
    let proof = login.granted.proof.as_ref();
    let mode = profile.query_mode.unwrap_or(backend.query_mode);
    if profile.is_shadow() {
        // Boxed to keep this future small: few profiles need it.
        return Box::pin(select_shadow(services, mode, profile, user, proof)).await;
    }
    let view = services.feed.view();
    let now = Instant::now();
    let warm_up = match mode {
        // This mode is for hosts without agents, so there are none to wait for.
        AgentQueryMode::None => Duration::ZERO,
        AgentQueryMode::Mesh | AgentQueryMode::Local | AgentQueryMode::Ssh => services.warm_up,
    };
    let legacy = Box::pin(legacy_servers(services, backend, profile, user, &view)).await;
    let no_agent = |host| view.is_outside(host, warm_up, now);
    if legacy.is_empty() && profile.hosts.iter().all(no_agent) {
        // Boxed to keep this future small.
        return Box::pin(pick_without_agent(services, &view, profile, user)).await;
    }

    let selection = Selection {
        services,
        view: &view,
        profile,
        user,
        of_user: view.of_user(user),
        offered: backend.clients.offered,
        other_server_after: backend.accounts.other_server_after,
        proof,
        mesh: &view.servers_of(profile),
        legacy: &legacy,
        only_port: None,
        only_new: false,
    };
    let max_of_user = backend.accounts.max_sessions.map(|max| UserLimit {
        max,
        has_account: login.has_account,
    });
    let mut selected = select_among(&selection, max_of_user).await?;
    // Only clients that send the login can resume a session on another server than that of the answer: X2Go
    // Client from 4.1.2.2.
    if !selected.resume.is_empty() && !request.credentials.login.is_empty() {
        // Boxed to keep this future small.
        selected.new_session =
            Box::pin(server_for_new_session(&selection, &selected, max_of_user)).await;
    }
    Ok(selected)
}

/// Selects a server on which the user has a session or a reservation, or else the best one.
async fn select_among(
    selection: &Selection<'_>,
    max_of_user: Option<UserLimit>,
) -> Result<Selected, NoServer> {
    let mut progress = Progress::begin(selection.legacy);
    if let Some(selected) = try_servers_with_sessions(selection, &mut progress).await {
        return Ok(selected);
    }
    // Before the reservations: one on another server would lead to a second desktop, too.
    let lost = Box::pin(check_silent_servers(selection, &progress)).await?;
    let selected = select_for_new_session(selection, &mut progress, max_of_user).await?;
    report_second_desktop(selection, &lost);
    Ok(selected)
}

/// Selects the server with a reservation of the user, or else the best one.
async fn select_for_new_session<'a>(
    selection: &Selection<'a>,
    progress: &mut Progress<'a>,
    max_of_user: Option<UserLimit>,
) -> Result<Selected, NoServer> {
    let n_unresponsive = progress.unresponsive.len();
    if let Some(selected) = try_servers_with_reservations(selection, progress).await {
        return Ok(selected);
    }
    if progress.unresponsive.len() > n_unresponsive {
        Box::pin(check_silent_servers(selection, progress)).await?;
    }
    check_limits(selection, progress, max_of_user).await?;
    progress.deadline = Instant::now() + LOGIN_LIMIT;
    match place(selection, progress).await {
        // Boxed to keep this future small: few logins need it.
        Err(none) => Box::pin(select_without_placement(selection, progress, none)).await,
        placed => placed,
    }
}

/// Selects a server that answers slowly, or else a host without its agent. `none` is why no other
/// server was selected.
async fn select_without_placement(
    selection: &Selection<'_>,
    progress: &Progress<'_>,
    none: NoServer,
) -> Result<Selected, NoServer> {
    if let Some(selected) = wait_for_slow_server(selection).await {
        return Ok(selected);
    }
    if any_server_refused(selection, progress) {
        return Err(none);
    }
    hand_out_silent_host(selection, none).await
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
        history.login(user, "", format!("got no server: {why}"));
    }
    let user = user.map(tracing::field::display);
    if none.cause == Cause::Limit {
        info!(user, profile = %profile.id, why, "a limit allows no other session");
    } else {
        warn!(user, profile = %profile.id, why, "no server for a session");
    }
}

/// How long a login waits for the server with the user's session. systemd restarts an agent within this time, and
/// gossip notices a dead host.
const WAIT_LIMIT: Duration = Duration::from_secs(10);
/// The pause between two attempts.
const WAIT_PAUSE: Duration = Duration::from_millis(500);

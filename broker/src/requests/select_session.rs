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
use proto::v1::LoginProof;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use super::access::{Access, Directory};
use super::browser_wish::BrowserWish;
use super::login::Login;
use super::login_keys::give_key;
use super::reply::Answer;
use super::request::Request;
use super::scripted::Scripted;
use super::selected::Selected;
use super::services::FarmServices;
use crate::config::Offered;
use crate::farm::view::FarmView;
use crate::legacy_agents::LegacyServer;
use crate::live_config::Backend;
use crate::profiles::{AgentQueryMode, SessionProfile};
use anonymous::select_anonymous;
use existing_session::{try_servers_with_reservations, try_servers_with_sessions};
use legacy::{legacy_servers, wait_for_slow_server};
use limits::Turn;
use new_session::server_for_new_session;
use offer::has_second_desktop;
use place::{any_server_refused, place};
pub use selection::{Cause, NoServer};
use selection::{LOGIN_LIMIT, Progress, Selection, UserLimit, UserSessions};
use shadow::select_shadow;
use silent_servers::{check_silent_servers, report_second_desktop};
use without_agent::{hand_out_silent_host, pick_without_agent};

/// A user who has logged in, and wants a session of a profile that they may use.
#[derive(Clone, Copy, Debug)]
pub struct Applicant<'a> {
    pub user: &'a Username,
    pub profile: &'a SessionProfile,
    /// Shows agents that the user has logged in.
    pub proof: Option<&'a LoginProof>,
    /// Whether this host has the account, so that its name is spelled as on the X2Go servers.
    pub has_account: bool,
    /// Whether the client can resume a session on another server than the one in the answer.
    pub can_choose: bool,
    /// None for X2Go clients.
    pub browser: Option<&'a BrowserWish>,
}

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
        |profile: &&SessionProfile| request.browser.is_none() || profile.browser.is_some();
    let Some(profile) = profile.filter(|it| access.may_use(it)).filter(suits_client) else {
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
                proof: login.granted.proof.as_ref(),
                has_account: login.has_account,
                // Such clients send the login: X2Go Client from 4.1.2.2.
                can_choose: !request.credentials.login.is_empty(),
                browser: request.browser.as_ref(),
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

/// Selects a server. Tries again with newer views of the farm, for ten seconds, while the server with the user's session
/// is not available, or other logins compete for the last places under a limit.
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
    let view = services.feed.view();
    let now = Instant::now();
    let warm_up = match mode {
        // This mode is for hosts without agents, so there are none to wait for.
        AgentQueryMode::None => Duration::ZERO,
        AgentQueryMode::Mesh | AgentQueryMode::Local | AgentQueryMode::Ssh => services.warm_up,
    };
    let legacy = Box::pin(legacy_servers(services, backend, profile, user, &view)).await;
    if let Some(wish) = applicant.browser {
        refuse_unfit_servers(wish, applicant, &view, &legacy)?;
    }
    let no_agent = |host| view.is_outside(host, warm_up, now);
    if applicant.browser.is_none() && legacy.is_empty() && profile.hosts.iter().all(no_agent) {
        // Boxed to keep this future small.
        return Box::pin(pick_without_agent(services, &view, profile, user)).await;
    }

    services.peers.catch_up().await;

    let deadline = Instant::now() + WAIT_LIMIT;
    let mut has_waited = false;
    loop {
        let none = match try_select(services, backend, applicant, &legacy).await {
            Err(none) if Instant::now() < deadline => none,
            found => return found,
        };
        match &none.cause {
            Cause::WaitingFor(node) => {
                if !std::mem::replace(&mut has_waited, true) {
                    info!(%user, %node, "waiting for the server with the user's session");
                }
                sleep(WAIT_PAUSE).await;
            }
            Cause::Contested => sleep(CONTEST_PAUSE).await,
            Cause::Unavailable | Cause::Limit => return Err(none),
        }
    }
}

/// Fails if the desktop that a browser wants is on a server that can't show it there.
fn refuse_unfit_servers(
    wish: &BrowserWish,
    applicant: Applicant<'_>,
    view: &FarmView,
    legacy: &[LegacyServer<'_>],
) -> Result<(), NoServer> {
    let has_desktop = |server: &&LegacyServer<'_>| {
        let mut records = server.sessions.iter().flatten();
        records.any(|record| wish.accepts(&record.summary(), applicant.profile))
    };
    let of_legacy = legacy.iter().find(has_desktop).map(|it| &it.view.node);
    let of_mesh = wish.unfit_server(view, applicant.profile, applicant.user);
    match of_mesh.or(of_legacy) {
        Some(node) => Err(NoServer::because(format!(
            "{node} has the user's desktop, but can't show it in a browser"
        ))),
        None => Ok(()),
    }
}

/// Selects a server with the current view.
///
/// # Time limits
/// * A mesh server has 250 ms to answer. If the user has a session there, and the server is only
///   busy, it has up to [`LOGIN_LIMIT`]. So has a busy server if no other one accepts the session.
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
    applicant: Applicant<'_>,
    legacy: &[LegacyServer<'_>],
) -> Result<Selected, NoServer> {
    let Applicant {
        user,
        profile,
        proof,
        ..
    } = applicant;
    let view = services.feed.view();
    let mut selection = Selection {
        services,
        view: &view,
        profile,
        user,
        of_user: UserSessions::collect(&view, user),
        offered: backend.clients.offered,
        other_server_after: backend.accounts.other_server_after,
        max_of_user: backend.accounts.max_sessions.map(|max| UserLimit {
            max,
            has_account: applicant.has_account,
        }),
        proof,
        mesh: &view.servers_of(profile),
        legacy,
        only_port: None,
        only_new: false,
        browser: applicant.browser,
    };
    if applicant.browser.is_some() {
        selection.offered = Offered::Best;
    }
    if applicant.can_choose && has_second_desktop(&selection) {
        selection.offered = Offered::All;
    }
    let mut selected = select_among(&selection).await?;
    if !selected.resume.is_empty() && applicant.can_choose {
        // Boxed to keep this future small.
        selected.new_session = Box::pin(server_for_new_session(&selection, &selected)).await;
    }
    Ok(selected)
}

/// Selects a server on which the user has a session or a reservation, or else the best one.
async fn select_among(selection: &Selection<'_>) -> Result<Selected, NoServer> {
    let mut progress = Progress::begin(selection.legacy);
    if let Some(selected) = try_servers_with_sessions(selection, &mut progress).await {
        return Ok(selected);
    }
    // Before the reservations: one on another server would lead to a second desktop, too.
    let lost = Box::pin(check_silent_servers(selection, &progress)).await?;
    if let Some(BrowserWish::Only(session)) = selection.browser {
        return Err(NoServer::because(format!("no server resumes {session}")));
    }
    let selected = select_for_new_session(selection, &mut progress).await?;
    report_second_desktop(selection, &lost);
    Ok(selected)
}

/// Selects the server with a reservation of the user, or else the best one.
async fn select_for_new_session<'a>(
    selection: &Selection<'a>,
    progress: &mut Progress<'a>,
) -> Result<Selected, NoServer> {
    let turn = Box::pin(Turn::take(selection, progress)).await;
    progress.deadline = Instant::now() + LOGIN_LIMIT;
    let n_unresponsive = progress.unresponsive.len();
    if let Some(selected) = try_servers_with_reservations(selection, progress, &turn).await? {
        return Ok(selected);
    }
    if progress.unresponsive.len() > n_unresponsive {
        Box::pin(check_silent_servers(selection, progress)).await?;
    }
    turn.check_new(selection, progress)?;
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
    if selection.browser.is_none()
        && let Some(selected) = wait_for_slow_server(selection).await
    {
        return Ok(selected);
    }
    // A browser needs a key, and so an agent.
    if selection.browser.is_some() || any_server_refused(selection, progress) {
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
    if none.cause.is_limit() {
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
/// The same while other logins compete. They take a few milliseconds.
const CONTEST_PAUSE: Duration = Duration::from_millis(50);

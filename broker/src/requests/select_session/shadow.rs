//! `selectsession` for profiles that show an existing desktop (`SHADOW`).
//!
//! X2Go Client lists only the desktops on the server that it gets, and only that server knows which
//! desktops can be viewed. So in the mesh, the agents of all hosts of the profile are asked,
//! in batches. The first host with a desktop shared by another user is selected, else the first
//! host with a desktop of the user. The search begins after the host that the user got last, so that
//! further logins reach all of them. If there is none, the first host is selected, as x2gobroker
//! 0.0.4.3 does. Viewing starts no new session, so no admission is needed and draining servers are
//! acceptable.

use std::time::Duration;

use proto::v1::LoginProof;
use proto::{Desktop, Username};
use tokio::time::Instant;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};
use tracing::{info, warn};

use super::action::NoServer;
use super::without_agent::{hand_out_host, trusted};
use crate::farm::agents::AskError;
use crate::farm::view::FarmView;
use crate::profiles::{AgentQueryMode, ProfileHost, SessionProfile};
use crate::requests::selected::{Selected, SelectedAgent};
use crate::requests::services::FarmServices;

pub(super) async fn select_shadow(
    services: &FarmServices,
    mode: AgentQueryMode,
    profile: &SessionProfile,
    user: &Username,
    proof: Option<&LoginProof>,
) -> Result<Selected, NoServer> {
    let view = services.feed.view();
    let history = services.feed.history();
    let found = match mode {
        AgentQueryMode::Mesh if profile.hosts.len() > 1 => {
            host_with_desktop(&view, profile, user, proof, services).await
        }
        // The other modes would have to start a program on each server through SSH.
        AgentQueryMode::Mesh
        | AgentQueryMode::None
        | AgentQueryMode::Local
        | AgentQueryMode::Ssh => None,
    };
    let host = found.or_else(|| trusted(&view, profile).next());
    let mut selected = hand_out_host(profile, host)?;
    if let Some(node) = found.and_then(|host| view.hosts().resolve(host)) {
        info!(%user, profile = %profile.id, host = node.as_str(), "found a desktop to view");
        services.searches.advance(user, node);
        history.viewing(user, node);
    } else {
        let server = &selected.server.host;
        let why = format!("on {server}, the first host; no desktop to view was found");
        history.login(user, server, why);
    }
    let node = host.and_then(|host| view.node_installing_keys(host));
    selected.agent = node.cloned().map(SelectedAgent::Mesh);
    Ok(selected)
}

/// Returns the preferred host with a desktop that the user can view.
async fn host_with_desktop<'p>(
    view: &'p FarmView,
    profile: &'p SessionProfile,
    user: &Username,
    proof: Option<&LoginProof>,
    services: &FarmServices,
) -> Option<&'p ProfileHost> {
    let all = view.servers_of(profile);
    // Servers that are down or timed out recently would only delay the user.
    let mut servers: Vec<_> = (0..all.count())
        .filter_map(|position| all.at(position))
        .filter(|(_, node)| node.reachability.is_responsive())
        .collect();
    let last = services.searches.position(user);
    let last = servers
        .iter()
        .position(|(_, node)| Some(&node.node) == last.as_ref());
    servers.rotate_left(last.map_or(0, |position| position + 1));
    let calls = TaskTracker::new();
    let until = Instant::now() + SEARCH_TIME;
    let mut with_own = None;
    let mut batches = servers.chunks(MAX_ASKED).peekable();
    while let Some(batch) = batches.next() {
        let mut answers = Vec::new();
        for (host, node) in batch {
            if let Some(link) = view.link(&node.node).cloned() {
                let user = user.clone();
                let proof = proof.cloned();
                let answer = calls.spawn(async move { link.desktops(&user, proof).await });
                answers.push((*host, AbortOnDropHandle::new(answer)));
            }
        }
        match preferred(answers, user).await {
            Some(Found::Shared(host)) => return Some(host),
            Some(Found::Own(host)) => with_own = with_own.or(Some(host)),
            None => {}
        }
        if batches.peek().is_some() && until <= Instant::now() {
            let last = &batch.last()?.1.node;
            services.searches.advance(user, last);
            services.feed.history().searched_up_to(user, last);
            break;
        }
    }
    with_own
}

/// A host with a desktop to view.
enum Found<H> {
    Shared(H),
    Own(H),
}

/// Returns the first host with a desktop shared by another user, else the first with any desktop.
/// Shared desktops come first, because a user who helps others has a desktop, too.
async fn preferred<H, A, E>(answers: Vec<(H, A)>, user: &Username) -> Option<Found<H>>
where
    A: Future<Output = Result<Result<Vec<Desktop>, AskError>, E>>,
{
    let mut with_own = None;
    for (host, answer) in answers {
        let desktops = match answer.await {
            Ok(Ok(desktops)) => desktops,
            Ok(Err(error)) => {
                let error = runtime::chain_text(&error);
                warn!(%user, error, "can't list the desktops of a server");
                continue;
            }
            Err(_panic) => continue,
        };
        if desktops.iter().any(|desktop| desktop.user != *user) {
            return Some(Found::Shared(host));
        }
        if !desktops.is_empty() {
            with_own.get_or_insert(Found::Own(host));
        }
    }
    with_own
}

/// Each request starts a program on the server, so a large farm is asked in parts.
const MAX_ASKED: usize = 64;
/// No further part is asked after this time.
const SEARCH_TIME: Duration = Duration::from_secs(8);

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures_util::FutureExt as _;
    use proto::{Desktop, Username};

    use super::{Found, preferred};

    #[test]
    fn shared_desktops_are_preferred_in_server_order() {
        let alice = Username::parse("alice").unwrap();
        // In profile order: `?` no answer yet, `y` desktop of another user, `o` own desktop, `n` none.
        for (row, expected) in [
            ("", Some(None)),
            ("nn", Some(None)),
            ("nyy", Some(Some(1))),
            ("y?", Some(Some(0))),
            ("?y", None),
            ("n?", None),
            ("noo", Some(Some(1))),
            ("oy", Some(Some(1))),
            ("o?", None),
        ] {
            let answers = row.chars().enumerate().map(|(host, answer)| {
                let lines: &[&str] = match answer {
                    'y' => &["alice@:50", "bob@:78.0"],
                    'o' => &["alice@:50", "alice@:51"],
                    _ => &[],
                };
                let desktops = lines.iter().map(|line| Desktop::parse(line).unwrap());
                let desktops: Vec<Desktop> = desktops.collect();
                let answer = async move {
                    if answer == '?' {
                        pending::<()>().await;
                    }
                    Ok::<_, !>(Ok(desktops))
                };
                (host, answer)
            });
            let found = preferred(answers.collect(), &alice).now_or_never();
            let found =
                found.map(|found| found.map(|(Found::Shared(host) | Found::Own(host))| host));
            assert_eq!(found, expected, "{row:?}");
        }
    }
}

//! Selection of a host when no agent can be asked.

use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use proto::Username;
use tokio::net::lookup_host;
use tracing::info;

use super::selection::{LOGIN_LIMIT, NoServer, Selection};
use crate::farm::names::{ServerAddress, address_for_client};
use crate::farm::network::Network;
use crate::farm::view::feed::FarmEvent;
use crate::farm::view::{Admitted, FarmView};
use crate::profiles::{ProfileHost, SessionProfile};
use crate::requests::selected::Selected;
use crate::requests::services::FarmServices;

/// Returns the address of this host without asking an agent.
pub(super) fn hand_out_host(
    profile: &SessionProfile,
    host: Option<&ProfileHost>,
) -> Result<Selected, NoServer> {
    let host = host.ok_or_else(|| NoServer::because("the profile has no host"))?;
    let server = address_for_client(host, profile.sshport);
    Ok(Selected::without_agent(server))
}

/// Returns a host although no agent answers: the only one of the profile, or one of several with
/// silent legacy agents. Its SSH port must be open, since a dead server is not handed out. This is
/// not checked if the profile has only one host, and that is outside the mesh: X2Go Client then
/// shows a more specific error than the broker could.
pub(super) async fn hand_out_silent_host(
    selection: &Selection<'_>,
    none: NoServer,
) -> Result<Selected, NoServer> {
    let Selection {
        services,
        view,
        profile,
        user,
        ..
    } = *selection;
    let network = services.feed.network();
    let is_outside = |host: &ProfileHost| view.never_had_agent(host);
    let host = match &*profile.hosts {
        [only] if is_outside(only) => Some(only),
        [only] => {
            let server = address_for_client(only, profile.sshport);
            accepts_ssh(network, &server).await.then_some(only)
        }
        hosts if !selection.legacy.is_empty() && hosts.iter().all(is_outside) => {
            let hosts = preferred_hosts(services, profile, user);
            first_reachable(network, view, profile, &hosts).await
        }
        _ => None,
    };
    let Some(host) = host else {
        return Err(none);
    };
    let selected = hand_out_host(profile, Some(host))?;
    expect_session(selection, host).await;
    let server = &selected.server;
    info!(%user, profile = %profile.id, %server, why = none.why, "selected a host without its agent");
    let why = format!("on {}, without its agent: {}", server.host, none.why);
    services.feed.history().login(user, &server.host, why);
    Ok(selected)
}

/// Counts a session that no agent has admitted like a reservation. The other replicas do so until the agent reports
/// again, and this one until the session has had time to start.
async fn expect_session(selection: &Selection<'_>, host: &ProfileHost) {
    let services = selection.services;
    // A replica that knows a later report of the agent would take the reservation for one that has ended.
    services.peers.compare_with_all().await;
    let view = services.feed.view();
    let Some(server) = view.hosts().resolve(host).and_then(|node| view.node(node)) else {
        return;
    };
    let admitted = Admitted {
        user: selection.user.clone(),
        profile: selection.profile.id.clone(),
        node: server.node.clone(),
        revision: server.occupancy.next_revision(),
    };
    services.peers.claims().admit(admitted.clone());
    services.feed.report(FarmEvent::Unasked(admitted));
}

pub(super) async fn accepts_ssh(network: &dyn Network, server: &ServerAddress) -> bool {
    let any_is_open = async {
        let Ok(addresses) = lookup_host((server.host.as_str(), server.port)).await else {
            return false;
        };
        for address in addresses {
            if network.probe(address).await.is_ok() {
                return true;
            }
        }
        false
    };
    tokio::time::timeout(SSH_LIMIT, any_is_open)
        .await
        .unwrap_or(false)
}

/// Returns the first of these hosts that is up. Usually, this is the first of all. If it is down, probably
/// many are, for example at night, so the others are checked at the same time.
async fn first_reachable<'p>(
    network: &dyn Network,
    view: &FarmView,
    profile: &SessionProfile,
    hosts: &[&'p ProfileHost],
) -> Option<&'p ProfileHost> {
    let search = async {
        let (first, others) = hosts.split_first()?;
        if is_up(network, view, profile, first).await {
            return Some(*first);
        }
        let checks: Vec<_> = others
            .iter()
            .map(|host| async move { is_up(network, view, profile, host).await.then_some(*host) })
            .collect();
        let mut checks = stream::iter(checks).buffered(MAX_CHECKS);
        while let Some(checked) = checks.next().await {
            if checked.is_some() {
                return checked;
            }
        }
        None
    };
    tokio::time::timeout(LOGIN_LIMIT, search)
        .await
        .unwrap_or(None)
}

/// Returns whether a host accepts connections to its SSH port. One with an agent counts as up.
async fn is_up(
    network: &dyn Network,
    view: &FarmView,
    profile: &SessionProfile,
    host: &ProfileHost,
) -> bool {
    !view.never_had_agent(host)
        || accepts_ssh(network, &address_for_client(host, profile.sshport)).await
}

/// Like [`first_reachable`], but returns the first host if none is up: a firewall may keep the broker
/// from connecting.
pub(super) async fn first_reachable_or_any<'p>(
    network: &dyn Network,
    view: &FarmView,
    profile: &SessionProfile,
    hosts: &[&'p ProfileHost],
) -> Option<&'p ProfileHost> {
    if hosts.len() > 1
        && let Some(host) = first_reachable(network, view, profile, hosts).await
    {
        return Some(host);
    }
    hosts.first().copied()
}

/// Returns the hosts of a profile in the order in which the user should get them.
fn preferred_hosts<'p>(
    services: &FarmServices,
    profile: &'p SessionProfile,
    user: &Username,
) -> Vec<&'p ProfileHost> {
    let mut hosts: Vec<&ProfileHost> = profile.hosts.iter().collect();
    services
        .key
        .sort_hosts(user, &mut hosts, |host| host.name.as_str());
    hosts
}

/// Selects a host of a profile without any agents, as the original does. The same user gets the same
/// host as long as it is up, so that a retry finds the session.
pub(super) async fn pick_without_agent(
    services: &FarmServices,
    view: &FarmView,
    profile: &SessionProfile,
    user: &Username,
) -> Result<Selected, NoServer> {
    let hosts = preferred_hosts(services, profile, user);
    let host = first_reachable_or_any(services.feed.network(), view, profile, &hosts).await;
    let selected = hand_out_host(profile, host)?;
    let server = &selected.server;
    info!(%user, profile = %profile.id, %server, "no host of the profile has an agent");
    let why = format!("on {}; no host of the profile has an agent", server.host);
    services.feed.history().login(user, &server.host, why);
    Ok(selected)
}

/// Hosts that a login checks at the same time. Within [`LOGIN_LIMIT`], it gets past 96 that are switched off.
const MAX_CHECKS: usize = 32;

/// Time to look up the name of a host, and to connect to its SSH port.
const SSH_LIMIT: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::first_reachable_or_any;
    use crate::farm::view::FarmView;
    use crate::farm::view::testing::OnlyProbes;
    use crate::profiles::{ProfileHost, SessionProfiles};

    #[tokio::test]
    async fn host_that_is_down_is_selected_only_if_all_are() {
        let ssh = TcpListener::bind("127.0.0.2:0").await.unwrap();
        let port = ssh.local_addr().unwrap().port();
        let text = format!("[a]\nhost=127.0.0.1,127.0.0.2\nsshport={port}\n");
        let (profiles, _) = SessionProfiles::parse("profiles", &text).unwrap();
        let profile = profiles.get("a").unwrap();
        let hosts: Vec<&ProfileHost> = profile.hosts.iter().collect();
        let view = FarmView::default();
        let found = first_reachable_or_any(&OnlyProbes, &view, profile, &hosts).await;
        assert_eq!(found, Some(hosts[1]));
        drop(ssh);
        let found = first_reachable_or_any(&OnlyProbes, &view, profile, &hosts).await;
        assert_eq!(found, Some(hosts[0]));
    }
}

//! Selection of a host if no agent can be asked: the profile's hosts have none, or the client has no account of its own.

use std::time::Duration;

use proto::Username;
use tracing::info;

use super::action::NoServer;
use super::probes::{accepts_ssh, first_passing};
use crate::farm::names::address_for_client;
use crate::farm::network::Network;
use crate::farm::routes::Routes;
use crate::farm::view::FarmView;
use crate::profiles::{ProfileHost, SessionProfile};
use crate::requests::selected::Selected;
use crate::requests::services::FarmServices;

/// Selects a host of a profile without any agents, as the original does. The same user gets the same
/// host as long as it is up, so that a retry finds the session.
pub(super) async fn pick_without_agent(
    services: &FarmServices,
    view: &FarmView,
    profile: &SessionProfile,
    user: &Username,
) -> Result<Selected, NoServer> {
    let mut hosts: Vec<&ProfileHost> = profile.hosts.iter().collect();
    services
        .key
        .sort_hosts(user, &mut hosts, |host| host.name.as_str());
    let host = first_reachable_or_any(services.feed.network(), view, profile, &hosts).await;
    let selected = hand_out_host(profile, host)?;
    let server = &selected.server;
    info!(%user, profile = %profile.id, %server, "no host of the profile has an agent");
    let why = format!("on {}; no host of the profile has an agent", server.host);
    services.feed.history().login(user, &server.host, why);
    Ok(selected)
}

/// Selects a random server that is up and accepts new sessions, for an anonymous client or an account that the profile
/// sets for all users: agents admit only users who have logged in with their own account. For a profile that shows
/// another user's desktop, selects the first host.
pub(super) async fn select_anonymous(
    services: &FarmServices,
    profile: &SessionProfile,
) -> Result<Selected, NoServer> {
    let view = services.feed.view();
    let mut hosts: Vec<&ProfileHost> = if profile.is_shadow() {
        trusted(&view, profile).take(1).collect()
    } else {
        ready(&view, profile).collect()
    };
    fastrand::shuffle(&mut hosts);
    let host = first_reachable_or_any(services.feed.network(), &view, profile, &hosts)
        .await
        .ok_or_else(|| NoServer::because("no host of the profile accepts new sessions"))?;
    info!(profile = %profile.id, host = host.name, "selected a host without asking its agent");
    let server = address_for_client(host, profile.sshport);
    Ok(Selected::without_agent(server))
}

/// Returns the hosts that were not revoked.
pub(super) fn trusted<'a>(
    view: &FarmView,
    profile: &'a SessionProfile,
) -> impl Iterator<Item = &'a ProfileHost> {
    profile.hosts.iter().filter(|host| !view.is_revoked(host))
}

/// Returns the hosts whose agent accepts new sessions, and those without an agent.
fn ready<'a>(
    view: &FarmView,
    profile: &'a SessionProfile,
) -> impl Iterator<Item = &'a ProfileHost> {
    trusted(view, profile).filter(|host| {
        view.hosts()
            .resolve(host)
            .and_then(|node| view.node(node))
            .is_none_or(|node| node.reachability.is_responsive() && node.state.readiness.is_ready())
    })
}

/// Returns the address of this host without asking an agent.
pub(super) fn hand_out_host(
    profile: &SessionProfile,
    host: Option<&ProfileHost>,
) -> Result<Selected, NoServer> {
    let host = host.ok_or_else(|| NoServer::because("the profile has no host"))?;
    let server = address_for_client(host, profile.sshport);
    Ok(Selected::without_agent(server))
}

/// Returns the first of these hosts that has an agent or an open SSH port. Returns the first of all if none has, since a
/// firewall may keep the broker from connecting.
async fn first_reachable_or_any<'p>(
    network: &dyn Network,
    view: &FarmView,
    profile: &SessionProfile,
    hosts: &[&'p ProfileHost],
) -> Option<&'p ProfileHost> {
    let is_up = |host: &'p ProfileHost| async move {
        !view.never_had_agent(host)
            || accepts_ssh(
                network,
                Routes::by_name(host, profile.sshport),
                Duration::ZERO,
            )
            .await
    };
    if hosts.len() > 1
        && let Some(host) = first_passing(hosts, is_up).await
    {
        return Some(host);
    }
    hosts.first().copied()
}

#[cfg(test)]
mod tests {
    use gossip::Members;
    use proto::{Drain, NodeState, Readiness};
    use tokio::net::TcpListener;
    use tokio::time::Instant;

    use super::{first_reachable_or_any, ready};
    use crate::farm::view::FarmView;
    use crate::farm::view::testing::{OnlyProbes, member, state, view_of};
    use crate::profiles::{ProfileHost, SessionProfiles};

    #[test]
    fn drained_servers_get_no_sessions() {
        let drained = NodeState {
            readiness: Readiness::Draining(Drain::new("disks")),
            ..state(1, 1, 0)
        };
        let members = Members::from_iter(["s1", "s2"].map(|name| member(name, true)));
        let reports = vec![("s1", drained, vec![]), ("s2", state(1, 1, 0), vec![])];
        let view = view_of(&[members], reports, Instant::now());
        let (profiles, _) = SessionProfiles::parse("profiles", "[a]\nhost=s1,s2,s3\n").unwrap();
        let hosts = ready(&view, profiles.get("a").unwrap());
        let names: Vec<&str> = hosts.map(|host| host.name.as_str()).collect();
        assert_eq!(names, ["s2", "s3"]);
    }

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

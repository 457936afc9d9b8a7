//! `selectsession` for anonymous clients, and for accounts that a profile sets for all users.
//!
//! A request can lack a user name only if no credentials are required. Agents admit users who have
//! logged in with their own account, so none is asked: the client gets any server that accepts new
//! sessions.

use tracing::info;

use super::selection::NoServer;
use super::without_agent::first_reachable_or_any;
use crate::farm::names::address_for_client;
use crate::farm::view::FarmView;
use crate::profiles::{ProfileHost, SessionProfile};
use crate::requests::selected::Selected;
use crate::requests::services::FarmServices;

/// Selects a random server of the profile that is up and accepts new sessions. For a profile that
/// shows another user's desktop, selects the first host.
pub(super) async fn select_anonymous(
    services: &FarmServices,
    profile: &SessionProfile,
) -> Result<Selected, NoServer> {
    let view = services.feed.view();
    let mut hosts: Vec<&ProfileHost> = if profile.is_shadow() {
        profile.hosts.iter().take(1).collect()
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

/// Returns the hosts whose agent accepts new sessions, and those without an agent.
fn ready<'a>(
    view: &FarmView,
    profile: &'a SessionProfile,
) -> impl Iterator<Item = &'a ProfileHost> {
    profile.hosts.iter().filter(|host| {
        view.hosts()
            .resolve(host)
            .and_then(|node| view.node(node))
            .is_none_or(|node| node.reachability.is_responsive() && node.state.readiness.is_ready())
    })
}

#[cfg(test)]
mod tests {
    use gossip::Members;
    use proto::{Drain, NodeState, Readiness};
    use tokio::time::Instant;

    use super::ready;
    use crate::farm::view::testing::{member, state, view_of};
    use crate::profiles::SessionProfiles;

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
}

//! What ACLs mean for ways in that select no session profile: the page for users, and xpra gateways.

use std::collections::HashSet;

use proto::{BrokerUser, SessionProfileId};

use super::Broker;
use super::access::Access;
use crate::live_config::{Backend, Settings};
use crate::net::ClientAddress;
use crate::profiles::SessionProfile;

/// The servers on which a user may reach sessions: those of the user's profiles, and those that are in no profile.
#[derive(Debug)]
pub struct OpenServers {
    /// The profiles that the user may use.
    pub profiles: Vec<SessionProfileId>,
    /// The servers of the profiles that the user may use.
    allowed: HashSet<String>,
    /// Those of the other profiles.
    denied: HashSet<String>,
    /// Whether the files have errors, so that a profile may be missing.
    may_lack_profiles: bool,
    /// Whether there are profiles, and the user may use none.
    pub(super) are_all_profiles_closed: bool,
}

impl OpenServers {
    pub fn contains(&self, node: &str) -> bool {
        self.allowed.contains(node) || !(self.may_lack_profiles || self.denied.contains(node))
    }
}

impl Broker {
    pub(super) async fn open_servers(
        &self,
        settings: &Settings,
        backend: &Backend,
        user: &BrokerUser,
        client: ClientAddress,
    ) -> OpenServers {
        let profiles = backend.profiles.iter();
        let access = Access::load(
            &self.directory,
            Some(user),
            client,
            backend,
            profiles.clone(),
        )
        .await;
        let (allowed, denied): (Vec<_>, Vec<_>) = profiles.partition(|it| access.may_use(it));
        let view = self.services.feed.view();
        let servers_of = |profiles: &[&SessionProfile]| {
            let hosts = profiles.iter().flat_map(|profile| profile.hosts.iter());
            let nodes: HashSet<_> = hosts
                .filter_map(|host| view.hosts().resolve(host))
                .collect();
            nodes.into_iter().map(ToString::to_string).collect()
        };
        OpenServers {
            profiles: allowed.iter().map(|it| it.id.clone()).collect(),
            allowed: servers_of(&allowed),
            denied: servers_of(&denied),
            may_lack_profiles: settings.are_old || backend.profiles.has_invalid(),
            are_all_profiles_closed: allowed.is_empty() && !denied.is_empty(),
        }
    }
}

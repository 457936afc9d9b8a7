//! The broker's view of the farm.
//!
//! A [`FarmView`] is an immutable snapshot, so requests read it without locks, and each request
//! decides on one consistent state. Only the [`feed`] writes it, and publishes new snapshots. They share
//! all parts that did not change, so a change costs almost the same in a farm of any size.
//!
//! Each agent reports the sessions and the load of its server in a watch stream. Of each server, [`Reachability`] says
//! whether it is there, and [`Occupancy`] which of its slots are taken.

mod awaited;
mod event;
pub mod feed;
mod follower;
mod nodes;
mod occupancy;
mod profile_servers;
mod reachability;
mod refused_users;
mod response_time;
pub mod startup;
mod state;
pub(super) mod stream;
#[cfg(test)]
pub(crate) mod testing;
mod user_index;
mod waiting;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use gossip::Member;
use proto::notice::Notices;
use proto::screen::BrowserAccess;
use proto::v1::LoginTarget;
use proto::{
    HostNames, NodeId, NodeState, Problem, Readiness, Session, SessionProfileId, SessionState,
    StartReport, Username,
};
use tokio::time::Instant;

use crate::access::names::is_same_in_any_case;
use crate::farm::agents::AgentLink;
use crate::farm::names::{HostIndex, Resolved, address_for_client};
use crate::placement::{CapacityBounds, Context, Estimates, PlacementKey, Preferred};
use crate::profiles::{BrowserLogin, Preference, ProfileHost, SessionProfile};
pub use event::Admitted;
use nodes::Nodes;
pub use occupancy::{Occupancy, Reservation, UserOnServer};
use profile_servers::{Cache, Kind, LookedUp};
pub use reachability::{BrokenLink, Reachability, State, Unreachable};
pub use refused_users::RefusedUsers;
pub(crate) use refused_users::UserFault;
pub use response_time::ResponseTime;
pub(crate) use response_time::Timing;
use user_index::UserIndex;
pub use waiting::Waiting;

/// One server of the mesh, as known to this broker.
#[derive(Clone, Debug)]
pub struct NodeView {
    pub node: NodeId,
    /// Where its agent listens.
    pub address: SocketAddr,
    /// The client of its agent; None until it is first called.
    pub link: Option<Arc<AgentLink>>,
    /// What gossip said last about its agent.
    pub member: Arc<Member>,
    /// Whether it is there.
    pub reachability: Reachability,
    /// How fast its agent answers.
    pub response_time: ResponseTime,
    /// The users whom its agent refuses because of a fault.
    pub refused_users: RefusedUsers,
    /// The users who wait for it.
    pub waiting: Waiting,
    /// Its sessions and reservations.
    pub occupancy: Occupancy,
    /// The newest known state, from any source.
    pub state: NodeState,
    /// Whether it was drained when its agent last told that. One that stops or is not ready does not tell.
    pub was_drained: bool,
    /// What has lately become of the users whom it admitted.
    pub starts: Arc<StartReport>,
    /// How many users this broker sent there within the last minute.
    pub placed: u32,
    /// Its limit, as last reported.
    pub max_sessions: Option<u32>,
    /// Whether its agent installs temporary keys.
    pub installs_keys: bool,
    /// Its sshd, if it has the programs to show desktops in browsers.
    pub browser_sshd: BrowserAccess,
    /// What is wrong, as its agent reports.
    pub problems: Arc<[Problem]>,
    /// The difference between its clock and this broker's, in milliseconds.
    pub clock_difference: u64,
    /// What its users are told.
    pub notices: Notices,
}

impl NodeView {
    /// Returns whether a broker can log in there for a user, and show a desktop in a browser.
    #[must_use]
    pub fn serves_browsers(&self, profile: &SessionProfile) -> bool {
        let login = profile.browser.as_ref().ok().map(|options| options.login);
        self.browser_sshd.as_ref().is_ok_and(|sshd| {
            login == Some(BrowserLogin::Password)
                || (self.installs_keys && sshd.login_key.is_some())
        }) && self.remedy_for_kind(profile).is_none()
    }

    /// Returns what a server that shows desktops in browsers lacks for the profile's kind of session.
    pub(crate) fn remedy_for_kind(&self, profile: &SessionProfile) -> Option<&'static str> {
        let kind = profile.browser.as_ref().ok()?.kind;
        self.browser_sshd.as_ref().ok()?.remedy_for(kind)
    }

    /// Returns the reason, if [`Self::serves_browsers`] is false.
    pub(crate) fn browser_obstacle(&self, profile: &SessionProfile) -> &str {
        if let Some(remedy) = self.remedy_for_kind(profile) {
            return remedy;
        }
        match &self.browser_sshd {
            Ok(_) if self.installs_keys => {
                "sshd accepts no temporary keys; run x2gobrokerctl doctor there"
            }
            Ok(_) => "temporary keys are off or fail; run x2gobrokerctl doctor there",
            Err(obstacle) if obstacle.is_empty() => {
                "update the agent, and install x2gobroker-browser"
            }
            Err(obstacle) => obstacle,
        }
    }

    /// Returns how many more sessions its limit allows. None if it has none.
    #[must_use]
    pub fn free_places(&self) -> Option<usize> {
        let occupancy = &self.occupancy;
        let reserved = occupancy
            .users()
            .filter(|user| occupancy.get(user).reservation.is_some());
        Some(
            (self.max_sessions? as usize)
                .saturating_sub(occupancy.sessions().count() + reserved.count()),
        )
    }

    /// Returns whether its agent has announced its stop.
    #[must_use]
    pub fn is_leaving(&self) -> bool {
        self.state.readiness == Readiness::Leaving
    }

    /// Returns whether it is down on purpose.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        !self.reachability.is_live() && self.is_leaving()
    }

    /// Returns whether a session can be resumed. The server refuses one that a drain has suspended once its deadline
    /// has passed, so the user needs another one.
    #[must_use]
    pub fn can_resume(&self, session: &Session, since_epoch: Duration) -> bool {
        session.is_resumable()
            && !(self.is_closed(since_epoch) && session.state == SessionState::Suspended)
    }

    /// Returns whether the deadline of a drain has passed, so that no session is resumed.
    pub(crate) fn is_closed(&self, since_epoch: Duration) -> bool {
        matches!(&self.state.readiness, Readiness::Draining(drain) if drain.is_closed(since_epoch))
    }

    /// Returns why a server that would take new sessions gets them only if no other one is left.
    pub fn why_avoided(&self) -> Option<&str> {
        let cause = self.problems.iter().find(|problem| problem.stops_logins());
        (self.state.counts.failed_starts > 0)
            .then(|| cause.map_or("sessions do not start", |problem| problem.text.as_str()))
    }
}

/// The farm at one moment.
#[derive(Clone, Debug, Default)]
pub struct FarmView {
    nodes: Nodes<NodeView>,
    user_index: UserIndex,
    hosts: Arc<HostIndex>,
    /// Valid only for these `hosts`, and the places and kinds of these `nodes`.
    profile_servers: Arc<Cache>,
    /// When this broker started to follow the farm.
    started: Option<Instant>,
    estimates: Arc<Estimates>,
    /// The reported sizes of all servers are within them.
    bounds: CapacityBounds,
    forgotten: Arc<HashSet<NodeId>>,
    revoked: Arc<RevokedServers>,
}

/// The servers that the CA has lately revoked. They must not be mistaken for hosts without an agent, which get users.
#[derive(Debug, Default)]
struct RevokedServers {
    names: BTreeMap<NodeId, HostNames>,
    index: HostIndex,
}

impl FarmView {
    /// All servers, sorted by name.
    pub fn nodes(&self) -> impl Iterator<Item = &Arc<NodeView>> {
        self.nodes.iter()
    }

    #[must_use]
    pub fn node(&self, node: &NodeId) -> Option<&Arc<NodeView>> {
        self.nodes.get(node)
    }

    pub fn servers_of<'a>(&'a self, profile: &'a SessionProfile) -> ProfileServers<'a> {
        ProfileServers {
            nodes: &self.nodes,
            profile,
            found: self.look_up(profile),
        }
    }

    /// Returns the hosts of a profile that the mesh does not know.
    pub fn unknown_hosts<'p>(&self, profile: &'p SessionProfile) -> Vec<&'p ProfileHost> {
        let host = |idx: &usize| profile.hosts.get(*idx);
        self.look_up(profile)
            .unknown
            .iter()
            .filter_map(host)
            .collect()
    }

    /// Returns up to four hosts of a profile: one that installs keys, one that does not, one that is down, and one
    /// that the mesh does not know.
    pub fn host_of_each_kind<'p>(&self, profile: &'p SessionProfile) -> Vec<&'p ProfileHost> {
        let host = |idx: &usize| profile.hosts.get(*idx);
        self.look_up(profile)
            .of_kind
            .values()
            .filter_map(host)
            .collect()
    }

    fn look_up(&self, profile: &SessionProfile) -> Arc<LookedUp> {
        let find = |node: &NodeId| {
            let place = self.nodes.place(node)?;
            let server = self.nodes.at(place)?;
            let installs_keys = server.installs_keys;
            let kind = if server.reachability.is_live() {
                Kind::Live { installs_keys }
            } else {
                Kind::Down
            };
            Some((place, kind, &server.member.advert.labels))
        };
        self.profile_servers.look_up(profile, &self.hosts, find)
    }

    /// The client of a server's agent; None if the server is down.
    #[must_use]
    pub fn link(&self, node: &NodeId) -> Option<&AgentLink> {
        self.node(node)
            .filter(|server| server.reachability.is_live())?
            .link
            .as_deref()
    }

    /// Returns the live agent of a host of a profile, with the name of its server.
    #[must_use]
    pub fn agent_of(&self, host: &ProfileHost) -> Option<(&NodeId, &AgentLink)> {
        let node = self.hosts.resolve(host)?;
        Some((node, self.link(node)?))
    }

    /// Returns what a profile needs on one of its hosts.
    pub fn target_of(&self, profile: &SessionProfile, host: &ProfileHost) -> LoginTarget {
        let port = address_for_client(host, profile.sshport).port;
        LoginTarget {
            port: if self.hosts.is_direct(host) {
                port.into()
            } else {
                0
            },
            command: profile.needed_command().to_owned(),
            ..LoginTarget::default()
        }
    }

    /// Returns the servers that an operator has removed, while gossip still lists them.
    pub fn forgotten(&self) -> &Arc<HashSet<NodeId>> {
        &self.forgotten
    }

    /// Returns whether a host of a profile installs keys; None if it has no live agent.
    #[must_use]
    pub fn installs_keys(&self, host: &ProfileHost) -> Option<bool> {
        let node = self.hosts.resolve(host)?;
        let node = self.node(node).filter(|node| node.reachability.is_live())?;
        Some(node.installs_keys)
    }

    /// Returns the node of a host if its agent is alive and installs keys.
    #[must_use]
    pub fn node_installing_keys(&self, host: &ProfileHost) -> Option<&NodeId> {
        if self.installs_keys(host) == Some(true) {
            self.hosts.resolve(host)
        } else {
            None
        }
    }

    /// The index of host names, which has servers that are down, too.
    #[must_use]
    pub fn hosts(&self) -> &Arc<HostIndex> {
        &self.hosts
    }

    /// Returns whether a host of a profile is outside of the mesh. It then has an agent of x2gobroker
    /// 0.0.4.3, or none. In the first `warm_up` after its start, a broker does not know this: the host's
    /// agent may still appear in gossip.
    #[must_use]
    pub fn is_outside(&self, host: &ProfileHost, warm_up: Duration, now: Instant) -> bool {
        let has_warmed_up = self
            .started
            .is_some_and(|started| now.saturating_duration_since(started) >= warm_up);
        has_warmed_up && self.never_had_agent(host)
    }

    /// Returns whether this broker knows no agent of the mesh with this host's name. It forgets agents that
    /// have been down for a week.
    #[must_use]
    pub fn never_had_agent(&self, host: &ProfileHost) -> bool {
        self.hosts.look_up(host) == Resolved::Unknown && !self.is_revoked(host)
    }

    /// The servers that the CA lists as revoked, sorted by name.
    pub fn revoked(&self) -> impl Iterator<Item = &NodeId> {
        self.revoked.names.keys()
    }

    pub fn revoked_hosts<'p>(&self, profile: &'p SessionProfile) -> Vec<&'p ProfileHost> {
        // Each list of profiles asks, and a profile can have a thousand hosts.
        if self.revoked.names.is_empty() {
            return Vec::new();
        }
        profile
            .hosts
            .iter()
            .filter(|host| self.is_revoked(host))
            .collect()
    }

    /// Returns whether a host is a revoked server whose name no other server has taken.
    #[must_use]
    pub fn is_revoked(&self, host: &ProfileHost) -> bool {
        match self.hosts.resolve(host) {
            Some(node) => self.revoked.names.contains_key(node),
            None => self.revoked.index.look_up(host) != Resolved::Unknown,
        }
    }

    /// Returns whether this broker has a direct stream to any server.
    #[must_use]
    pub fn reaches_any(&self) -> bool {
        self.nodes().any(|server| server.reachability.is_direct())
    }

    /// All users with sessions or reservations.
    #[must_use]
    pub fn users(&self) -> BTreeSet<&Username> {
        self.user_index.users().collect()
    }

    /// Returns the sessions of a user that can be resumed now.
    pub fn desktops_of<'a>(
        &'a self,
        user: &'a Username,
        since_epoch: Duration,
    ) -> impl Iterator<Item = (&'a NodeId, &'a Session)> {
        self.live_servers_with(user)
            .flat_map(move |(server, here)| {
                let sessions = here.sessions.iter();
                let resumable =
                    sessions.filter(move |session| server.can_resume(session, since_epoch));
                resumable.map(|session| (&server.node, session))
            })
    }

    /// Users with sessions or reservations whose names differ from this one in case only.
    #[must_use]
    pub fn in_other_case(&self, user: &Username) -> BTreeSet<&Username> {
        self.user_index
            .users()
            .filter(|other| *other != user && is_same_in_any_case(other.as_str(), user.as_str()))
            .collect()
    }

    /// Returns the sessions of a user on all live servers, sorted by server.
    #[must_use]
    pub fn sessions_of(&self, user: &Username) -> Vec<PlacedSession> {
        let placed = self.live_servers_with(user).flat_map(|(server, here)| {
            here.sessions.iter().map(|session| PlacedSession {
                node: server.node.clone(),
                session: session.clone(),
            })
        });
        placed.collect()
    }

    /// Returns the servers on which a user has sessions or a reservation, or had them when the server went down.
    pub fn servers_with<'a>(
        &'a self,
        user: &'a Username,
    ) -> impl Iterator<Item = (&'a NodeView, UserOnServer<'a>)> {
        self.user_index.servers(user).filter_map(move |node| {
            let server = self.node(node)?;
            Some((&**server, server.occupancy.get(user)))
        })
    }

    /// Like [`Self::servers_with`], without the servers that are down.
    pub fn live_servers_with<'a>(
        &'a self,
        user: &'a Username,
    ) -> impl Iterator<Item = (&'a NodeView, UserOnServer<'a>)> {
        self.servers_with(user)
            .filter(|(server, _)| server.reachability.is_live())
    }

    /// Returns since when no session can be resumed on a server. None if this broker knows of no such fault.
    #[must_use]
    pub fn unavailable_since(&self, server: &NodeView) -> Option<Instant> {
        let refuses_since = match server.state.readiness {
            Readiness::NotReady { .. } | Readiness::Leaving => self.unchanged_since(server),
            Readiness::Ready | Readiness::Full | Readiness::Draining(_) => None,
        };
        server
            .reachability
            .silent_since()
            .into_iter()
            .chain(refuses_since)
            .min()
    }

    /// Returns the servers that are live, or went down in the last 15 minutes.
    pub fn counted(&self, now: Instant) -> impl Iterator<Item = &Arc<NodeView>> {
        let was_live = move |node: &NodeView| {
            node.reachability
                .changed_at()
                .is_some_and(|at| now < at + STILL_COUNTED)
        };
        self.nodes
            .iter()
            .filter(move |node| node.reachability.is_live() || was_live(node))
    }

    /// The number of sessions and reservations of a profile on the [counted](Self::counted) servers.
    #[must_use]
    pub fn n_sessions_of(&self, profile: &SessionProfileId, now: Instant) -> u32 {
        self.counted(now)
            .map(|server| server.occupancy.count_slots(profile, &server.reachability))
            .fold(0, u32::saturating_add)
    }

    /// Returns whether [`Self::n_sessions_of`] includes this reservation, or what has become of it.
    #[must_use]
    pub fn counts(&self, admitted: &Admitted) -> bool {
        self.node(&admitted.node)
            .is_some_and(|server| server.occupancy.counts(admitted, &server.reachability))
    }

    /// Returns since when a server has its state. For one that has not changed since the start of this broker,
    /// that is this start.
    #[must_use]
    pub fn unchanged_since(&self, node: &NodeView) -> Option<Instant> {
        node.reachability.changed_at().or(self.started)
    }

    /// What the sessions of each profile need, by the reports of the live servers.
    #[must_use]
    pub fn estimates(&self) -> &Estimates {
        &self.estimates
    }

    pub(crate) fn placement_context(&self, key: PlacementKey) -> Context<'_> {
        Context {
            estimates: &self.estimates,
            key,
        }
    }
}

/// The hosts of a profile that are servers of the mesh: without duplicates, in the order of the profile.
#[derive(Clone, Debug)]
pub struct ProfileServers<'a> {
    nodes: &'a Nodes<NodeView>,
    profile: &'a SessionProfile,
    found: Arc<LookedUp>,
}

impl<'a> ProfileServers<'a> {
    pub fn count(&self) -> usize {
        self.found.mesh.len()
    }

    pub fn at(&self, position: usize) -> Option<(&'a ProfileHost, &'a NodeView)> {
        let &(idx, place) = self.found.mesh.get(position)?;
        Some((self.profile.hosts.get(idx)?, self.nodes.at(place)?))
    }

    pub fn position(&self, node: &NodeId) -> Option<usize> {
        self.found.positions.get(&self.nodes.place(node)?).copied()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &'a NodeView> {
        (0..self.count()).filter_map(|position| Some(self.at(position)?.1))
    }

    /// Returns those that take new sessions.
    pub(crate) fn ready(&self) -> impl Iterator<Item = &'a NodeView> {
        self.iter()
            .filter(|server| server.reachability.is_live() && server.state.readiness.is_ready())
    }

    /// Returns each entry of `broker-prefer`, with the positions of its servers.
    pub(crate) fn preferences(&self) -> impl Iterator<Item = (&'a Preference, Preferred<'a, '_>)> {
        let entries = self.profile.preferences.iter().zip(&self.found.preferred);
        entries.map(|(entry, positions)| {
            let (name, servers) = (entry.text.as_str(), positions.into());
            (entry, Preferred { name, servers })
        })
    }

    /// Returns those of the sessions that can be resumed on these servers, in the order of the servers.
    pub fn resumable<'s>(&self, sessions: &'s [PlacedSession]) -> Vec<&'s PlacedSession> {
        let mut here: Vec<&PlacedSession> = sessions
            .iter()
            .filter(|placed| self.position(&placed.node).is_some() && placed.session.is_resumable())
            .collect();
        here.sort_by_key(|placed| self.position(&placed.node));
        here
    }
}

/// A session and its server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacedSession {
    pub node: NodeId,
    pub session: Session,
}

/// Longer than an outage of an agent or a link usually lasts, and short enough that a dead server does not keep a
/// limited profile closed.
const STILL_COUNTED: Duration = Duration::from_secs(15 * 60);

//! Applies events to the view, without I/O: here the list of servers and their connections, in [`reports`] what their
//! agents say.
//!
//! Gossip says which servers there are, and their addresses. Servers that are down stay in the view, so that operators
//! see them and the sessions that can't be reached.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::mem;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use gossip::{Member, Members};
use pki::Role;
use proto::{Counts, Generation, HostNames, NodeId, NodeState, Problem, Readiness, Version};
use tokio::time::Instant;
use tokio_util::sync::DropGuard;
use tracing::{info, warn};

use super::event::RememberedServer;
use super::occupancy::Occupancy;
use super::reachability::{Event, Gossip, Reachability, Route};
use super::{FarmView, NodeView, RefusedUsers, ResponseTime, RevokedServers, Waiting};
use crate::farm::agents::AgentLink;
use crate::farm::names::HostIndex;
use crate::placement::{CapacityBounds, Estimates};
use crate::telemetry::history::History;
use crate::telemetry::outcomes::Outcomes;
use record::{Arrival, NodeRecord};

mod notices;
mod record;
mod reports;

/// A remembered server that reports within this time after the broker's start has never been away.
const FIRST_REPORT_TIMEOUT: Duration = Duration::from_secs(30);

/// The view, and the data that is needed only to update it.
#[derive(Debug)]
pub(super) struct FarmState {
    view: FarmView,
    nodes: HashMap<NodeId, NodeRecord>,
    /// Servers that an earlier run of this broker has known, until their agents are called.
    restored: Vec<NodeId>,
    /// Whether the index of host names is outdated.
    names_changed: bool,
    history: History,
    outcomes: Outcomes,
}

impl FarmState {
    pub(super) fn new(now: Instant, bounds: CapacityBounds, outcomes: Outcomes) -> Self {
        Self {
            view: FarmView {
                started: Some(now),
                bounds,
                ..FarmView::default()
            },
            nodes: HashMap::new(),
            restored: Vec::new(),
            names_changed: false,
            history: outcomes.history.clone(),
            outcomes,
        }
    }

    pub(super) fn view(&self) -> &FarmView {
        &self.view
    }

    /// Adds servers that an earlier run of this broker has known. They count as down until their agents answer.
    pub(super) fn restore(&mut self, servers: Vec<RememberedServer>, now: Instant) {
        for remembered in servers {
            let last_seen = now.checked_sub(remembered.silent_for);
            let mut server = NodeView::new(&remembered.member, Reachability::remembered(last_seen));
            server.was_drained = remembered.was_drained;
            if remembered.is_stopped {
                server.state.readiness = Readiness::Leaving;
            }
            let node = server.node.clone();
            self.add(server);
            if !remembered.is_stopped {
                self.record(&node).arrival = Arrival::Expected(now + FIRST_REPORT_TIMEOUT);
            }
            self.restored.push(node);
        }
        self.reindex();
    }

    /// Applies the member list of gossip. Returns the servers to follow from now on, with their
    /// addresses.
    pub(super) fn apply_members(
        &mut self,
        members: &Members,
        now: Instant,
    ) -> Vec<(NodeId, SocketAddr)> {
        let mut listed = HashSet::new();
        let mut to_follow = Vec::new();
        for member in members.iter().filter(|member| member.role == Role::Agent) {
            listed.insert(member.node.clone());
            let must_follow = self.apply_member(member, now);
            if must_follow {
                to_follow.push((member.node.clone(), member.address));
            }
        }
        let followed: HashSet<NodeId> = to_follow.iter().map(|(node, _)| node.clone()).collect();
        for node in mem::take(&mut self.restored) {
            if let Some(server) = self.view.node(&node).filter(|_| !followed.contains(&node)) {
                to_follow.push((node, server.address));
            }
        }
        Arc::make_mut(&mut self.view.forgotten).retain(|node| listed.contains(node));
        self.mark_unlisted(&listed, now);
        self.mark_silent_as_down(now);
        self.reindex();
        to_follow
    }

    /// Applies one member. Returns whether it is new, is back or has moved.
    fn apply_member(&mut self, member: &Arc<Member>, now: Instant) -> bool {
        let gossip = if member.live {
            Gossip::Heard
        } else {
            Gossip::Silent
        };
        let Some(mut next) = self.node(&member.node) else {
            if member.live {
                Arc::make_mut(&mut self.view.forgotten).remove(&member.node);
                self.record(&member.node).note_arrival();
            } else if self.view.forgotten.contains(&member.node) {
                return false;
            }
            // Dead servers are added, too: a new broker must not mistake them for hosts without an
            // agent. They are called, because gossip may be forged.
            self.add(NodeView::new(member, Reachability::new(gossip)));
            return true;
        };
        let is_back = member.live && !next.reachability.is_live();
        if is_back {
            self.record(&member.node).note_arrival();
        }
        next.member = Arc::clone(member);
        next.reachability.apply(Event::Gossip(gossip), now);
        let must_follow = is_back || next.has_moved();
        if must_follow {
            // The new follower replaces the one that may still read a relayed stream.
            next.reachability.apply(Event::Closed, now);
            next.address = member.address;
        }
        self.replace(next, now);
        must_follow
    }

    /// Marks the servers that gossip no longer lists: all except `listed`. Removes those that have been down for
    /// [`SHOWN_FOR`].
    fn mark_unlisted(&mut self, listed: &HashSet<NodeId>, now: Instant) {
        let unlisted = self
            .view
            .nodes()
            .filter(|server| !listed.contains(&server.node));
        let is_gone = |server: &Arc<NodeView>| {
            let down_since = self.view.unchanged_since(server);
            !server.reachability.is_live()
                && down_since.is_some_and(|since| now >= since + SHOWN_FOR)
        };
        let (gone, kept): (Vec<_>, Vec<_>) = unlisted.cloned().partition(is_gone);
        self.remove(&gone);
        for server in kept.iter().filter(|server| server.reachability.is_listed()) {
            self.apply(&server.node, Event::Gossip(Gossip::Unlisted), now);
        }
    }

    /// Marks servers as down that gossip does not hear and whose streams stay closed. This broker goes on trying to
    /// open the streams, because gossip may be forged or silent.
    fn mark_silent_as_down(&mut self, now: Instant) {
        let is_lost =
            |server: &&Arc<NodeView>| server.reachability.is_lost(server.is_leaving(), now);
        let lost: Vec<_> = self.view.nodes().filter(is_lost).cloned().collect();
        for server in lost {
            self.log_loss(&server, now);
            let is_leaving = server.is_leaving();
            self.apply(&server.node, Event::Check { is_leaving }, now);
        }
    }

    /// Logs that a server is down. If it has not announced this, an operator has to know about it.
    fn log_loss(&mut self, server: &NodeView, now: Instant) {
        let node = &server.node;
        if !self.record(node).claim_log_line(now) {
            return;
        }
        if server.is_leaving() {
            info!(%node, "member left");
            self.history.server_changed(node, "stopped".to_owned());
            return;
        }
        let Counts {
            active: running,
            suspended,
            ..
        } = server.state.counts;
        warn!(%node, running, suspended, "member left without notice; its sessions can't be reached");
        let text = format!("down, with {running} running and {suspended} suspended sessions");
        self.history.server_changed(node, text);
    }

    /// Removes a server that is down, because an operator says that it is gone. It returns if its agent is started
    /// again.
    pub(super) fn forget(&mut self, node: &NodeId) {
        let known = self
            .view
            .node(node)
            .filter(|known| !known.reachability.is_live())
            .cloned();
        if let Some(known) = known {
            self.remove(&[known]);
            Arc::make_mut(&mut self.view.forgotten).insert(node.clone());
            self.reindex();
        }
    }

    /// Replaces the revoked servers. They keep their names after they have left the view.
    pub(super) fn set_revoked(&mut self, servers: BTreeMap<NodeId, Option<IpAddr>>) {
        let view = &self.view;
        let with_names = |(node, address): (NodeId, Option<IpAddr>)| {
            let advertised = view.node(&node).map(|server| &server.member.advert.names);
            let names = view.revoked.names.get(&node).or(advertised).cloned();
            let mut names = names.unwrap_or_default();
            // This broker may never have seen the server, or have forgotten it.
            let address = address.filter(|address| !names.addresses.contains(address));
            names.addresses.extend(address);
            (node, names)
        };
        let names = BTreeMap::from_iter(servers.into_iter().map(with_names));
        let index = HostIndex::build(names.iter());
        self.view.revoked = Arc::new(RevokedServers { names, index });
    }

    fn remove(&mut self, gone: &[Arc<NodeView>]) {
        if gone.is_empty() {
            return;
        }
        for server in gone {
            self.view
                .user_index
                .update(&server.node, &server.occupancy, &Occupancy::default());
            self.nodes.remove(&server.node);
        }
        let names = gone.iter().map(|server| &server.node).collect();
        self.view.nodes.remove(&names);
        self.names_changed = true;
    }

    /// Sets the client of a server's agent, and the task that follows the server.
    pub(super) fn set_link(
        &mut self,
        node: &NodeId,
        link: AgentLink,
        follower: DropGuard,
        now: Instant,
    ) {
        self.record(node).follower = Some(follower);
        if let Some(mut next) = self.node(node) {
            next.link = Some(Arc::new(link));
            self.replace(next, now);
        }
    }

    /// Replaces the client of a server's agent.
    pub(super) fn rerouted(&mut self, link: AgentLink, now: Instant) {
        // The event may come from the follower of a previous address.
        if let Some(mut next) = self.node(link.node())
            && next.address == link.address()
        {
            next.link = Some(Arc::new(link));
            next.reachability.apply(Event::Rerouted(next.route()), now);
            self.replace(next, now);
        }
    }

    /// Handles a broken watch stream. Returns whether it was open.
    pub(super) fn watch_broke(&mut self, node: &NodeId, now: Instant) -> bool {
        let was_open = self
            .view
            .node(node)
            .is_some_and(|server| server.reachability.is_streaming());
        if was_open {
            self.apply(node, Event::Closed, now);
        }
        was_open
    }

    /// Remembers why the watch stream of a server can't be opened.
    pub(super) fn unreachable(&mut self, node: &NodeId, why: Problem, now: Instant) {
        self.apply(node, Event::ConnectFailed(Box::new(why)), now);
    }

    /// Handles a server that did not answer a login.
    pub(super) fn no_answer(&mut self, node: &NodeId, now: Instant) {
        self.apply(node, Event::NoAnswer, now);
        if let Some(server) = self.view.node(node) {
            server.doubt_link();
        }
    }

    /// Applies the passage of time: forgets old placements, updates the estimates and marks silent servers
    /// as down.
    pub(super) fn tick(&mut self, now: Instant) {
        let changes_with_time = |server: &&Arc<NodeView>| {
            server.reachability.needs_tick()
                || server.placed > 0
                || (server.reachability.is_streaming() && server.occupancy.has_pending())
        };
        let changing: Vec<_> = self
            .view
            .nodes()
            .filter(changes_with_time)
            .cloned()
            .collect();
        for mut next in changing.into_iter().map(Arc::unwrap_or_clone) {
            next.reachability.apply(Event::Tick, now);
            next.occupancy.expire(&next.reachability, now);
            next.placed = self.record(&next.node).count_placed(now);
            if next.reachability.is_streaming() && next.occupancy.is_report_overdue(now) {
                next.doubt_link();
            }
            self.replace(next, now);
        }
        let live = self.view.nodes().filter(|it| it.reachability.is_live());
        let states = Vec::from_iter(live.map(|server| &server.state));
        self.view.estimates = Arc::new(Estimates::from_states(&states));
        self.mark_silent_as_down(now);
        self.reindex();
    }

    /// Updates the index of host names if it is outdated.
    pub(super) fn reindex(&mut self) {
        if !self.names_changed {
            return;
        }
        self.names_changed = false;
        let nodes = &self.view.nodes;
        // The names in the certificates of connected servers, by address.
        let connected: HashMap<SocketAddr, &NodeId> = nodes
            .iter()
            .filter(|server| server.reachability.is_streaming())
            .map(|server| (server.address, &server.node))
            .collect();
        let mut current = Vec::new();
        let mut former = Vec::new();
        for server in nodes.iter() {
            let names = &server.member.advert.names;
            match connected.get(&server.address) {
                // The server was renamed. Profiles may still have its old name.
                Some(&new_node) if !server.reachability.is_live() => former.push((new_node, names)),
                _ if server.names().is_some() => current.push((&server.node, names)),
                // It is gone, so another server may have its names.
                _ => former.push((&server.node, names)),
            }
        }
        let index = HostIndex::build(current.into_iter());
        self.view.hosts = Arc::new(index.with_former(HostIndex::build(former.into_iter())));
        self.view.profile_servers = Arc::default();
    }

    fn record(&mut self, node: &NodeId) -> &mut NodeRecord {
        self.nodes.entry(node.clone()).or_default()
    }

    fn add(&mut self, server: NodeView) {
        self.view
            .nodes
            .insert(&server.node.clone(), Arc::new(server));
        self.names_changed = true;
    }

    /// Applies an event that changes only the reachability of a server.
    fn apply(&mut self, node: &NodeId, event: Event, now: Instant) {
        self.change(node, now, |server| server.reachability.apply(event, now));
    }

    /// Changes a server, if it is in the view.
    pub(super) fn change(
        &mut self,
        node: &NodeId,
        now: Instant,
        change: impl FnOnce(&mut NodeView),
    ) {
        if let Some(mut next) = self.node(node) {
            change(&mut next);
            self.replace(next, now);
        }
    }

    /// Returns a copy of a server in the view. [`Self::replace`] puts the changed copy back.
    fn node(&self, node: &NodeId) -> Option<NodeView> {
        self.view.node(node).map(|known| NodeView::clone(known))
    }

    /// Replaces a server in the view, if it is there, and updates all that depends on it.
    fn replace(&mut self, mut next: NodeView, now: Instant) {
        let Some(current) = self.view.node(&next.node).cloned() else {
            return;
        };
        let readiness = &next.state.readiness;
        let has_reported = current.state.version > Version::default();
        if has_reported && current.state.readiness != *readiness {
            if self.record(&next.node).claim_log_line(now) {
                info!(node = %next.node, %readiness, "a server's readiness changed");
                self.history
                    .server_changed(&next.node, readiness.to_string());
            }
            next.reachability.apply(Event::ReadinessChanged, now);
        }
        if current.can_serve() != next.can_serve() {
            let can_serve = next.can_serve();
            next.waiting.note_change(can_serve);
        }
        let (before, after) = (&current.reachability, &next.reachability);
        self.view
            .user_index
            .update(&next.node, &current.occupancy, &next.occupancy);
        // A server that was down can return with another name, but the same address.
        let has_its_address =
            |other: &Arc<NodeView>| !other.reachability.is_live() && other.address == next.address;
        let may_have_new_name = !before.is_streaming()
            && after.is_streaming()
            && self.view.nodes().any(has_its_address);
        if may_have_new_name
            || before.is_live() != after.is_live()
            || current.names() != next.names()
        {
            self.names_changed = true;
        }
        if current.installs_keys != next.installs_keys
            || current.member.advert.labels != next.member.advert.labels
        {
            self.view.profile_servers = Arc::default();
        }
        self.view.nodes.insert(&current.node, Arc::new(next));
    }
}

impl NodeView {
    fn new(member: &Arc<Member>, reachability: Reachability) -> Self {
        Self {
            node: member.node.clone(),
            address: member.address,
            link: None,
            member: Arc::clone(member),
            reachability,
            response_time: ResponseTime::default(),
            refused_users: RefusedUsers::default(),
            waiting: Waiting::default(),
            occupancy: Occupancy::default(),
            state: unknown_state(),
            starts: Arc::default(),
            placed: 0,
            max_sessions: None,
            installs_keys: false,
            browser_sshd: Err(String::new()),
            problems: Arc::default(),
            was_drained: false,
            clock_difference: 0,
            notices: Arc::default(),
        }
    }

    /// Returns whether it has to be called at the address in gossip. While a direct stream is open, another address
    /// is outdated or forged. A relayed stream proves nothing, since the other broker chooses the address.
    pub(super) fn has_moved(&self) -> bool {
        self.reachability.is_heard()
            && !self.reachability.is_direct()
            && self.address != self.member.address
    }

    fn route(&self) -> Route {
        match self.link.as_ref().and_then(|link| link.through()) {
            None => Route::Direct,
            Some(_) => Route::Relayed,
        }
    }

    fn doubt_link(&self) {
        if let Some(link) = &self.link {
            link.doubt();
        }
    }

    /// Returns its host names. None if it is down and gossip no longer lists it: other servers may take
    /// its names then, because servers can be replaced.
    fn names(&self) -> Option<&HostNames> {
        let is_known = self.reachability.is_live() || self.reachability.is_listed();
        is_known.then_some(&self.member.advert.names)
    }
}

/// The state of a server until its stream is open.
fn unknown_state() -> NodeState {
    NodeState {
        generation: Generation::default(),
        version: Version::default(),
        counts: Counts::default(),
        load: None,
        demand: None,
        readiness: Readiness::NotReady {
            reason: "this broker is not connected to its agent yet".to_owned(),
        },
        shutdown_at: None,
        drained_at: None,
        planned: None,
        closes_soon: false,
    }
}

/// Operators see for a week that a server is down. After that, they have probably removed it on purpose.
const SHOWN_FOR: Duration = Duration::from_secs(7 * 24 * 3600);

#[cfg(test)]
mod tests;

//! The only writer of the view. It combines gossip, the watch streams in which agents report, and the results
//! of logins, and publishes a snapshot after each change. If only the load of servers has changed, it waits up
//! to a second.
//!
//! ```text
//! gossip members ───────▶┐
//! watch streams ────────▶│ feed ──watch──▶ Arc<FarmView> ──▶ every request
//! other brokers ───────▶│
//! logins (FarmEvent) ───▶┘
//! ```

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use gossip::Members;
use proto::NodeId;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;
use tracing::{debug, error};

use super::FarmView;
pub(crate) use super::event::{FarmEvent, PeerReport, RememberedServer};
use super::follower::{FIRST_HEAD_START, Follower, HEAD_START};
use super::occupancy::Origin;
use super::response_time::{NEAR, Timing};
use super::state::FarmState;
use crate::farm::agents::AgentLink;
use crate::farm::network::{Endpoint, Network};
use crate::placement::CapacityBounds;
use crate::telemetry::audit::Audit;
use crate::telemetry::history::History;
use crate::telemetry::outcomes::Outcomes;

/// Task that keeps the view.
#[derive(Debug)]
pub struct Feed {
    members: watch::Receiver<Arc<Members>>,
    network: Arc<dyn Network>,
    relays: watch::Receiver<Vec<Endpoint>>,
    state: FarmState,
    events: mpsc::Receiver<FarmEvent>,
    /// Cloned for each task that follows a server.
    sender: mpsc::Sender<FarmEvent>,
    published: watch::Sender<Arc<FarmView>>,
    /// Those who wait for the next published view.
    waiting: Vec<oneshot::Sender<()>>,
}

/// Handle for requests to read the view and to report events.
#[derive(Clone, Debug)]
pub struct FeedHandle {
    outcomes: Outcomes,
    network: Arc<dyn Network>,
    relays: watch::Sender<Vec<Endpoint>>,
    view: watch::Receiver<Arc<FarmView>>,
    events: mpsc::Sender<FarmEvent>,
}

impl FeedHandle {
    pub fn view(&self) -> Arc<FarmView> {
        Arc::clone(&self.view.borrow())
    }

    /// Recent logins and changes of servers.
    pub fn history(&self) -> &History {
        &self.outcomes.history
    }

    pub(crate) fn outcomes(&self) -> &Outcomes {
        &self.outcomes
    }

    pub(crate) fn network(&self) -> &dyn Network {
        &*self.network
    }

    /// Sets the brokers that are asked to carry connections to servers.
    pub(crate) fn set_relays(&self, replicas: Vec<Endpoint>) {
        self.relays.send_replace(replicas);
    }

    /// Like [`Self::report`], but waits if the feed can't keep up.
    pub(crate) async fn send(&self, event: FarmEvent) {
        let _feed_ended = self.events.send(event).await;
    }

    /// Waits until the view has all events that were sent so far.
    pub(crate) async fn flush(&self) {
        let (waiting, flushed) = oneshot::channel();
        self.send(FarmEvent::Flush(waiting)).await;
        let _feed_ended = flushed.await;
    }

    /// Notifies of each change of the view.
    pub fn views(&self) -> watch::Receiver<Arc<FarmView>> {
        self.view.clone()
    }

    /// Returns when the view meets a condition. The caller limits the time.
    pub(crate) async fn wait_until(&self, condition: impl Fn(&FarmView) -> bool) {
        let has_ended = self.views().wait_for(|view| condition(view)).await.is_err();
        if has_ended {
            std::future::pending::<()>().await;
        }
    }

    /// Reports an event. Drops it if the feed can't keep up: most events only improve later
    /// decisions, so requests must not wait for them.
    pub(crate) fn report(&self, event: FarmEvent) {
        if self.events.try_send(event).is_err() {
            debug!("the farm view can't keep up with logins; an update was dropped");
        }
    }
}

impl Feed {
    /// Creates the task, with an empty farm, and its handle. `bounds` limit the capacity that servers
    /// report. Changes of servers are added to `history`, and suspended and ended sessions also to `audit`.
    pub fn new(
        members: watch::Receiver<Arc<Members>>,
        network: Arc<dyn Network>,
        bounds: CapacityBounds,
        history: History,
        audit: Audit,
    ) -> (Self, FeedHandle) {
        let (sender, events) = mpsc::channel(MAX_EVENTS);
        let outcomes = Outcomes::new(history, audit);
        let state = FarmState::new(Instant::now(), bounds, outcomes.clone());
        // Not `FarmView::default()`, which lacks the start time of this broker.
        let (published, view) = watch::channel(Arc::new(state.view().clone()));
        let (set_relays, relays) = watch::channel(Vec::new());
        let handle = FeedHandle {
            outcomes,
            network: Arc::clone(&network),
            relays: set_relays,
            view,
            events: sender.clone(),
        };
        let feed = Self {
            members,
            network,
            relays,
            state,
            events,
            sender,
            published,
            waiting: Vec::new(),
        };
        (feed, handle)
    }

    /// Adds the servers that an earlier run of this broker has known.
    pub(crate) fn restore(
        &mut self,
        servers: Vec<RememberedServer>,
        revoked: BTreeMap<NodeId, Option<IpAddr>>,
    ) {
        self.state.restore(servers, Instant::now());
        self.state.set_revoked(revoked);
        self.published
            .send_replace(Arc::new(self.state.view().clone()));
    }

    /// Runs until `stop`.
    pub async fn run(mut self, stop: CancellationToken) {
        let mut followers = JoinSet::new();
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut batch = Vec::with_capacity(MAX_BATCH);
        self.members.mark_changed();
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                changed = self.members.changed() => {
                    if changed.is_err() {
                        break;
                    }
                    self.update_members(&mut followers, &stop);
                }
                // Before the events, which may never pause in a large farm.
                _ = tick.tick() => self.state.tick(Instant::now()),
                Some(ended) = followers.join_next() => {
                    if let Err(panic) = ended {
                        error!(error = %panic, "the task that follows a server panicked");
                    }
                    continue;
                }
                _n = self.events.recv_many(&mut batch, MAX_BATCH) => {
                    let mut is_urgent = false;
                    for event in batch.drain(..) {
                        if self.apply(event) {
                            is_urgent = true;
                        }
                    }
                    if !is_urgent {
                        continue;
                    }
                    // Once for all events, because it looks at each server.
                    self.state.reindex();
                }
            }
            self.published
                .send_replace(Arc::new(self.state.view().clone()));
            for waiting in self.waiting.drain(..) {
                let _given_up = waiting.send(());
            }
        }
        followers.shutdown().await;
    }

    /// Applies an event. Returns whether it is urgent: requests have to see it before the next tick. A new
    /// load is not: each server reports it often, and each published view takes time.
    fn apply(&mut self, event: FarmEvent) -> bool {
        let now = Instant::now();
        match event {
            FarmEvent::Watched(Endpoint { node, address }, update) => {
                // It may come from the follower of a previous address.
                let server = self.state.view().node(&node);
                return server.is_some_and(|server| server.address == address)
                    && self.state.watched(&node, *update, now);
            }
            FarmEvent::WatchBroke(node) => {
                let was_open = self.state.watch_broke(&node, now);
                if was_open {
                    // Gossip may already have the new address of a restarted agent.
                    self.members.mark_changed();
                }
            }
            FarmEvent::Unreachable(node, why) => {
                self.state.unreachable(&node, why, now);
                return false;
            }
            FarmEvent::Rerouted(link) => {
                let node = link.node().clone();
                self.state.rerouted(link, now);
                // A new address in gossip was ignored for as long as the stream was direct.
                if self
                    .state
                    .view()
                    .node(&node)
                    .is_some_and(|server| server.has_moved())
                {
                    self.members.mark_changed();
                }
            }
            FarmEvent::PeerReport(report) => return self.state.peer_reported(*report, now),
            FarmEvent::Expected(admitted) => self.state.expect(admitted, Origin::Admitted, now),
            FarmEvent::Unasked(admitted) => self.state.expect(admitted, Origin::Unasked, now),
            FarmEvent::NotUnderstood(node) => self.state.not_understood(&node, now),
            FarmEvent::Answered {
                node,
                state,
                admitted,
            } => self.state.answered(&node, &state, admitted, now),
            FarmEvent::OverShare(node) => self.state.over_share(&node, now),
            FarmEvent::NoAnswer(node) => self.state.no_answer(&node, now),
            FarmEvent::Timed(node, timing) => {
                self.state
                    .change(&node, now, |server| server.response_time.apply(timing, now));
                // A broker that starts measures all servers, and most are near.
                return matches!(timing, Timing::RoundTrip(time) if time >= NEAR);
            }
            FarmEvent::UserRefused(node, user, fault) => {
                self.state.change(&node, now, |server| {
                    server.refused_users.add(user, fault, now);
                });
            }
            FarmEvent::UserServed(node, user) => {
                self.state
                    .change(&node, now, |server| server.refused_users.remove(&user));
            }
            FarmEvent::UserWaits(node, user) => {
                self.state
                    .change(&node, now, |server| server.waiting.add(user, now));
            }
            FarmEvent::StopWaiting(node) => {
                self.state
                    .change(&node, now, |server| server.waiting.end(now));
            }
            FarmEvent::Flush(waiting) => self.waiting.push(waiting),
            FarmEvent::Revoked(servers) => self.state.set_revoked(servers),
            FarmEvent::Forget(node) => self.state.forget(&node),
        }
        true
    }

    /// Applies the members that gossip lists, and starts to follow new servers.
    fn update_members(&mut self, followers: &mut JoinSet<()>, stop: &CancellationToken) {
        let members = Arc::clone(&self.members.borrow_and_update());
        let now = Instant::now();
        let to_follow = self.state.apply_members(&members, now);
        for (node, address) in to_follow {
            let previous = self
                .state
                .view()
                .node(&node)
                .and_then(|server| server.link.as_ref());
            // A server that has moved may need its relay again at once.
            let has_moved = previous.is_some_and(|link| link.address() != address);
            let head_start = if has_moved {
                HEAD_START
            } else {
                FIRST_HEAD_START
            };
            let agent = Endpoint { node, address };
            let link = AgentLink::new(&agent, &*self.network);
            let follower = Follower {
                direct: link.clone(),
                network: Arc::clone(&self.network),
                relays: self.relays.clone(),
                views: self.published.subscribe(),
                events: self.sender.clone(),
            };
            // In a box, because each function that takes the future needs memory for it.
            let follower = Box::pin(follower.run(head_start));
            let stop_follower = stop.child_token();
            let guard = stop_follower.clone().drop_guard();
            followers.spawn(async move {
                stop_follower.run_until_cancelled(follower).await;
            });
            self.state.set_link(&agent.node, link, guard, now);
        }
    }
}

/// Queued events: a busy second of a large farm.
const MAX_EVENTS: usize = 4096;

/// Events that are applied before the view is published again.
const MAX_BATCH: usize = 256;

/// The interval of time-based updates.
const TICK: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::sync::Arc;
    use std::time::Duration;

    use gossip::{Member, Members};
    use runtime::Clock;
    use tokio::sync::watch;
    use tokio::time::timeout;
    use tokio_util::sync::CancellationToken;

    use super::{AgentLink, CapacityBounds, Endpoint, FarmEvent, Feed, History};
    use crate::farm::view::State;
    use crate::farm::view::testing::{OnlyProbes, member, node, snapshot};

    #[tokio::test(start_paused = true)]
    async fn relayed_server_is_called_at_its_new_address() {
        let old = member("s1", true).address;
        let new: SocketAddr = "10.0.0.51:7464".parse().unwrap();
        let at = |address| {
            let member = Member {
                address,
                ..Member::clone(&member("s1", true))
            };
            Arc::new(Members::from_iter([Arc::new(member)]))
        };
        for steps in [["relay", "gossip"], ["gossip", "relay"]] {
            let (gossip, members) = watch::channel(at(old));
            let history = History::new(Clock::system());
            let (feed, handle) = Feed::new(
                members,
                Arc::new(OnlyProbes),
                CapacityBounds::default(),
                history,
                super::Audit::off(),
            );
            let s1 = || Arc::clone(handle.view().node(&node("s1")).unwrap());
            let test = async {
                let agent = Endpoint {
                    node: node("s1"),
                    address: old,
                };
                let report = || FarmEvent::Watched(agent.clone(), Box::new(snapshot(1, 1, vec![])));
                handle.send(report()).await;
                for step in steps {
                    handle.flush().await;
                    assert_eq!(s1().address, old);
                    if step == "gossip" {
                        gossip.send_replace(at(new));
                    } else {
                        let link = AgentLink::new(&agent, &OnlyProbes).relayed(&agent, &OnlyProbes);
                        handle.send(FarmEvent::Rerouted(link)).await;
                    }
                }
                let mut views = handle.views();
                let moved = views.wait_for(|view| view.nodes().all(|server| server.address == new));
                // Sooner than the follower gives up its first call, which would close the stream anyway.
                let has_moved = timeout(Duration::from_secs(1), moved).await.is_ok();
                assert!(has_moved, "{steps:?}");
                // A last message of the old stream says nothing about the new address.
                handle.send(report()).await;
                handle.flush().await;
                assert_eq!(s1().link.as_ref().unwrap().address(), new);
                assert_eq!(s1().reachability.state(), State::Disconnected);
            };
            tokio::select! {
                biased;
                () = feed.run(CancellationToken::new()) => panic!("the feed has ended"),
                () = test => {}
            }
        }
    }
}

//! One run of chitchat in a cell, from its start to its stop or failure.

use std::collections::{BTreeSet, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use chitchat::{
    Chitchat, ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, Serializable as _,
};
use pki::{Identity, Role, SignStatementError};
use proto::Generation;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::contacts::Contacts;
use super::duplicates::DuplicateLog;
use super::relocation::{Relocation, moved_advert};
use super::seeds::Seeds;
use super::shared::Shared;
use super::tap::Tap;
use crate::advert::{ADVERT_KEY, signed_advert};
use crate::frame::MAX_FRAME_BYTES;
use crate::generation::next_generation;
use crate::{ClusterConfig, Member, Members};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The state of a run, owned by its task.
struct Run {
    shared: Shared,
    /// Our address in this run.
    address: SocketAddr,
    relocation: Relocation,
    chitchat: ChitchatHandle,
    seeds: Seeds,
    contacts: watch::Sender<Contacts>,
    duplicates: DuplicateLog,
    /// What chitchat knew when the members were last published: each generation of each member.
    seen: Vec<Arc<Member>>,
    /// The serial number of the certificate in our advert.
    signed_with: String,
    /// Whether chitchat knows no other live member.
    is_alone: bool,
    n_rounds: u32,
    /// Whether the members of the previous run, which has failed, are still published.
    shows_previous: bool,
}

/// Runs chitchat until `stop`, or until our address changes. Each run is a generation, with a number that increases:
/// otherwise, other members would keep the state of the previous run. Without `generation`, takes the next one.
pub(super) async fn run(
    shared: Shared,
    generation: Option<Generation>,
    stop: CancellationToken,
) -> Result<(), BoxError> {
    // Otherwise, members that start together would all send at the same moment of each round,
    // which causes load peaks.
    let jitter = shared.config.settings.interval.mul_f64(fastrand::f64());
    if stop.run_until_cancelled(sleep(jitter)).await.is_none() {
        return Ok(());
    }
    let generation = match generation {
        Some(generation) => generation,
        None => {
            let config = Arc::clone(&shared.config);
            let next = move || next_generation(&config.state_directory, &config.clock);
            tokio::task::spawn_blocking(next).await??
        }
    };
    let (contacts, receiver) = watch::channel(Contacts::default());
    let tap = Tap {
        shared: shared.clone(),
        contacts: receiver,
    };
    let address = *shared.address.borrow();
    let config = chitchat_config(&shared.config, generation, address);
    // Starts without values. The first round adds our advert.
    let chitchat = chitchat::spawn_chitchat(config, Vec::new(), &tap).await?;
    let shows_previous = !shared.members.borrow().is_empty();
    let mut run = Run {
        address,
        relocation: Relocation::new(shows_previous),
        chitchat,
        seeds: Seeds::default(),
        contacts,
        duplicates: DuplicateLog::default(),
        seen: Vec::new(),
        signed_with: String::new(),
        is_alone: true,
        n_rounds: 0,
        shows_previous,
        shared,
    };
    run.update_seeds();
    let result = run.gossip_until(&stop).await;
    run.close().await;
    result
}

impl Run {
    async fn gossip_until(&mut self, stop: &CancellationToken) -> Result<(), BoxError> {
        let mut chitchat_end = std::pin::pin!(self.chitchat.termination_watcher());
        let watch_live = |chitchat: &mut Chitchat| chitchat.live_nodes_watcher();
        let mut live = self.chitchat.with_chitchat(watch_live).await;
        let mut addresses = self.shared.address.subscribe();
        addresses.mark_changed();
        let mut all_members = self.shared.all_members.clone();
        let mut rounds = interval(self.shared.config.settings.interval);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                result = &mut chitchat_end => {
                    result?;
                    return Err("chitchat has ended unexpectedly".into());
                }
                Ok(()) = addresses.changed() => if *addresses.borrow() != self.address {
                    self.publish_new_address();
                    return Ok(());
                },
                Ok(()) = all_members.changed(), if self.relocation.is_guessing() => self.check_address(),
                _ = rounds.tick() => self.start_round().await?,
                // Notified only if the live members or an advert have changed.
                Ok(()) = live.changed() => self.publish_members().await,
                () = self.seeds.lookup_finished() => {
                    self.share_replicas();
                    self.call_contacts();
                }
            }
        }
    }

    async fn start_round(&mut self) -> Result<(), SignStatementError> {
        let identity = self.shared.config.identity.borrow().clone();
        let has_new_labels = self.shared.labels.borrow_and_update().has_changed();
        // In the first round, and after each renewal of our certificate.
        if self.signed_with != identity.serial() || has_new_labels {
            self.advertise(&identity).await?;
            identity.serial().clone_into(&mut self.signed_with);
        }
        if !self.is_warming_up() {
            self.shows_previous = false;
        }
        self.publish_members().await;
        let lookup_rounds = if self.is_alone { 5 } else { 60 };
        if self.update_seeds() || self.n_rounds.is_multiple_of(lookup_rounds) {
            self.seeds.look_up();
        }
        self.n_rounds = self.n_rounds.saturating_add(1);
        self.check_address();
        self.share_replicas();
        self.call_contacts();
        Ok(())
    }

    /// Returns whether there is a new seed.
    fn update_seeds(&mut self) -> bool {
        // In a cell of agents, a replica calls the replicas that it has found in its own cell.
        !self.shared.is_guest() && self.seeds.set(&self.shared.config.brokers.borrow().seeds)
    }

    fn check_address(&mut self) {
        let seeds = self.seeds.were_looked_up().then(|| self.seeds.addresses());
        let members = Arc::clone(&self.shared.all_members.borrow());
        self.relocation
            .check(&self.shared, seeds.as_ref(), &members);
    }

    /// Corrects our entry in the members, which stay published while the next run warms up.
    fn publish_new_address(&self) {
        let shared = &self.shared;
        let address = *shared.address.borrow();
        shared.members.send_modify(|members| {
            Arc::make_mut(members).set_address(shared.config.role(), &shared.config.node, address);
        });
        shared.changed.notify_one();
    }

    fn is_warming_up(&self) -> bool {
        self.n_rounds < WARM_UP_ROUNDS
    }

    /// Signs our advert with the current certificate, and sets it in chitchat.
    async fn advertise(&self, identity: &Identity) -> Result<(), SignStatementError> {
        let Shared { config, filter, .. } = &self.shared;
        let mut advert = if self.address == config.advertise {
            config.advert.clone()
        } else {
            moved_advert(&config.advert, self.address.ip())
        };
        advert.labels.clone_from(&self.shared.labels.borrow());
        let advertise = |chitchat: &mut Chitchat| -> Result<(), SignStatementError> {
            let id = chitchat.self_chitchat_id().clone();
            let state = chitchat.self_node_state();
            // chitchat assigns this version to the next change.
            let version = state.max_version() + 1;
            let id_bytes = id.serialize_to_vec();
            let signed = signed_advert(identity, &id_bytes, version, &advert)?;
            state.set(ADVERT_KEY, &signed);
            let us = Member {
                node: config.node.clone(),
                role: identity.subject().role,
                generation: Generation(id.generation_id),
                address: self.address,
                live: true,
                certificate_end: Some(identity.not_after()),
                advert: advert.clone(),
            };
            filter.add_own(&id, version, signed, us);
            Ok(())
        };
        self.chitchat.with_chitchat(advertise).await
    }

    /// Publishes the members that chitchat knows, and logs duplicates.
    async fn publish_members(&mut self) {
        let filter = &self.shared.filter;
        let read = |chitchat: &mut Chitchat| (filter.members(chitchat), list_bytes(chitchat));
        let (seen, n_bytes) = self.chitchat.with_chitchat(read).await;
        // We are one of the live members.
        self.is_alone = seen.iter().filter(|member| member.live).count() <= 1;
        if self.shows_previous {
            return;
        }
        let previous = Arc::clone(&self.shared.members.borrow());
        let list_percent = n_bytes * 100 / MAX_FRAME_BYTES;
        // Nothing has changed, as in most rounds. Still, the warning about a duplicate can be due.
        if seen == self.seen && list_percent == previous.list_percent {
            self.duplicates.log(&previous, &self.shared);
            return;
        }
        let mut members = Members::of_generations(&seen, &previous);
        members.list_percent = list_percent;
        self.seen = seen;
        self.duplicates.log(&members, &self.shared);
        if members != *previous {
            self.shared.members.send_replace(Arc::new(members));
            self.shared.changed.notify_one();
        }
    }

    /// Tells the gossip of this replica in the cells of agents which other replicas there are, so that it
    /// calls those that are unknown there.
    fn share_replicas(&self) {
        if self.shared.is_guest() {
            return;
        }
        let replicas = if self.is_warming_up() {
            self.replicas_and_seeds()
        } else {
            // Without the seeds, since one can be another address of a live replica.
            self.live_replicas()
        };
        self.shared.replicas.send_replace(replicas);
    }

    /// Returns the addresses of the other live replicas that this cell knows.
    fn live_replicas(&self) -> BTreeSet<SocketAddr> {
        let members = Arc::clone(&self.shared.members.borrow());
        members
            .live(Role::Broker)
            .map(|replica| replica.address)
            .filter(|address| *address != self.address)
            .take(MAX_REPLICAS)
            .collect()
    }

    fn replicas_and_seeds(&self) -> BTreeSet<SocketAddr> {
        let mut addresses = self.live_replicas();
        if addresses.is_empty() {
            addresses.extend(&self.shared.config.brokers.borrow().seen);
        }
        addresses.extend(self.seeds.addresses());
        // This member can be a seed, too.
        addresses.remove(&self.address);
        addresses
    }

    /// Determines our contacts, and starts exchanges with the replicas and seeds among them. chitchat
    /// does so with our partners.
    fn call_contacts(&self) {
        let contacts = self.current_contacts();
        let mut called = contacts.called.clone();
        if self.is_alone {
            // After a failure, chitchat knows no members that it could call.
            called.extend(&contacts.partners);
        }
        self.contacts.send_replace(contacts);
        for address in called {
            self.gossip(address);
        }
    }

    fn current_contacts(&self) -> Contacts {
        let config = &self.shared.config;
        let members = Arc::clone(&self.shared.members.borrow());
        if !self.shared.is_guest() {
            let replicas = self.replicas_and_seeds();
            let minute = config.clock.now().as_secs() / 60;
            return Contacts::of_member(config.role(), &config.node, &members, &replicas, minute);
        }
        let replicas = self.shared.replicas.borrow().clone();
        if self.is_warming_up() {
            Contacts::of_new_guest(&config.node, &members, &replicas)
        } else {
            Contacts::of_guest(&members, &replicas)
        }
    }

    fn gossip(&self, to: SocketAddr) {
        if let Err(error) = self.chitchat.gossip(to) {
            tracing::debug!(%to, %error, "can't gossip, chitchat has ended");
        }
    }

    /// Stops chitchat and releases its transport.
    async fn close(self) {
        let ended = self.chitchat.termination_watcher();
        // An error means that chitchat has already ended.
        let _ = self.chitchat.initiate_shutdown();
        if timeout(CLOSE_TIMEOUT, ended).await.is_err() {
            self.chitchat.abort();
        }
    }
}

fn chitchat_config(
    config: &ClusterConfig,
    generation: Generation,
    address: SocketAddr,
) -> ChitchatConfig {
    let interval = config.settings.interval;
    let name = format!("{}/{}", config.role(), config.node);
    ChitchatConfig {
        chitchat_id: ChitchatId::new(name, generation.0, address),
        cluster_id: config.identity.borrow().subject().farm.to_string(),
        gossip_interval: interval,
        listen_addr: address,
        // We resolve and contact seeds ourselves: chitchat retries only after 60 s.
        seed_nodes: Vec::new(),
        failure_detector_config: FailureDetectorConfig {
            phi_threshold: config.settings.phi,
            sampling_window_size: 200,
            // A longer silence does not count as a heartbeat interval.
            max_interval: interval * 20,
            initial_interval: interval,
            dead_node_grace_period: interval * DEAD_ROUNDS,
        },
        // Has no effect: no member deletes values.
        marked_for_deletion_grace_period: interval * DEAD_ROUNDS,
        catchup_callback: None,
        extra_liveness_predicate: None,
    }
}

/// Returns the size of the list of all members, which each message has.
fn list_bytes(chitchat: &Chitchat) -> usize {
    let omitted: HashSet<_> = chitchat.scheduled_for_deletion_nodes().collect();
    chitchat
        .node_states()
        .keys()
        .filter(|id| !omitted.contains(id))
        .map(|id| id.serialized_len() + COUNTER_BYTES)
        .sum()
}

/// For how many rounds after a restart the previous members are still shown, and a replica asks agents
/// for the state of their cells. It takes three to five rounds to receive all members.
const WARM_UP_ROUNDS: u32 = 10;

/// Farms have fewer replicas.
const MAX_REPLICAS: usize = 16;

/// How many rounds a dead member, or an ended run of a live one, is stored. Each takes 65 bytes in every
/// message for half of that time, so a long time is expensive when an agent restarts in a loop.
const DEAD_ROUNDS: u32 = 600;

/// The list has three counters for each member.
const COUNTER_BYTES: usize = 24;

/// Time for chitchat to stop. It reads its commands between two messages.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

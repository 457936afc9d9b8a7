//! The steps that prepare the parts of a replica, in the order in which `Replica::build` calls them.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use gossip::Mesh;
use runtime::process::Parts;
use runtime::{Board, Clock, Schedule};
use tokio::runtime::Handle;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::warn;

use super::brokers::{AddedBroker, BrokerSet};
use crate::access::accounts::Accounts;
use crate::access::groups::GroupsHandle;
use crate::auth::Authenticator;
use crate::auth::pam::Pam;
use crate::auth::sharing::Follower;
use crate::autologin::{KeyPair, KeyPairsOwner, MissingKeys};
use crate::checks::programs::ProgramCheck;
use crate::checks::replicas::Replicas;
use crate::checks::{self, Host, clocks};
use crate::config::Config;
use crate::config::load::Origin;
use crate::farm::departed;
use crate::farm::ended_logins::tell_agents;
use crate::farm::failed_starts;
use crate::farm::network::MeshNetwork;
use crate::farm::peers::Peers;
use crate::farm::remembered::RememberedServers;
use crate::farm::view::feed::{Feed, FeedHandle};
use crate::frontend::https::BodyReader;
use crate::frontend::load_checker::serve_load_checks;
use crate::frontend::status::{StatusServer, StatusSources};
use crate::legacy_agents::{LegacyAgents, Poller};
use crate::live_config::SettingsWatch;
use crate::live_config::reload::{SettingsReloader, reload_settings};
use crate::operator_service::Overview;
use crate::operator_service::events::ReplicaClients;
use crate::operator_service::health::OwnHealth;
use crate::placement::PlacementKey;
use crate::policy::Courier;
use crate::process::Phase;
use crate::requests::{FarmServices, Searches};
use crate::telemetry::audit::Audit;
use crate::telemetry::history::History;
use crate::telemetry::log::Log;
use crate::telemetry::metrics::RequestMetrics;
use crate::web::desktop::DesktopLimits;

/// What the steps share. Each step adds its tasks to `parts`, which start later.
pub(super) struct Builder<'a> {
    pub(super) config: &'a Config,
    pub(super) origin: &'a Origin,
    pub(super) clock: Clock,
    pub(super) is_standalone: bool,
    pub(super) mesh: &'a Mesh,
    pub(super) phase: &'a watch::Sender<Phase>,
    pub(super) parts: &'a mut Parts,
}

impl Builder<'_> {
    /// Adds the keeper of the history.
    pub(super) fn add_history(&mut self) -> History {
        let history = History::new(self.clock.clone()).with_max_age(self.config.keep_history);
        let directory = self.config.mesh.state_directory.clone();
        let keeping = history.clone().keep(directory, self.parts.stop_token());
        self.parts.add("history", keeping);
        history
    }

    /// Adds the writer of the audit log.
    pub(super) fn add_audit(&mut self, history: History) -> Result<Audit> {
        let target = self.config.audit.clone();
        let (audit, writer) = Audit::new(
            target,
            self.mesh.node.as_str(),
            self.clock.clone(),
            Some(history),
        );
        let writing = writer.run(Some(hangups()?), self.parts.stop_token());
        self.parts.add("audit log", writing);
        Ok(audit)
    }

    /// Adds the writer of the farm view, which starts with the servers that were known before the restart. Also
    /// returns for how long the other replicas of that time are remembered; None if this one is new in its farm.
    pub(super) fn add_farm_view(
        &mut self,
        history: History,
        audit: Audit,
    ) -> (FeedHandle, Option<Duration>) {
        let config = &self.config.mesh;
        let (mut farm_view, feed) = Feed::new(
            self.mesh.members.clone(),
            Arc::new(MeshNetwork::new(self.mesh.identity.clone())),
            config.capacity_bounds,
            history,
            audit,
        );
        let mut has_peers_for = Some(Duration::ZERO);
        // A host that has left its farm must treat the servers there like hosts without agents.
        if !self.is_standalone {
            let remembered = RememberedServers::load(&config.state_directory, self.clock.clone());
            // The task below reports a list that can't be read.
            let departed = pki::departed_servers(&config.identity).unwrap_or_default();
            let revoked = departed::revoked_among(&departed);
            farm_view.restore(remembered.servers(&revoked), revoked);
            has_peers_for = (!remembered.is_empty()).then(|| remembered.peers_remembered_for());
            let members = self.mesh.members.clone();
            let keeping = remembered.keep(feed.clone(), members, self.parts.stop_token());
            self.parts.add("remembered servers", keeping);
            let (identity, stop) = (config.identity.clone(), self.parts.stop_token());
            let forgetting = departed::forget(feed.clone(), identity, self.mesh.round, stop);
            self.parts.add("departed servers", forgetting);
        }
        let running = farm_view.run(self.parts.stop_token());
        self.parts.add("farm view", running);
        (feed, has_peers_for)
    }

    /// Adds the tasks that share logins with other replicas, and their ends with agents.
    pub(super) fn add_authenticator(
        &mut self,
        audit: Audit,
        feed: &FeedHandle,
    ) -> Result<Authenticator> {
        let Self {
            config,
            mesh,
            clock,
            parts,
            ..
        } = self;
        let authenticator = Authenticator::new(
            mesh.identity.clone(),
            clock.clone(),
            &config.authservice_socket,
            audit,
        );
        let follower = Follower::new(
            Arc::clone(authenticator.shared()),
            mesh.members.clone(),
            mesh.identity.clone(),
        );
        let file = config.mesh.state_directory.join("ended-logins");
        let storing = authenticator
            .shared()
            .ended
            .list
            .keep_in(file, parts.stop_token())?;
        parts.add("ended logins", storing);
        let ended = authenticator.shared().ended.list.clone();
        let changes = logins::ended_logins::changed_passwords_file(&config.authservice_socket);
        let following = ended.clone().follow(changes, parts.stop_token());
        parts.add("changed passwords", following);
        let telling = tell_agents(feed.clone(), ended, clock.clone(), parts.stop_token());
        parts.add("ended logins at agents", telling);
        let storing = authenticator
            .shared()
            .keep_in(&config.mesh.state_directory, parts.stop_token())?;
        parts.add("files of logins", storing);
        parts.add("used AUTHIDs", follower.run(parts.stop_token()));
        Ok(authenticator)
    }

    /// Prepares the services that requests use, and adds the generator of key pairs and the comparisons with other
    /// replicas.
    pub(super) fn add_services(&mut self, feed: &FeedHandle) -> Result<FarmServices> {
        let state_dir = &self.config.mesh.state_directory;
        let legacy_agents = LegacyAgents::new(state_dir.join("old-agents"));
        match legacy_agents.prepare() {
            Err(error) if runtime::is_disk_full(&error) => {
                warn!(%error, "calls to legacy agents fail until a restart with free disk space");
            }
            prepared => prepared.with_context(|| {
                let dir = state_dir.display();
                format!(
                    "the directory for SSH connections to legacy agents can't be created in {dir}"
                )
            })?,
        }
        let (key_pairs, keys) = KeyPairsOwner::new(KeyPair::generate_rsa);
        let generating = key_pairs.run(self.parts.stop_token());
        self.parts.add("key pairs", generating);
        let Mesh {
            node,
            members,
            identity,
            round,
            ..
        } = self.mesh;
        let peers = Peers::new(node.clone(), feed.clone(), members.clone());
        let comparing = peers.clone().run(*round, self.parts.stop_token());
        self.parts.add("other brokers", comparing);
        let explaining = failed_starts::explain(feed.clone(), self.parts.stop_token());
        self.parts.add("failed starts", explaining);
        Ok(FarmServices {
            feed: feed.clone(),
            peers,
            key: PlacementKey::new(identity.borrow().derive_key("x2gobroker placement")),
            warm_up: if self.is_standalone {
                // There are no agents to wait for.
                Duration::ZERO
            } else {
                self.mesh.round * WARM_UP_ROUNDS
            },
            legacy_agents,
            keys,
            searches: Searches::default(),
            missing_keys: MissingKeys::default(),
            requests: RequestMetrics::default(),
            clock: self.clock.clone(),
        })
    }

    /// Adds all brokers of the configuration. Also returns the main one.
    pub(super) fn add_brokers(
        &mut self,
        authenticator: &Authenticator,
        services: FarmServices,
    ) -> Result<(BrokerSet, AddedBroker)> {
        let mut brokers = BrokerSet {
            authenticator: authenticator.clone(),
            services,
            request_timeout: self.config.limits.request_timeout,
            bodies: BodyReader::default(),
            desktops: DesktopLimits::new(self.config.limits.max_connections as usize),
            accounts: Accounts::from_system(),
            groups: GroupsHandle::from_system(),
            members: self.mesh.members.clone(),
            board: Board::new(self.mesh.node.as_str(), self.clock.clone()),
            checks: checks::of_replica(&Host {
                origin: self.origin.clone(),
                config: self.config.clone(),
                clock: self.clock.clone(),
                runtime: Handle::current(),
            }),
            profile_files: Vec::new(),
            sites: Vec::new(),
            reloaders: Vec::new(),
            settings: Vec::new(),
        };
        let main = brokers.add(self.parts, "", self.config, self.origin.clone());
        for named in &self.config.brokers {
            brokers.add_named(self.parts, named, self.origin)?;
        }
        Ok((brokers, main))
    }

    /// Returns the farm as operators and checks see it.
    pub(super) fn overview(&self, brokers: &BrokerSet, audit: &Audit) -> Arc<Overview> {
        Arc::new(Overview {
            accounts: brokers.accounts.clone(),
            identity_directory: self.config.mesh.identity.clone(),
            audit: audit.clone(),
            replica: self.mesh.node.clone(),
            feed: brokers.services.feed.clone(),
            members: self.mesh.members.clone(),
            board: brokers.board.clone(),
            clients: ReplicaClients::new(self.mesh.identity.clone()),
            clock: self.clock.clone(),
        })
    }

    /// Adds the task that runs the checks of the brokers, and also checks the other replicas and the clocks of servers.
    /// Adds the delivery of the policy, whose results are checked, too.
    pub(super) fn add_checks(
        &mut self,
        brokers: &mut BrokerSet,
        farm: &Arc<Overview>,
        health: &OwnHealth,
    ) {
        let mut checks = std::mem::take(&mut brokers.checks);
        let pam = Pam::new(&self.config.authservice_socket);
        let programs = ProgramCheck::new(
            brokers.settings.clone(),
            farm.feed.clone(),
            pam,
            self.config.operators.clone(),
        );
        checks.add("needs of profiles", Schedule::URGENT, move || {
            programs.run()
        });
        let courier = Courier::new(
            farm.feed.clone(),
            brokers.settings.clone(),
            self.clock.clone(),
        );
        let (delivering, stop) = (Arc::clone(&courier).run(), self.parts.stop_token());
        self.parts.add("policy", async move {
            stop.run_until_cancelled(delivering).await;
        });
        let same = Arc::clone(&courier);
        checks.add("signed policy", Schedule::CHEAP, move || {
            Vec::from_iter(same.unsigned())
        });
        checks.add("policy at servers", Schedule::INSTANT, move || {
            courier.refusals()
        });
        let replicas = Arc::new(Replicas {
            farm: Arc::clone(farm),
            own: health.clone(),
        });
        replicas.add_to(&mut checks);
        let feed = farm.feed.clone();
        checks.add("clocks of servers", Schedule::NORMAL, move || {
            clocks::wrong(&feed.view())
        });
        let missing_keys = brokers.services.missing_keys.clone();
        checks.add("logins without a key", Schedule::INSTANT, move || {
            missing_keys.problems(Instant::now())
        });
        let checking = checks.run(farm.board.clone(), self.mesh.round, self.parts.stop_token());
        self.parts.add("checks", checking);
    }

    /// Adds the server for metrics and health checks, if it has a port.
    pub(super) fn add_monitoring(&mut self, brokers: &BrokerSet, farm: &Arc<Overview>) {
        let sources = StatusSources {
            identity: self.config.mesh.identity.clone(),
            farm: Arc::clone(farm),
            requests: brokers.services.requests.clone(),
            settings: brokers.settings.clone(),
        };
        let metrics = move || sources.metrics();
        let phase = self.phase.subscribe();
        if let Some(status) = StatusServer::bind(self.config.status, phase, metrics) {
            let serving = status.run(self.parts.stop_token());
            self.parts.add("monitoring", serving);
        }
    }

    /// Adds the task that reloads the settings and reopens the log files.
    pub(super) fn add_reloading(
        &mut self,
        reloaders: Vec<SettingsReloader>,
        log: Log,
    ) -> Result<()> {
        let stop = self.parts.stop_token();
        let reloading = reload_settings(reloaders, hangups()?, self.phase.subscribe(), log, stop);
        self.parts.add("settings", reloading);
        Ok(())
    }

    pub(super) fn add_legacy_poller(&mut self, brokers: &BrokerSet) {
        let services = &brokers.services;
        let poller = Poller::new(
            brokers.settings.clone(),
            services.legacy_agents.clone(),
            services.feed.clone(),
            services.warm_up,
        );
        let polling = poller.run(self.parts.stop_token());
        self.parts.add("legacy agents", polling);
    }

    /// Adds the socket of the load checker, if the configuration has one.
    pub(super) fn add_load_checker(
        &mut self,
        settings: &SettingsWatch,
        feed: &FeedHandle,
    ) -> Result<()> {
        if let Some(path) = &self.config.http.load_checker {
            let stop = self.parts.stop_token();
            let serving = serve_load_checks(path, settings.clone(), feed.clone(), stop)?;
            self.parts.add("load checker", serving);
        }
        Ok(())
    }
}

/// Returns a stream of SIGHUPs, which reopen the log files and reload the configuration.
fn hangups() -> Result<Signal> {
    signal(SignalKind::hangup()).context("a signal handler can't be installed")
}

/// Within this many gossip rounds, a new replica has received the adverts of all agents.
const WARM_UP_ROUNDS: u32 = 10;

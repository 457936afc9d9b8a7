//! Start and stop of a replica.
//!
//! A replica is one running `x2gobroker-daemon`. Its parts are tasks. `Replica::build` prepares them,
//! and they start only if all could be prepared. If a part ends unexpectedly, the process exits with an
//! error and systemd restarts it. Until then, clients use their next address.

mod brokers;
mod listeners;
mod mesh;
mod standalone;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use gossip::{Mesh, MtlsTransport};
use pki::{ChannelLimits, MeshListener, mesh_server};
use proto::operator::operator_server::OperatorServer;
use proto::v1::farm_server::FarmServer;
use tokio::runtime::Handle;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use crate::access::accounts::Accounts;
use crate::access::groups::GroupsHandle;
use crate::auth::Authenticator;
use crate::auth::sharing::{Follower, UsedAuthIdServer};
use crate::autologin::{KeyPair, KeyPairsOwner};
use crate::checks::replicas::Replicas;
use crate::checks::{self, Host, clocks};
use crate::config::load::Origin;
use crate::config::{Config, MeshConfig};
use crate::farm::agents::SUSPEND_DEADLINE;
use crate::farm::history::History;
use crate::farm::remembered::RememberedServers;
use crate::farm::user_sessions::FarmService;
use crate::farm::view::feed::{Feed, FeedHandle};
use crate::farm::view::startup::wait_for_farm;
use crate::frontend::https::sites::Sites;
use crate::frontend::https::{BodyReader, ConnectionLimits, HttpServer};
use crate::frontend::load_checker::serve_load_checks;
use crate::frontend::operator_page::{OperatorPage, PageSources};
use crate::frontend::ssh::SshFrontend;
use crate::frontend::status::{StatusServer, StatusSources};
use crate::legacy_agents::{LegacyAgents, Poller};
use crate::live_config::SettingsWatch;
use crate::live_config::reload::reload_settings;
use crate::operator_service::events::ReplicaClients;
use crate::operator_service::health::ProfileFiles;
use crate::operator_service::{OperatorService, Overview};
use crate::placement::PlacementKey;
use crate::process::{Phase, Process};
use crate::requests::FarmServices;
use crate::telemetry::audit::Audit;
use crate::telemetry::metrics::RequestMetrics;
use brokers::BrokerSet;
use listeners::{ClientSocket, bind_clients, bind_ssh, tls};
use mesh::mesh_setup;
use runtime::process::Parts;
use runtime::socket::LocalSocket;
use runtime::{Board, Clock};
use standalone::standalone_mesh;

/// A replica. It serves clients after [`Self::serve`].
struct Replica {
    mesh: Mesh,
    /// The tasks that serve clients. They start later and stop earlier than the others.
    client_parts: Parts,
    /// All other tasks.
    parts: Parts,
    phase: watch::Sender<Phase>,
    feed: FeedHandle,
    authenticator: Authenticator,
    /// The settings of all brokers.
    settings: Vec<SettingsWatch>,
    profile_files: ProfileFiles,
    /// Whether it belongs to no farm.
    is_standalone: bool,
}

/// The sockets for clients, before they are served.
struct ClientSockets {
    http: Vec<ClientSocket>,
    operator_page: Option<OperatorPage>,
    ssh: Option<(LocalSocket, SshFrontend)>,
    http_server: HttpServer,
}

/// Runs a replica until `stop`. Fails if one of its parts ends by itself.
pub async fn run(
    config: Config,
    origin: Origin,
    mut process: Process,
    stop: CancellationToken,
) -> Result<()> {
    let (mut replica, client_sockets) = tokio::select! {
        biased;
        // Looking up the names of seeds can take long.
        () = stop.cancelled() => return Ok(()),
        built = Replica::build(&config, &origin, &mut process) => built?,
    };
    replica.parts.start();
    let end = replica
        .run(&config.mesh, client_sockets, &mut process, &stop)
        .await;
    replica.stop().await;
    end
}

impl Replica {
    /// Opens the sockets, and adds all parts except for the listeners for clients.
    async fn build(
        config: &Config,
        origin: &Origin,
        process: &mut Process,
    ) -> Result<(Self, ClientSockets)> {
        let clock = Clock::system();
        let mut parts = Parts::default();
        let is_standalone = config.mesh.is_standalone();
        let mesh_config = if is_standalone {
            warn!(
                identity = %config.mesh.identity.display(),
                "there is no certificate, so this broker serves alone and without agents; \
                 x2gobroker-join gets one"
            );
            standalone_mesh(&config.mesh, &clock)
                .context("this broker can't issue its own certificate")?
        } else {
            config.mesh.clone()
        };
        let (mesh, listener, transport) =
            Mesh::open(mesh_setup(&mesh_config), clock.clone(), &mut parts).await?;
        let identity = &mesh.identity;
        let members = &mesh.members;
        let (mut farm_view, feed) = Feed::new(
            members.clone(),
            identity.clone(),
            config.mesh.capacity_bounds,
            History::new(clock.clone()),
        );
        // A host that has left its farm must treat the servers there like hosts without agents.
        if !is_standalone {
            let remembered = RememberedServers::load(&config.mesh.state_directory, clock.clone());
            farm_view.restore(remembered.servers());
            parts.add(
                "remembered servers",
                remembered.keep(feed.clone(), parts.stop_token()),
            );
        }
        parts.add("farm view", farm_view.run(parts.stop_token()));

        let (audit, writer) = Audit::new(config.audit.clone(), mesh.node.as_str(), clock.clone());
        parts.add(
            "audit log",
            writer.run(Some(hangups()?), parts.stop_token()),
        );
        let authenticator = Authenticator::new(
            identity.clone(),
            clock.clone(),
            &config.authservice_socket,
            audit,
        );
        let follower = Follower::new(
            Arc::clone(authenticator.shared()),
            members.clone(),
            identity.clone(),
        );
        parts.add("used AUTHIDs", follower.run(parts.stop_token()));

        let state_dir = &config.mesh.state_directory;
        let legacy_agents = LegacyAgents::new(state_dir.join("old-agents"));
        legacy_agents.prepare().with_context(|| {
            let dir = state_dir.display();
            format!("the directory for SSH connections to legacy agents can't be created in {dir}")
        })?;
        let (key_pairs, keys) = KeyPairsOwner::new(KeyPair::generate);
        parts.add("key pairs", key_pairs.run(parts.stop_token()));
        let placement_key = PlacementKey::new(identity.borrow().derive_key("x2gobroker placement"));
        let services = FarmServices {
            feed: feed.clone(),
            key: placement_key,
            warm_up: if is_standalone {
                // There are no agents to wait for.
                Duration::ZERO
            } else {
                mesh.round * WARM_UP_ROUNDS
            },
            legacy_agents: legacy_agents.clone(),
            keys,
            requests: RequestMetrics::default(),
            clock: clock.clone(),
        };
        let (phase, phase_watch) = watch::channel(Phase::Starting);

        let accounts = Accounts::from_system();
        let groups = GroupsHandle::from_system();
        let board = Board::new(mesh.node.as_str(), clock.clone());
        let checks = checks::of_replica(&Host {
            origin: origin.clone(),
            config: config.clone(),
            clock: clock.clone(),
            runtime: Handle::current(),
        });
        let mut brokers = BrokerSet {
            authenticator: authenticator.clone(),
            services,
            request_timeout: config.limits.request_timeout,
            bodies: BodyReader::default(),
            accounts: accounts.clone(),
            groups: groups.clone(),
            members: members.clone(),
            board: board.clone(),
            checks,
            profile_files: Vec::new(),
            sites: Vec::new(),
            reloaders: Vec::new(),
            settings: Vec::new(),
        };
        let (main_broker, main_settings) = brokers.add(&mut parts, "", config, origin.clone());
        for named in &config.brokers {
            brokers.add_named(&mut parts, named, origin)?;
        }
        let profile_files = ProfileFiles(Arc::new(brokers.profile_files));
        let farm = Arc::new(Overview {
            replica: mesh.node.clone(),
            feed: feed.clone(),
            members: members.clone(),
            board: board.clone(),
            clients: ReplicaClients::new(identity.clone()),
            clock,
        });
        let replicas = Arc::new(Replicas {
            farm: Arc::clone(&farm),
            profiles: profile_files.clone(),
        });
        replicas.add_to(&mut brokers.checks);
        let feed_of_check = feed.clone();
        brokers.checks.add("clocks of servers", move || {
            clocks::wrong(&feed_of_check.view())
        });
        let checking = brokers.checks.run(board, mesh.round, parts.stop_token());
        parts.add("checks", checking);
        let status_sources = StatusSources {
            farm: Arc::clone(&farm),
            requests: brokers.services.requests.clone(),
            settings: brokers.settings.clone(),
        };
        let metrics = move || status_sources.metrics();
        if let Some(status) = StatusServer::bind(config.status, phase_watch, metrics) {
            parts.add("monitoring", status.run(parts.stop_token()));
        }
        parts.add(
            "settings",
            reload_settings(
                brokers.reloaders,
                hangups()?,
                phase.subscribe(),
                process.log.clone(),
                parts.stop_token(),
            ),
        );
        let poller = Poller::new(
            brokers.settings.clone(),
            legacy_agents,
            feed.clone(),
            brokers.services.warm_up,
        );
        parts.add("legacy agents", poller.run(parts.stop_token()));
        if let Some(path) = &config.http.load_checker {
            let load_checker = serve_load_checks(
                path,
                main_settings.clone(),
                feed.clone(),
                parts.stop_token(),
            )?;
            parts.add("load checker", load_checker);
        }

        let tls = tls(config)?;
        let proxies = &config.http.proxies;
        let operator_page = config.operators.clone().map(|operators| {
            let sources = PageSources {
                farm: Arc::clone(&farm),
                settings: main_settings,
                authenticator: authenticator.at("operator page"),
                groups,
            };
            OperatorPage::new(operators, sources, tls.clone(), proxies.clone())
        });
        let client_sockets = ClientSockets {
            http: bind_clients(config, tls, std::mem::take(&mut process.reserved))?,
            operator_page,
            ssh: bind_ssh(config, main_broker, accounts)?,
            http_server: HttpServer {
                sites: Sites::new(brokers.sites),
                connections: ConnectionLimits::new(
                    config.limits.max_connections as usize,
                    config.limits.max_connections_per_client as usize,
                ),
                idle_timeout: config.limits.idle_timeout,
                proxies: Arc::new(proxies.clone()),
            },
        };
        let mut replica = Self {
            mesh,
            client_parts: Parts::default(),
            parts,
            phase,
            feed,
            authenticator,
            settings: brokers.settings,
            profile_files,
            is_standalone,
        };
        replica.add_mesh_listener(listener, transport, placement_key, farm, brokers.accounts);
        Ok((replica, client_sockets))
    }

    /// Adds the listener for other members and operators.
    fn add_mesh_listener(
        &mut self,
        listener: MeshListener,
        transport: MtlsTransport,
        placement_key: PlacementKey,
        farm: Arc<Overview>,
        accounts: Accounts,
    ) {
        let stop = self.parts.stop_token();
        let operator = OperatorService {
            farm,
            phase: self.phase.subscribe(),
            key: placement_key,
            accounts,
            profiles: self.profile_files.clone(),
        };
        let farm = FarmService {
            feed: self.feed.clone(),
            phase: self.phase.subscribe(),
            key: placement_key,
        };
        let used_authids =
            UsedAuthIdServer::into_server(Arc::clone(self.authenticator.shared()), stop.clone());
        let server = mesh_server(ChannelLimits::default())
            .add_service(transport.into_server())
            .add_service(used_authids)
            .add_service(FarmServer::new(farm))
            .add_service(OperatorServer::new(operator));
        self.parts.add("mesh listener", async move {
            let served = server
                .serve_with_incoming_shutdown(listener.incoming(), stop.cancelled_owned())
                .await;
            if let Err(error) = served {
                error!(
                    error = runtime::chain_text(&error),
                    "the listener for other members failed"
                );
            }
        });
    }

    /// Serves clients as soon as the replica knows the farm, until `stop`.
    async fn run(
        &mut self,
        config: &MeshConfig,
        client_sockets: ClientSockets,
        process: &mut Process,
        stop: &CancellationToken,
    ) -> Result<()> {
        // Without a farm, there is nothing to wait for.
        if !self.is_standalone {
            let farm_is_known = wait_for_farm(
                self.mesh.members.clone(),
                self.feed.views(),
                self.mesh.round,
                !config.seeds.is_empty(),
            );
            tokio::select! {
                biased;
                end = self.wait_for_end(stop) => return end,
                result = farm_is_known => if let Err(missing) = result {
                    warn!(%missing, "clients are served before the whole farm is known");
                },
            }
        }
        let mut settings_of_brokers = self.settings.clone();
        let acl_names_are_known = async {
            for settings in &mut settings_of_brokers {
                // Ends within seconds, also if the name service hangs.
                let _closed = settings.wait_for(|latest| latest.knows_names()).await;
            }
        };
        tokio::select! {
            biased;
            end = self.wait_for_end(stop) => return end,
            () = acl_names_are_known => {}
        }
        self.serve(client_sockets)?;
        process.ready();
        info!(
            node = %config.node,
            generation = %self.mesh.generation,
            advertise = %self.mesh.advertise,
            "replica started"
        );
        self.wait_for_end(stop).await
    }

    /// Opens the sockets for clients, and serves them.
    fn serve(&mut self, sockets: ClientSockets) -> Result<()> {
        let parts = &mut self.client_parts;
        let stop = parts.stop_token();
        for socket in sockets.http {
            let (socket, tls) = socket.listen()?;
            let server = sockets.http_server.clone();
            parts.add(
                "client listener",
                server.serve(socket, tls, stop.clone(), GRACE),
            );
        }
        if let Some(page) = sockets.operator_page
            && let Some(server) = page.serve(stop.clone(), GRACE)
        {
            parts.add("operator page", server);
        }
        if let Some((socket, ssh)) = sockets.ssh {
            parts.add("SSH front end", ssh.serve(socket, stop, GRACE));
        }
        parts.start();
        self.phase.send_replace(Phase::Ready);
        Ok(())
    }

    /// Waits for `stop`. Fails if a part ends by itself.
    async fn wait_for_end(&mut self, stop: &CancellationToken) -> Result<()> {
        let part = tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(()),
            part = self.parts.first_end() => part,
            part = self.client_parts.first_end() => part,
        };
        bail!("the task {part:?} ended unexpectedly; the replica stops so that systemd restarts it")
    }

    /// Finishes running requests, then stops the rest.
    async fn stop(mut self) {
        self.phase.send_replace(Phase::Stopping);
        self.client_parts.stop(GRACE + GRACE_MARGIN).await;
        self.authenticator.wait_for_checks(CHECKS_LIMIT).await;
        self.parts.stop(GRACE_MARGIN).await;
    }
}

/// Returns a stream of SIGHUPs, which reopen the log files and reload the configuration.
fn hangups() -> Result<Signal> {
    signal(SignalKind::hangup()).context("a signal handler can't be installed")
}

/// Within this many gossip rounds, a new replica has received the adverts of all agents.
const WARM_UP_ROUNDS: u32 = 10;

/// Time for running requests to finish. The longest ones are those that suspend a session.
const GRACE: Duration = SUSPEND_DEADLINE.saturating_add(Duration::from_secs(5));

/// Time for password checks whose clients have left.
const CHECKS_LIMIT: Duration = Duration::from_secs(5);

/// Extra time for tasks to end on a busy machine.
const GRACE_MARGIN: Duration = Duration::from_secs(2);

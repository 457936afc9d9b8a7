//! Start and stop of a replica.
//!
//! A replica is one running `x2gobroker-daemon`. Its parts are tasks. `Replica::build` prepares them,
//! and they start only if all could be prepared. If a part ends unexpectedly, the process exits with an
//! error and systemd restarts it. Until then, clients use their next address.

mod brokers;
mod builder;
mod cut_off;
mod listeners;
mod mesh;
mod standalone;

use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use gossip::{Mesh, MtlsTransport};
use pki::{ChannelLimits, MeshListener, mesh_server};
use proto::operator::operator_server::OperatorServer;
use proto::v1::farm_server::FarmServer;
use runtime::Clock;
use runtime::process::Parts;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use crate::auth::Authenticator;
use crate::auth::pam::Pam;
use crate::auth::sharing::UsedAuthIdServer;
use crate::config::load::Origin;
use crate::config::{Config, MeshConfig};
use crate::farm::agents::SUSPEND_TIMEOUT;
use crate::farm::peers::Peers;
use crate::farm::peers::service::PeerService;
use crate::farm::peers::stored::SessionsFile;
use crate::farm::view::feed::FeedHandle;
use crate::farm::view::startup::{Missing, wait_for_farm};
use crate::live_config::SettingsWatch;
use crate::operator_service::health::{OwnHealth, ProfileFiles};
use crate::operator_service::{OperatorService, Overview};
use crate::process::{Phase, Process};
use crate::requests::{Broker, FarmService};
use builder::Builder;
use cut_off::{CutOff, names_other_broker, probe_logins};
use listeners::ClientSockets;
use mesh::mesh_setup;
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
    peers: Peers,
    authenticator: Authenticator,
    /// The settings of all brokers.
    settings: Vec<SettingsWatch>,
    health: OwnHealth,
    /// Whether it belongs to no farm.
    is_standalone: bool,
    /// Whether no earlier run has known another member.
    is_new: bool,
}

/// Runs a replica until `stop`. Fails if one of its parts ends by itself.
pub async fn run(
    config: Config,
    origin: Origin,
    mut process: Process,
    stop: CancellationToken,
) -> Result<()> {
    let (mut replica, client_sockets, cut_off) = tokio::select! {
        biased;
        // Looking up the names of seeds can take long.
        () = stop.cancelled() => return Ok(()),
        built = Replica::build(&config, &origin, &mut process) => built?,
    };
    replica.parts.start();
    let end = replica
        .run(&config.mesh, client_sockets, cut_off, &mut process, &stop)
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
    ) -> Result<(Self, ClientSockets, CutOff)> {
        let clock = Clock::system();
        let mut parts = Parts::default();
        let is_standalone = config.mesh.is_standalone();
        let setup = mesh_setup(&mesh_config(&config.mesh, is_standalone, &clock)?);
        let (mesh, listener, transport) = Mesh::open(setup, clock.clone(), &mut parts).await?;
        let phase = watch::Sender::new(Phase::Starting);
        let mut builder = Builder {
            config,
            origin,
            clock,
            is_standalone,
            mesh: &mesh,
            phase: &phase,
            parts: &mut parts,
        };

        let history = builder.add_history();
        let audit = builder.add_audit(history.clone())?;
        let (feed, has_peers_for) = builder.add_farm_view(history, audit.clone());
        let authenticator = builder.add_authenticator(audit, &feed)?;
        let services = builder.add_services(&feed)?;
        let (mut brokers, main) = builder.add_brokers(&authenticator, services)?;
        let health = OwnHealth {
            profiles: ProfileFiles(Arc::new(take(&mut brokers.profile_files))),
            origin: origin.clone(),
            ssh: config.ssh.clone(),
            settings: brokers.settings.clone(),
        };
        let farm = builder.overview(&brokers, authenticator.audit());
        builder.add_checks(&mut brokers, &farm, &health);
        builder.add_monitoring(&brokers, &farm);
        builder.add_reloading(take(&mut brokers.reloaders), process.log.clone())?;
        builder.add_legacy_poller(&brokers);
        builder.add_load_checker(&main.settings, &feed)?;
        let broker = main.broker.clone();
        let client_sockets = ClientSockets::open(config, &mut brokers, main, &farm, process)?;

        let peers = brokers.services.peers.clone();
        let cut_off = CutOff {
            feed: feed.clone(),
            peers: peers.clone(),
            settings: brokers.settings.clone(),
            board: farm.board.clone(),
            identity: mesh.identity.clone(),
            clock: farm.clock.clone(),
            pam: Pam::new(&config.authservice_socket),
            has_peers_until: Instant::now() + has_peers_for.unwrap_or_default(),
        };
        let mut replica = Self {
            mesh,
            client_parts: Parts::default(),
            parts,
            phase,
            feed,
            peers,
            authenticator,
            settings: brokers.settings,
            health,
            is_standalone,
            is_new: has_peers_for.is_none(),
        };
        replica.add_mesh_listener(listener, transport, farm, broker);
        Ok((replica, client_sockets, cut_off))
    }

    /// Adds the listener for other members and operators.
    fn add_mesh_listener(
        &mut self,
        listener: MeshListener,
        transport: MtlsTransport,
        farm: Arc<Overview>,
        broker: Broker,
    ) {
        let stop = self.parts.stop_token();
        let operator = OperatorService {
            farm,
            phase: self.phase.subscribe(),
            key: broker.placement_key(),
            health: self.health.clone(),
            ended_logins: self.authenticator.shared().ended.clone(),
            logins: Arc::new(broker.clone()),
        };
        let farm = FarmService {
            broker,
            phase: self.phase.subscribe(),
        };
        let used_authids =
            UsedAuthIdServer::into_server(Arc::clone(self.authenticator.shared()), stop.clone());
        let server = mesh_server(ChannelLimits::default())
            .add_service(transport.into_server())
            .add_service(used_authids)
            .add_service(PeerService::server(self.peers.clone(), stop.clone()))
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
        mut cut_off: CutOff,
        process: &mut Process,
        stop: &CancellationToken,
    ) -> Result<()> {
        let (members, views, round) = (
            self.mesh.members.clone(),
            self.feed.views(),
            self.mesh.round,
        );
        let seeds = self.mesh.seeds.clone();
        let farm_is_known =
            || wait_for_farm(members.clone(), views.clone(), round, !seeds.is_empty());
        let (is_standalone, is_new, own_address) =
            (self.is_standalone, self.is_new, self.mesh.advertise);
        let first_look = async {
            // Without a farm, there is nothing to wait for.
            let missing = if is_standalone {
                None
            } else {
                farm_is_known().await.err()
            };
            let is_lost = is_new
                && missing == Some(Missing::Members)
                && names_other_broker(&seeds, &config.node, own_address).await;
            if let Some(missing) = missing.filter(|_| !is_lost) {
                warn!(%missing, "clients are served before the whole farm is known");
            }
            is_lost
        };
        // Such a broker would take servers for hosts without an agent, and send users past drains and limits.
        let has_yet_to_join = tokio::select! {
            biased;
            end = self.wait_for_end(stop) => return end,
            is_lost = first_look => is_lost,
        };
        let mut settings_of_brokers = self.settings.clone();
        let peers = self.peers.clone();
        let sessions =
            SessionsFile::new(&config.state_directory, self.feed.clone(), Clock::system());
        let rest_is_known = async {
            // The others know the sessions on servers whose agents are down.
            peers.compare_with_all().await;
            sessions.restore().await;
            for settings in &mut settings_of_brokers {
                // Ends within seconds, also if the name service hangs.
                let _closed = settings.wait_for(|latest| latest.knows_names()).await;
            }
        };
        tokio::select! {
            biased;
            end = self.wait_for_end(stop) => return end,
            () = rest_is_known => {}
        }
        if !self.is_standalone {
            // It stops while the view still exists.
            let keeping = sessions.keep(self.client_parts.stop_token());
            self.client_parts.add("file of sessions", keeping);
        }
        probe_logins(&cut_off.pam, &cut_off.settings, &peers).await;
        let phase = if has_yet_to_join {
            Phase::CutOff
        } else {
            cut_off.phase()
        };
        self.serve(client_sockets, phase)?;
        process.ready();
        info!(
            node = %config.node,
            generation = %self.mesh.generation,
            advertise = %self.mesh.advertise,
            "broker started"
        );
        let phase = self.phase.clone();
        let watching = async {
            if has_yet_to_join {
                cut_off.report_lone_start();
                while farm_is_known().await == Err(Missing::Members) {}
                peers.compare_with_all().await;
            }
            cut_off.watch(phase, round).await;
        };
        tokio::select! {
            biased;
            end = self.wait_for_end(stop) => end,
            () = watching => Ok(()),
        }
    }

    /// Opens the sockets for clients, and serves them.
    fn serve(&mut self, sockets: ClientSockets, phase: Phase) -> Result<()> {
        let parts = &mut self.client_parts;
        let stop = parts.stop_token();
        for socket in sockets.http {
            let (socket, tls) = socket.listen()?;
            let server = sockets.http_server.clone();
            let phase = self.phase.subscribe();
            let serving = server.serve_in_phases(socket, tls, phase, stop.clone(), GRACE);
            parts.add("client listener", serving);
        }
        if let Some(page) = sockets.operator_page
            && let Some(server) = page.serve(stop.clone(), GRACE)
        {
            parts.add("operator page", server);
        }
        if let Some((socket, ssh)) = sockets.ssh {
            parts.add(
                "SSH front end",
                ssh.serve(socket, self.phase.subscribe(), stop, GRACE),
            );
        }
        self.phase.send_replace(phase);
        parts.start();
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
        bail!("the task {part:?} ended unexpectedly; the broker stops so that systemd restarts it")
    }

    /// Finishes running requests, then stops the rest.
    async fn stop(mut self) {
        self.phase.send_replace(Phase::Stopping);
        self.peers.own_logins().are_served = false;
        self.client_parts.stop(GRACE + GRACE_MARGIN).await;
        self.authenticator.wait_for_checks(CHECKS_TIMEOUT).await;
        self.parts.stop(GRACE_MARGIN).await;
    }
}

/// Returns the settings for the membership. A broker without a farm issues its own certificate.
fn mesh_config(config: &MeshConfig, is_standalone: bool, clock: &Clock) -> Result<MeshConfig> {
    if !is_standalone {
        return Ok(config.clone());
    }
    warn!(
        identity = %config.identity.display(),
        "there is no certificate, so this broker serves alone and without agents; \
         x2gobroker-join gets one"
    );
    standalone_mesh(config, clock).context("this broker can't issue its own certificate")
}

/// Time for running requests to finish. The longest ones are those that suspend a session.
const GRACE: Duration = SUSPEND_TIMEOUT.saturating_add(Duration::from_secs(5));

/// Time for password checks whose clients have left.
const CHECKS_TIMEOUT: Duration = Duration::from_secs(5);

/// Extra time for tasks to end on a busy machine.
const GRACE_MARGIN: Duration = Duration::from_secs(2);

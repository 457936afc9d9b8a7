//! Startup and shutdown of the agent.
//!
//! Every part runs as a task. If a part ends unexpectedly, the whole process exits with an
//! error and systemd restarts it. Shutdown order: announce *leaving* in all streams and
//! answers, close the streams, finish running requests, then stop the gossip and the other parts.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::thread::available_parallelism;
use std::time::Duration;

use anyhow::{Context as _, bail};
use gossip::{Mesh, MeshSetup, MtlsTransport};
use logins::ended_logins::EndedLogins;
use pki::{ChannelLimits, MeshStream, Role, mesh_server};
use proto::{Advert, Generation, Problem};
use runtime::process::{Parts, feed_watchdog, notify_ready};
use runtime::socket::LocalSocket;
use runtime::{Board, Clock, locked};
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_stream::Stream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::access::listed_names::ListedNames;
use crate::access::login_proof::LoginProofs;
use crate::check::{self, Server};
use crate::config::{Config, Expiry};
use crate::expiry::forgotten::Forgotten;
use crate::expiry::idle::IdleSessions;
use crate::expiry::{applied, disconnected, drain_warnings, evacuation};
use crate::host::load::users::UserMeter;
use crate::host::load::{LoadMonitor, SampleReader};
use crate::inventory::{Inventory, SessionDatabase};
use crate::keys::socket::answer_sshd;
use crate::keys::{Keys, KeysMode, KeysSetup, LineRules, sshd_knows_utc_expiry};
use crate::notices::crashes;
use crate::notices::desktops::Desktops;
use crate::notices::file::NoticeFile;
use crate::notices::program::NoticeProgram;
use crate::operations::{ACT_TIMEOUT, Operations};
use crate::queue::Queue;
use crate::rules::keeper::RuleKeeper;
use crate::rules::reload::Reloader;
use crate::service::displays::report_clients;
use crate::service::farm_sessions::FarmSessions;
use crate::service::local_starts::{self, LocalStarts};
use crate::service::tunnel::Tunnels;
use crate::service::xpra::{XpraStarter, report_sessions};
use crate::service::{ADMISSION_LOG_PERIOD, AgentService, MAX_WATCHES};
use crate::shim_client::ShimClient;
use crate::steps::Steps;
use crate::usage::UsageLog;
use crate::{attempts, host, keys};

/// An agent that is ready to run.
#[derive(Debug)]
pub struct App {
    mesh: Mesh,
    inventory: Inventory,
    keys: Keys,
    /// The tasks that answer others.
    serving: Parts,
    /// All other tasks.
    rest: Parts,
}

impl App {
    /// Opens the port for other members, and adds all parts. `warnings` are about the configuration in `path`.
    pub async fn build(
        path: PathBuf,
        config: Config,
        warnings: Vec<Problem>,
        clock: Clock,
    ) -> anyhow::Result<Self> {
        let mut serving = Parts::default();
        let mut rest = Parts::default();
        let hangups = signal(SignalKind::hangup()).context("can't install a signal handler")?;
        let (mesh, listener, gossip_transport) =
            Mesh::open(mesh_setup(&config), clock.clone(), &mut rest).await?;
        let node = config.node.clone();
        let board = Board::new(node.as_str(), clock.clone());
        board.report(Reloader::CHECK, warnings);

        let database = SessionDatabase::new(config.session_database.clone());
        let (inventory, mut poller) = Inventory::build(
            mesh.generation,
            database,
            &config.file.state_directory,
            config.file.max_sessions,
            clock.clone(),
        );
        let postgres = config.postgres_access(Handle::current());
        poller = poller.with_settings(&config.file.x2gosql, postgres);
        if !config.file.check_session_owners {
            tracing::warn!("check_session_owners = false: local users can forge sessions");
            poller = poller.without_owner_check();
        }
        let stop = rest.stop_token();
        rest.add("session database", async move {
            // A panic of the poller ends this task, too, and with it the agent.
            let _ended_or_panicked = spawn_blocking(move || poller.run(&stop)).await;
        });
        rest.add("inventory", inventory.clone().run(rest.stop_token()));
        let (published, current) = tokio::sync::watch::channel(Arc::new(config.clone()));
        let reloader = Reloader {
            path,
            at_start: config.clone(),
            published,
            labels: mesh.labels.clone(),
            inventory: inventory.clone(),
            board: board.clone(),
        };
        add_endless(&mut rest, "reloading", reloader.run(hangups));
        let rules = RuleKeeper::open(current, &mesh, board.clone(), clock.clone());
        add_endless(&mut rest, "rules", Arc::clone(&rules).run());
        let usage = UsageLog::open(node.clone(), &config.file.state_directory, clock.clone());
        let history = Arc::clone(&usage.history);
        rest.add(
            "usage records",
            usage.run(inventory.clone(), rest.stop_token()),
        );
        let reader = SampleReader::new(PathBuf::from("/"), config.file.capacity_mhz);
        let monitor = LoadMonitor::new(reader, &config.file.state_directory, clock.clone());
        rest.add("load", monitor.run(inventory.clone(), rest.stop_token()));

        let mut shim = ShimClient::new(&config.file.agent_program);
        if let Some(socket) = &config.task_socket {
            // Each run of the setuid program gets a systemd unit of its own.
            shim = shim.in_units(socket);
        }
        let ended = EndedLogins::default();
        let file = config.file.state_directory.join("ended-logins");
        rest.add("ended logins", ended.keep_in(file, rest.stop_token())?);
        let keys = Keys::new(
            keys_setup(&config, mesh.generation, ended.clone()),
            shim.clone(),
            clock.clone(),
            rest.stop_token(),
        );
        let steps = Steps::new(&config, shim.clone());
        let watching = steps
            .clone()
            .watch(inventory.clone(), board.clone(), rest.stop_token());
        rest.add("steps of a login", watching);
        let mut server = Server::new(
            config.clone(),
            clock.clone(),
            shim.clone(),
            Some(keys.clone()),
            Handle::current(),
        );
        server.rules = rules.watch();
        let (found, browser_sshd) =
            tokio::sync::watch::channel(check::browsers::access(&steps, false));
        rest.add(
            "support for browsers",
            check::browsers::publish(
                steps.clone(),
                shim.clone(),
                found,
                mesh.round,
                rest.stop_token(),
            ),
        );
        let checks = check::of_agent(&server);
        let checking = checks.run(board.clone(), mesh.round, rest.stop_token());
        rest.add("checks", checking);
        rest.add(
            "problems of sessions",
            check::report_sessions(inventory.clone(), board.clone(), rest.stop_token()),
        );
        if config.file.keys == KeysMode::Command {
            let socket = LocalSocket::bind(&config.file.keys_socket, 0o660)
                .context("can't open the socket where sshd looks up temporary keys")?;
            serving.add(
                "socket of temporary keys",
                answer_sshd(socket, keys.clone(), serving.stop_token()),
            );
        }
        let desktops = add_notices(&mut rest, &config, &inventory, &shim, &board, &clock);
        let operations = Operations::new(inventory.clone(), shim.clone());
        rest.add(
            "evacuation",
            evacuation::run(
                inventory.clone(),
                operations.clone(),
                clock.clone(),
                rest.stop_token(),
            ),
        );
        if config.file.check_session_owners {
            let tasks = config.task_socket.as_ref();
            let logins = tasks.map(|socket| socket.with_file_name(attempts::LOGINS_SOCKET));
            let observing = attempts::observe(inventory.clone(), logins);
            add_endless(&mut rest, "stages of attempts", observing);
        }
        let correcting = disconnected::run(inventory.clone(), shim.clone());
        add_endless(&mut rest, "disconnected sessions", correcting);
        let (listed_names, logins) = ListedNames::new(&config);
        rest.add(
            "names in the configuration",
            listed_names.run(rest.stop_token()),
        );
        let applying = applied::run(rules.watch(), inventory.clone());
        add_endless(&mut rest, "limits of sessions", applying);
        let forgotten = Forgotten {
            rules: rules.watch(),
            inventory: inventory.clone(),
            operations: operations.clone(),
            clock: clock.clone(),
        };
        rest.add("forgotten sessions", forgotten.run(rest.stop_token()));
        let idle = IdleSessions {
            inventory: inventory.clone(),
            operations: operations.clone(),
            shim: shim.clone(),
            clock: clock.clone(),
        };
        add_endless(&mut rest, "idle sessions", idle.run());
        let proofs = Arc::new(LoginProofs::new(
            config.file.require_login_proof,
            logins,
            ended,
            mesh.identity.clone(),
            clock.clone(),
        ));
        let xpra = XpraStarter {
            inventory: inventory.clone(),
            shim,
            group: config.file.xpra_starters.clone(),
        };
        rest.add(
            "xpra sessions",
            report_sessions(inventory.clone(), rest.stop_token()),
        );
        rest.add(
            "clients of sessions",
            report_clients(inventory.clone(), rest.stop_token()),
        );
        let tunnels = Tunnels::new(Arc::clone(&proofs), xpra.clone(), serving.stop_token());
        let queue = add_queue(&mut serving, &config, &inventory);
        add_watchdog(&mut serving, &inventory, &queue);
        let service = AgentService {
            node: node.clone(),
            inventory: inventory.clone(),
            steps,
            admission_lines: runtime::LogLimit::new(ADMISSION_LOG_PERIOD),
            queue,
            operations,
            desktops,
            rules,
            keys: keys.clone(),
            browser_sshd,
            members: mesh.members.clone(),
            board,
            proofs,
            xpra,
            clock: clock.clone(),
            history,
            meter: UserMeter::default(),
            watches: Arc::new(Semaphore::new(MAX_WATCHES)),
            tasks: TaskTracker::new(),
            stop: serving.stop_token(),
        };
        let grpc_connections = tunnels.serve_gateways(listener.incoming());
        serving.add(
            "server",
            serve(
                grpc_connections,
                service,
                gossip_transport,
                serving.stop_token(),
            ),
        );

        match LocalSocket::bind(&config.file.sessions_socket, 0o666) {
            Ok(socket) => {
                let farm_sessions = FarmSessions {
                    node,
                    members: mesh.members.clone(),
                    identity: mesh.identity.clone(),
                    clock,
                };
                serving.add(
                    "socket of users",
                    farm_sessions.run(socket, serving.stop_token()),
                );
            }
            Err(error) => {
                let error = runtime::chain_text(&error);
                tracing::warn!(error, "users can't list their sessions on other servers");
            }
        }
        Ok(Self {
            mesh,
            inventory,
            keys,
            serving,
            rest,
        })
    }

    /// Runs until `stop`, then shuts down gracefully within 5 s.
    pub async fn run(mut self, stop: CancellationToken) -> anyhow::Result<()> {
        self.rest.start();
        // Replicas can connect already, but are answered only after this.
        stop.run_until_cancelled(timeout(WARM_UP, self.warm_up()))
            .await;
        self.serving.start();
        tracing::info!(
            node = %self.mesh.node,
            generation = %self.mesh.generation,
            address = %self.mesh.advertise,
            "agent started"
        );
        notify_ready();
        let ended = tokio::select! {
            biased;
            () = stop.cancelled() => None,
            part = self.rest.first_end() => Some(part),
            part = self.serving.first_end() => Some(part),
        };
        self.stop().await;
        if let Some(part) = ended {
            bail!(
                "the task {part:?} ended unexpectedly; the agent stops so that systemd restarts it"
            );
        }
        Ok(())
    }

    /// Waits for what the first snapshot should have. Replicas would tell users that their desktops can't be resumed.
    async fn warm_up(&self) {
        let mut snapshots = self.inventory.snapshots();
        drop(snapshots.wait_for(|it| !it.lacks_x2go_sessions).await);
        self.keys.first_check().await;
    }

    /// Announces the end to the replicas, finishes running requests, then stops the rest.
    async fn stop(mut self) {
        self.inventory.leave();
        // Finishes running requests. The server itself stays open: it carries the streams of the
        // gossip, which ends with the rest.
        self.serving.end(FINISH_REQUESTS).await;
        tokio::join!(self.rest.stop(GRACE), self.serving.stop(GRACE));
        tracing::info!("agent stopped");
    }
}

/// Creates the queue of logins, and adds the socket through which x2gostartagent enters it.
fn add_queue(parts: &mut Parts, config: &Config, inventory: &Inventory) -> Arc<Mutex<Queue>> {
    let n_cores = available_parallelism().map_or(1, usize::from);
    let queue = Arc::new(Mutex::new(Queue::new(n_cores)));
    let path = config
        .file
        .sessions_socket
        .with_file_name(local_starts::SOCKET_NAME);
    match LocalSocket::bind(&path, 0o666) {
        Ok(socket) => {
            let starts = LocalStarts::new(Arc::clone(&queue), inventory.clone());
            parts.add("socket of starts", starts.run(socket, parts.stop_token()));
        }
        Err(error) => {
            let error = runtime::chain_text(&error);
            tracing::warn!(error, "the starts of X2Go Client do not wait in line");
        }
    }
    queue
}

/// Has systemd restart the agent if its worker threads, or a lock that logins need, are stuck. The name service and the
/// session database have other threads, and a restart would not cure them.
fn add_watchdog(parts: &mut Parts, inventory: &Inventory, queue: &Arc<Mutex<Queue>>) {
    let (inventory, queue) = (inventory.clone(), Arc::clone(queue));
    let feeding = feed_watchdog(move || {
        inventory.wait_for_lock();
        drop(locked(&queue));
    });
    add_endless(parts, "watchdog", feeding);
}

/// Adds the tasks that tell users of drains and crashes, and deliver and store all notices.
fn add_notices(
    parts: &mut Parts,
    config: &Config,
    inventory: &Inventory,
    shim: &ShimClient,
    board: &Board,
    clock: &Clock,
) -> Desktops {
    let desktops = Desktops::new(
        config.node.clone(),
        inventory.clone(),
        shim.clone(),
        clock.clone(),
    );
    let (file, passed_on) =
        NoticeFile::open(&config.file.state_directory, inventory.clone(), &desktops);
    parts.add("file of notices", file.run(parts.stop_token()));
    let program = NoticeProgram {
        path: config.file.notice_program.clone(),
        node: config.node.clone(),
        inventory: inventory.clone(),
        board: board.clone(),
        passed_on,
    };
    parts.add("notice program", program.run(parts.stop_token()));
    let reporting = crashes::report(inventory.clone(), shim.clone());
    add_endless(parts, "crashed sessions", reporting);
    let warning = drain_warnings::run(inventory.clone(), clock.clone(), parts.stop_token());
    parts.add("warnings of drains", warning);
    parts.add(
        "notices on desktops",
        desktops.clone().run(parts.stop_token()),
    );
    desktops
}

/// Adds a task that never returns, and has nothing to finish.
fn add_endless(
    parts: &mut Parts,
    name: &'static str,
    task: impl Future<Output = ()> + Send + 'static,
) {
    let stop = parts.stop_token();
    parts.add(name, async move {
        stop.run_until_cancelled(task).await;
    });
}

fn mesh_setup(config: &Config) -> MeshSetup {
    MeshSetup {
        role: Role::Agent,
        node: config.node.clone(),
        identity: config.file.identity.clone(),
        listen: config.listen,
        advertise: config.advertise,
        seeds: config.seeds.clone(),
        state_directory: config.file.state_directory.clone(),
        // Replicas get everything else from `Watch`.
        advert: Advert {
            names: host::names(&config.node, &config.names),
            software: runtime::version().to_owned(),
            labels: config.labels.clone(),
        },
        settings: config.gossip.clone(),
    }
}

/// Serves gRPC connections until `stop`.
async fn serve(
    connections: impl Stream<Item = io::Result<MeshStream>>,
    agent: AgentService,
    gossip: MtlsTransport,
    stop: CancellationToken,
) {
    let served = mesh_server(ChannelLimits::of_agent())
        .timeout(REQUEST_TIMEOUT)
        .concurrency_limit_per_connection(REQUESTS_PER_CONNECTION)
        .max_concurrent_streams(STREAMS_PER_CONNECTION)
        .add_service(agent.into_server())
        .add_service(gossip.into_server())
        .serve_with_incoming_shutdown(connections, stop.cancelled_owned());
    if let Err(error) = served.await {
        let error = runtime::chain_text(&error);
        tracing::error!(error, "the gRPC server has failed");
    }
}

fn keys_setup(config: &Config, generation: Generation, ended: EndedLogins) -> KeysSetup {
    let expiry = match config.file.keys_expiry {
        Expiry::Auto => sshd_knows_utc_expiry(),
        Expiry::On => true,
        Expiry::Off => false,
    };
    KeysSetup {
        mode: config.file.keys,
        rules: LineRules {
            from: config.file.keys_from,
            expiry,
        },
        state_directory: config.file.state_directory.clone(),
        mark_prefix: keys::mark_prefix(&config.node, generation),
        ended,
    }
}

/// Suspending a session takes longest. Does not limit the stream of Watch.
const REQUEST_TIMEOUT: Duration = ACT_TIMEOUT.saturating_add(Duration::from_secs(1));
/// Each broker replica has one connection, also in a login storm.
const REQUESTS_PER_CONNECTION: usize = 128;
/// [`REQUESTS_PER_CONNECTION`], and the streams of Watch and gossip.
const STREAMS_PER_CONNECTION: u32 = 256;
/// After this time, an agent answers anyway, so that operators learn of its problems.
const WARM_UP: Duration = Duration::from_secs(5);
/// Limit for running requests.
const FINISH_REQUESTS: Duration = Duration::from_millis(500);
/// Limit for the rest of the shutdown. Both take at most 5 s.
const GRACE: Duration = Duration::from_millis(4_500);

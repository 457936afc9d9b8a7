//! Calls of legacy agents (x2gobroker 0.0.4.3) within their limits.

use std::collections::HashMap;
use std::fmt::Debug;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::BoxFuture;
use proto::Username;
use runtime::program::ProgramError;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::agent::LegacyAgent;
use super::call::Call;
use super::caller::{self, CallError};
use super::connection::AgentConnection;
use crate::keyed_limiter::{KeyedLimiter, Permit};

/// Calls legacy agents. Clones share connections and limits.
#[derive(Clone, Debug)]
pub struct LegacyAgents {
    pub(super) shared: Arc<Shared>,
}

/// Carries calls in place of ssh and the agent program, for the simulation of faults.
pub trait LegacyNetwork: Debug + Send + Sync {
    /// Returns the output of the agent.
    fn call(
        &self,
        agent: &LegacyAgent,
        call: &Call,
    ) -> BoxFuture<'static, Result<String, CallError>>;
}

#[derive(Debug)]
pub(super) struct Shared {
    /// None for real programs.
    network: Option<Box<dyn LegacyNetwork>>,
    /// Directory of the SSH control sockets.
    sockets: PathBuf,
    connections: Mutex<HashMap<LegacyAgent, Arc<AgentConnection>>>,
    n_connections: AtomicU64,
    /// Each call is one process here and several on the server.
    calls: KeyedLimiter<LegacyAgent>,
    /// The calls for one user, whose home may hang.
    calls_of_users: KeyedLimiter<Username>,
    /// The calls for one user on one server.
    calls_on_servers: KeyedLimiter<(LegacyAgent, Username)>,
    /// Permits for installed keys.
    pub(super) keys: Arc<Semaphore>,
    pub(super) tasks: TaskTracker,
    /// Cancelled at shutdown: installed keys are then removed immediately.
    pub(super) stopping: CancellationToken,
}

impl LegacyAgents {
    /// `sockets` is the directory for control sockets; no other process may use it. [`Self::prepare`]
    /// creates it.
    pub fn new(sockets: PathBuf) -> Self {
        Self::build(sockets, None)
    }

    /// Like [`Self::new`], but starts no programs.
    pub fn simulated(network: Box<dyn LegacyNetwork>) -> Self {
        Self::build(PathBuf::new(), Some(network))
    }

    fn build(sockets: PathBuf, network: Option<Box<dyn LegacyNetwork>>) -> Self {
        let shared = Shared {
            network,
            sockets,
            connections: Mutex::default(),
            n_connections: AtomicU64::default(),
            calls: KeyedLimiter::new(MAX_CALLS, MAX_CALLS_OF_AGENT),
            calls_of_users: KeyedLimiter::per_key(MAX_CALLS / 2),
            calls_on_servers: KeyedLimiter::per_key(MAX_CALLS_OF_AGENT / 2),
            keys: Arc::new(Semaphore::new(MAX_KEYS)),
            tasks: TaskTracker::new(),
            stopping: CancellationToken::new(),
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    /// Deletes and recreates the directory of the control sockets.
    pub fn prepare(&self) -> io::Result<()> {
        let folder: &Path = &self.shared.sockets;
        match std::fs::remove_dir_all(folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            removed => removed?,
        }
        std::fs::DirBuilder::new().mode(0o700).create(folder)
    }

    /// Calls an agent and returns its output, which begins with `OK`. Fails if there are too many calls.
    pub async fn call(
        &self,
        agent: &LegacyAgent,
        call: Call,
        limit: Duration,
    ) -> Result<String, CallError> {
        let connection = self.connection(agent);
        let permits = timeout(QUEUE_TIMEOUT, self.permits(agent, call.user()))
            .await
            .map_err(|_elapsed| CallError::Busy)?;
        // In a task, which holds the permits until the program has ended, also after the limit: a setuid
        // program can't be killed.
        let running = {
            let connection = Arc::clone(&connection);
            let agent = agent.clone();
            let call = call.clone();
            let shared = Arc::clone(&self.shared);
            self.shared.tasks.spawn(async move {
                let answer = match &shared.network {
                    Some(network) => network.call(&agent, &call).await,
                    None => caller::call(&connection, &agent, &call, limit).await,
                };
                drop(permits);
                answer
            })
        };
        let answer = match timeout(limit, running).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(panic)) => Err(ProgramError::Pipe(io::Error::other(panic)).into()),
            Err(_elapsed) => Err(ProgramError::Timeout(limit).into()),
        };
        caller::record(&connection, agent, &call, &answer);
        answer
    }

    /// Waits for the permits of a call. That with the narrowest limit comes first, so that calls for a user
    /// whose home hangs wait without holding the others.
    async fn permits(&self, agent: &LegacyAgent, user: Option<&Username>) -> [Permit; 3] {
        let shared = &self.shared;
        let on_server = user.map(|user| (agent.clone(), user.clone()));
        [
            shared.calls_on_servers.acquire(on_server).await,
            shared.calls_of_users.acquire(user.cloned()).await,
            shared.calls.acquire(agent.clone()).await,
        ]
    }

    fn connections(&self) -> MutexGuard<'_, HashMap<LegacyAgent, Arc<AgentConnection>>> {
        self.shared
            .connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the connection of an agent. It may not be open yet.
    pub(super) fn connection(&self, agent: &LegacyAgent) -> Arc<AgentConnection> {
        let mut connections = self.connections();
        let connection = connections.entry(agent.clone()).or_insert_with(|| {
            // The path must be short: a socket path has about 100 bytes, and ssh appends some.
            let number = self.shared.n_connections.fetch_add(1, Ordering::Relaxed);
            let socket = self.shared.sockets.join(number.to_string());
            Arc::new(AgentConnection::new(socket))
        });
        Arc::clone(connection)
    }

    /// Closes the connections of agents that are not in this list.
    pub(super) fn keep_only(&self, agents: &[LegacyAgent]) {
        self.connections().retain(|agent, _| agents.contains(agent));
    }
}

/// How long a call waits for a permit. After that, another server is the better choice.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum number of concurrent calls. Each needs a few MB. Calls for one user get at most half of these
/// permits, and half of those of an agent, so that a home that hangs does not block others.
const MAX_CALLS: usize = 128;

/// sshd allows ten sessions per connection (`MaxSessions`). Two remain for operators.
const MAX_CALLS_OF_AGENT: usize = 8;

/// More than all logins to legacy servers within the key lifetime of 20 s.
const MAX_KEYS: usize = 1024;

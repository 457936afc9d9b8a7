//! Requests to the replicas.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use broker::cli::options::SourceOptions;
use broker::cli::sources::configuration;
use broker::config::{HostAndPort, MESH_PORT};
use broker::operator_service::ServerState;
use broker::operator_service::events::{
    ANSWER_TIMEOUT, Events, ReplicaClients, SeenEvents, events,
};
use clap::Args;
use futures_util::future::{join_all, select_ok};
use gossip::all_seeds;
use pki::{IdentityWatch, note_seen_brokers, seen_brokers};
use proto::operator::operator_client::OperatorClient;
use proto::operator::{
    EventsRequest, ForgetRequest, ProfileCapacity, Replica, Server, Session, SessionsRequest,
    StatusRequest, StatusResponse, StopWaitingRequest,
};
use proto::{LabelCondition, LabelError, Problem};
use serde::Serialize;
use tokio::net::TcpStream;
use tokio::sync::OnceCell;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use crate::agent::explain;

/// The replicas to ask, in this order.
#[derive(Debug)]
pub(crate) struct Replicas {
    pub(crate) clients: ReplicaClients,
    hosts: Vec<HostAndPort>,
    /// The directory for the brokers that were seen. None if the operator has named the brokers.
    remembered_in: Option<PathBuf>,
    nearest: OnceCell<Option<HostAndPort>>,
}

pub(crate) type Client = OperatorClient<Channel>;

/// The servers that a command is for.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Selection {
    /// Names or addresses of X2Go servers.
    #[arg(value_name = "SERVER")]
    pub(crate) servers: Vec<String>,

    /// Select only servers with this label. May be given more than once.
    #[arg(long = "label", value_name = "KEY[=VALUE]", value_parser = parse_label)]
    pub(crate) labels: Vec<String>,

    /// Select all servers in the farm.
    #[arg(long, conflicts_with_all = ["servers", "labels"])]
    pub(crate) all: bool,
}

impl Selection {
    fn request(&self) -> StatusRequest {
        StatusRequest {
            servers: self.servers.clone(),
            labels: self.labels.join(" "),
            ..StatusRequest::default()
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.servers.is_empty() && self.labels.is_empty() && !self.all
    }
}

/// Checks a condition on labels. An empty one, for example from an unset variable in a script, would
/// select all servers.
fn parse_label(text: &str) -> Result<String, LabelError> {
    LabelCondition::parse(text)?;
    Ok(text.to_owned())
}

/// The farm as seen by one replica, and whether the others agree.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct FarmStatus {
    pub(crate) servers: Vec<Server>,
    /// Empty if only some servers were selected.
    pub(crate) replicas: Vec<ReplicaStatus>,
    /// Also empty if only some servers were selected.
    pub(crate) profiles: Vec<ProfileCapacity>,
    /// What is wrong with the selected servers and the replicas.
    pub(crate) problems: Vec<Problem>,
    /// The number of brokers that have answered, and have no spare CA.
    #[serde(skip)]
    pub(crate) n_without_spare: usize,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct ReplicaStatus {
    #[serde(flatten)]
    pub(crate) replica: Replica,
    /// The number of live servers that it sees; None if it does not answer.
    pub(crate) servers_seen: Option<usize>,
    /// What is wrong with its configuration.
    pub(crate) warnings: Vec<String>,
}

impl Replicas {
    /// Takes the replicas from `--broker`, or else those that this host knows. `directory` has the certificate.
    pub(crate) fn new(
        named: &[String],
        identity: &IdentityWatch,
        directory: &Path,
    ) -> Result<Self> {
        let parse = |host: &String| {
            HostAndPort::parse(host, MESH_PORT)
                .with_context(|| format!("--broker: {host:?} is not a host with or without a port"))
        };
        let hosts = if named.is_empty() {
            known_brokers(directory)?
        } else {
            named.iter().map(parse).collect::<Result<_>>()?
        };
        Ok(Self {
            clients: ReplicaClients::new(identity.clone()),
            hosts,
            remembered_in: named.is_empty().then(|| directory.to_owned()),
            nearest: OnceCell::new(),
        })
    }

    /// Returns the hosts in the order in which they are asked. Of those that nobody has named, some may be gone for
    /// good, and must not use up the time of the command.
    async fn in_order(&self) -> impl Iterator<Item = &HostAndPort> {
        let find = async || {
            self.remembered_in.as_ref()?;
            first_to_accept(&self.hosts).await
        };
        let nearest = self.nearest.get_or_init(find).await.as_ref();
        let others = self.hosts.iter().filter(move |host| Some(*host) != nearest);
        nearest.into_iter().chain(others)
    }

    /// Returns the selected servers, or all.
    pub(crate) async fn status(&self, selection: &Selection) -> Result<StatusResponse> {
        self.ask_for_status(selection.request()).await
    }

    /// Returns the profiles that a drain of these servers leaves without any: from a Unix time on, or from now on.
    pub(crate) async fn closed_profiles(
        &self,
        drained: &Selection,
        from: Option<u64>,
    ) -> Result<Vec<String>> {
        let request = StatusRequest {
            drain_from: from.or(Some(0)),
            ..drained.request()
        };
        Ok(self.ask_for_status(request).await?.closed_profiles)
    }

    async fn ask_for_status(&self, request: StatusRequest) -> Result<StatusResponse> {
        let status = self
            .ask(async |mut replica: Client| replica.status(request.clone()).await)
            .await?;
        if let Some(directory) = &self.remembered_in {
            let live = status.replicas.iter().filter(|replica| replica.live);
            let live = Vec::from_iter(live.filter_map(|replica| replica.address.parse().ok()));
            // An operator need not be allowed to write there.
            let _stored_or_not = note_seen_brokers(directory, &live);
        }
        Ok(status)
    }

    pub(crate) async fn sessions(&self, request: SessionsRequest) -> Result<Vec<Session>> {
        let found = self
            .ask(async |mut replica: Client| replica.sessions(request.clone()).await)
            .await?;
        Ok(found.sessions)
    }

    /// Like [`Self::status`]. Without a selection, also asks each replica how many servers it sees.
    pub(crate) async fn farm_status(&self, selection: &Selection) -> Result<FarmStatus> {
        let is_whole_farm = selection.is_empty() || selection.all;
        let request = StatusRequest {
            with_profiles: is_whole_farm,
            ..selection.request()
        };
        let mut first = self.ask_for_status(request).await?;
        if !is_whole_farm {
            first.replicas.clear();
        }
        let asked = first.replicas.into_iter().map(|replica| async move {
            let answer = match replica.address.parse() {
                Ok(address) if replica.live => status_of(self.clients.at(address)).await,
                _ => None,
            };
            (replica, answer)
        });
        let mut farm = FarmStatus {
            servers: first.servers,
            replicas: Vec::new(),
            profiles: first.profiles,
            problems: first.problems.into_iter().map(Problem::from).collect(),
            n_without_spare: 0,
        };
        for (replica, answer) in join_all(asked).await {
            let mut status = ReplicaStatus {
                replica,
                servers_seen: None,
                warnings: Vec::new(),
            };
            if let Some(answer) = answer {
                let states = answer.servers.iter().map(ServerState::of);
                status.servers_seen = Some(states.filter(|state| state.is_live()).count());
                farm.n_without_spare += usize::from(!answer.has_spare_ca);
                status.warnings = answer.warnings;
                farm.problems
                    .extend(answer.problems.into_iter().map(Problem::from));
            }
            farm.replicas.push(status);
        }
        // Each replica reports the problems of all servers.
        farm.problems.sort_by(|a, b| a.place().cmp(&b.place()));
        farm.problems.dedup_by(|a, b| a.is_same(b));
        Ok(farm)
    }

    /// Returns the new events of all replicas.
    pub(crate) async fn events(&self, user: &str, seen: &mut SeenEvents) -> Result<Events> {
        let first = self.status(&Selection::default()).await?;
        let wanted = EventsRequest {
            user: user.to_owned(),
            ..EventsRequest::default()
        };
        Ok(events(&self.clients, first.replicas, &first.replica, &wanted, seen).await)
    }

    /// Removes a server that is down from the lists of all replicas. Returns the names of these.
    pub(crate) async fn forget(&self, server: &str) -> Result<Vec<String>> {
        self.tell_all(server, async |mut replica, server| {
            replica.forget(ForgetRequest { server }).await
        })
        .await
    }

    /// Ends the wait of a server's users at all replicas. Returns the names of these.
    pub(crate) async fn stop_waiting(&self, server: &str) -> Result<Vec<String>> {
        self.tell_all(server, async |mut replica, server| {
            replica.stop_waiting(StopWaitingRequest { server }).await
        })
        .await
    }

    async fn tell_all<T>(
        &self,
        server: &str,
        call: impl AsyncFn(Client, String) -> Result<Response<T>, Status>,
    ) -> Result<Vec<String>> {
        let known = self.status(&Selection::default()).await?;
        let mut done = Vec::new();
        let mut failures = Vec::new();
        for Replica { node, address, .. } in known.replicas.into_iter().filter(|one| one.live) {
            let replica = self.clients.at(address.parse()?);
            match timeout(ANSWER_TIMEOUT, call(replica, server.to_owned())).await {
                Ok(Ok(_)) => done.push(node),
                // It may have been restarted since the server went down.
                Ok(Err(status)) if status.code() == Code::NotFound => {}
                Ok(Err(status)) if status.code() == Code::Unimplemented => {
                    failures.push(format!("{node} is too old for this; update it"));
                }
                Ok(Err(status)) => failures.push(format!("{node}: {}", explain(status))),
                Err(_elapsed) => failures.push(format!("{node} did not answer")),
            }
        }
        ensure!(failures.is_empty(), failures.join("; "));
        ensure!(
            !done.is_empty(),
            "no server is called {server}; `x2gobrokerctl status` lists all"
        );
        Ok(done)
    }

    /// Returns the first answer. A replica that can't be reached is skipped.
    pub(crate) async fn ask<T>(
        &self,
        call: impl AsyncFn(Client) -> Result<Response<T>, Status>,
    ) -> Result<T> {
        self.ask_within(ANSWER_TIMEOUT, call).await
    }

    /// Like [`Self::ask`], for a call that takes longer.
    pub(crate) async fn ask_within<T>(
        &self,
        limit: Duration,
        call: impl AsyncFn(Client) -> Result<Response<T>, Status>,
    ) -> Result<T> {
        let mut failures = Vec::new();
        for host in self.in_order().await {
            let addresses = match tokio::net::lookup_host((host.host.as_str(), host.port)).await {
                Ok(addresses) => addresses,
                Err(error) => {
                    failures.push(format!("{host}: {error}"));
                    continue;
                }
            };
            for address in addresses.take(MAX_ADDRESSES) {
                match timeout(limit, call(self.clients.at(address))).await {
                    Ok(Ok(answer)) => return Ok(answer.into_inner()),
                    Ok(Err(status)) if another_may_answer(&status) => {
                        failures.push(explain(status).to_string());
                    }
                    Ok(Err(status)) => return Err(explain(status)),
                    Err(_elapsed) => failures.push(format!("{host} did not answer")),
                }
            }
        }
        bail!(
            "no broker answers, see --broker; --node SERVER asks an agent directly ({})",
            failures.join("; ")
        )
    }
}

/// Returns the broker on this host, the seeds in its configuration, and the brokers that are stored in the directory of
/// a certificate.
fn known_brokers(directory: &Path) -> Result<Vec<HostAndPort>> {
    let mesh = configuration(&SourceOptions::default())
        .context("no broker is known; set --broker HOST")?
        .mesh;
    let configured = Vec::from_iter(mesh.seeds.iter().map(ToString::to_string));
    let mut known = all_seeds(&configured, directory);
    known.extend(seen_brokers(directory).iter().map(ToString::to_string));
    let known = known.iter();
    let mut hosts = Vec::from_iter(known.filter_map(|host| HostAndPort::parse(host, MESH_PORT)));
    let this_host = HostAndPort {
        host: match mesh.listen.ip() {
            ip if ip.is_unspecified() => "localhost".to_owned(),
            ip => ip.to_string(),
        },
        port: mesh.listen.port(),
    };
    if mesh.identity.exists() || hosts.is_empty() {
        hosts.insert(0, this_host);
    }
    Ok(hosts)
}

/// Returns the first host that accepts a connection. Earlier hosts get a head start.
async fn first_to_accept(hosts: &[HostAndPort]) -> Option<HostAndPort> {
    if hosts.len() < 2 {
        return None;
    }
    let attempts = hosts.iter().zip(0..).map(|(host, place)| {
        Box::pin(async move {
            sleep(HEAD_START * place).await;
            let connected = TcpStream::connect((host.host.as_str(), host.port)).await;
            connected.map(|_stream| host.clone())
        })
    });
    let (host, _slower) = timeout(ANSWER_TIMEOUT, select_ok(attempts))
        .await
        .ok()?
        .ok()?;
    Some(host)
}

/// Returns what a replica sees; None if it does not answer.
async fn status_of(mut replica: Client) -> Option<StatusResponse> {
    let answer = timeout(ANSWER_TIMEOUT, replica.status(StatusRequest::default())).await;
    Some(answer.ok()?.ok()?.into_inner())
}

/// Whether another replica may answer, although this one did not. One of the previous release lacks the newest calls.
fn another_may_answer(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unavailable | Code::Unknown | Code::Cancelled | Code::Unimplemented
    )
}

/// Longer than a broker in the same network needs to accept a connection.
const HEAD_START: Duration = Duration::from_millis(50);
/// Addresses of one host that are tried.
const MAX_ADDRESSES: usize = 4;

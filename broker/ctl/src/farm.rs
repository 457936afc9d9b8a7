//! Requests to the replicas.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use broker::cli::options::SourceOptions;
use broker::cli::sources::configuration;
use broker::config::{HostAndPort, MESH_PORT};
use broker::operator_service::ServerState;
use broker::operator_service::events::{ANSWER_LIMIT, Events, ReplicaClients, SeenEvents, events};
use clap::Args;
use futures_util::future::join_all;
use pki::IdentityWatch;
use proto::operator::operator_client::OperatorClient;
use proto::operator::{
    EventsRequest, ForgetRequest, Replica, Server, Session, SessionsRequest, StatusRequest,
    StatusResponse,
};
use proto::{LabelCondition, LabelError, Problem};
use serde::Serialize;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use crate::agent::explain;

/// The replicas to ask, in this order.
#[derive(Debug)]
pub(crate) struct Replicas {
    pub(crate) clients: ReplicaClients,
    hosts: Vec<HostAndPort>,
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
    /// What is wrong with the selected servers and the replicas.
    pub(crate) problems: Vec<Problem>,
    /// Whether the replica that answered reports problems. The first version does not.
    #[serde(skip)]
    pub(crate) knows_problems: bool,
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
    /// Takes the replicas from `--broker`, or else from the configuration of this host.
    pub(crate) fn new(named: &[String], identity: &IdentityWatch) -> Result<Self> {
        let hosts = if named.is_empty() {
            let mesh = configuration(&SourceOptions::default())
                .context("no broker is known; set --broker HOST")?
                .mesh;
            let this_host = HostAndPort {
                host: match mesh.listen.ip() {
                    ip if ip.is_unspecified() => "localhost".to_owned(),
                    ip => ip.to_string(),
                },
                port: mesh.listen.port(),
            };
            std::iter::once(this_host).chain(mesh.seeds).collect()
        } else {
            named
                .iter()
                .map(|host| {
                    HostAndPort::parse(host, MESH_PORT).with_context(|| {
                        format!("--broker: {host:?} is not a host with or without a port")
                    })
                })
                .collect::<Result<_>>()?
        };
        Ok(Self {
            clients: ReplicaClients::new(identity.clone()),
            hosts,
        })
    }

    /// Returns the selected servers, or all.
    pub(crate) async fn status(&self, selection: &Selection) -> Result<StatusResponse> {
        let request = StatusRequest {
            servers: selection.servers.clone(),
            labels: selection.labels.join(" "),
        };
        self.ask(async |mut replica: Client| replica.status(request.clone()).await)
            .await
    }

    pub(crate) async fn sessions(&self, request: SessionsRequest) -> Result<Vec<Session>> {
        let found = self
            .ask(async |mut replica: Client| replica.sessions(request.clone()).await)
            .await?;
        Ok(found.sessions)
    }

    /// Like [`Self::status`]. Without a selection, also asks each replica how many servers it sees.
    pub(crate) async fn farm_status(&self, selection: &Selection) -> Result<FarmStatus> {
        let mut first = self.status(selection).await?;
        let is_whole_farm = selection.is_empty() || selection.all;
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
            problems: first.problems.into_iter().map(Problem::from).collect(),
            knows_problems: first.knows_problems,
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
        let known = self.status(&Selection::default()).await?;
        let mut done = Vec::new();
        let mut failures = Vec::new();
        for Replica { node, address, .. } in known.replicas.into_iter().filter(|one| one.live) {
            let request = ForgetRequest {
                server: server.to_owned(),
            };
            let mut replica = self.clients.at(address.parse()?);
            match timeout(ANSWER_LIMIT, replica.forget(request)).await {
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
        self.ask_within(ANSWER_LIMIT, call).await
    }

    /// Like [`Self::ask`], for a call that takes longer.
    pub(crate) async fn ask_within<T>(
        &self,
        limit: Duration,
        call: impl AsyncFn(Client) -> Result<Response<T>, Status>,
    ) -> Result<T> {
        let mut failures = Vec::new();
        for host in &self.hosts {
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

/// Returns what a replica sees; None if it does not answer.
async fn status_of(mut replica: Client) -> Option<StatusResponse> {
    let answer = timeout(ANSWER_LIMIT, replica.status(StatusRequest::default())).await;
    Some(answer.ok()?.ok()?.into_inner())
}

/// Whether another replica may answer, although this one did not. Older replicas lack this service, and
/// answer `Unimplemented`.
fn another_may_answer(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unavailable | Code::Unknown | Code::Cancelled | Code::Unimplemented
    )
}

/// Addresses of one host that are tried.
const MAX_ADDRESSES: usize = 4;

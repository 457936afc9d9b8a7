//! Client of an agent.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use broker::farm::agents::is_unconfirmed;
use futures_util::future::join_all;
use pki::{ChannelLimits, ConnectError, Expect, IdentityWatch, NodeName, Role};
use proto::v1::agent_client::AgentClient;
use proto::v1::{StatusRequest, StatusResponse};
use runtime::printable;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Response, Status};

#[derive(Clone, Debug)]
pub(crate) struct Agent {
    pub(crate) node: String,
    pub(crate) client: AgentClient<Channel>,
}

impl Agent {
    /// Connects with the first call.
    pub(crate) fn new(node: &str, address: SocketAddr, identity: &IdentityWatch) -> Result<Self> {
        let expect = Expect::Node {
            role: Role::Agent,
            node: NodeName::parse(node).context("invalid name of the X2Go server")?,
        };
        let channel =
            pki::mesh_channel(address, expect, identity.clone(), ChannelLimits::default());
        Ok(Self {
            node: node.to_owned(),
            client: AgentClient::new(channel),
        })
    }

    pub(crate) async fn status(&mut self) -> Result<StatusResponse> {
        let answer = self
            .client
            .status(StatusRequest {})
            .await
            .map_err(explain)?;
        Ok(answer.into_inner())
    }
}

/// Calls `ask` for all agents at once. Returns the answers in order, and the errors with the names
/// of their servers.
pub(crate) async fn for_each<T, F: Future<Output = Result<T>>>(
    agents: Vec<Agent>,
    ask: impl Fn(Agent) -> F,
) -> (Vec<T>, Vec<String>) {
    let asked = agents.into_iter().map(|agent| {
        let node = agent.node.clone();
        let answer = ask(agent);
        async move { answer.await.context(node) }
    });
    let mut answers = Vec::new();
    let mut errors = Vec::new();
    for result in join_all(asked).await {
        match result {
            Ok(answer) => answers.push(answer),
            Err(error) => errors.push(format!("{error:#}")),
        }
    }
    (answers, errors)
}

/// Converts the error of a call to one line: why there was no connection, or what the server said.
#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
pub(crate) fn explain(status: Status) -> anyhow::Error {
    anyhow::Error::msg(match ConnectError::find_in(&status) {
        Some(error) => runtime::chain_text(error),
        None => printable(status.message()),
    })
}

/// Waits for the answer to an order. Without one, the error says that the order may still take effect.
pub(crate) async fn order<T>(
    limit: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T> {
    let why = match timeout(limit, call).await {
        Ok(Ok(answer)) => return Ok(answer.into_inner()),
        Ok(Err(status)) if !is_unconfirmed(&status) => return Err(explain(status)),
        Ok(Err(status)) => explain(status).to_string(),
        Err(_elapsed) => format!("no answer within {limit:?}"),
    };
    bail!("the order was sent, but is not confirmed yet, and may still take effect ({why})")
}

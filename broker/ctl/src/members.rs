//! Options of all commands: the members of the farm to ask, and the certificate for it.

use std::net::{SocketAddr, ToSocketAddrs as _};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use broker::cli::sources::host_name;
use clap::Args;
use pki::IdentityWatch;
use runtime::Clock;

use crate::agent::Agent;
use crate::farm::{Replicas, Selection};
use crate::output::PROGRAM;

/// The members of the farm to ask.
#[derive(Debug, Default, Args)]
pub(crate) struct MemberOptions {
    /// Directory containing the operator certificate.
    #[arg(
        long,
        global = true,
        value_name = "DIR",
        default_value = "/etc/x2go/pki/operator"
    )]
    pub(crate) identity: PathBuf,

    /// Comma-separated list of brokers to query. The first broker that responds is used. --replica is
    /// another name for this option [default: this host, the seeds in x2gobroker.conf, and the brokers
    /// that this host has learned of].
    #[arg(
        long = "broker",
        alias = "replica",
        global = true,
        value_name = "HOST[:PORT]",
        value_delimiter = ','
    )]
    replica: Vec<String>,

    /// Query the agent on this X2Go server directly, bypassing the brokers. NAME is the name in the
    /// agent's certificate.
    #[arg(long, global = true, value_name = "NAME", conflicts_with = "replica")]
    pub(crate) node: Option<String>,

    /// Address of the agent selected with --node [default: the server name and port 7464].
    #[arg(long, global = true, value_name = "HOST:PORT")]
    address: Option<String>,
}

impl MemberOptions {
    pub(crate) fn load_identity(&self) -> Result<IdentityWatch> {
        let dir = &self.identity;
        ensure!(
            dir.exists(),
            "there is no certificate in {}; on the host of the CA, run: x2gobrokerctl token --role \
             operator --node {}",
            dir.display(),
            host_name()?
        );
        let loaded = pki::load_identity(dir, &Clock::system())
            .with_context(|| format!("the certificate in {} can't be used", dir.display()))?;
        // The publisher is for renewals. A command ends before.
        let (_publisher, identity) = pki::IdentityPublisher::new(loaded);
        Ok(identity)
    }

    /// Returns the agent of this server, at the address of --address if it is set.
    pub(crate) fn one_agent(&self, identity: &IdentityWatch, node: &str) -> Result<Agent> {
        let address = match &self.address {
            Some(address) => resolve(address)?,
            None => resolve(&format!("{node}:{AGENT_PORT}"))?,
        };
        Agent::new(node, address, identity)
    }

    /// Returns the agents of the selected servers, or that of --node.
    pub(crate) async fn agents(
        &self,
        identity: &IdentityWatch,
        servers: &Selection,
    ) -> Result<Vec<Agent>> {
        if let Some(node) = &self.node {
            ensure!(servers.is_empty(), NODE_OR_SERVERS);
            return Ok(vec![self.one_agent(identity, node)?]);
        }
        ensure!(
            !servers.is_empty(),
            "name at least one server, or use --all; `{PROGRAM} status` lists them"
        );
        let found = self.replicas(identity)?.status(servers).await?.servers;
        ensure!(!found.is_empty(), "no server has these labels");
        found
            .iter()
            .map(|server| Agent::new(&server.node, server.agent.parse()?, identity))
            .collect()
    }

    pub(crate) fn replicas(&self, identity: &IdentityWatch) -> Result<Replicas> {
        ensure!(
            self.node.is_none(),
            "only a broker can answer this; leave out --node"
        );
        ensure!(self.address.is_none(), "--address needs --node");
        Replicas::new(&self.replica, identity, &self.identity)
    }
}

fn resolve(address: &str) -> Result<SocketAddr> {
    address
        .to_socket_addrs()
        .with_context(|| format!("{address} can't be resolved; set --address HOST:PORT"))?
        .next()
        .with_context(|| format!("{address} has no address"))
}

pub(crate) const NODE_OR_SERVERS: &str = "name servers or set --node, not both";

/// Default port of agents.
const AGENT_PORT: u16 = 7464;

/// Timeout of a command. A little longer than an agent waits for a session to change its state.
pub(crate) const DEADLINE: Duration = Duration::from_secs(20);

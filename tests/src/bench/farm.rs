//! Replicas with HTTPS, and agents of fast servers.

use super::load::Endpoint;
use crate::config::{AgentConfig, BrokerConfig};
use crate::site::{LoopbackSite, PROFILES_FILE, Replica, Server};
use crate::wait::{Progress, wait_until};

impl LoopbackSite {
    /// Starts a replica that also serves HTTPS.
    pub fn https_replica(&self, node: &str, config: BrokerConfig, profiles: &str) -> Replica {
        self.write(PROFILES_FILE, profiles);
        let config = self.write(&format!("{node}.conf"), &self.with_https(config));
        self.start_replica(node, &mut self.daemon(&config))
    }

    /// Starts the agent of a server that is not full after a few logins.
    pub fn fast_server(&self, node: &str, config: AgentConfig) -> Server {
        self.start_server(node, &config.set("capacity_mhz", 20_000))
    }

    /// Returns the HTTPS address of a replica.
    pub fn endpoint(&self, replica: &mut Replica) -> anyhow::Result<Endpoint> {
        let server = &mut replica.process;
        Ok(Endpoint {
            name: "replica",
            server: server.logged_address("listening for HTTPS ", "address")?,
            trust: pki::https_client_config(&self.path("ca/root.crt"))?,
        })
    }
}

impl Replica {
    /// Waits until the replica sees `n_servers` servers.
    pub fn wait_for_servers(&self, n_servers: usize) {
        wait_until(|| {
            let n_joined = self.process.log_lines(&["member joined"]).len();
            Progress::when(n_joined >= n_servers, || {
                format!("{n_joined} of {n_servers} servers have joined")
            })
        });
    }
}

impl BrokerConfig {
    /// Selects the gossip of production.
    pub fn in_lan(self) -> Self {
        self.set("mesh", "gossip", "lan")
    }
}

impl AgentConfig {
    /// Selects the gossip of production.
    pub fn in_lan(self) -> Self {
        self.set("gossip", "lan")
    }
}

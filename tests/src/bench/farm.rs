//! Replicas with HTTPS, and agents of fast servers.

use std::net::SocketAddr;

use super::load::Endpoint;
use crate::site::{LoopbackSite, PROFILES_FILE, Replica, Server};
use crate::wait::{Progress, wait_until};

impl LoopbackSite {
    /// Starts a replica that also serves HTTPS. `change` changes its configuration.
    pub fn https_replica(
        &self,
        node: &str,
        seeds: &[SocketAddr],
        profiles: &str,
        change: impl Fn(&str) -> String,
    ) -> Replica {
        self.write(PROFILES_FILE, profiles);
        let text = self.replica(node, seeds) + self.https();
        let config = self.write(&format!("{node}.conf"), &change(&text));
        self.start_replica(node, &mut self.daemon(&config))
    }

    /// Starts the agent of a server that is not full after a few logins.
    pub fn fast_server(
        &self,
        node: &str,
        seeds: &[SocketAddr],
        change: impl Fn(&str) -> String,
    ) -> Server {
        let text = self.agent(node, seeds);
        let text = text.replace("capacity_mhz = 2400", "capacity_mhz = 20000");
        self.start_server(node, &change(&text))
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

/// Changes the configuration of a replica or an agent to the gossip of production.
pub fn in_lan(config: &str) -> String {
    let config = config.replace("gossip = local", "gossip = lan");
    config.replace("gossip = \"local\"", "gossip = \"lan\"")
}

//! A model of the agents of x2gobroker 0.0.4.3, and of the SSH connections to them.

use std::sync::Arc;
use std::time::Duration;

use broker::legacy_agents::{Call, CallError, LegacyAgent, LegacyNetwork};
use futures_util::future::BoxFuture;
use tests::lab::HostName;
use tokio::time::sleep;

use crate::database::Databases;
use crate::network::Socket;

impl LegacyNetwork for Socket {
    fn call(
        &self,
        agent: &LegacyAgent,
        call: &Call,
    ) -> BoxFuture<'static, Result<String, CallError>> {
        let (broker, wires, call) = (self.host, Arc::clone(&self.wires), call.clone());
        let name = &agent.server().unwrap().host;
        let server = HostName::server(name.strip_prefix('s').unwrap().parse().unwrap());
        Box::pin(async move {
            sleep(Duration::from_millis(fastrand::u64(300..800))).await;
            let conditions = wires.conditions.borrow().clone();
            // The program of such a server is its sshd.
            let is_stalled = conditions.runs(server) && !conditions.works(server);
            if is_stalled || !conditions.connects_to_sshd(broker, server) {
                sleep(SSH_TIMEOUT).await;
                return Err(CallError::NoConnection);
            }
            if !conditions.runs(server) {
                return Err(CallError::NoConnection);
            }
            if conditions.is_lossy(broker, server) {
                sleep(Duration::from_millis(fastrand::u64(0..6000))).await;
            }
            Ok(format!("OK\n{}", answer(&wires.databases, server, &call)))
        })
    }
}

fn answer(databases: &Databases, server: HostName, call: &Call) -> String {
    let sessions = databases.read(server).sessions;
    match call {
        Call::CheckLoad => "loadavgXX:1\nmemAvail:32000\nnumCPU:8\ntypeCPU:2400".to_owned(),
        Call::GetServers(_) => format!("{server} {}", sessions.len()),
        Call::ListSessions(user) => {
            let own = sessions.into_iter().filter(|session| session.user == *user);
            own.map(String::from).collect::<Vec<_>>().join("\n")
        }
        Call::Suspend(_, id) => {
            databases.set_state(server, id.as_str(), proto::SessionState::Suspended);
            String::new()
        }
        other => unreachable!("selection does not call {other:?}"),
    }
}

/// ssh gives up after this time.
const SSH_TIMEOUT: Duration = Duration::from_secs(10);

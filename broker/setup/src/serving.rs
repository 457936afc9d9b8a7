//! Waits until the running broker serves what its files say.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use broker::config::MeshConfig;
use broker::operator_service::events::{ANSWER_TIMEOUT, ReplicaClients};
use pki::IdentityPublisher;
use proto::operator::{ConfigState, HealthRequest};
use provision::{Executor, Host, RunOptions};
use runtime::Clock;
use tokio::time::{Instant, sleep, timeout};

use crate::facts::BrokerFacts;
use crate::output::PROGRAM;

/// Restarts the broker if a setting requires that.
pub(crate) async fn wait(host: &Host, run: &RunOptions) -> Result<()> {
    let broker = BrokerFacts::read(host).await?;
    ensure!(
        broker.runs_broker,
        "this broker has the files, but does not run; run: systemctl start x2gobroker-daemon"
    );
    // Below another root, nothing listens.
    if !host.is_local() {
        return Ok(());
    }
    let mut state = settled_state(&broker.config.mesh).await?;
    if state == ConfigState::NeedsRestart {
        let https = broker.config.http.https.as_ref().map(|https| https.bind);
        Executor::new(PROGRAM, run)
            .await?
            .finish(broker.plan_restart(https))
            .await?;
        state = settled_state(&broker.config.mesh).await?;
    }
    ensure!(
        state == ConfigState::Current,
        "this broker does not use its files; see: x2gobrokerctl check-config"
    );
    Ok(())
}

async fn settled_state(mesh: &MeshConfig) -> Result<ConfigState> {
    let identity = pki::load_identity_as_root(&mesh.identity, &Clock::system())
        .context("the broker can't be asked")?;
    let (_publisher, identity) = IdentityPublisher::new(identity);
    let mut address = mesh.listen;
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let mut client = ReplicaClients::new(identity).at(address);
    let deadline = Instant::now() + TIMEOUT;
    while Instant::now() < deadline {
        if let Ok(Ok(health)) = timeout(ANSWER_TIMEOUT, client.health(HealthRequest {})).await
            && health.get_ref().config_state() != ConfigState::Loading
        {
            return Ok(health.get_ref().config_state());
        }
        sleep(POLL_INTERVAL).await;
    }
    bail!(
        "the broker at {address} has not confirmed its files within {TIMEOUT:?}; see: journalctl -eu x2gobroker-daemon"
    )
}

/// A broker needs two seconds, unless the name service is slow.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

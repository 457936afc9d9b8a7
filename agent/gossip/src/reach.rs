//! Whether the seeds can be reached, for administrators who look for a fault.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use pki::{
    Expect, HandshakeFailure, IdentityPublisher, IdentityWatch, ListedBroker, Role, listed_brokers,
};
use proto::{Code, Problem, Subject};
use runtime::Clock;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::cluster::seeds::look_up;

/// The check of the seeds of a member. Clones share their state.
#[derive(Clone, Debug)]
pub struct SeedCheck {
    /// Each as `HOST:PORT`.
    seeds: Vec<String>,
    /// The directory with our certificate.
    identity: PathBuf,
    clock: Clock,
    /// When the handshakes with all seeds last succeeded.
    passed_at: Arc<Mutex<Option<Instant>>>,
}

impl SeedCheck {
    /// `identity` is the directory with our certificate. If that is unusable, only the ports are checked.
    pub fn new(seeds: Vec<String>, identity: PathBuf, clock: Clock) -> Self {
        let passed_at = Arc::default();
        Self {
            seeds,
            identity,
            clock,
            passed_at,
        }
    }

    /// Returns a problem for each seed in the configuration that fails, unless it is no longer a broker of the farm.
    /// Without such seeds, checks the brokers that the CA lists.
    pub async fn run(&self) -> Vec<Problem> {
        let listed = listed_brokers(&self.identity);
        let listed_seeds = Vec::from_iter(listed.iter().map(ListedBroker::seed));
        if self.seeds.is_empty() {
            return self.check(&listed_seeds).await;
        }
        let problems = self.check(&self.seeds).await;
        // The list of the CA counts only if it is of any use on this host.
        if problems.is_empty() || self.check(&listed_seeds).await.len() == listed.len() {
            return problems;
        }
        let mut current = Vec::new();
        for problem in problems {
            if let Some(Subject::Seed(seed)) = &problem.subject
                && is_listed(seed, &listed).await
            {
                current.push(problem);
            }
        }
        current
    }

    /// Connects to all seeds at once, and completes a TLS handshake with each. Returns a problem for each that fails, in
    /// the order of their names.
    async fn check(&self, seeds: &[String]) -> Vec<Problem> {
        let passed_at = || {
            self.passed_at
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
        };
        let is_due = passed_at().is_none_or(|at| at.elapsed() >= HANDSHAKE_PAUSE);
        let loaded = is_due.then(|| pki::load_identity_as_root(&self.identity, &self.clock).ok());
        let published = loaded.flatten().map(IdentityPublisher::new);
        let identity = published.as_ref().map(|(_, identity)| identity);
        let checks: JoinSet<_> = seeds
            .iter()
            .map(|seed| problem(seed.clone(), identity.cloned()))
            .collect();
        let mut problems: Vec<Problem> = checks.join_all().await.into_iter().flatten().collect();
        problems.sort_by(|a, b| a.subject.cmp(&b.subject));
        let has_failed = problems
            .iter()
            .any(|problem| matches!(problem.code, Code::HandshakeFails | Code::HandshakeStalls));
        if identity.is_some() && !has_failed && problems.len() < seeds.len() {
            *passed_at() = Some(Instant::now());
        }
        problems
    }
}

async fn is_listed(seed: &str, listed: &[ListedBroker]) -> bool {
    let addresses = look_up(seed).await.unwrap_or_default();
    listed.iter().any(|broker| {
        broker.seed() == seed || addresses.iter().any(|found| found.ip() == broker.address)
    })
}

/// A name can have several addresses, of which one is enough.
async fn problem(seed: String, identity: Option<IdentityWatch>) -> Option<Problem> {
    let addresses = look_up(&seed).await;
    let found = match addresses {
        Err(error) => Problem::new(Code::NameUnknown, format!("can't be resolved: {error}")),
        Ok(addresses) => {
            let mut checks: JoinSet<_> = addresses
                .into_iter()
                .map(|address| check(address, identity.clone()))
                .collect();
            let mut failed = Vec::new();
            while let Some(Ok(problem)) = checks.join_next().await {
                failed.push(problem?);
            }
            // The attempt that got furthest says most.
            failed
                .into_iter()
                .min_by_key(|problem| match problem.code {
                    Code::HandshakeFails => 0,
                    Code::HandshakeStalls => 1,
                    _ => 2,
                })?
        }
    };
    Some(found.about(Subject::Seed(seed)))
}

async fn check(address: SocketAddr, identity: Option<IdentityWatch>) -> Option<Problem> {
    let problem = check_once(address, identity.as_ref()).await?;
    if problem.code != Code::HandshakeFails {
        return Some(problem);
    }
    // A broker that is restarted closes the connections that it has just accepted.
    sleep(PAUSE).await;
    check_once(address, identity.as_ref()).await
}

async fn check_once(address: SocketAddr, identity: Option<&IdentityWatch>) -> Option<Problem> {
    if let Err(error) = connect(address).await {
        return Some(Problem::new(
            Code::PortClosed,
            format!("no connection: {error}"),
        ));
    }
    let identity = identity?;
    let connecting =
        pki::connect_until_accepted(address, &Expect::AnyOf(&[Role::Broker]), identity);
    let stalled = HandshakeFailure::TimedOut {
        after: HANDSHAKE_TIMEOUT,
    };
    let connected = timeout(HANDSHAKE_TIMEOUT, connecting).await;
    let failure = connected.unwrap_or(Err(stalled)).err()?;
    let code = match failure {
        HandshakeFailure::TimedOut { .. } => Code::HandshakeStalls,
        _ => Code::HandshakeFails,
    };
    let cause = runtime::chain_text(&failure);
    let problem = Problem::new(code, format!("its port is open, but {cause}"));
    // That is all that a revoked member learns, and the other hosts have forgotten it.
    if matches!(failure, HandshakeFailure::Closed) {
        let pki::Subject { role, node, .. } = identity.borrow().subject().clone();
        return Some(problem.with_remedy(format!(
            "run x2gobrokerctl doctor there; if this host was revoked and is to join again, run on the host of the CA: \
             x2gobrokerctl token --role {role} --node {node}"
        )));
    }
    Some(problem)
}

async fn connect(address: SocketAddr) -> io::Result<()> {
    let end = Instant::now() + CONNECT_TIMEOUT;
    loop {
        let error = match timeout_at(end, TcpStream::connect(address)).await {
            Ok(Ok(_connection)) => return Ok(()),
            Ok(Err(error)) => error,
            Err(_elapsed) => io::ErrorKind::TimedOut.into(),
        };
        // The port of a service that is restarted is closed for a moment.
        if Instant::now() + PAUSE >= end {
            return Err(error);
        }
        sleep(PAUSE).await;
    }
}

/// Members are in one network.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(500);
/// As for all connections of members.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Between successful handshakes, only the ports are checked: all servers of a large farm call the same few brokers.
const HANDSHAKE_PAUSE: Duration = Duration::from_secs(10 * 60);

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::SeedCheck;

    #[tokio::test]
    async fn unknown_names_and_closed_ports_are_told_apart() {
        let open = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let closed = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = closed.local_addr().unwrap().to_string();
        drop(closed);
        let open_address = open.local_addr().unwrap().to_string();
        let unknown = "nowhere.invalid:7465".to_owned();
        let seeds = [unknown, open_address, address.clone()];
        let problems = SeedCheck::new(
            seeds.into(),
            "/nonexistent".into(),
            runtime::Clock::system(),
        )
        .run()
        .await;
        let expected = [
            format!("seeds {address}: no connection: "),
            "seeds nowhere.invalid:7465: can't be resolved: ".to_owned(),
        ];
        assert_eq!(problems.len(), expected.len(), "{problems:?}");
        for (problem, start) in problems.iter().zip(&expected) {
            assert!(problem.to_string().starts_with(start), "{problem}");
        }
    }
}

//! The check of the seeds, against a real broker.

use std::time::Duration;

use gossip::SeedCheck;
use pki::Role::{Agent, Broker};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::farm::Farm;

#[tokio::test]
async fn seed_that_closes_connections_is_reported_unless_it_only_restarts() {
    let mut farm = Farm::mtls();
    let broker = farm.start(Broker, "b1", &[]).await;
    let own = farm.pki.directory(Agent, "s1", Duration::from_secs(3600));
    // One connection checks the port, and one the handshake.
    for (n_closed, n_problems) in [(2, 0), (usize::MAX, 1)] {
        let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let seeds = vec![port.local_addr().unwrap().to_string()];
        let check = SeedCheck::new(seeds, own.clone(), farm.pki.clock.clone());
        let forward = async {
            for _ in 0..n_closed {
                drop(port.accept().await.unwrap());
            }
            let mut copies = JoinSet::new();
            loop {
                let (mut near, _) = port.accept().await.unwrap();
                let mut far = TcpStream::connect(broker.address).await.unwrap();
                copies.spawn(async move { copy_bidirectional(&mut near, &mut far).await });
            }
        };
        let problems = tokio::select! {
            problems = check.run() => problems,
            never = forward => never,
        };
        assert_eq!(problems.len(), n_problems, "{problems:?}");
    }
}

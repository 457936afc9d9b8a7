//! Logins while an agent does not run for a moment, and while gossip no longer hears some servers, or any
//! server.
//!
//! Hostile members forge a heartbeat of each server that is higher than all that follow, so the replica
//! gets no further one. The servers themselves work.

use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use pki::{ChannelLimits, Expect, Role};
use proto::v1::Frame;
use proto::v1::gossip_client::GossipClient;
use tests::plain::PlainAnswer;
use tests::session_db::SessionDatabase;
use tests::site::LoopbackSite;
use tests::wait::{Progress, now, wait_until};

use crate::compromised_server::forge::syn;
use crate::small_farm::{FIRST_SSH_PORT, Plan, SmallFarm, field};

/// Sixty rounds of gossip. It takes ten to declare a member dead.
const SILENCE: Duration = Duration::from_secs(12);
/// Chitchat ignores lower heartbeats.
const FORGED: u64 = 1 << 61;

#[test]
fn busy_and_silent_servers_keep_their_sessions_and_get_new_ones() {
    let farm = SmallFarm::up(Plan {
        servers: &["s1", "s2"],
        ..Plan::ONE_SERVER
    });
    let database = SessionDatabase::open(&farm.site.session_database("s1"), "s1").unwrap();
    let id = database.run("alice", 50).unwrap();
    database.suspend(&id).unwrap();
    wait_until(|| {
        let answer = farm.select("alice", "farm");
        Progress::when(!answer.session_info.is_empty(), || answer.text)
    });

    let is_resumed = |answer: &PlainAnswer| {
        let port = answer.server.as_ref().map(|(_, port)| *port);
        port == Some(FIRST_SSH_PORT) && !answer.session_info.is_empty()
    };
    let agent = &farm.agents[0];
    agent.signal("STOP").unwrap();
    let answer = thread::scope(|scope| {
        let login = scope.spawn(|| farm.select("alice", "farm"));
        wait_until(|| {
            let waits = farm.daemon.log_lines(&["waiting for the busy server"]);
            Progress::when(!waits.is_empty(), || "it does not wait".to_owned())
        });
        agent.signal("CONT").unwrap();
        login.join().unwrap()
    });
    assert!(is_resumed(&answer), "{}", answer.text);

    // First only the server with the session, then all. A member can do this to its own cell.
    for (server, attacker) in [(0, "s3"), (1, "s31")] {
        forge_heartbeat(&farm, server, attacker);
        let begun = now();
        let mut n_logins = 0;
        while begun.elapsed() < SILENCE / 2 {
            let answer = farm.select("alice", "farm");
            assert!(is_resumed(&answer), "{}", answer.text);
            farm.log_in(&format!("user{server}{n_logins}"));
            n_logins += 1;
        }
        println!("{n_logins} logins of each kind");
    }
}

/// Sends a heartbeat of a server to the replica, and waits until that gossips it.
fn forge_heartbeat(farm: &SmallFarm, server: usize, attacker: &str) {
    let agent = &farm.agents[server];
    let started = agent.log_lines(&["agent started"]).pop().unwrap();
    let address: SocketAddr = field(&started, "address").parse().unwrap();
    let generation = field(&started, "generation").parse().unwrap();
    let name = format!("agent/{}", agent.name());
    let forged = syn(
        LoopbackSite::FARM,
        &[((name.as_str(), generation, address), FORGED)],
    );

    let identity = farm.site.identity("agent", attacker);
    let expect = Expect::AnyOf(&[Role::Broker]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let answer = runtime.block_on(async {
        let channel = pki::mesh_channel(farm.seed, expect, identity, ChannelLimits::default());
        let payload = forged.into();
        let frames = tokio_stream::once(Frame { payload });
        let frames = tokio_stream::StreamExt::chain(frames, tokio_stream::pending());
        let replies = GossipClient::new(channel).exchange(frames).await.unwrap();
        replies.into_inner().message().await.unwrap().unwrap()
    });
    let heartbeat = FORGED.to_le_bytes();
    let is_forged = answer.payload.windows(8).any(|bytes| bytes == heartbeat);
    assert!(is_forged, "the broker refused the heartbeat of {name}");
}

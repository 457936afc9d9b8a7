//! Attacks of root on an X2Go server, with the real certificate of its agent.

#[path = "../../agent/gossip/tests/it/forge.rs"]
pub(crate) mod forge;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use gossip::ADVERT_KEY;
use pki::{ChannelLimits, Expect, Identity, IdentityWatch, Role};
use proto::operator::SessionsRequest;
use proto::operator::operator_client::OperatorClient;
use proto::v1::agent_client::AgentClient;
use proto::v1::gossip_client::GossipClient;
use proto::v1::{self, Frame};
use proto::{HostNames, Load, NodeId};
use tests::bench::simulated_agents::{Server, SimulatedAgents};
use tests::process::Process;
use tests::site::LoopbackSite;
use tests::wait::{Progress, now, wait_for};
use tokio::runtime::Runtime;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use self::forge::{ack, signed, syn};
use crate::small_farm::{FIRST_SSH_PORT, Plan, SmallFarm, field};

/// Root on s2 is the attacker, and s31 is in its gossip cell. The agents of s2, s4 and s5 are
/// simulated.
const PLAN: Plan = Plan {
    servers: &["s31", "s3"],
    profiles: Some(
        "[DEFAULT]\ncommand=TERMINAL\nuser=BROKER_USER\n\
         [farm]\nname=Farm\nhost=s31 (127.0.0.1:22001),s3 (127.0.0.1:22003)\n\
         [second]\nname=Second\nhost=s2,s4,s5\n",
    ),
    ..Plan::ONE_SERVER
};
/// Logins while s2 reports a wrong load.
const N_LOGINS: usize = 30;
/// The duration of the hostile gossip.
const DURATION: Duration = Duration::from_secs(20);
/// The limit of an optimised agent's memory. In a debug build, its code alone takes most of that.
const MAX_AGENT_KB: u64 = 40 * 1024;
/// How much an agent may grow.
const MAX_AGENT_GROWTH_KB: u64 = 12 * 1024;
/// How much the replica may grow.
const MAX_GROWTH_KB: u64 = 24 * 1024;
/// The limit for a login during the attack. On a busy machine, agents may miss their deadline.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Streams to each victim. A member may have four.
const N_STREAMS: usize = 6;

#[test]
fn root_on_one_server_gains_little_on_others() {
    let mut farm = SmallFarm::up(PLAN);
    let identity = farm.site.identity("agent", "s2");
    let _s2 = attract_logins(&mut farm);
    let started = farm.agents[0].log_lines(&["agent started"]).pop().unwrap();
    let agent: SocketAddr = field(&started, "address").parse().unwrap();
    let generation = field(&started, "generation").parse().unwrap();
    let started = farm.daemon.log_lines(&["broker started"]).pop().unwrap();
    let replica: SocketAddr = field(&started, "advertise").parse().unwrap();
    let runtime = Runtime::new().unwrap();
    runtime.block_on(assert_calls_are_refused(agent, replica, &identity));
    let messages = Arc::new(messages(
        &identity.borrow(),
        ("agent/s31", generation, agent),
    ));

    let agents_kb = || {
        let used = farm.agents.iter().map(|agent| agent.rss_kb().unwrap());
        used.max().unwrap()
    };
    let agents_before = agents_kb();
    let (daemon_before, begun) = (farm.daemon.rss_kb().unwrap(), now());
    for _ in 0..N_STREAMS {
        for victim in [agent, replica] {
            runtime.spawn(flood(victim, identity.clone(), Arc::clone(&messages)));
        }
    }
    let (mut n_logins, mut slowest, mut highest) = (0, Duration::ZERO, 0);
    while begun.elapsed() < DURATION {
        slowest = slowest.max(log_in(&farm, &format!("user{n_logins}")));
        n_logins += 1;
        highest = highest.max(agents_kb());
    }
    runtime.shutdown_background();

    let growth = farm.daemon.rss_kb().unwrap().saturating_sub(daemon_before);
    println!(
        "{n_logins} logins, the slowest took {slowest:.1?}; the agents grew from {agents_before} to {highest} KB, \
         the broker {growth} KB more than before"
    );
    assert!(highest < agents_before + MAX_AGENT_GROWTH_KB);
    let is_optimised = tests::binaries::folder().unwrap().ends_with("release");
    assert!(!is_optimised || highest < MAX_AGENT_KB);
    assert!(growth < MAX_GROWTH_KB);
    let refused = ["dropped invalid gossip messages", "/agent/s2"];
    let restarted = ["the gossip has failed"];
    for process in [&farm.agents[0], &farm.daemon] {
        let n_lines = |words| process.log_lines(words).len();
        assert!(n_lines(&refused) > 0, "{}", process.name());
        assert_eq!(n_lines(&restarted), 0, "{}", process.name());
    }
    assert_no_invented_member(&farm.daemon);
}

/// Starts an agent of s2 that reports an idle server and admits everybody. Checks that its
/// neighbours still get new sessions, and that the replica warns.
fn attract_logins(farm: &mut SmallFarm) -> SimulatedAgents {
    let names = ["s2", "s4", "s5"];
    let mut servers = Server::many(names.len(), 0).unwrap();
    for (server, name) in servers.iter_mut().zip(names) {
        server.node = NodeId::parse(name).unwrap();
        server.names = HostNames {
            names: vec![server.node.clone()],
            addresses: Vec::new(),
        };
    }
    servers[0].load = Some(Load {
        cores: 32,
        mhz: 2_900,
        memory_total_mb: 128_000,
        ..Load::default()
    });
    let mut agents = SimulatedAgents::start(&farm.site, servers).unwrap();
    agents.gossip_with(farm.seed, Role::Broker);
    for name in names {
        let joined = ["member joined", &format!("node={name} ")];
        farm.daemon.wait_for_log(&joined).unwrap();
    }

    for n in 0..N_LOGINS {
        let answer = farm.select(&format!("early{n}"), "second");
        assert!(answer.granted && answer.server.is_some(), "{}", answer.text);
    }
    let placed = |node| {
        let line = ["session placed", &format!("node={node} ")];
        farm.daemon.log_lines(&line).len()
    };
    let [on_s2, on_s4, on_s5] = names.map(placed);
    println!(
        "new sessions: {on_s2} on the server with the wrong load, {on_s4} and {on_s5} on others"
    );
    // Half more than a third. The replica updates its view after it has answered, on a busy machine
    // some logins later.
    assert!(on_s2 <= N_LOGINS / 2 + 5);
    let warning = ["more than its share of new sessions", "node=s2"];
    farm.daemon.wait_for_log(&warning).unwrap();
    agents
}

/// Calls the agent of another server and the replica.
async fn assert_calls_are_refused(agent: SocketAddr, replica: SocketAddr, own: &IdentityWatch) {
    let channel = |address, role: &'static [Role]| {
        let expect = Expect::AnyOf(role);
        pki::mesh_channel(address, expect, own.clone(), ChannelLimits::default())
    };
    let (node, user) = ("s31".to_owned(), "alice".to_owned());
    let admit = v1::AdmitRequest {
        node: node.clone(),
        user: user.clone(),
        ..v1::AdmitRequest::default()
    };
    let add_key = v1::AddKeyRequest {
        node: node.clone(),
        user: user.clone(),
        ..v1::AddKeyRequest::default()
    };
    let list = v1::ListSessionsRequest {
        node,
        user,
        proof: None,
    };
    let mut agent = AgentClient::new(channel(agent, &[Role::Agent]));
    let mut replica = OperatorClient::new(channel(replica, &[Role::Broker]));
    let answers: [Result<(), Status>; 5] = [
        agent.admit(admit).await.map(drop),
        agent.add_key(add_key).await.map(drop),
        agent.list_sessions(list).await.map(drop),
        agent.watch(v1::WatchRequest {}).await.map(drop),
        replica.sessions(SessionsRequest::default()).await.map(drop),
    ];
    let codes = answers.map(|answer| answer.map_or_else(|status| status.code(), |()| Code::Ok));
    assert_eq!(codes, [Code::PermissionDenied; 5]);
}

/// Logs a user in, if necessary repeatedly, and returns the duration.
fn log_in(farm: &SmallFarm, user: &str) -> Duration {
    let begun = now();
    let placed = wait_for(LOGIN_TIMEOUT, || {
        let answer = farm.select(user, "farm");
        let port = answer.server.map_or(0, |(_, port)| port);
        Progress::when(port >= FIRST_SSH_PORT, || answer.text)
    });
    placed.unwrap();
    begun.elapsed()
}

fn assert_no_invented_member(replica: &Process) {
    let joined = replica.log_lines(&["member joined"]);
    let is_real =
        |line: &String| ["s31", "s2", "s3", "s4", "s5"].contains(&field(line, "node").as_str());
    assert!(joined.iter().all(is_real), "{joined:?}");
}

/// Returns the hostile messages. `victim` is another member.
fn messages(own: &Identity, victim: (&str, u64, SocketAddr)) -> Vec<Vec<u8>> {
    let address: SocketAddr = "127.0.0.1:9".parse().unwrap();
    let id = ("agent/s2", 1, address);
    let advert = signed(own, id, "0.1");
    let introduction = (ADVERT_KEY, advert.as_str(), 1);
    let mut messages = vec![
        ack(id, &[introduction]),
        syn(LoopbackSite::FARM, &[(id, 1)]),
    ];

    // Many keys of a known member. Compressed, they take a few KB.
    let padding = "x".repeat(2000);
    for n_keys in [5000, 400] {
        let keys: Vec<_> = (0..n_keys).map(|n| format!("{padding}{n}")).collect();
        let keys = keys.iter().zip(2..).map(|(key, n)| (key.as_str(), "", n));
        let values: Vec<_> = [introduction].into_iter().chain(keys).collect();
        messages.push(ack(id, &values));
    }
    // Members that don't exist.
    let names: Vec<_> = (0..900).map(|n| format!("agent/invented{n}")).collect();
    let invented = names.iter().map(|name| ((name.as_str(), 1, address), 9));
    messages.push(syn(LoopbackSite::FARM, &invented.collect::<Vec<_>>()));
    // Generations of our own.
    for generation in 2..100 {
        let id = ("agent/s2", generation, address);
        messages.push(ack(id, &[(ADVERT_KEY, &signed(own, id, ""), 1)]));
        messages.push(syn(LoopbackSite::FARM, &[(id, generation)]));
    }
    // Adverts of another member.
    let forged = signed(own, victim, "9.9");
    for version in 100..200 {
        messages.push(ack(victim, &[(ADVERT_KEY, &forged, version)]));
    }
    messages
}

/// Sends all messages again and again, as fast as the victim reads them.
async fn flood(victim: SocketAddr, identity: IdentityWatch, messages: Arc<Vec<Vec<u8>>>) {
    loop {
        let expect = Expect::AnyOf(&[Role::Agent, Role::Broker]);
        let channel = pki::mesh_channel(victim, expect, identity.clone(), ChannelLimits::default());
        let (frames, to_victim) = tokio::sync::mpsc::channel(16);
        let mut client = GossipClient::new(channel);
        let Ok(replies) = client.exchange(ReceiverStream::new(to_victim)).await else {
            // Else a refusal at once would keep the runtime from ending this task.
            tokio::task::yield_now().await;
            continue;
        };
        let mut replies = replies.into_inner();
        let read = async { while let Some(Ok(_)) = replies.next().await {} };
        let write = async {
            for payload in messages.iter().cycle() {
                let payload = payload.clone().into();
                if frames.send(Frame { payload }).await.is_err() {
                    return;
                }
            }
        };
        tokio::select! {
            () = read => {}
            () = write => {}
        }
    }
}

//! Forged messages of a hostile member, and failures of the network. These tests run in memory;
//! `certificates.rs` has some over TLS.

use std::net::SocketAddr;
use std::time::Duration;

use gossip::{ADVERT_KEY, Members};
use pki::Role::{Agent, Broker, Operator};
use proto::{Generation, NodeId};
use runtime::Clock;

use crate::farm::{FARM, Farm, Node, Pki, SOON, all_see_all, are_live, expect, look, names};
use crate::forge::{ack, signed, syn};

/// The sender address of forged messages.
fn attacker() -> SocketAddr {
    "10.6.6.6:6".parse().unwrap()
}

/// Checks that `holds` for all members that a node shows during this time.
async fn always(node: &Node, time: Duration, holds: impl Fn(&Members) -> Result<(), String>) {
    let mut shown = node.shown.clone();
    let checked = async {
        loop {
            holds(&shown.borrow_and_update()).unwrap();
            shown.changed().await.unwrap();
        }
    };
    let elapsed = tokio::time::timeout(time, checked).await;
    assert!(elapsed.is_err());
}

#[tokio::test(start_paused = true)]
async fn malformed_messages_are_dropped_and_gossip_continues() {
    let mut farm = Farm::memory();
    let nodes = farm.of(2).await;
    let good = syn(FARM, &[(("agent/x", 1, attacker()), 1)]);
    let mut frames = vec![
        Vec::new(),
        vec![0; 3],
        vec![0xff; 70_000],
        b"GET / HTTP/1.1".to_vec(),
    ];
    frames.extend((1..good.len()).map(|end| good[..end].to_vec()));
    frames.extend((0..200u8).map(|n| vec![0x53, 0xb0, 0, n % 5, n, n.wrapping_mul(37), n, 0, n]));
    let before = farm.network.n_refused();
    let n_frames = frames.len();
    for frame in frames {
        for node in &nodes {
            farm.network.inject(attacker(), node.address, frame.clone());
        }
        tokio::task::yield_now().await;
    }
    farm.change_reaches_all(&nodes).await;
    for node in &nodes {
        let generation = look(&node.members(), node).unwrap().generation;
        assert_eq!(generation, Generation(1));
    }
    let n_refused = farm.network.n_refused() - before;
    assert!(n_refused >= n_frames, "{n_refused} of {n_frames} frames");
}

#[tokio::test(start_paused = true)]
async fn restart_of_the_gossip_keeps_all_members() {
    let mut farm = Farm::memory();
    let nodes = farm.of(2).await;
    let names = names(&nodes);
    farm.network.fail(nodes[0].address);
    always(&nodes[0], Duration::from_secs(60), |members| {
        are_live(members, &names)
    })
    .await;
    for node in &nodes {
        node.sees(SOON, |members| {
            let generation = look(members, &nodes[0])?.generation;
            let is_new = generation > Generation(1);
            expect(is_new, format!("generation {generation}"))?;
            are_live(members, &names)
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn advert_that_is_too_long_is_logged_once_with_its_member() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt()
        .with_writer(log.reopen().unwrap())
        .finish();
    let _logging = tracing::subscriber::set_default(subscriber);
    let mut farm = Farm::memory();
    let nodes = farm.of(2).await;
    let advert = "x".repeat(60_000);
    let frame = ack(("agent/later", 1, attacker()), &[(ADVERT_KEY, &advert, 1)]);
    for node in &nodes {
        farm.network.inject(attacker(), node.address, frame.clone());
    }
    farm.change_reaches_all(&nodes).await;
    let lines = std::fs::read_to_string(log.path()).unwrap();
    assert_eq!(lines.matches("agent/later").count(), 1, "{lines}");
}

/// Both would make chitchat panic or ignore a member. `frame.rs` tests the other kinds.
#[tokio::test(start_paused = true)]
async fn harmful_messages_are_refused() {
    let mut farm = Farm::memory();
    let nodes = farm.of(2).await;
    let id = ("agent/a1", 1, nodes[2].address);
    let harmful = [
        ack(id, &[(ADVERT_KEY, "v", u64::MAX)]),
        syn(FARM, &[(id, u64::MAX)]),
    ];
    let before = farm.network.n_refused();
    for node in &nodes {
        for frame in &harmful {
            farm.network.inject(attacker(), node.address, frame.clone());
        }
    }
    tokio::time::sleep(Duration::from_secs(30)).await;
    let n_refused = farm.network.n_refused() - before;
    assert_eq!(n_refused, harmful.len() * nodes.len());
    for node in &nodes {
        let generation = look(&node.members(), &nodes[2]).unwrap().generation;
        assert_eq!(generation, Generation(1));
    }
    all_see_all(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn forged_and_repeated_values_are_never_shown() {
    let mut farm = Farm::memory();
    let nodes = farm.of(2).await;
    let victim = &nodes[0];
    let id = ("broker/b1", 1, victim.address);
    // The attacker has its own certificate, and has seen the first advert of the victim.
    let identity = |role, name| farm.pki.identity(role, name).borrow().clone();
    let foreign = signed(&identity(Agent, "attacker"), id, "forged");
    let first = signed(&identity(Broker, "b1"), id, "old");
    // The second version has a new certificate.
    farm.change_reaches_all(&nodes).await;
    let end = look(&victim.members(), victim).unwrap().certificate_end;
    for (value, version) in [("forged", 3), (&foreign, 3), (&first, 1), (&first, 1 << 62)] {
        for node in &nodes {
            let forged = ack(id, &[(ADVERT_KEY, value, version)]);
            farm.network.inject(attacker(), node.address, forged);
        }
        always(&nodes[1], Duration::from_secs(20), |members| {
            let found = look(members, victim)?;
            let is_true = found.advert.software == "0.1" && found.certificate_end == end;
            expect(is_true, format!("{found:?}"))
        })
        .await;
    }
    // The forged versions don't hide later changes.
    farm.change_reaches_all(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn members_can_not_be_invented() {
    let mut farm = Farm::memory();
    let nodes = farm.of(1).await;
    let pki = &farm.pki;
    let own = pki.identity(Agent, "attacker").borrow().clone();
    let operator = pki.identity(Operator, "person").borrow().clone();
    let foreign = Pki::new(Clock::system());
    let foreign = foreign.identity(Agent, "foreign").borrow().clone();
    let of = |name, generation| (name, generation, attacker());
    let valid = of("agent/attacker", 1);
    let nowhere = ("agent/attacker", 1, "0.0.0.0:6".parse().unwrap());
    let table = [
        (valid, &own, valid),
        (of("agent/invented", 1), &own, valid),
        (of("agent/attacker", 2), &own, valid),
        (of("broker/attacker", 1), &own, valid),
        (of("agent/foreign", 1), &foreign, of("agent/foreign", 1)),
        (
            of("operator/person", 1),
            &operator,
            of("operator/person", 1),
        ),
        (of("nonsense", 1), &own, of("nonsense", 1)),
        (nowhere, &own, nowhere),
    ];
    let adverts = table.map(|(id, identity, signed_id)| (id, signed(identity, signed_id, "1.6")));
    for heartbeat in 1..5 {
        for (id, advert) in &adverts {
            for frame in [
                syn(FARM, &[(*id, heartbeat)]),
                ack(*id, &[(ADVERT_KEY, advert, 1)]),
            ] {
                farm.network.inject(attacker(), nodes[0].address, frame);
            }
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let name = NodeId::parse("attacker").unwrap();
    for node in &nodes {
        node.sees(SOON, |members| {
            let found = members.get(Agent, &name).ok_or("the attacker is missing")?;
            expect(found.advert.software == "1.6", format!("{found:?}"))?;
            expect(members.len() == nodes.len() + 1, format!("{members:?}"))
        })
        .await;
    }
}

/// A member that signs hundreds of generations of itself would otherwise fill the messages.
#[tokio::test(start_paused = true)]
async fn generations_of_a_member_are_limited() {
    let mut farm = Farm::memory();
    let nodes = farm.of(1).await;
    let own = farm.pki.identity(Agent, "attacker").borrow().clone();
    for generation in 1..900 {
        let id = ("agent/attacker", generation, attacker());
        let advert = signed(&own, id, "");
        for frame in [ack(id, &[(ADVERT_KEY, &advert, 1)]), syn(FARM, &[(id, 1)])] {
            farm.network.inject(attacker(), nodes[0].address, frame);
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let name = NodeId::parse("attacker").unwrap();
    let members = nodes[0].members();
    let highest = members.get(Agent, &name).unwrap().generation;
    assert_eq!(highest, Generation(8));
    all_see_all(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn copy_that_restarts_in_a_loop_does_not_displace_the_original() {
    let mut farm = Farm::memory();
    let nodes = farm.of(1).await;
    let (replica, original) = (&nodes[0], &nodes[2]);
    let copy = farm.pki.identity(Agent, "a1").borrow().clone();
    for generation in 2..22 {
        let id = ("agent/a1", generation, attacker());
        let advert = signed(&copy, id, "");
        for frame in [ack(id, &[(ADVERT_KEY, &advert, 1)]), syn(FARM, &[(id, 1)])] {
            farm.network.inject(attacker(), replica.address, frame);
        }
        tokio::time::sleep(Duration::from_secs(10)).await;
        let members = replica.members();
        let shown = members.get(Agent, &original.name).unwrap();
        assert!(shown.live, "generation {generation}");
        assert_eq!(shown.address, original.address);
    }
}

#[tokio::test(start_paused = true)]
async fn messages_of_another_farm_are_ignored() {
    let mut farm = Farm::memory();
    let nodes = farm.of(1).await;
    let foreign = ("agent/foreign", 1, attacker());
    for heartbeat in 1..10 {
        let frame = syn("another-farm", &[(foreign, heartbeat)]);
        farm.network.inject(attacker(), nodes[0].address, frame);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(nodes[0].members().len(), nodes.len());
    all_see_all(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn long_partition_heals_through_the_seeds() {
    let mut farm = Farm::memory();
    let nodes = farm.of(2).await;
    let (left, right) = ([&nodes[0], &nodes[2]], [&nodes[1], &nodes[3]]);
    for (a, b) in left.iter().flat_map(|a| right.iter().map(move |b| (a, b))) {
        farm.network.cut(a.address, b.address);
    }
    // Dead members are forgotten after 600 rounds.
    tokio::time::sleep(farm.settings.interval * 2000).await;
    for side in [left, right] {
        let names = side.map(|node| (node.role, node.name.clone()));
        for node in side {
            node.sees(SOON, |members| are_live(members, &names)).await;
            assert_eq!(node.members().len(), 2, "the other side is forgotten");
        }
    }
    for (a, b) in left.iter().flat_map(|a| right.iter().map(move |b| (a, b))) {
        farm.network.repair(a.address, b.address);
    }
    all_see_all(&nodes).await;
}

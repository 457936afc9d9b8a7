//! Tests that run over both transports.

use pki::Role::{Agent, Broker};
use proto::Generation;
use tokio::time::Instant;

use crate::farm::{Farm, SOON, advert, all_see_all, are_live, expect, look, names};

/// Runs each test in memory with paused time, and over mutual TLS.
macro_rules! over_both_transports {
    ($($name:ident)*) => {
        mod memory {
            $(#[tokio::test(start_paused = true)]
            async fn $name() {
                super::$name(super::Farm::memory()).await;
            })*
        }
        mod mtls {
            $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $name() {
                super::$name(super::Farm::mtls()).await;
            })*
        }
    };
}

over_both_transports! {
    members_see_each_other
    dead_member_is_detected_and_can_return
    restart_replaces_the_old_generation
    lower_generation_is_ignored
    seeds_can_be_names
    lone_member_finds_a_seed_that_starts_later
}

async fn members_see_each_other(mut farm: Farm) {
    let nodes = farm.of(3).await;
    let members = nodes[0].members();
    assert_eq!(members.live(Broker).count(), 2);
    assert_eq!(members.live(Agent).count(), 3);
    for node in &nodes {
        let member = members.get(node.role, &node.name).unwrap();
        assert_eq!(
            (member.address, member.generation),
            (node.address, Generation(1))
        );
        assert_eq!(member.advert, advert(&node.name, "0.1"));
    }
    farm.change_reaches_all(&nodes).await;
}

async fn dead_member_is_detected_and_can_return(mut farm: Farm) {
    let mut nodes = farm.of(2).await;
    let killed = nodes.pop().unwrap();
    let (name, address) = (killed.name.clone(), killed.address);
    killed.kill().await;
    let names = names(&nodes);
    // Over TLS, the time depends on the load of the machine.
    let is_measured = !farm.is_over_tls;
    for node in &nodes {
        let took = node.sees(SOON, |members| are_live(members, &names)).await;
        let rounds = took.as_secs_f64() / farm.settings.interval.as_secs_f64();
        let is_late = is_measured && rounds >= 25.0;
        assert!(!is_late, "{} took {rounds:.1} rounds", node.name);
    }
    let seeds = [nodes[0].address.to_string()];
    nodes.push(
        farm.start_at(address, Agent, name.as_str(), &seeds, 2)
            .await,
    );
    all_see_all(&nodes).await;
}

async fn restart_replaces_the_old_generation(mut farm: Farm) {
    let mut nodes = farm.of(2).await;
    let old = nodes.pop().unwrap();
    let (name, address) = (old.name.clone(), old.address);
    old.kill().await;
    farm.software = "0.2";
    let seeds = [nodes[0].address.to_string()];
    let new = farm
        .start_at(address, Agent, name.as_str(), &seeds, 2)
        .await;
    let mut seen = nodes[0].shown.clone();
    let limit = tokio::time::sleep(SOON);
    tokio::pin!(limit);
    let mut has_won = false;
    loop {
        tokio::select! {
            changed = seen.changed() => changed.unwrap(),
            () = &mut limit => break,
        }
        let members = seen.borrow_and_update().clone();
        let member = members.get(Agent, &name).expect("it never disappears");
        if !has_won && member.generation == Generation(2) {
            has_won = true;
            let end = Instant::now() + farm.settings.interval * 20;
            limit.as_mut().reset(end);
        }
        if has_won {
            assert_eq!(
                member.generation,
                Generation(2),
                "the old generation came back"
            );
            assert_eq!(member.advert.software, "0.2", "the old advert came back");
        }
    }
    nodes.push(new);
    all_see_all(&nodes).await;
    assert!(has_won);
}

async fn lower_generation_is_ignored(mut farm: Farm) {
    let mut nodes = farm.of(1).await;
    let seeds = [nodes[0].address.to_string()];
    let high = farm.start_as(Agent, "twin", &seeds, 7).await;
    nodes.push(high);
    all_see_all(&nodes).await;
    let low = farm.start_as(Agent, "twin", &seeds, 3).await;
    low.sees(SOON, |members| {
        let generation = look(members, &low)?.generation;
        expect(
            generation == Generation(7),
            format!("generation {generation}"),
        )
    })
    .await;
    for node in &nodes {
        assert_eq!(
            look(&node.members(), &low).unwrap().generation,
            Generation(7)
        );
    }
}

async fn seeds_can_be_names(mut farm: Farm) {
    let first = if farm.is_over_tls {
        let localhost = ([127, 0, 0, 1], 0).into();
        farm.start_at(localhost, Broker, "b1", &[], 1).await
    } else {
        farm.start(Broker, "b1", &[]).await
    };
    let mut seeds = vec!["no-such-host.invalid:7403".to_owned()];
    // There is no name service in memory, so the valid seed is an address there.
    seeds.push(if farm.is_over_tls {
        format!("localhost:{}", first.address.port())
    } else {
        first.address.to_string()
    });
    let second = farm.start(Agent, "a1", &seeds).await;
    all_see_all(&[first, second]).await;
}

async fn lone_member_finds_a_seed_that_starts_later(mut farm: Farm) {
    let early = farm.start(Broker, "b1", &[]).await;
    let address = early.address;
    early.stop().await;
    let agent = farm.start(Agent, "a1", &[address.to_string()]).await;
    let alone = [(Agent, agent.name.clone())];
    agent.sees(SOON, |members| are_live(members, &alone)).await;
    let broker = farm.start_at(address, Broker, "b1", &[], 2).await;
    all_see_all(&[agent, broker]).await;
}

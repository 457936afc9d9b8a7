//! Desktops that users share on several servers.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use tests::bench::https::HttpsClient;
use tests::bench::simulated_agents::{Server, SimulatedAgents, profile_of_all, request};
use tests::wait::{Progress, wait_until};

use crate::small_farm::{Plan, SmallFarm};

#[test]
fn desktop_on_the_last_of_many_servers_is_found() {
    let site = tests::site::LoopbackSite::create();
    let mut servers = Server::many(70, 1).unwrap();
    servers[..69]
        .iter_mut()
        .for_each(|server| server.sessions.clear());
    let profile = profile_of_all(&servers).replace("XFCE", "SHADOW");
    let mut broker = site.https_replica("broker1", site.replica("broker1", &[]).in_lan(), &profile);
    let mut agents = SimulatedAgents::start(&site, servers).unwrap();
    agents.gossip_with(broker.mesh, pki::Role::Broker);
    broker.wait_for_servers(70);
    let mut client = HttpsClient::connect(&site.endpoint(&mut broker).unwrap()).unwrap();
    let answer = String::from_utf8_lossy(client.send(&request("selectsession", "helper")).unwrap());
    assert!(answer.contains("SERVER:srv0069"), "{answer}");
}

#[test]
fn each_server_with_a_shared_desktop_is_reached_and_named() {
    let farm = SmallFarm::up(Plan {
        servers: &["s1", "s2", "s3"],
        profiles: Some(
            "[farm]\nhost=s1 (127.0.0.1:22001)\n[watch]\nhost=s1,s2,s3\ncommand=SHADOW\n",
        ),
        agent: |config, site, node| {
            let shared = if node == "s2" { "" } else { "echo ben@:50" };
            let script =
                format!("#!/bin/sh\necho OK\n[ \"$2\" = listdesktops ] || exit 0\n{shared}\n");
            let program = site.write(&format!("program-of-{node}"), &script);
            fs::set_permissions(&program, Permissions::from_mode(0o755)).unwrap();
            config.set("agent_program", program)
        },
        ..Plan::ONE_SERVER
    });
    wait_until(|| {
        let mut list = farm.site.ctl(&[farm.seed]);
        let output = list
            .args(["desktops", "--all", "--user", "support"])
            .output();
        let listed = String::from_utf8(output.unwrap().stdout).unwrap();
        let expected = "ben@:50 on s1\ns2 has no desktop that support may view\nben@:50 on s3\n";
        Progress::when(listed == expected, || listed)
    });
    // On a busy machine, a server can miss its deadline.
    wait_until(|| {
        let servers = [(); 3].map(|()| farm.select("support", "watch").server.unwrap().0);
        let take_turns = servers == ["s1", "s3", "s1"] || servers == ["s3", "s1", "s3"];
        Progress::when(take_turns, || format!("{servers:?}"))
    });
}

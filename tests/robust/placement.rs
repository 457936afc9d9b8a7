//! Preferred servers, and what operators learn about the room that is left. The agents are simulated, so that their load does
//! not depend on this machine.

use std::io::{Read as _, Write as _};

use pki::Role;
use proto::{HostNames, Load, NodeId};
use serde_json::Value;
use tests::bench::simulated_agents::{Server, SimulatedAgents};
use tests::http::connect_from;
use tests::process::{command, run};
use tests::site::PROFILES_FILE;
use tests::wait::{Progress, wait_until};

use crate::small_farm::{Plan, SmallFarm};

/// Simulated agents have measured 1 GB for the profile measured1, and 4 GB for measured4.
const PROFILES: &str = "[DEFAULT]\nuser=BROKER_USER\n\
    [measured1]\nhost=idle,near,full\nbroker-prefer=full, 127.0.0.2 near, @site=moon\n\
    [measured4]\nhost=full\n";

fn start() -> (SmallFarm, SimulatedAgents) {
    let mut farm = SmallFarm::up(Plan {
        servers: &[],
        profiles: Some(PROFILES),
        ..Plan::ONE_SERVER
    });
    let used_gb = [("idle", 10), ("near", 60), ("full", 88)];
    let mut servers = Server::many(used_gb.len(), 0).unwrap();
    for (server, (name, used_gb)) in servers.iter_mut().zip(used_gb) {
        server.node = NodeId::parse(name).unwrap();
        server.names = HostNames {
            names: vec![server.node.clone()],
            addresses: Vec::new(),
        };
        server.load = Some(Load {
            cores: 64,
            mhz: 2400,
            memory_total_mb: 102_000,
            memory_used_mb: 1000 * used_gb - 500,
            predicted: Some(1.0),
            ..Load::default()
        });
    }
    let mut agents = SimulatedAgents::start(&farm.site, servers).unwrap();
    agents.gossip_with(farm.seed, Role::Broker);
    for (name, _) in used_gb {
        let joined = ["member joined", &format!("node={name} ")];
        farm.daemon.wait_for_log(&joined).unwrap();
    }
    (farm, agents)
}

#[test]
fn other_profiles_avoid_the_servers_of_a_class_while_they_have_room() {
    let (farm, _agents) = start();
    let date = |when: &str, format: &str| {
        let printed = run(command("date")
            .env("LC_ALL", "C")
            .args(["-d", when, format]));
        printed.unwrap().trim().to_owned()
    };
    for (ahead, expected) in [(90, "idle"), (30, "near")] {
        let begin = date(&format!("+{ahead} minutes"), "+%a %H:%M");
        let end = date("+3 hours", "+%H:%M");
        let profiles = format!(
            "[class{ahead}]\nhost=idle\nbroker-reserve={begin}-{end}\n\
             [measured1]\nhost=idle,near\n[measured4]\nhost=idle,full\n"
        );
        farm.site.write(PROFILES_FILE, &profiles);
        let place = |profile: &str| farm.select(&format!("{profile}-{ahead}"), profile).server;
        wait_until(|| {
            Progress::when(
                farm.list("bob").text.contains(&format!("[class{ahead}]")),
                String::new,
            )
        });
        let found =
            ["measured1", "measured4", &format!("class{ahead}")].map(|it| place(it).unwrap().0);
        assert_eq!(found, [expected, "idle", "idle"], "{ahead}");
    }
    let explained = run(farm
        .site
        .ctl(&[farm.seed])
        .args(["explain", "measured1-30"]))
    .unwrap();
    assert!(
        explained.contains("(reserved for another profile)"),
        "{explained}"
    );
}

#[test]
fn clients_get_the_preferred_server_of_their_network_if_it_has_room() {
    let (farm, _agents) = start();
    let answer = farm.select("alice", "measured1");
    assert_eq!(answer.server.unwrap().0, "idle");

    let form = "task=selectsession&sid=measured1&user=bob";
    let mut stream = connect_from([127, 0, 0, 2], farm.http).unwrap();
    let head = "POST /plain/ HTTP/1.0\r\nContent-Type: application/x-www-form-urlencoded";
    write!(
        stream,
        "{head}\r\nContent-Length: {}\r\n\r\n{form}",
        form.len()
    )
    .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    assert!(answer.contains("SERVER:near:"), "{answer}");
    let explained = run(farm.site.ctl(&[farm.seed]).args(["explain", "bob"])).unwrap();
    for reason in [
        "preferred as 127.0.0.2 near",
        "no room on the preferred full",
    ] {
        assert!(explained.contains(reason), "{explained}");
    }
}

#[test]
fn operators_see_the_room_of_each_profile_and_preferences_that_never_apply() {
    let (farm, _agents) = start();
    let ctl = |arguments: &[&str]| run(farm.site.ctl(&[farm.seed]).args(arguments)).unwrap();
    // 95 GB can be used on each server. Its young sessions will take 8 GB more than they do now.
    let expected = serde_json::json!([
        {"profile": "measured1", "sessions": 0, "memory_mb": 1000, "millicores": 200, "is_measured": true, "room": 79 + 29 + 1},
        {"profile": "measured4", "sessions": 0, "memory_mb": 4000, "millicores": 200, "is_measured": true, "room": 0},
    ]);
    wait_until(|| {
        let status: Value = serde_json::from_str(&ctl(&["status", "--json"])).unwrap();
        Progress::when(status["profiles"] == expected, || status.to_string())
    });
    let status = ctl(&["status"]);
    assert!(
        status.contains("measured4  0         0         4.0 GB, 0.20 cores\n"),
        "{status}"
    );

    wait_until(|| {
        let found = farm.doctor();
        let is_complete = [
            "[measured1] broker-prefer: no server of this profile with an agent matches @site=moon",
            "[measured4] no server of this profile has memory for another session, which typically needs 4.0 GB",
        ];
        Progress::when(is_complete.iter().all(|line| found.contains(line)), || {
            found
        })
    });
    assert!(!farm.doctor().contains("needs 1.0 GB"));
}

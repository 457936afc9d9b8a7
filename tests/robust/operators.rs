//! Operators see and change the farm with `x2gobrokerctl`, and Prometheus notices a dead server.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;
use tests::http::{HttpClient, percent};
use tests::process::{command, run};
use tests::session_db::SessionDatabase;
use tests::wait::{Progress, wait_for, wait_until};

use crate::small_farm::{Plan, SmallFarm, field};

const FARM: Plan = Plan {
    servers: &["s1", "s2"],
    profiles: Some(
        "[farm]\nhost=s1 (127.0.0.1:22001),s2 (127.0.0.1:22002)\n\
         [room]\nhost=@room=s2\nsshport=22009\n\
         [alias]\nhost=alias-of-s2\nsshport=22010\n",
    ),
    broker: |config, _| config.set("status", "bind", "127.0.0.1:0"),
    agent: |config, _, node| {
        config
            .set("labels", BTreeMap::from([("room", node), ("all", "yes")]))
            .set("names", [format!("alias-of-{node}")])
    },
    ..Plan::ONE_SERVER
};

#[test]
fn operator_needs_only_the_address_of_a_replica() {
    let farm = SmallFarm::up(FARM);
    let operate = |arguments: &[&str]| run(farm.site.ctl(&[farm.seed]).args(arguments));
    let ctl = |arguments: &[&str]| operate(arguments).unwrap();
    let states = || {
        let status: Value = serde_json::from_str(&ctl(&["status", "--json"])).unwrap();
        assert_eq!(status["replicas"][0]["servers_seen"], 2, "{status}");
        let servers = status["servers"].as_array().unwrap().iter();
        let states = servers.map(|server| server["state"].as_str().unwrap().to_owned());
        states.collect::<Vec<_>>()
    };
    assert_eq!(states(), ["ready", "ready"]);

    farm.log_in("alice");
    let explained = ctl(&["explain", "alice"]);
    assert!(explained.contains(": alice on s"), "{explained}");

    let drained = ctl(&["drain", "--label", "room=s1", "--reason", "new disks"]);
    assert_eq!(drained, "s1 is draining \"new disks\"\n");
    wait_until(|| {
        let states = states();
        Progress::when(states == ["draining", "ready"], || format!("{states:?}"))
    });
    let simulated = ctl(&["simulate", "--logins", "5", "--json"]);
    let simulated: Value = serde_json::from_str(&simulated).unwrap();
    assert_eq!(simulated["servers"][0]["logins"], 0, "{simulated}");
    assert_eq!(simulated["servers"][1]["logins"], 5, "{simulated}");
    let undrained = ctl(&["undrain", "s1", "s2"]);
    assert_eq!(undrained, "s1 is ready\ns2 is ready\n");

    let unknown = operate(&["drain", "s9"]).unwrap_err();
    let text = format!("{unknown:#}");
    assert!(text.contains("no server is called s9; "), "{text}");

    let labelled = farm.select("bob", "room").server.unwrap();
    assert_eq!(labelled, ("s2".to_owned(), 22009));
    farm.wait_for_server("alias", Some(22010));
    let placed = ["session placed", "profile=alias ", "node=s2 "];
    assert!(!farm.daemon.log_lines(&placed).is_empty());
}

#[test]
fn forgotten_server_is_in_neither_status_nor_doctor() {
    let mut farm = SmallFarm::up(Plan {
        profiles: Some("[farm]\nhost=@all=yes\nsshport=22001\n"),
        ..FARM
    });
    let forget = |farm: &SmallFarm| run(farm.site.ctl(&[farm.seed]).args(["forget", "s2"]));
    wait_for_states(&farm, &["ready", "ready"]);
    let refused = format!("{:#}", forget(&farm).unwrap_err());
    assert!(refused.contains("s2 is up"), "{refused}");

    farm.agents.pop().unwrap().kill().unwrap();
    wait_for_states(&farm, &["ready", "down"]);
    let names_s2 = |found: &str| {
        let mut lines = found.lines().filter_map(|line| line.split_once(": "));
        lines.any(|(hosts, _)| hosts.split(", ").any(|host| host == "s2"))
    };
    wait_for_doctor(&farm, names_s2);

    let forgotten = forget(&farm).unwrap();
    assert!(
        forgotten.starts_with("s2 is no longer listed by "),
        "{forgotten}"
    );
    wait_for_states(&farm, &["ready"]);
    wait_for_doctor(&farm, |found| !names_s2(found));
    // Otherwise doctor would later report it as a host of the profile that the farm lacks.
    // Gossip would drop it only after two minutes.
    wait_for(Duration::from_secs(45), || {
        let mut check = farm.site.ctl(&[farm.seed]);
        let output = check.args(["check-login", "alice", "--all"]).output();
        let steps = String::from_utf8(output.unwrap().stdout).unwrap();
        let is_gone = steps.contains("[farm] s1") && !steps.contains("[farm] s2");
        Progress::when(is_gone, || steps)
    })
    .unwrap();
}

#[test]
fn doctor_names_a_socket_that_an_agent_could_not_open() {
    let farm = SmallFarm::up(Plan {
        servers: &[],
        ..Plan::ONE_SERVER
    });
    SessionDatabase::create(&farm.site.session_database("s1"), "s1").unwrap();
    let config = farm.site.agent("s1", &[farm.seed]);
    let config = config.set(
        "sessions_socket",
        farm.site.path("s1-state/lost/sessions.sock"),
    );
    let _agent = farm.site.start("s1", &mut farm.site.agentd("s1", &config));
    wait_for_doctor(&farm, |found| {
        found.contains("lost/sessions.sock: this socket is missing")
    });
}

/// Waits until `status` lists servers with these states, and no others.
fn wait_for_states(farm: &SmallFarm, expected: &[&str]) {
    wait_until(|| {
        let text = run(farm.site.ctl(&[farm.seed]).args(["status", "--json"])).unwrap();
        let status: Value = serde_json::from_str(&text).unwrap();
        let servers = status["servers"].as_array().unwrap().iter();
        let states: Vec<&str> = servers
            .map(|server| server["state"].as_str().unwrap())
            .collect();
        Progress::when(states == expected, || text)
    });
}

/// Waits until `doctor` has checked the farm, and prints what is expected. It also prints what this machine lacks.
fn wait_for_doctor(farm: &SmallFarm, is_expected: impl Fn(&str) -> bool) {
    wait_until(|| {
        let output = farm.site.ctl(&[farm.seed]).arg("doctor").output().unwrap();
        let found = String::from_utf8_lossy(&output.stdout);
        let is_checked = !found.is_empty() && !found.contains("the farm can't be checked");
        Progress::when(is_checked && is_expected(&found), || format!("{output:?}"))
    });
}

#[test]
#[ignore = "needs Prometheus"]
fn prometheus_alerts_when_a_server_dies() {
    let rules = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../deploy/prometheus");
    let mut promtool = command("promtool");
    promtool.args(["test", "rules"]);
    run(promtool.arg(rules.join("x2gobroker.test.yml"))).unwrap();

    let mut farm = SmallFarm::up(FARM);
    let config = farm
        .site
        .replica("broker2", &[farm.seed])
        .set("status", "bind", "127.0.0.1:0");
    let config = farm.site.write("second.conf", &config);
    let mut second = farm.site.daemon(&config);
    let second = farm.site.start_replica("broker2", &mut second).process;
    let targets = [&farm.daemon, &second].map(|replica| {
        let line = replica.log_lines(&["listening for monitoring"]).pop();
        field(&line.unwrap(), "address")
    });
    let shipped = std::fs::read_to_string(rules.join("x2gobroker.rules.yml")).unwrap();
    farm.site
        .write("rules.yml", &shipped.replace("for: 1m", "for: 1s"));
    let config = format!(
        "global: {{ scrape_interval: 200ms, evaluation_interval: 200ms }}\n\
         rule_files: [rules.yml]\n\
         scrape_configs: [{{ job_name: x2gobroker, static_configs: [{{ targets: {targets:?} }}] }}]\n",
    );
    let config = farm.site.write("prometheus.yml", &config);
    let mut prometheus = command("prometheus");
    prometheus.arg("--config.file").arg(config);
    prometheus.arg("--storage.tsdb.path");
    prometheus.arg(farm.site.path("prometheus"));
    prometheus.arg("--web.listen-address=127.0.0.1:0");
    let mut prometheus = farm.site.start("prometheus", &mut prometheus);
    let address = prometheus.logged_address("Listening on", "address");
    let address = address.unwrap();
    let wait_for_result = |query: &str, expected: &str| {
        wait_until(|| {
            let mut client = HttpClient::new(address);
            let path = format!("/api/v1/query?query={}", percent(query.as_bytes()));
            let answer = client.get(&path);
            let text = answer.map_or_else(
                |error| error.to_string(),
                |answer| String::from_utf8_lossy(&answer.body).into_owned(),
            );
            Progress::when(text.contains(expected), || text)
        });
    };
    let both_replicas = r#"count(x2gobroker_servers{state="ready"} == 2)"#;
    wait_for_result(both_replicas, r#""2"]"#);
    let dashboard = include_str!("../../deploy/prometheus/x2gobroker.grafana.json");
    let dashboard: Value = serde_json::from_str(dashboard).unwrap();
    for panel in dashboard["panels"].as_array().unwrap() {
        for target in panel["targets"].as_array().unwrap() {
            let query = target["expr"].as_str().unwrap();
            wait_for_result(query, r#""status":"success""#);
        }
    }
    farm.agents.pop().unwrap().kill().unwrap();
    let firing = r#"ALERTS{alertname="X2GoServerDown", alertstate="firing"}"#;
    wait_for_result(firing, r#""node":"s2""#);
}

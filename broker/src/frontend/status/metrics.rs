//! The metrics of a replica. They contain names of servers and replicas, but no users.

use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use proto::Problem;
use proto::operator::{Replica, Server};

use super::StatusSources;
use crate::operator_service::ServerState;
use crate::telemetry::metrics::RequestMetrics;

type Labels = Vec<(&'static str, String)>;
type Gauges = Family<Labels, Gauge>;

impl StatusSources {
    /// Returns all metrics in the text format of OpenMetrics.
    pub fn metrics(&self) -> String {
        let farm = &self.farm;
        text(
            &farm.all_servers(),
            &farm.replicas(),
            &farm.problems(),
            &self.requests,
            farm.members().list_percent(),
            self.settings
                .iter()
                .any(|settings| settings.borrow().are_old),
        )
    }
}

fn text(
    servers: &[Server],
    replicas: &[Replica],
    problems: &[Problem],
    requests: &RequestMetrics,
    gossip_percent: usize,
    has_old_settings: bool,
) -> String {
    let mut registry = Registry::with_prefix("x2gobroker");
    requests.register(&mut registry);
    let gossip: Gauge = Gauge::default();
    gossip.set(i64::try_from(gossip_percent).unwrap_or(i64::MAX));
    let help = "Size of the farm, in percent of what gossip supports";
    registry.register("gossip_percent", help, gossip);
    let settings_old: Gauge = Gauge::default();
    settings_old.set(has_old_settings.into());
    let help =
        "1 if settings or session profiles in the files can't be used; see the log of the broker";
    registry.register("settings_old", help, settings_old);
    let mut gauges = |name, help| {
        let gauges = Gauges::default();
        registry.register(name, help, gauges.clone());
        gauges
    };
    let by_state = gauges("servers", "X2Go servers by state");
    let sessions = gauges("sessions", "Sessions on live X2Go servers");
    let loads = gauges(
        "load_percent",
        "Used share of CPU or memory of an X2Go server",
    );
    let server_up = gauges("server_up", "0 if an X2Go server went down unannounced");
    let stops = gauges(
        "server_stop_seconds",
        "When an X2Go server was stopped that has not come back, as Unix time",
    );
    let replica_up = gauges("replica_up", "0 if a replica is down");
    let certificates = gauges(
        "certificate_end_seconds",
        "When the certificate of a member expires, as Unix time",
    );
    for server in servers {
        let node = || ("node", server.node.clone());
        let state = ServerState::of(server);
        by_state
            .get_or_create(&vec![("state", server.state.clone())])
            .inc();
        if state == ServerState::Stopped {
            // An operator has stopped it, for example for an update, so it is not reported as down.
            set_time(&stops, &vec![node()], server.since);
        } else {
            let up = state.is_live().into();
            server_up.get_or_create(&vec![node()]).set(up);
        }
        if state.is_live() {
            for (gauges, label, name, value) in [
                (&sessions, "state", "running", Some(server.running)),
                (&sessions, "state", "suspended", Some(server.suspended)),
                (&loads, "resource", "cpu", server.cpu_percent),
                (&loads, "resource", "memory", server.memory_percent),
            ] {
                if let Some(value) = value {
                    let labels = vec![node(), (label, name.to_owned())];
                    gauges.get_or_create(&labels).set(value.into());
                }
            }
        }
        let labels = vec![("role", "agent".to_owned()), node()];
        set_time(&certificates, &labels, server.certificate_end);
    }
    for replica in replicas {
        let labels = vec![("node", replica.node.clone())];
        replica_up.get_or_create(&labels).set(replica.live.into());
        let labels = vec![
            ("role", "broker".to_owned()),
            ("node", replica.node.clone()),
        ];
        set_time(&certificates, &labels, replica.certificate_end);
    }
    let with_problems = gauges(
        "problem",
        "1 for each problem that x2gobrokerctl doctor shows",
    );
    for problem in problems.iter().take(MAX_PROBLEMS) {
        let labels = vec![
            ("node", problem.host.clone()),
            ("code", problem.code.to_string()),
            ("severity", problem.severity.to_string()),
        ];
        with_problems.get_or_create(&labels).set(1);
    }
    let help = "1 for each member, with its version and the commit of its build";
    set_builds(&gauges("build_info", help), servers, replicas);
    let mut text = String::new();
    // Writing to a String can't fail.
    let _ = encode(&mut text, &registry);
    text
}

fn set_builds(gauges: &Gauges, servers: &[Server], replicas: &[Replica]) {
    let agents = servers.iter().map(|it| ("agent", &it.node, &it.version));
    let brokers = replicas.iter().map(|it| ("broker", &it.node, &it.version));
    // Members choose this text, and the encoder does not escape it.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ".+-~_".contains(c);
    for (role, node, build) in agents.chain(brokers) {
        if build.is_empty() || !build.chars().all(is_plain) {
            continue;
        }
        let (version, commit) = build.split_once('+').unwrap_or((build, ""));
        let labels = [
            ("role", role),
            ("node", node),
            ("version", version),
            ("commit", commit),
        ];
        let labels = labels.map(|(name, value)| (name, value.to_owned()));
        gauges.get_or_create(&labels.into()).set(1);
    }
}

/// Sets a Unix time, unless it is unknown, which is 0.
fn set_time(gauges: &Gauges, labels: &Labels, time: u64) {
    if let Ok(time @ 1..) = i64::try_from(time) {
        gauges.get_or_create(labels).set(time);
    }
}

/// A monitoring system must not get a time series for each problem of a farm in which all servers fail.
const MAX_PROBLEMS: usize = 1000;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::Problem;
    use proto::operator::{Replica, Server};

    use super::text;
    use crate::telemetry::metrics::RequestMetrics;

    #[test]
    fn metrics_describe_servers_replicas_and_requests() {
        let server = |node: &str, state: &str| Server {
            node: node.to_owned(),
            state: state.to_owned(),
            running: 3,
            suspended: 1,
            certificate_end: 1_795_885_200,
            since: 1_795_000_000,
            cpu_percent: Some(41),
            version: "0.1.0".to_owned(),
            ..Server::default()
        };
        let servers = [
            server("s1", "ready"),
            server("s2", "down"),
            server("s3", "stopped"),
            Server {
                version: "\"} 1 forged".to_owned(),
                ..server("s4", "draining")
            },
        ];
        let replica = Replica {
            node: "broker1".to_owned(),
            live: true,
            version: "0.2.0+0b986489".to_owned(),
            ..Replica::default()
        };
        let requests = RequestMetrics::default();
        requests.add("selectsession", "granted", Duration::from_millis(20));
        requests.refused("full");
        requests.second_desktop();
        let problem = Problem::new(proto::Code::DiskFull, "the disk is full")
            .as_warning()
            .on_host("s1");
        let text = text(&servers, &[replica], &[problem], &requests, 7, true);
        for line in [
            "x2gobroker_requests_total{task=\"selectsession\",answer=\"granted\"} 1",
            "x2gobroker_requests_total{task=\"selectsession\",answer=\"no server\"} 0",
            "x2gobroker_request_seconds_count{task=\"selectsession\"} 1",
            "x2gobroker_servers{state=\"down\"} 1",
            "x2gobroker_sessions{node=\"s1\",state=\"running\"} 3",
            "x2gobroker_sessions{node=\"s4\",state=\"suspended\"} 1",
            "x2gobroker_load_percent{node=\"s1\",resource=\"cpu\"} 41",
            "x2gobroker_refusals_total{reason=\"full\"} 1",
            "x2gobroker_problem{node=\"s1\",code=\"disk-full\",severity=\"warning\"} 1",
            "x2gobroker_second_desktops_total 1",
            "x2gobroker_gossip_percent 7",
            r#"x2gobroker_build_info{role="agent",node="s1",version="0.1.0",commit=""} 1"#,
            r#"x2gobroker_build_info{role="broker",node="broker1",version="0.2.0",commit="0b986489"} 1"#,
            "x2gobroker_settings_old 1",
            "x2gobroker_server_up{node=\"s1\"} 1",
            "x2gobroker_server_up{node=\"s2\"} 0",
            "x2gobroker_server_stop_seconds{node=\"s3\"} 1795000000",
            "x2gobroker_replica_up{node=\"broker1\"} 1",
            "x2gobroker_certificate_end_seconds{role=\"agent\",node=\"s1\"} 1795885200",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
        assert!(!text.contains("forged"), "{text}");
        assert!(
            !text.contains("x2gobroker_server_up{node=\"s3\"}"),
            "{text}"
        );
    }
}

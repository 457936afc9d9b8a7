//! The metrics of a replica. They contain names of servers and replicas, but no users.

use std::collections::BTreeMap;

use pki::CaOutage;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use proto::operator::{Replica, Server};
use proto::{Problem, SessionProfileId, SessionState};

use super::StatusSources;
use crate::operator_service::ServerState;
use crate::telemetry::metrics::{Exposition, Metric, RequestMetrics};

type Labels = Vec<(&'static str, String)>;
type Gauges = Family<Labels, Gauge>;
/// The running and the suspended sessions of each profile.
type SessionCounts = BTreeMap<String, [i64; 2]>;

/// What this broker says about itself.
struct OwnState {
    ca_outage: Option<CaOutage>,
    session_crashes: Counter,
    gossip_percent: usize,
    has_old_settings: bool,
}

impl StatusSources {
    /// Returns all metrics in the text format of OpenMetrics.
    pub fn metrics(&self) -> String {
        let farm = &self.farm;
        let mut problems = farm.problems();
        problems.retain(|problem| !problem.is_note());
        text(
            &farm.all_servers(),
            &farm.replicas(),
            &problems,
            &self.sessions_by_profile(),
            &self.requests,
            OwnState {
                ca_outage: CaOutage::read(&self.identity),
                session_crashes: farm.feed.outcomes().crashes.clone(),
                gossip_percent: farm.members().list_percent(),
                has_old_settings: self
                    .settings
                    .iter()
                    .any(|settings| settings.borrow().are_old),
            },
        )
    }

    /// Only profiles in the files get a time series, since agents could report any number of names.
    fn sessions_by_profile(&self) -> SessionCounts {
        let mut counts = SessionCounts::from([(String::new(), [0; 2])]);
        for settings in &self.settings {
            let profiles = settings.borrow().profiles().cloned();
            let profiles = profiles.iter().flat_map(|all| all.iter());
            counts.extend(profiles.map(|profile| (profile.id.to_string(), [0; 2])));
        }
        let view = self.farm.feed.view();
        let live = view.nodes().filter(|server| server.reachability.is_live());
        for session in live.flat_map(|server| server.occupancy.sessions()) {
            let profile = session.profile.as_ref().map(SessionProfileId::as_str);
            let profile = profile.filter(|profile| counts.contains_key(*profile));
            if let Some([running, suspended]) = counts.get_mut(profile.unwrap_or_default()) {
                match session.state {
                    SessionState::Running => *running += 1,
                    SessionState::Suspended => *suspended += 1,
                }
            }
        }
        counts
    }
}

fn text(
    servers: &[Server],
    replicas: &[Replica],
    problems: &[Problem],
    by_profile: &SessionCounts,
    requests: &RequestMetrics,
    own: OwnState,
) -> String {
    let mut exposition = Exposition::default();
    requests.add_to(&mut exposition);
    exposition.add(Metric::SessionCrashes, own.session_crashes);
    let gossip_percent = i64::try_from(own.gossip_percent).unwrap_or(i64::MAX);
    exposition.add(Metric::GossipPercent, ConstGauge::new(gossip_percent));
    exposition.add(
        Metric::SettingsOld,
        ConstGauge::new(i64::from(own.has_old_settings)),
    );
    let mut gauges = |metric| {
        let gauges = Gauges::default();
        exposition.add(metric, gauges.clone());
        gauges
    };
    let by_state = gauges(Metric::Servers);
    let sessions = gauges(Metric::Sessions);
    let loads = gauges(Metric::LoadPercent);
    let server_up = gauges(Metric::ServerUp);
    let stops = gauges(Metric::ServerStopSeconds);
    let replica_up = gauges(Metric::ReplicaUp);
    let certificates = gauges(Metric::CertificateEndSeconds);
    for server in servers {
        let node = || ("node", server.node.clone());
        let state = ServerState::of(server);
        by_state
            .get_or_create(&vec![("state", server.state.clone())])
            .inc();
        if state == ServerState::Stopped {
            // An operator has stopped it, for example for an update, so it is not reported as down.
            if server.reason != ServerState::AFTER_DRAIN {
                set_time(&stops, &vec![node()], server.since);
            }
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
    let with_problems = gauges(Metric::Problem);
    for problem in problems.iter().take(MAX_PROBLEMS) {
        let labels = vec![
            ("node", problem.host.clone()),
            ("code", problem.code.to_string()),
            ("severity", problem.severity.to_string()),
        ];
        with_problems.get_or_create(&labels).set(1);
    }
    let deadlines = gauges(Metric::CaOutageDeadlineSeconds);
    if let Some(outage) = own.ca_outage {
        set_time(
            &deadlines,
            &vec![("ca", outage.address)],
            outage.deadline.as_secs(),
        );
    }
    set_profiles(&gauges(Metric::ProfileSessions), by_profile);
    set_builds(&gauges(Metric::BuildInfo), servers, replicas);
    exposition.to_text()
}

fn set_profiles(gauges: &Gauges, counts: &SessionCounts) {
    for (profile, counts) in counts {
        for (state, count) in ["running", "suspended"].into_iter().zip(counts) {
            let labels = vec![("profile", profile.clone()), ("state", state.to_owned())];
            gauges.get_or_create(&labels).set(*count);
        }
    }
}

fn set_builds(gauges: &Gauges, servers: &[Server], replicas: &[Replica]) {
    let agents = servers
        .iter()
        .map(|server| ("agent", &server.node, &server.version));
    let brokers = replicas
        .iter()
        .map(|broker| ("broker", &broker.node, &broker.version));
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

    use super::{OwnState, text};
    use crate::telemetry::metrics::{Metric, RequestMetrics};

    /// Fails unless the text has each metric of a broker, with the type and the labels that the manual states.
    fn assert_matches_table(text: &str) {
        let is_of_broker = |metric: &&Metric| !metric.name().starts_with("x2gobroker_gateway_");
        for metric in Metric::ALL.iter().filter(is_of_broker) {
            let header = format!("# TYPE {} {}", metric.name(), metric.kind().as_str());
            let sample = text.lines().skip_while(|line| *line != header).nth(1);
            let sample = sample.unwrap_or_else(|| panic!("no sample after {header}:\n{text}"));
            let labels = sample.split(['{', ',']).skip(1);
            let labels: Vec<_> = labels.filter_map(|label| label.split('=').next()).collect();
            assert_eq!(labels, metric.labels(), "{sample}");
        }
    }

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
        requests.login_without_key("not installed");
        requests.ecdsa_fallback();
        let problem = Problem::new(proto::Code::DiskFull, "the disk is full")
            .as_warning()
            .on_host("s1");
        let by_profile = [("CAD \"new\"".to_owned(), [2, 1])].into();
        let text = text(
            &servers,
            &[replica],
            &[problem],
            &by_profile,
            &requests,
            OwnState {
                ca_outage: Some(pki::CaOutage {
                    address: "ca:7467".to_owned(),
                    deadline: runtime::Clock::system().now(),
                    why: String::new(),
                }),
                session_crashes: super::Counter::default(),
                gossip_percent: 7,
                has_old_settings: true,
            },
        );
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
            "x2gobroker_logins_without_key_total{reason=\"not installed\"} 1",
            "x2gobroker_logins_without_key_total{reason=\"no key pair\"} 0",
            "x2gobroker_ecdsa_fallbacks_total 1",
            "x2gobroker_session_crashes_total 0",
            "x2gobroker_gossip_percent 7",
            r#"x2gobroker_profile_sessions{profile="CAD \"new\"",state="suspended"} 1"#,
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
        assert_matches_table(&text);
        assert!(!text.contains("forged"), "{text}");
        assert!(
            !text.contains("x2gobroker_server_up{node=\"s3\"}"),
            "{text}"
        );
    }
}

//! Tests of the settings and their defaults.

mod documented;
mod packaged;
mod problems;
mod prose;
mod spellings;
mod typed;

use std::time::Duration;

use proto::Code;

use super::load::Origin;
use super::{Config, GossipTiming, HttpsConfig, HttpsGetConfig, Mechanism};
use crate::ini::Problem;
use crate::profiles::{AgentQueryMode, HostKeyPolicy};

/// A minimal valid configuration.
const OPEN: &str = "[global]\ndefault-auth-mech=none\n";

/// Parses both files with these environment variables.
fn read(
    config: &str,
    defaults: &str,
    environment: &[(&str, &str)],
) -> Result<(Config, Vec<String>), Vec<String>> {
    let mut origin = Origin::for_test();
    let pairs = environment.iter();
    let pairs = pairs.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    origin.environment.extend(pairs);
    let parsed = origin.parse(config, defaults);
    let parsed = parsed.map(|(config, problems)| (config, texts(&problems)));
    parsed.map_err(|problems| texts(&problems))
}

pub(super) fn parse(config: &str) -> (Config, Vec<String>) {
    read(config, "", &[]).expect(config)
}

pub(super) fn refused(config: &str) -> Vec<String> {
    read(config, "", &[]).expect_err(config)
}

fn texts(problems: &[Problem]) -> Vec<String> {
    problems.iter().map(ToString::to_string).collect()
}

#[test]
fn missing_keys_have_defaults() {
    let (config, problems) = parse(OPEN);
    assert_eq!(problems, Vec::<String>::new());
    let mesh = &config.mesh;
    assert_eq!(mesh.node.as_str(), "broker1");
    assert_eq!(mesh.listen.to_string(), "[::]:7465");
    assert_eq!((mesh.advertise, mesh.seeds.len()), (None, 0));
    assert_eq!(mesh.gossip, GossipTiming::Lan);
    let http = config.http.http.map(|address| address.to_string());
    assert_eq!(http.as_deref(), Some("127.0.0.1:8080"));
    assert_eq!(config.http.https, None);
    assert!(config.frontends.plain && config.inifile.enabled);
    let authid = &config.auth.inifile.authid;
    assert_eq!(authid.timeout, Duration::from_secs(36_000));
}

#[test]
fn missing_file_has_defaults_unless_it_is_needed() {
    let mut origin = Origin::for_test();
    let (config, problems) = origin.read().unwrap();
    assert_eq!(format!("{config:?}"), format!("{:?}", parse("").0));
    let expected =
        "x2gobroker.conf: this file does not exist, so all its settings have their defaults";
    assert_eq!(texts(&problems), [expected]);
    origin.needs_config_file = true;
    assert!(origin.read().is_err());
}

#[test]
fn released_configuration_has_only_known_keys() {
    let released = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/data/released");
    for (version, file) in [
        ("a9e8612", "full.conf"),
        ("6c24205c", "full.conf"),
        ("94f91527", "full.conf"),
        ("94f91527", "gateway-alone.conf"),
    ] {
        let [full, defaults] = [file, "full.defaults"].map(|name| {
            let path = format!("{released}/{version}/configuration/{name}");
            std::fs::read_to_string(path).unwrap()
        });
        let parsed = Origin::for_test().parse(&full, &defaults);
        // Files of that host are missing here.
        let problems = parsed.map_or_else(|errors| errors, |(_, warnings)| warnings);
        let is_unknown = |problem: &&Problem| problem.code == Code::SettingUnknown;
        let unknown: Vec<&Problem> = problems.iter().filter(is_unknown).collect();
        assert!(unknown.is_empty(), "{version}: {unknown:?}");
    }
}

#[test]
fn mesh_section_is_parsed() {
    let mesh = "[mesh]\nnode=Broker2.lab.test\nidentity=/id\nlisten=10.77.0.10\n\
        advertise=192.0.2.1\nseeds='broker1', 10.77.0.11:7000\n  [fd77::1]\nstate-directory=/state\n\
        gossip=local\n";
    let (config, problems) = parse(&format!("{OPEN}{mesh}"));
    assert_eq!(problems, Vec::<String>::new());
    let mesh = config.mesh;
    assert_eq!(mesh.node.as_str(), "broker2.lab.test");
    assert_eq!(mesh.listen.to_string(), "10.77.0.10:7465");
    let advertise = mesh.advertise.map(|address| address.to_string());
    assert_eq!(advertise.as_deref(), Some("192.0.2.1:7465"));
    let seeds: Vec<String> = mesh.seeds.iter().map(ToString::to_string).collect();
    let expected = ["broker1:7465", "10.77.0.11:7000", "[fd77::1]:7465"];
    assert_eq!(seeds, expected);
    assert_eq!(mesh.gossip, GossipTiming::Local);
}

#[test]
fn backends_can_have_their_own_mechanisms() {
    let page = Mechanism::HttpsGet(HttpsGetConfig {
        url: "https://[fd77::1]:443/auth".parse().unwrap(),
        ca_file: None,
    });
    let web = "[authmech_https_get]\nhost=fd77::1\npath=/auth\n";
    // Keys, mechanism of inifile, mechanism of zeroconf.
    for (keys, inifile, zeroconf) in [
        ("", Mechanism::Pam, Mechanism::Pam),
        ("default-auth-mech=none", Mechanism::None, Mechanism::Pam),
        (
            "default-auth-mech=pam\n[broker_inifile]\nauth-mech=none",
            Mechanism::None,
            Mechanism::Pam,
        ),
        (
            &format!("[broker_zeroconf]\nauth-mech=https_get\n{web}"),
            Mechanism::Pam,
            page,
        ),
    ] {
        let (config, _) = parse(&format!("[global]\n{keys}\n"));
        assert_eq!(config.auth.inifile.mechanism, inifile, "{keys}");
        assert_eq!(config.auth.zeroconf.mechanism, zeroconf, "{keys}");
        let auth = config.auth.inifile;
        assert!(auth.require_password && !auth.require_authid, "{keys}");
    }
    let (config, _) = parse("[global]\nrequire-password=false\nrequire-cookie=true\n");
    let auth = config.auth.inifile;
    assert!(!auth.require_password && auth.require_authid);
}

#[test]
fn bind_address_sources_have_precedence() {
    let read = |bind: Option<&str>, environment: &str, defaults: &str| {
        let origin = Origin {
            bind: bind.map(str::to_owned),
            environment: [("DAEMON_BIND_ADDRESS".to_owned(), environment.to_owned())].into(),
            ..Origin::for_test()
        };
        let defaults = format!("[daemon]\nDAEMON_BIND_ADDRESS={defaults}\n");
        let parsed = origin.parse(OPEN, &defaults);
        let parsed = parsed.map(|(config, _)| config.http.http.unwrap().to_string());
        parsed.map_err(|problems| texts(&problems))
    };
    for (bind, environment, defaults, expected) in [
        (Some("10.0.0.3:3"), "10.0.0.2:2", "10.0.0.1:1", "10.0.0.3:3"),
        (None, "10.0.0.2:2", "10.0.0.1:1", "10.0.0.2:2"),
        (None, "", "10.0.0.1:1", "10.0.0.1:1"),
        (None, "", "", "127.0.0.1:8080"),
        (Some("8081"), "", "", "0.0.0.0:8081"),
        (Some(":8081"), "", "", "0.0.0.0:8081"),
        (Some("*:8081"), "", "", "0.0.0.0:8081"),
        (Some("localhost:0"), "", "", "127.0.0.1:0"),
        (Some("10.0.0.3"), "", "", "10.0.0.3:8080"),
        (Some("[::1]:8081"), "", "", "[::1]:8081"),
    ] {
        assert_eq!(read(bind, environment, defaults).unwrap(), expected);
    }
    for bind in ["", "broker:8080", "10.0.0.1:x", "10.0.0.1:99999"] {
        let problems = read(Some(bind), "", "").unwrap_err();
        let expected = "command line: --bind: this is not [address:]port with an IP address";
        assert_eq!(problems, [expected], "{bind:?}");
    }
}

#[test]
fn https_needs_certificate_and_key() {
    let both = "[daemon]\nDAEMON_BIND_ADDRESS=0.0.0.0:443\nX2GOBROKER_SSL_CERTFILE=/crt\n\
        X2GOBROKER_SSL_KEYFILE=/key\n";
    let https = |bind: &str| {
        Some(HttpsConfig {
            bind: bind.parse().unwrap(),
            certificate: "/crt".into(),
            key: "/key".into(),
        })
    };
    let http = read(OPEN, both, &[]).unwrap().0.http;
    assert_eq!((http.http, http.https), (None, https("0.0.0.0:443")));

    let config = format!("{OPEN}[http]\nhttps-bind=10.0.0.1:8443\n");
    let http = read(&config, both, &[]).unwrap().0.http;
    let plain = Some("0.0.0.0:443".parse().unwrap());
    assert_eq!((http.http, http.https), (plain, https("10.0.0.1:8443")));

    for name in ["X2GOBROKER_SSL_CERTFILE", "X2GOBROKER_SSL_KEYFILE"] {
        let problems = read(OPEN, "", &[(name, "/file")]).unwrap_err();
        let start = format!("environment: {name}: TLS needs both");
        assert!(problems[0].starts_with(&start), "{problems:?}");
    }
}

#[test]
fn profile_file_and_backend_can_come_from_the_environment() {
    let environment = [
        ("X2GOBROKER_SESSIONPROFILES", "/env"),
        ("X2GOBROKER_DEFAULT_BACKEND", "zeroconf"),
    ];
    let (config, _) = read(OPEN, "", &environment).unwrap();
    assert_eq!(config.inifile.session_profiles.to_str(), Some("/env"));
    assert_eq!(config.frontends.default_backend, "zeroconf");
    let text = format!("{OPEN}[broker_inifile]\nsession-profiles=/key\n");
    let (config, _) = read(&text, "", &environment).unwrap();
    assert_eq!(config.inifile.session_profiles.to_str(), Some("/key"));
}

#[test]
fn backend_query_mode_overrides_the_default() {
    for (keys, expected) in [
        ("", AgentQueryMode::Mesh),
        ("default-agent-query-mode=NONE\n", AgentQueryMode::None),
        ("default-agent-query-mode=SSH\n", AgentQueryMode::Ssh),
        ("default-agent-query-mode=mesh\n", AgentQueryMode::Mesh),
        (
            "default-agent-query-mode=NONE\n[broker_inifile]\nagent-query-mode=local\n",
            AgentQueryMode::Local,
        ),
    ] {
        let (config, _) = parse(&format!("{OPEN}{keys}"));
        assert_eq!(config.inifile.query_mode, expected, "{keys}");
    }
    let problems = refused(&format!("{OPEN}default-agent-query-mode=RPC\n"));
    assert!(
        problems[0].contains("not one of NONE, LOCAL, SSH, MESH"),
        "{problems:?}"
    );
}

#[test]
fn legacy_agent_settings_are_validated() {
    let (config, _) = parse(OPEN);
    let legacy = config.inifile.legacy_agents;
    assert_eq!(legacy.host_key_policy, HostKeyPolicy::Reject);
    assert_eq!(legacy.user, "x2gobroker");
    assert_eq!(legacy.command, "/usr/lib/x2go/x2gobroker-agent");
    let keys = "default-agent-hostkey-policy=AutoAddPolicy\n\
                [broker_inifile]\nagent-hostkey-policy=WarningPolicy\n";
    let (config, _) = parse(&format!("{OPEN}{keys}"));
    let legacy = config.inifile.legacy_agents;
    assert_eq!(legacy.host_key_policy, HostKeyPolicy::Warn);
    let problems = refused(&format!("{OPEN}default-agent-hostkey-policy=Any\n"));
    assert!(problems[0].contains("RejectPolicy"), "{problems:?}");
    for command in ["agent", "/a b", "/a;b", "/a'b", "/a$b", "/a\\b"] {
        let parsed = read(OPEN, "", &[("X2GOBROKER_AGENT_CMD", command)]);
        assert!(parsed.is_err(), "{command}");
    }
}

#[test]
fn proxies_and_locations_are_parsed() {
    let text = format!(
        "{OPEN}\n[http]\nunix-socket=/run/x2gobroker/http.socket\nunix-socket-mode=0600\n\
         trusted-proxies=10.1.0.0/16, ::1\nforwarded-header=forwarded\n\
         base-path=/sales/\nhost-names=Sales.example.org\n\
         [brokers]\nlab=/etc/x2go/lab/x2gobroker.conf\n"
    );
    let (config, problems) = parse(&text);
    assert_eq!(problems, Vec::<String>::new());
    let unix = config.http.unix.unwrap();
    assert_eq!(
        (unix.path.to_str().unwrap(), unix.mode),
        ("/run/x2gobroker/http.socket", 0o600)
    );
    let proxies = config.http.proxies;
    let trusted = |text: &str| proxies.contains(text.parse().unwrap());
    assert!(trusted("10.1.2.3") && trusted("::1") && !trusted("10.2.0.1"));
    assert_eq!(config.http.location.base_path, "/sales");
    assert_eq!(config.http.location.host_names, ["sales.example.org"]);
    assert_eq!(config.brokers.len(), 1);
    assert_eq!(config.brokers[0].name, "lab");
    let wrong = format!(
        "{OPEN}\n[http]\nunix-socket=/x\nunix-socket-mode=0888\ntrusted-proxies=ALL, proxy1\n\
         forwarded-header=via\nbase-path=sales\nhost-names=a:b\n[brokers]\nlab=lab.conf\n"
    );
    let problems = refused(&wrong);
    assert_eq!(problems.len(), 7, "{problems:?}");
}

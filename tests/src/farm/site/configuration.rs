//! Configuration of the programs of a test farm.

use std::collections::BTreeMap;

use crate::config::{AgentConfig, BrokerConfig};
use crate::lab::{HostName, Lab, PERL_WITHOUT_CHECKS, SERVICE, System};

use super::{AGENT_CONFIG, CONFIG, ServerSettings, Setup};
use crate::farm::mesh::{IDENTITY, PROFILES_PATH, STATE, install_shim, program};

/// Writes the configuration and the session profiles of a replica.
pub(super) fn configure(lab: &Lab, broker: HostName, setup: Setup<'_>) {
    let seeds = lab.brokers().into_iter();
    let seeds: Vec<String> = seeds.map(|broker| format!("{broker}:7465")).collect();
    let mechanism = if setup.open { "none" } else { "pam" };
    let mut config = BrokerConfig::default()
        .set("global", "default-auth-mech", mechanism)
        .set("broker_inifile", "enable", true)
        .set("broker_inifile", "session-profiles", PROFILES_PATH)
        .set("mesh", "identity", IDENTITY)
        .set("mesh", "seeds", seeds.join(", "))
        .set("mesh", "state-directory", STATE);
    if !setup.finds_addresses {
        config = config.set(
            "mesh",
            "advertise",
            format!("{}:7465", Lab::address(broker)),
        );
    }
    let text = config.with(setup.settings).to_string();
    let servers = (1..=setup.servers.max(1)).map(HostName::server);
    let servers: Vec<String> = servers.map(|server| server.to_string()).collect();
    let profiles = setup.profiles.replace("EACH_SERVER", &servers.join(","));
    lab.write(broker, SERVICE, PROFILES_PATH, &profiles)
        .unwrap();
    // Last, because a running replica may read a file as soon as it has changed.
    lab.write(broker, SERVICE, CONFIG, &text).unwrap();
    if setup.ssh {
        let folder = ["install", "-d", "-o", SERVICE, "-g", SERVICE, "-m", "755"];
        let folder = [&folder[..], &["/run/x2gobroker-ssh"]].concat();
        lab.exec(broker, "root", &folder).unwrap();
    }
    // Lets the service account bind port 443, as systemd does for the unit.
    let ports = "echo 443 >/proc/sys/net/ipv4/ip_unprivileged_port_start";
    lab.exec(broker, "root", &["sh", "-c", ports]).unwrap();
}

/// Returns the command line of a replica, after its environment variables.
pub(super) fn command_line(lab: &Lab, broker: HostName, setup: Setup<'_>) -> Vec<String> {
    let mut words = vec!["NO_COLOR=1".to_owned(), format!("RUST_LOG={}", setup.log)];
    if let Some(ca) = setup.web {
        let issued = ca.issue(&broker.to_string()).unwrap();
        for (setting, name, text) in [
            ("CERTFILE", "web.crt", &issued.certificate),
            ("KEYFILE", "web.key", &issued.key),
        ] {
            let path = format!("{STATE}/{name}");
            lab.write(broker, SERVICE, &path, text).unwrap();
            words.push(format!("X2GOBROKER_SSL_{setting}={path}"));
        }
    }
    let offset = setup.clocks.iter().find(|(host, _)| *host == broker);
    if let Some((_, seconds)) = offset {
        words.push(format!("LD_PRELOAD={}", libfaketime()));
        words.push("FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned());
        words.push(format!("FAKETIME={seconds:+}s"));
    }
    let daemon = program("x2gobroker-daemon");
    words.extend([&*daemon, "--config-file", CONFIG, "--bind", "0.0.0.0:8080"].map(str::to_owned));
    words
}

/// Returns the library that faketime(1) preloads. The wrapper itself would not forward signals.
pub fn libfaketime() -> String {
    let folders = std::fs::read_dir("/usr/lib").unwrap().flatten();
    let files = folders.map(|folder| folder.path().join("faketime/libfaketime.so.1"));
    let found = files.into_iter().find(|file| file.exists());
    found.unwrap_or_default().display().to_string()
}

/// Installs the packaged PAM service on a broker host.
pub(super) fn prepare_authservice(lab: &Lab, broker: HostName) {
    let service = include_str!("../../../../deploy/pam.d/x2gobroker");
    lab.write(broker, "root", "/etc/pam.d/x2gobroker", service)
        .unwrap();
    let folder = ["install", "-d", "-o", "root", "-g", SERVICE, "-m", "750"];
    let folder = [&folder[..], &["/run/x2gobroker"]].concat();
    lab.exec(broker, "root", &folder).unwrap();
}

/// Tunes x2goserver. Without systemd, the agent can't restart the cleaner.
pub(super) fn tune(lab: &Lab, server: HostName) {
    let argv = [&program("x2gobroker-agentd"), "--tune-x2goserver"];
    let report = lab.exec(server, "root", &argv).unwrap();
    if report.contains("Restart x2gocleansessions") {
        lab.start_session_cleaner(server).unwrap();
    }
}

/// Installs the setuid program on a server, and configures the agent and sshd.
pub(super) fn configure_agent(lab: &Lab, server: HostName, setup: Setup<'_>) {
    install_shim(lab, server);
    let install = ["sh", "-ec", INSTALL_KEY_COMMAND, "install", Lab::PROGRAMS];
    lab.exec(server, "root", &install).unwrap();
    let perl = "/usr/sbin/perl";
    lab.write(server, "root", perl, PERL_WITHOUT_CHECKS)
        .unwrap();
    lab.exec(server, "root", &["chmod", "755", perl]).unwrap();
    let seeds = lab.brokers().into_iter();
    let seeds: Vec<String> = seeds.map(|broker| format!("{broker}:7465")).collect();
    let is_first = server == HostName::server(1);
    let rack = if is_first { "a" } else { "b" };
    let mut config = AgentConfig::default()
        .set("identity", IDENTITY)
        .set("labels", BTreeMap::from([("rack", rack)]))
        .set("seeds", seeds)
        .set("state_directory", STATE)
        .set("require_login_proof", !setup.open);
    if !setup.finds_addresses {
        config = config.set("advertise", format!("{}:7464", Lab::address(server)));
    }
    if lab.system(server) == System::Debian12 {
        config = config.set("xpra_starters", "team-b");
    }
    if setup.server_settings == ServerSettings::FirstJoin {
        config = config.set("keys", "command");
    }
    let text = (setup.agent)(config, server).to_string();
    lab.write(server, SERVICE, AGENT_CONFIG, &text).unwrap();
    let agentd = program("x2gobroker-agentd");
    let set_up_sshd = [&agentd, "--config", AGENT_CONFIG, "--set-up-sshd"];
    // Without systemd, the command leaves the reload to the operator.
    if let Err(error) = lab.exec(server, "root", &set_up_sshd) {
        assert!(format!("{error:#}").contains("do it now"), "{error:#}");
        lab.reload_sshd(server).unwrap();
    }
}

const INSTALL_KEY_COMMAND: &str = r#"
    install "$1/x2gobroker-authorizedkeys" /usr/lib/x2go
    id x2gobroker-keys || useradd --system --groups x2gobroker x2gobroker-keys"#;

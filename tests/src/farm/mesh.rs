//! Certificates and programs on the hosts of a test farm, and the operator's command.

use std::fs;
use std::path::Path;

use crate::binaries;
use crate::lab::{HostName, Lab, SERVICE};
use crate::process::{command, run};
use crate::wait::{Progress, wait_until};

/// Runs `x2gobrokerctl` on the first broker host and returns its output.
pub fn operate(lab: &Lab, server: HostName, command: &[&str]) -> String {
    let (program, server) = (program("x2gobrokerctl"), server.to_string());
    let options = [&program, "--identity", OPERATOR, "--node", &server];
    let argv = [&options[..], command].concat();
    lab.exec(HostName::broker(1), SERVICE, &argv).unwrap()
}

/// Waits until the agent reports this text in its status.
pub fn wait_for_status(lab: &Lab, server: HostName, expected: &str) {
    wait_until(|| {
        let status = operate(lab, server, &["status"]);
        Progress::when(status.contains(expected), || {
            format!("{expected}: {status}")
        })
    });
}

/// Runs `x2gobrokerctl` on the first broker host, which asks the replica there.
pub fn operate_farm(lab: &Lab, command: &[&str]) -> String {
    let program = program("x2gobrokerctl");
    let replica = format!("{}:7465", HostName::broker(1));
    let options = [&program, "--identity", OPERATOR, "--replica", &replica];
    let argv = [&options[..], command].concat();
    lab.exec(HostName::broker(1), SERVICE, &argv).unwrap()
}

/// Creates a CA in the folder `ca` that all hosts share, and issues a certificate for each host.
pub fn enrol_all(lab: &Lab) {
    let ca = lab.shared().join("ca");
    let mut init = command(binaries::binary("x2gobroker-ca").unwrap());
    init.args(["init", "--farm", "lab", "--dir"]);
    run(init.arg(ca)).unwrap();
    let agents = lab.servers().into_iter().map(|host| (host, "agent"));
    let brokers = lab.brokers().into_iter().map(|host| (host, "broker"));
    let first = HostName::broker(1);
    let others = [(first, "operator"), (first, "gateway")];
    let authservices = lab.brokers().into_iter().map(|host| (host, "auth"));
    for (host, role) in agents.chain(brokers).chain(others).chain(authservices) {
        enrol(lab, host, role, &host.to_string());
    }
}

/// Issues a certificate with the name `node`, and installs it on its host.
pub fn enrol(lab: &Lab, host: HostName, role: &str, node: &str) {
    let ca = lab.shared().join("ca");
    let out = ca.join(format!("{role}-{node}"));
    let mut issue = command(binaries::binary("x2gobroker-ca").unwrap());
    issue.args(["issue", "--role", role, "--node", node, "--dir"]);
    run(issue.arg(&ca).arg("--out").arg(&out)).unwrap();
    let (user, to) = match role {
        "operator" => (SERVICE, OPERATOR),
        "auth" => ("root", "/etc/x2go/pki/auth"),
        "gateway" => (SERVICE, "/etc/x2go/pki/gateway"),
        _ => (SERVICE, IDENTITY),
    };
    install_identity(lab, host, user, &out, to);
}

/// Copies an identity to its host, readable by this user.
fn install_identity(lab: &Lab, host: HostName, user: &str, from: &Path, to: &str) {
    lab.make_folder(host, SERVICE, STATE).unwrap();
    for name in ["leaf.crt", "leaf.key", "roots.pem"] {
        let text = fs::read_to_string(from.join(name)).unwrap();
        lab.write(host, user, &format!("{to}/{name}"), &text)
            .unwrap();
    }
}

/// Installs the setuid program with owner and mode of the package, its scripts, and the
/// agent's folder for sockets. Links our x2golistsessions as in docs/migration.md.
pub fn install_shim(lab: &Lab, server: HostName) {
    for (name, script) in [
        (
            "show-message",
            include_str!("../../../deploy/x2goserver/show-message"),
        ),
        (
            "suspend-session",
            include_str!("../../../deploy/x2goserver/suspend-session"),
        ),
        (
            "000_x2gobroker-wake",
            include_str!("../../../deploy/x2goserver/000_x2gobroker-wake"),
        ),
        (
            "x2gobroker.sh",
            include_str!("../../../deploy/x2goserver/x2gobroker.sh"),
        ),
        (
            "check-files",
            include_str!("../../../deploy/x2goserver/check-files"),
        ),
        (
            "check-login",
            include_str!("../../../deploy/x2goserver/check-login"),
        ),
        (
            "with-shortcuts",
            include_str!("../../../deploy/x2goserver/with-shortcuts"),
        ),
        (
            "client-commands",
            include_str!("../../../deploy/x2goserver/client-commands"),
        ),
        ("tuning", include_str!("../../../deploy/x2goserver/tuning")),
    ] {
        lab.write(server, "root", &format!("/run/{name}"), script)
            .unwrap();
    }
    let install = ["sh", "-ec", INSTALL, "install", Lab::PROGRAMS, SERVICE];
    lab.exec(server, "root", &install).unwrap();
}

pub fn program(name: &str) -> String {
    format!("{}/{name}", Lab::PROGRAMS)
}

pub const IDENTITY: &str = "/etc/x2go/broker/identity";
pub const STATE: &str = "/var/lib/x2gobroker/mesh";
pub const PROFILES_PATH: &str = "/etc/x2go/broker/x2gobroker-sessionprofiles.conf";
pub const OPERATOR: &str = "/etc/x2go/broker/operator";
const INSTALL: &str = r#"
    install -D -o root -g "$2" -m 4750 "$1/x2gobroker-agent" /usr/lib/x2go/x2gobroker-agent
    install -D -m 755 -t /usr/lib/x2gobroker /run/check-files /run/check-login /run/show-message /run/suspend-session /run/client-commands /run/tuning /run/with-shortcuts
    install -m 644 -t /etc/profile.d /run/x2gobroker.sh
    ln -sf "$1/x2gobroker-screen" /usr/lib/x2gobroker
    for event in post-start pre-resume post-resume pre-suspend; do
        install -D -m 755 -t /usr/lib/x2go/extensions/$event.d /run/000_x2gobroker-wake
    done
    install -d -o "$2" -m 755 /run/x2gobroker-agent
    ln -sf "$1/x2golistsessions" /usr/local/bin/
"#;

//! Brokers of one farm, between which root can use ssh.

use tests::site::LoopbackSite;

use super::rooted_host::RootedHost;

/// Their names are addresses, which need no name service.
pub(super) const NAMES: [&str; 3] = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];
pub(super) const PUSH: &str = "x2gobroker-setup --push";

pub(super) fn three_brokers(site: &LoopbackSite) -> [RootedHost; 3] {
    let hosts = NAMES.map(|name| RootedHost::create(site, name));
    let list = NAMES.map(|name| format!("{name} {name} {name}")).join("\n");
    let commands = [
        format!("{PROFILE}; x2gobroker-setup --address $CA"),
        copy_from(0),
        copy_from(0),
    ];
    for (host, command) in hosts.iter().zip(commands) {
        // The last command is the work of x2gobroker-renew.
        host.run(&format!(
            "rm usr/sbin/x2gobroker-agentd; {command}; echo '{list}' >etc/x2go/pki/auth/brokers"
        ));
    }
    hosts
}

pub(super) fn copy_from(broker: usize) -> String {
    format!("x2gobroker-setup --from {}", NAMES[broker])
}

const PROFILE: &str = "printf '[farm]\nhost=s1\n' >etc/x2go/broker/x2gobroker-sessionprofiles.conf";

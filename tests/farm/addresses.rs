//! Members in the networks that sites have: with several cards, changing addresses, only IPv6, or a wrong MTU.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use tests::lab::{HostName, Lab, SERVICE, farm_user};
use tests::wait::{Progress, now, wait_until};

use crate::mesh::{operate_farm, program};
use crate::site::{AGENT_CONFIG, BROKER, LabSite, Setup};

const SERVER: HostName = HostName::server(1);

#[test]
#[ignore = "needs root and X2Go software; all"]
fn members_advertise_the_network_of_the_farm_and_follow_a_new_lease() {
    let setup = Setup {
        servers: 2,
        open: true,
        finds_addresses: true,
        profiles: terminal_profiles!(
            "[farm]\nhost=EACH_SERVER\n[new]\nhost=10.77.0.151\nbroker-agent-query-mode=MESH\n"
        ),
        ..Setup::default()
    };
    let lab = setup.hosts();
    for host in [BROKER, SERVER] {
        lab.exec(host, "root", &["sh", "-ec", OUTER_NETWORK])
            .unwrap();
    }
    let mut site = LabSite::start(lab, setup);
    site.wait_until_placing(BROKER);
    wait_for_addresses(&site, &["10.77.0.11:7465", "10.77.0.101:7464"]);

    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            // Bounded, so that the test ends if it fails.
            for number in (1..=20)
                .cycle()
                .take(20_000)
                .take_while(|_| !is_over.load(Ordering::Relaxed))
            {
                site.caller.select(BROKER, &farm_user(number), "farm");
            }
        });
        site.script(
            SERVER,
            "ip address del 10.77.0.101/24 dev eth0; ip address add 10.77.0.151/24 dev eth0",
        );
        let changed = now();
        wait_until(|| {
            site.caller.select(BROKER, "alice", "new");
            let admitted = ["admission decided", "user=alice", "verdict=reserved"];
            Progress::when(!site.agent(SERVER).log_lines(&admitted).is_empty(), || {
                operate_farm(&site.lab, &["status"])
            })
        });
        println!(
            "the server got a user {:.1?} after the change",
            changed.elapsed()
        );
        is_over.store(true, Ordering::Relaxed);
    });
    wait_for_addresses(&site, &["10.77.0.151:7464"]);
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn farm_works_without_ipv4_and_the_check_of_a_server_notices_a_wrong_mtu() {
    let setup = Setup {
        brokers: 2,
        servers: 1,
        open: true,
        finds_addresses: true,
        ..Setup::default()
    };
    let lab = setup.hosts();
    use_only_ipv6(&lab);
    let site = LabSite::start(lab, setup);
    wait_for_addresses(
        &site,
        &["[fd77::11]:7465", "[fd77::12]:7465", "[fd77::101]:7464"],
    );
    wait_until(|| {
        let status = operate_farm(&site.lab, &["status"]);
        Progress::when(status.matches("ready, sees 1 of 1").count() == 2, || status)
    });

    let check = format!(
        "{} --config {AGENT_CONFIG} --check 2>&1 || :",
        program("x2gobroker-agentd")
    );
    let check = || {
        site.lab
            .exec(SERVER, SERVICE, &["sh", "-c", &check])
            .unwrap()
    };
    assert!(!check().contains("seeds"), "{}", check());
    site.script(SERVER, LOSE_LARGE_PACKETS);
    let found = check();
    assert!(
        found.contains("seeds broker1:7465: its port is open, but") && found.contains("MTU"),
        "{found}"
    );
}

/// Replaces the IPv4 address of each host, also in `/etc/hosts`.
pub(crate) fn use_only_ipv6(lab: &Lab) {
    for host in lab.hosts() {
        let script = format!(
            "ip -4 address flush dev eth0; ip address add fd77::{}/64 dev eth0 nodad
            echo 1 >/proc/sys/net/ipv6/bindv6only
            sed -i 's/^10.77.0./fd77::/; $a ::1 localhost' /etc/hosts",
            host.number()
        );
        lab.exec(host, "root", &["sh", "-ec", &script]).unwrap();
    }
}

fn wait_for_addresses(site: &LabSite, expected: &[&str]) {
    wait_until(|| {
        let status = operate_farm(&site.lab, &["--json", "status"]);
        Progress::when(expected.iter().all(|it| status.contains(it)), || status)
    });
}

/// Gives a host a first address and a default route that do not lead to the farm.
const OUTER_NETWORK: &str = "
    ip address add 192.168.77.5/32 dev lo
    ip link add wan type veth peer name far
    ip address add 203.0.113.10/24 dev wan
    ip link set wan up
    ip link set far up
    ip route add default via 203.0.113.1";

const LOSE_LARGE_PACKETS: &str = "
    nft add table inet mtu
    nft add chain inet mtu input '{ type filter hook input priority 0; }'
    nft add rule inet mtu input meta length gt 600 drop";

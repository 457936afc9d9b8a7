//! Network faults between the hosts of a lab. Each host drops packets that it receives, so senders notice nothing.

use std::net::Ipv4Addr;

use tests::faults::{Conditions, Fault, Packets};
use tests::lab::{HostName, Lab};

/// Replaces the rules of all hosts that differ between these conditions.
pub(crate) fn change(lab: &Lab, before: &Conditions, now: &Conditions) {
    let members = [lab.brokers(), lab.servers()].concat();
    for &host in &members {
        let rules = |conditions: &Conditions| -> String {
            let rules = conditions
                .0
                .iter()
                .map(|fault| rules(fault, host, &members));
            rules.collect()
        };
        if rules(now) != rules(before) {
            let hook = "type filter hook input priority 0";
            let all = format!(
                "flush ruleset; table ip faults {{ chain input {{ {hook}; {} }}; }}",
                rules(now)
            );
            lab.exec(host, "root", &["nft", &all]).unwrap();
        }
    }
}

/// Returns the first address of a host, and the one that it can move to.
pub(crate) fn addresses(host: HostName) -> [Ipv4Addr; 2] {
    let [a, b, c, d] = Lab::address(host).octets();
    [d, d + 50].map(|last| Ipv4Addr::new(a, b, c, last))
}

fn rules(fault: &Fault, host: HostName, members: &[HostName]) -> String {
    let drop_from = |senders: &[HostName], which: &str| {
        let others = senders.iter().filter(|sender| **sender != host);
        let rules = others
            .flat_map(|sender| addresses(*sender))
            .map(|address| format!("ip saddr {address} {which} drop; "));
        rules.collect::<Vec<_>>().concat()
    };
    let with = |other: HostName, which| {
        if other == host {
            drop_from(members, which)
        } else {
            drop_from(&[other], which)
        }
    };
    match fault {
        Fault::Cut(first, second, packets) => {
            let senders = match (first.contains(&host), second.contains(&host)) {
                (true, _) if *packets != Packets::OneWay => second,
                (_, true) => first,
                _ => return String::new(),
            };
            match packets {
                Packets::OfMesh => drop_from(senders, "tcp dport 7464-7465"),
                Packets::All | Packets::OneWay => drop_from(senders, ""),
            }
        }
        Fault::Loss(lossy) => with(*lossy, "numgen random mod 5 0"),
        Fault::PowerCut(off) => with(*off, ""),
        _ => String::new(),
    }
}

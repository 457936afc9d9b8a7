//! The floating addresses that keepalived may give this host. See keepalived.conf(5).

use std::collections::BTreeMap;
use std::net::{IpAddr, UdpSocket};
use std::path::Path;

use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::unistd::Pid;
use proto::operator::Keepalived;
use runtime::files;
use runtime::network::is_own_address;

use super::own_parts::OwnPart;

/// Reads the state of the host whose files are below `root`. Blocks.
#[must_use]
pub fn read(root: &Path, own_parts: &[OwnPart]) -> Keepalived {
    let is_running = PID_FILES.iter().any(|file| runs(&root.join(file)));
    let is_installed = is_running || root.join("usr/sbin/keepalived").exists();
    if !is_installed || own_parts.contains(&OwnPart::Keepalived) {
        return Keepalived::default();
    }
    let name = files::read_optional(&root.join("proc/sys/kernel/hostname")).unwrap_or_default();
    let name = name.trim().split('.').next().unwrap_or_default();
    let parsed = files::read(&root.join(CONFIG_FILE), |_| Ok(()))
        .map(|bytes| parse(&String::from_utf8_lossy(&bytes), name));
    let config = parsed.unwrap_or(Parsed {
        is_incomplete: true,
        ..Parsed::default()
    });
    let priorities = config.addresses.iter().take(MAX_ADDRESSES);
    let addresses = priorities.clone().map(|(address, _)| address);
    let held = addresses.clone().filter(|address| is_held(**address));
    Keepalived {
        is_running,
        held: held.map(IpAddr::to_string).collect(),
        addresses: addresses.map(IpAddr::to_string).collect(),
        is_incomplete: config.is_incomplete,
        lacks_weight: config.checks_readiness && config.weight == 0,
        weight: if config.checks_readiness {
            config.weight
        } else {
            0
        },
        ignores_priority: config.has_nopreempt
            || (config.has_sync_group && !config.groups_use_weight),
        priorities: priorities
            .map(|(address, priority)| (address.to_string(), *priority))
            .collect(),
    }
}

/// The unit hides the processes of other users, but a signal still tells whether one exists.
fn runs(pid_file: &Path) -> bool {
    let Ok(text) = files::read_optional(pid_file) else {
        return pid_file.exists();
    };
    let pid = text.trim().parse().ok().filter(|pid| *pid > 0);
    pid.is_some_and(|pid| kill(Pid::from_raw(pid), None) != Err(Errno::ESRCH))
}

/// A second IPv4 address in a subnet is never the source of a route, so that needs another test.
fn is_held(address: IpAddr) -> bool {
    let can_send = || UdpSocket::bind((address, 0))?.connect((address, 9));
    is_own_address(address) || (address.is_ipv4() && can_send().is_ok())
}

#[derive(Debug, Default)]
struct Parsed {
    /// Each with the priority of its instance.
    addresses: BTreeMap<IpAddr, u32>,
    is_incomplete: bool,
    checks_readiness: bool,
    /// Without its sign: a bonus for success works like a penalty for failure.
    weight: u32,
    has_nopreempt: bool,
    has_sync_group: bool,
    groups_use_weight: bool,
}

/// `host` is the name that lines with `@` compare.
fn parse(text: &str, host: &str) -> Parsed {
    let mut parsed = Parsed::default();
    let mut variables = BTreeMap::new();
    let mut is_in_list = false;
    let mut priority = DEFAULT_PRIORITY;
    let mut of_instance = Vec::new();
    for line in text.lines().filter_map(|line| applying_part(line, host)) {
        if let Some((name, value)) = definition(line) {
            parsed.is_incomplete |= value.ends_with('\\');
            variables.insert(name, value);
            continue;
        }
        let line = expand(line, &variables);
        parsed.checks_readiness |= line.contains("/readyz");
        let line = line.replace('{', " { ").replace('}', " } ");
        // An entry begins with its address. Options follow, which can also be addresses.
        let mut begins_entry = true;
        let mut words = line.split_whitespace().peekable();
        while let Some(word) = words.next() {
            let number = words
                .peek()
                .and_then(|next| next.trim_start_matches('-').parse().ok());
            match word {
                "virtual_ipaddress" | "virtual_ipaddress_excluded" => is_in_list = true,
                "{" => {}
                "}" => is_in_list = false,
                "vrrp_instance" => (priority, of_instance) = (DEFAULT_PRIORITY, Vec::new()),
                "priority" => priority = number.unwrap_or(priority),
                "weight" => parsed.weight = parsed.weight.max(number.unwrap_or_default()),
                "nopreempt" => parsed.has_nopreempt = true,
                "vrrp_sync_group" => parsed.has_sync_group = true,
                "sync_group_tracking_weight" => parsed.groups_use_weight = true,
                _ if is_in_list && begins_entry => {
                    match word.split('/').next().and_then(|text| text.parse().ok()) {
                        Some(address) if of_instance.len() < MAX_ADDRESSES => {
                            of_instance.push(address);
                        }
                        _ => parsed.is_incomplete = true,
                    }
                }
                _ => parsed.is_incomplete |= begins_entry && word.starts_with("include"),
            }
            parsed
                .addresses
                .extend(of_instance.iter().map(|address| (*address, priority)));
            begins_entry = word == "{";
        }
    }
    parsed
}

/// Removes the comment and the condition of a line. Returns None if the line is for another host.
fn applying_part<'a>(line: &'a str, host: &str) -> Option<&'a str> {
    let line = line.split(['#', '!']).next()?.trim();
    let Some(condition) = line.strip_prefix('@') else {
        return Some(line);
    };
    let (name, rest) = condition.split_once(char::is_whitespace)?;
    let applies = name
        .strip_prefix('^')
        .map_or(name == host, |other| other != host);
    applies.then_some(rest.trim())
}

fn definition(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.strip_prefix('$')?.split_once('=')?;
    name.trim_end()
        .chars()
        .all(is_in_name)
        .then(|| (name.trim_end(), value.trim()))
}

/// Replaces `$NAME` and `${NAME}`. Unknown names, and those in values, stay.
fn expand(line: &str, variables: &BTreeMap<&str, &str>) -> String {
    let mut parts = line.split('$');
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let braced = part.strip_prefix('{').and_then(|rest| rest.split_once('}'));
        let end = part.find(|c| !is_in_name(c)).unwrap_or(part.len());
        let (name, rest) = braced.unwrap_or_else(|| part.split_at(end));
        expanded += variables.get(name).unwrap_or(&"$");
        expanded += rest;
    }
    expanded
}

fn is_in_name(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

/// Below the root directory.
const CONFIG_FILE: &str = "etc/keepalived/keepalived.conf";
const PID_FILES: [&str; 2] = ["run/keepalived.pid", "run/keepalived/keepalived.pid"];
const DEFAULT_PRIORITY: u32 = 100;
/// A farm has one for each broker.
const MAX_ADDRESSES: usize = 64;

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{CONFIG_FILE, OwnPart, PID_FILES, parse, read};

    const EXAMPLE: &str = include_str!("../../../deploy/examples/keepalived.conf");

    #[test]
    fn addresses_are_found_or_marked_as_incomplete() {
        for (text, expected) in [
            (EXAMPLE, "192.0.2.101 192.0.2.102"),
            (&EXAMPLE.replace('\n', "\r\n"), "192.0.2.101 192.0.2.102"),
            ("", ""),
            (
                "virtual_ipaddress { 10.0.0.1/24 brd 10.0.0.255 }",
                "10.0.0.1",
            ),
            (
                "virtual_ipaddress\n{\n2001:DB8:0::1/64 dev eth0\n}",
                "2001:db8::1",
            ),
            (
                "virtual_ipaddress_excluded{\n10.0.0.1\n}\nunicast_peer {\n10.0.0.2\n}",
                "10.0.0.1",
            ),
            (
                "virtual_ipaddress {\n# 10.0.0.1\n10.0.0.2 ! }\n10.0.0.3\n}",
                "10.0.0.2 10.0.0.3",
            ),
            (
                "virtual_ipaddress {\n@b1 10.0.0.1\n@b2 10.0.0.2\n@^b1 10.0.0.3\n@^b2 10.0.0.4\n}",
                "10.0.0.1 10.0.0.4",
            ),
            (
                "@b1 $NET=10.0.0\n@b2 $NET=10.9.9\nvirtual_ipaddress {\n${NET}.1\n$NET.2\n}",
                "10.0.0.1 10.0.0.2",
            ),
            (
                "virtual_ipaddress {\n$UNKNOWN\n10.0.0.1\n}",
                "10.0.0.1 incomplete",
            ),
            (
                "virtual_ipaddress {\n~SEQ(N,1,2) 10.0.0.$N\n}",
                "incomplete",
            ),
            ("include /etc/keepalived/conf.d/*.conf", "incomplete"),
            ("$BLOCK= \\\nvrrp_instance a {", "incomplete"),
        ] {
            let parsed = parse(text, "b1");
            let mut found = Vec::from_iter(parsed.addresses.keys().map(ToString::to_string));
            found.extend(parsed.is_incomplete.then(|| "incomplete".to_owned()));
            assert_eq!(found.join(" "), expected, "{text}");
        }
    }

    #[test]
    fn host_tells_what_it_could_hold_and_what_it_holds() {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        let state = || read(root.path(), &[]);
        write(CONFIG_FILE, &EXAMPLE.replace("192.0.2.101", "127.0.0.9"));
        assert!(state().addresses.is_empty(), "keepalived was removed");
        write("usr/sbin/keepalived", "");
        write(PID_FILES[0], &format!("{}\n", i32::MAX));
        assert!(!state().is_running && !state().lacks_weight);
        write(PID_FILES[0], "1\n");
        assert!(state().is_running);
        assert_eq!(state().addresses, ["127.0.0.9", "192.0.2.102"]);
        assert_eq!(state().held, ["127.0.0.9"]);
        assert!(!read(root.path(), &[OwnPart::Keepalived]).is_running);
        write(CONFIG_FILE, &EXAMPLE.replace("weight", "#"));
        assert!(state().lacks_weight);
        write("proc/sys/kernel/hostname", "broker1\n");
        for (more, ignores_priority) in [
            ("", false),
            ("vrrp_instance other {\nnopreempt\n}", true),
            ("vrrp_sync_group both {\n}", true),
            (
                "vrrp_sync_group both {\nsync_group_tracking_weight\n}",
                false,
            ),
        ] {
            write(CONFIG_FILE, &format!("{EXAMPLE}{more}\n"));
            let state = state();
            let priorities =
                ["192.0.2.101", "192.0.2.102"].map(|address| state.priorities[address]);
            assert_eq!(
                (state.weight, priorities, state.ignores_priority),
                (60, [150, 100], ignores_priority),
                "{more}"
            );
        }
    }
}

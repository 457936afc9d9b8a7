//! The rules of this host's sshd for users, as root has saved them for the daemon, which can't ask sshd.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};

use proto::sshd::{SshdSettings, value_of};

/// In the `RuntimeDirectory` of x2gobroker-daemon-sshd.service.
pub const SSHD_RULES_FILE: &str = "/run/x2gobroker-daemon-sshd/rules";

/// Returns the text to save: the lines of `sshd -T` that exclude users, and its addresses. None if a `Match` block in one of
/// sshd's `files` may replace the rules.
pub fn sshd_rules(general: &SshdSettings, files: &[String]) -> Option<String> {
    let is_rule = |line: &str| {
        KEYWORDS
            .iter()
            .any(|keyword| value_of(line, keyword).is_some())
    };
    let is_unknown_file = |line: &str| {
        value_of(line, "Include").is_some_and(|files| {
            let is_known = |file: &str| {
                file.ends_with("sshd_config.d/*.conf") || file.starts_with("/etc/crypto-policies/")
            };
            !files.split_whitespace().all(is_known)
        })
    };
    let has_conditions = |text: &String| {
        let mut in_blocks = text
            .lines()
            .skip_while(|line| value_of(line, "Match").is_none());
        text.lines().any(is_unknown_file)
            || in_blocks.any(|line| is_rule(line) || value_of(line, "Include").is_some())
    };
    let printed = general.to_string();
    let rules = printed
        .lines()
        .filter(|line| is_rule(line) || value_of(line, "ListenAddress").is_some());
    (!files.iter().any(has_conditions)).then(|| rules.flat_map(|line| [line, "\n"]).collect())
}

pub(super) fn read() -> Option<SshdSettings> {
    Some(SshdSettings::parse(
        &fs::read_to_string(SSHD_RULES_FILE).ok()?,
    ))
}

/// Returns whether the kernel knows that nothing listens on sshd's ports. A test connection would appear in sshd's log.
pub(super) fn is_stopped(settings: &SshdSettings) -> bool {
    let ports = settings.ports();
    let listens = |table| File::open(table).map(|file| has_listener(BufReader::new(file), &ports));
    !ports.is_empty()
        && listens("/proc/net/tcp").is_ok_and(|it| !it)
        // A host without IPv6 lacks this file.
        && !listens("/proc/net/tcp6").unwrap_or(false)
}

/// Reads only the listening sockets, which come first. A broker can have thousands of others.
fn has_listener(table: impl BufRead, ports: &BTreeSet<u16>) -> bool {
    let listening_port = |line: String| {
        let [_, local, _, "0A", ..] = *Vec::from_iter(line.split_whitespace()) else {
            return None;
        };
        u16::from_str_radix(local.rsplit_once(':')?.1, 16).ok()
    };
    let lines = table.lines().map_while(Result::ok).skip(1);
    lines
        .map_while(listening_port)
        .any(|port| ports.contains(&port))
}

const KEYWORDS: [&str; 4] = ["AllowUsers", "DenyUsers", "AllowGroups", "DenyGroups"];

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::{SshdSettings, is_stopped, sshd_rules};

    #[test]
    fn sshd_is_stopped_only_if_none_of_its_ports_is_open() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let open = format!("listenaddress {}", listener.local_addr().unwrap());
        // Nothing can listen on this port.
        let closed = "listenaddress 0.0.0.0:0";
        for (printed, expected) in [
            (closed, true),
            (&format!("{closed}\n{open}"), false),
            ("", false),
        ] {
            let saved = sshd_rules(&SshdSettings::parse(printed), &[]).unwrap();
            assert_eq!(
                is_stopped(&SshdSettings::parse(&saved)),
                expected,
                "{printed}"
            );
        }
    }

    #[test]
    fn rules_are_saved_unless_a_block_may_replace_them() {
        let general = SshdSettings::parse("port 22\nallowgroups sudo\nDenyUsers ann\n");
        for (file, is_saved) in [
            (
                "Include /etc/ssh/sshd_config.d/*.conf\nAllowGroups sudo",
                true,
            ),
            (
                include_str!("../../../../deploy/examples/sshd-broker.conf"),
                true,
            ),
            ("#Match Address 10.*\nAllowGroups sudo", true),
            ("Match Address 10.*\n  allowgroups=users", false),
            ("Match all\nInclude /etc/ssh/sshd_config.d/*.conf", false),
            ("Include /etc/site/sshd", false),
        ] {
            let saved = sshd_rules(&general, &["Match User a".to_owned(), file.to_owned()]);
            assert_eq!(
                saved.as_deref(),
                is_saved.then_some("allowgroups sudo\nDenyUsers ann\n"),
                "{file}"
            );
        }
    }
}

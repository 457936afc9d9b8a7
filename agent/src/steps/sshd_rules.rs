//! What the settings of sshd mean for a login, see sshd_config(5).

use proto::sshd::{SshdSettings, value_of};

/// What the settings depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Conditions {
    None,
    OfUser,
    /// Such as the address of the client, which may be another one here than at the broker.
    OfConnection,
}

impl Conditions {
    /// `written` is the content of all files of sshd.
    pub(super) fn of(written: &str) -> Self {
        // The crypto policy of Enterprise Linux only selects algorithms.
        let is_known = |file: &str| {
            file.ends_with("sshd_config.d/*.conf") || file.starts_with("/etc/crypto-policies/")
        };
        let of_line = |line: &str| {
            let line = line.to_ascii_lowercase();
            let mut words = line.split([' ', '\t', '=']).filter(|word| !word.is_empty());
            match words.next() {
                Some("match") if words.any(|word| OF_CONNECTION.contains(&word)) => {
                    Self::OfConnection
                }
                Some("match") => Self::OfUser,
                // Other files can have any condition.
                Some("include") if !words.all(is_known) => Self::OfConnection,
                _ => Self::None,
            }
        };
        let lines = written.lines().map(str::trim);
        let lines = Vec::from_iter(lines.filter(|line| !line.is_empty() && !line.starts_with('#')));
        let blocks = lines.chunk_by(|_, next| !has_keyword(next, "Match"));
        let relevant = blocks.filter(|block| !is_only_about_passwords(block));
        relevant
            .flatten()
            .copied()
            .map(of_line)
            .max()
            .unwrap_or(Self::None)
    }
}

/// Such a block changes no result of this module. One without lines comes from a file that only root can read.
fn is_only_about_passwords(block: &[&str]) -> bool {
    let is_about_passwords = |line: &&str| {
        has_keyword(line, "PasswordAuthentication")
            || has_keyword(line, "KbdInteractiveAuthentication")
    };
    block.split_first().is_some_and(|(first, lines)| {
        has_keyword(first, "Match") && !lines.is_empty() && lines.iter().all(is_about_passwords)
    })
}

fn has_keyword(line: &str, keyword: &str) -> bool {
    value_of(line, keyword).is_some()
}

/// Returns a line with which no X2Go session can start. Clients run commands, and get the picture through a tunnel.
pub(super) fn against_sessions(settings: &SshdSettings) -> Option<String> {
    first_line(settings, &AGAINST_TUNNELS).or_else(|| against_commands(settings))
}

/// Returns a line with which not even a browser gets a session.
pub(super) fn against_commands(settings: &SshdSettings) -> Option<String> {
    first_line(settings, &AGAINST_COMMANDS)
}

fn first_line(settings: &SshdSettings, lines: &[(&str, &str)]) -> Option<String> {
    lines
        .iter()
        .find_map(|(keyword, value)| line_if(settings, keyword, |found| found == *value))
}

/// Returns a line with which sshd refuses all temporary keys.
pub(super) fn against_keys(settings: &SshdSettings) -> Option<String> {
    line_if(settings, "PubkeyAuthentication", |value| value == "no")
}

/// The types of the keys for X2Go Client that sshd accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ClientKeys {
    pub(super) rsa: bool,
    pub(super) ecdsa: bool,
}

impl ClientKeys {
    pub(super) fn of(settings: &SshdSettings) -> Self {
        let is_too_short = |value: &str| value.parse().is_ok_and(|bits: u32| bits > KEY_BITS);
        let accepts = |algorithm: &str| accepts_user_key(settings, algorithm);
        Self {
            rsa: ["rsa-sha2-512", "rsa-sha2-256", "ssh-rsa"]
                .into_iter()
                .any(accepts)
                && !settings.values("RequiredRSASize").any(is_too_short),
            ecdsa: accepts("ecdsa-sha2-nistp256"),
        }
    }

    pub(super) fn any(self) -> bool {
        self.rsa || self.ecdsa
    }
}

pub(super) fn accepts_user_key(settings: &SshdSettings, algorithm: &str) -> bool {
    // Before OpenSSH 8.5, the keyword has another name.
    allows(settings, "PubkeyAcceptedAlgorithms", algorithm)
        && allows(settings, "PubkeyAcceptedKeyTypes", algorithm)
}

/// A keyword that sshd does not print forbids nothing.
pub(super) fn allows(settings: &SshdSettings, keyword: &str, algorithm: &str) -> bool {
    let mut lists = settings.values(keyword);
    lists.all(|list| list.split(',').any(|name| name == algorithm))
}

fn line_if(
    settings: &SshdSettings,
    keyword: &str,
    is_meant: impl Fn(&str) -> bool,
) -> Option<String> {
    let value = settings.values(keyword).find(|value| is_meant(value))?;
    Some(format!("{keyword} {value}"))
}

pub(super) const NO_CLIENT_KEYS: &str =
    "PubkeyAcceptedAlgorithms of sshd allows neither ECDSA nor RSA keys of 3072 bits";
const OF_CONNECTION: [&str; 6] = [
    "address",
    "host",
    "localaddress",
    "localport",
    "rdomain",
    "version",
];
const AGAINST_TUNNELS: [(&str, &str); 4] = [
    ("DisableForwarding", "yes"),
    ("AllowTcpForwarding", "no"),
    ("AllowTcpForwarding", "remote"),
    ("PermitOpen", "none"),
];
const AGAINST_COMMANDS: [(&str, &str); 3] = [
    ("MaxSessions", "0"),
    ("RefuseConnection", "yes"),
    ("ForceCommand", "internal-sftp"),
];
/// The size of the keys that brokers create.
const KEY_BITS: u32 = 3072;

#[cfg(test)]
mod tests {
    use super::{Conditions, SshdSettings, against_keys, against_sessions};

    #[test]
    fn block_that_only_concerns_passwords_is_no_condition() {
        for (lines, expected) in [
            ("PasswordAuthentication no\n\n# why", Conditions::None),
            (
                "PasswordAuthentication no\nMatch User a",
                Conditions::OfUser,
            ),
            (
                "PasswordAuthentication no\nDenyUsers a",
                Conditions::OfConnection,
            ),
            ("", Conditions::OfConnection),
        ] {
            let written = format!("Port 22\nMatch Address *\n{lines}");
            assert_eq!(Conditions::of(&written), expected, "{lines}");
        }
    }

    #[test]
    fn lines_against_sessions_and_keys_are_named() {
        let usual = "listenaddress [::]:22\nlistenaddress 10.0.0.1:2222 rdomain a\nallowtcpforwarding local\n\
                     requiredrsasize 3072\n";
        let settings = SshdSettings::parse(usual);
        assert_eq!(settings.ports(), [22, 2222].into());
        assert_eq!(
            (against_sessions(&settings), against_keys(&settings)),
            (None, None)
        );
        let settings = SshdSettings::parse("disableforwarding yes\n");
        assert_eq!(
            against_sessions(&settings).unwrap(),
            "DisableForwarding yes"
        );
    }

    #[test]
    fn accepted_types_of_keys_are_found() {
        for (printed, rsa, ecdsa) in [
            ("requiredrsasize 3072", true, true),
            ("requiredrsasize 4096", false, true),
            (
                "pubkeyacceptedalgorithms ssh-ed25519,rsa-sha2-512,rsa-sha2-256",
                true,
                false,
            ),
            ("pubkeyacceptedkeytypes ssh-ed25519", false, false),
        ] {
            let found = super::ClientKeys::of(&SshdSettings::parse(printed));
            assert_eq!(found, super::ClientKeys { rsa, ecdsa }, "{printed}");
        }
    }

    #[test]
    fn conditions_are_found_in_the_files() {
        for (written, expected) in [
            (
                "Include /etc/ssh/sshd_config.d/*.conf\n#Match User a\n",
                Conditions::None,
            ),
            (
                "Include /etc/crypto-policies/back-ends/opensshserver.config\n",
                Conditions::None,
            ),
            ("Match Group x2gousers\n", Conditions::OfUser),
            (
                "Match User a\n  match=User b Address 10.*\n",
                Conditions::OfConnection,
            ),
            ("Include /etc/site/sshd\n", Conditions::OfConnection),
        ] {
            assert_eq!(Conditions::of(written), expected, "{written}");
        }
    }
}

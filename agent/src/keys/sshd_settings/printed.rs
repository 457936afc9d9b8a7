//! The settings of sshd that concern keys, and the lines that add temporary keys to them.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use nix::errno::Errno;
use nix::unistd::{AccessFlags, access};
use proto::KeyFile;
use proto::sshd::{SshdSettings, value_of};
use provision::sshd;
use runtime::files::directory_of;
use runtime::program::run;

use crate::keys::KeysMode;
use crate::keys::socket::HELPER_ACCOUNT;

/// The settings that concern keys.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct KeySettings {
    /// Values of `AuthorizedKeysFile`.
    pub(super) files: Vec<String>,
    /// The words of `AuthorizedKeysCommand`.
    pub(crate) command: Vec<String>,
    /// The account that runs it. Empty without a command.
    pub(super) command_user: Vec<String>,
}

/// The logins for which settings apply.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Scope<'a> {
    General,
    User(&'a str),
    /// From the internet to this local port.
    Outside(u16),
}

/// Returns the settings of sshd. sshd needs a host key for that. Only root can read those of
/// this host, so others name a key of their own.
pub(super) async fn print(own_key: &Path, scope: Scope<'_>) -> anyhow::Result<SshdSettings> {
    // sshd would silently leave out the files in this directory.
    let included = directory_of(Path::new(OWN_FILE));
    ensure!(
        !is_forbidden(included),
        "only root can read {}",
        included.display()
    );
    let own_key = own_key.to_string_lossy();
    let connection = scope.connection();
    let mut arguments = vec!["-T", "-h", &own_key];
    arguments.extend(connection.iter().flat_map(|connection| ["-C", connection]));
    run(sshd::PROGRAM, &arguments, Stdio::null(), RUN_TIMEOUT)
        .await
        .map(|printed| SshdSettings::parse(&printed))
        .with_context(|| format!("\"{} {}\" failed", sshd::PROGRAM, arguments.join(" ")))
}

impl Scope<'_> {
    /// Returns the value for `sshd -C`.
    pub(super) fn connection(self) -> Option<String> {
        match self {
            Self::General => None,
            Self::User(user) => Some(format!("user={user}")),
            Self::Outside(port) => Some(format!(
                "user=nobody,host={OUTSIDE_ADDRESS},addr={OUTSIDE_ADDRESS},lport={port}"
            )),
        }
    }
}

/// Returns whether a file or directory exists that this process may not read.
pub(super) fn is_forbidden(path: &Path) -> bool {
    access(path, AccessFlags::R_OK) == Err(Errno::EACCES)
}

impl From<&SshdSettings> for KeySettings {
    fn from(settings: &SshdSettings) -> Self {
        let words = |keyword| {
            let value = settings.value(keyword).unwrap_or_default();
            value
                .split_whitespace()
                .filter(|word| *word != "none")
                .map(str::to_owned)
                .collect()
        };
        Self {
            files: words("AuthorizedKeysFile"),
            command: words("AuthorizedKeysCommand"),
            command_user: words("AuthorizedKeysCommandUser"),
        }
    }
}

impl KeySettings {
    /// Parses lines of a configuration file.
    pub(crate) fn parse(lines: &str) -> Self {
        Self::from(&SshdSettings::parse(lines))
    }

    pub(crate) fn reads(&self, file: &KeyFile) -> bool {
        self.files.iter().any(|known| {
            // Other names are relative to the home directory.
            known == file.as_str() || format!("%h/{known}") == file.as_str()
        })
    }

    pub(super) fn asks_agent(&self) -> bool {
        self.command.iter().any(|word| word == HELPER)
    }

    /// Returns whether users can already install keys of their own.
    pub(super) fn reads_homes(&self) -> bool {
        self.files.iter().any(|file| !file.starts_with('/'))
    }

    /// Returns the lines with which sshd also finds temporary keys. Empty if it does already. `wanted` are
    /// the files of the keys.
    pub(crate) fn additions(&self, mode: KeysMode, wanted: &[KeyFile]) -> anyhow::Result<String> {
        match mode {
            KeysMode::Files => self.line_for_files(wanted),
            // Legacy brokers write key files without asking the agent.
            KeysMode::Command if self.reads_homes() => {
                Ok(self.line_for_files(wanted)? + &self.lines_for_command()?)
            }
            KeysMode::Command => self.lines_for_command(),
            KeysMode::Off => Ok(String::new()),
        }
    }

    fn line_for_files(&self, wanted: &[KeyFile]) -> anyhow::Result<String> {
        let unread = wanted.iter().filter(|file| !self.reads(file));
        let added: Vec<&str> = unread.map(KeyFile::as_str).collect();
        if added.is_empty() {
            return Ok(String::new());
        }
        ensure!(
            self.reads_homes(),
            "sshd reads no key files in the homes of users, where they could install keys of \
             their own; use keys = \"command\" in /etc/x2go/x2gobroker-agentd.toml"
        );
        let (files, added) = (self.files.join(" "), added.join(" "));
        Ok(format!(
            "{ADDED} {added}\nAuthorizedKeysFile {files} {added}\n"
        ))
    }

    fn lines_for_command(&self) -> anyhow::Result<String> {
        if self.asks_agent() {
            return Ok(String::new());
        }
        let words: Vec<&str> = self.command.iter().map(String::as_str).collect();
        let user = self.command_user.join(" ");
        // Another account can have rights that the program needs, for example to read a password.
        let can_change_user = ["nobody", "x2gobroker", HELPER_ACCOUNT].contains(&user.as_str());
        let other = match words.as_slice() {
            [] => String::new(),
            // Without arguments, sshd passes the name of the user, too.
            [program] | [program, "%u"] if can_change_user => format!("--also {program} "),
            _ => bail!(
                "sshd runs another AuthorizedKeysCommand, as {user}: {}; use keys = \"files\" in \
                 /etc/x2go/x2gobroker-agentd.toml",
                words.join(" ")
            ),
        };
        Ok(format!(
            "AuthorizedKeysCommand {HELPER} {other}%u\nAuthorizedKeysCommandUser {HELPER_ACCOUNT}\n"
        ))
    }
}

/// Returns the first value for a keyword in the text of a configuration file.
pub(crate) fn find_value<'a>(text: &'a str, keyword: &str) -> Option<&'a str> {
    text.lines().find_map(|line| value_of(line, keyword))
}

/// Returns whether a setting of sshd can name this file.
pub(crate) fn can_be_named(file: &str) -> bool {
    KeyFile::objection_of_sshd(file).is_none()
}

/// Returns the files that a text of ours adds to those of the operator.
pub(crate) fn added_files(own_text: &str) -> impl Iterator<Item = &str> {
    let listed = |keyword| find_value(own_text, keyword);
    let (files, part) = match listed(ADDED) {
        Some(added) => (added, ""),
        // Earlier versions wrote no such comment.
        None => (listed("authorizedkeysfile").unwrap_or_default(), "x2go"),
    };
    files
        .split_whitespace()
        .filter(move |file| file.contains(part))
}

/// Begins the comment that tells our files from those that were copied.
const ADDED: &str = "#Added";

/// sshd uses the first value that it reads, so this file comes before others, such as 04-ipa.conf.
pub(crate) const OWN_FILE: &str = "/etc/ssh/sshd_config.d/01-x2gobroker.conf";

/// Reserved for documentation (RFC 5737), so it is in no network of the site.
const OUTSIDE_ADDRESS: &str = "198.51.100.201";

/// These programs take milliseconds, unless the name service is slow. Longer than the minute after which
/// [`runtime::Checks`] reports that a check hangs.
const RUN_TIMEOUT: Duration = Duration::from_secs(100);
pub(crate) const HELPER: &str = "/usr/lib/x2go/x2gobroker-authorizedkeys";

#[cfg(test)]
mod tests {
    use proto::KeyFile;

    use super::{ADDED, KeySettings, added_files};
    use crate::keys::KeysMode;
    use crate::keys::requested::requested_files;

    #[test]
    fn released_file_for_sshd_adds_the_requested_key_file() {
        let data = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/data/released");
        for version in ["94f91527", "5f1e0168", "d12844eb"] {
            let requested = requested_files(format!("{data}/{version}/agent-state").as_ref());
            assert_eq!(requested, [KeyFile::default()]);
            let own = format!("{data}/{version}/written-on-server/01-x2gobroker.conf");
            let own = std::fs::read_to_string(own).unwrap();
            assert_eq!(Vec::from_iter(added_files(&own)), [requested[0].as_str()]);
        }
        for version in ["5d7334f9", "46f98cf0", "1fef7a42"] {
            let own = format!("{data}/{version}/written-on-server/01-x2gobroker.conf");
            let own = std::fs::read_to_string(own).unwrap();
            assert_eq!(
                Vec::from_iter(added_files(&own)),
                [KeyFile::default().as_str()]
            );
        }
    }

    #[test]
    fn sshd_keeps_its_other_keys() {
        let wanted = [KeyFile::default()];
        let debian = "port 22\nauthorizedkeyscommand none\nauthorizedkeyscommanduser none\n\
                      authorizedkeysfile .ssh/authorized_keys .ssh/authorized_keys2\n";
        let ipa = "authorizedkeyscommand /usr/bin/sss_ssh_authorizedkeys\n\
                   authorizedkeyscommanduser nobody\nauthorizedkeysfile .ssh/authorized_keys\n";
        let helper = "AuthorizedKeysCommand /usr/lib/x2go/x2gobroker-authorizedkeys";
        let user = "AuthorizedKeysCommandUser x2gobroker-keys";
        for (printed, mode, expected) in [
            (
                debian,
                KeysMode::Files,
                "AuthorizedKeysFile .ssh/authorized_keys .ssh/authorized_keys2 \
                 %h/.x2go/authorized_keys\n"
                    .to_owned(),
            ),
            (
                ipa,
                KeysMode::Files,
                "AuthorizedKeysFile .ssh/authorized_keys %h/.x2go/authorized_keys\n".to_owned(),
            ),
            (debian, KeysMode::Command, format!("{helper} %u\n{user}\n")),
            (
                ipa,
                KeysMode::Command,
                format!("{helper} --also /usr/bin/sss_ssh_authorizedkeys %u\n{user}\n"),
            ),
            (debian, KeysMode::Off, String::new()),
        ] {
            let files = &wanted[..usize::from(mode == KeysMode::Files)];
            let added = KeySettings::parse(printed).additions(mode, files).unwrap();
            assert_eq!(
                added.replace(&format!("{ADDED} {}\n", wanted[0]), ""),
                expected
            );
            let again = KeySettings::parse(&added);
            assert_eq!(again.additions(mode, files).unwrap(), "");
        }
        for (other, mode) in [
            (
                "authorizedkeyscommand /usr/bin/keys %t %k\n",
                KeysMode::Command,
            ),
            (
                "authorizedkeyscommand /usr/bin/keys\nauthorizedkeyscommanduser ldap\n",
                KeysMode::Command,
            ),
            // Users must not get the right to install keys.
            ("authorizedkeysfile none\n", KeysMode::Files),
            ("authorizedkeysfile /etc/ssh/keys/%u\n", KeysMode::Files),
        ] {
            KeySettings::parse(other)
                .additions(mode, &wanted)
                .unwrap_err();
        }
        let relative = "authorizedkeysfile .x2go/authorized_keys\n";
        let added = KeySettings::parse(relative).additions(KeysMode::Files, &wanted);
        assert_eq!(added.unwrap(), "");
    }
}

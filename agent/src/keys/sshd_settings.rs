//! How sshd of this server finds temporary keys: what its settings say, and a setting that makes it
//! read them.
//!
//! Debian's default lacks the file of these keys, and sshd runs only one `AuthorizedKeysCommand`,
//! which FreeIPA uses for the keys in its directory. In both cases, the agent installs keys, but users
//! still type their passwords.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use nix::unistd::geteuid;
use proto::{KeyFile, Problem};
use runtime::files::{PUBLIC, write_file};
use runtime::program::run;

use super::KeysMode;
use super::requested::requested_files;

/// The settings in force that concern keys, as `sshd -T` prints them.
#[derive(Debug, Default, PartialEq, Eq)]
struct Settings {
    /// Values of `AuthorizedKeysFile`.
    files: Vec<String>,
    /// The words of `AuthorizedKeysCommand`.
    command: Vec<String>,
    /// The account that runs it. Empty without a command.
    command_user: Vec<String>,
}

impl Settings {
    /// Asks sshd, which needs a host key for that. Only root can read those of this host, so others name a
    /// key of their own.
    async fn read(own_key: Option<&Path>) -> anyhow::Result<Self> {
        let own_key = own_key.map(|path| path.display().to_string());
        let mut arguments = vec!["-T"];
        if let Some(path) = &own_key {
            arguments.extend(["-h", path]);
        }
        let printed = run(SSHD, &arguments, Stdio::null(), RUN_LIMIT)
            .await
            .with_context(|| format!("\"{SSHD} {}\" failed", arguments.join(" ")))?;
        Ok(Self::parse(&printed))
    }

    /// Reads these files of sshd, up to their first `Match`. Skips those that can't be read.
    fn of_files(paths: &[PathBuf]) -> Self {
        let mut general = String::new();
        for path in paths {
            let text = fs::read_to_string(path).unwrap_or_default();
            for line in text
                .lines()
                .take_while(|line| value_of(line, "match").is_none())
            {
                general.push_str(line);
                general.push('\n');
            }
        }
        Self::parse(&general)
    }

    fn parse(printed: &str) -> Self {
        let value = |name: &str| {
            let line = printed.lines().find_map(|line| value_of(line, name));
            line.unwrap_or_default()
                .split_whitespace()
                .filter(|word| *word != "none")
                .map(str::to_owned)
                .collect()
        };
        Self {
            files: value("authorizedkeysfile"),
            command: value("authorizedkeyscommand"),
            command_user: value("authorizedkeyscommanduser"),
        }
    }

    fn reads(&self, file: &KeyFile) -> bool {
        self.files.iter().any(|known| {
            // Other names are relative to the home directory.
            known == file.as_str() || format!("%h/{known}") == file.as_str()
        })
    }

    fn asks_agent(&self) -> bool {
        self.command.iter().any(|word| word == HELPER)
    }

    /// Returns whether users can already install keys of their own.
    fn reads_homes(&self) -> bool {
        self.files.iter().any(|file| !file.starts_with('/'))
    }

    /// Returns the lines with which sshd also finds temporary keys. Empty if it does already. `wanted` are
    /// the files of the keys.
    fn additions(&self, mode: KeysMode, wanted: &[KeyFile]) -> anyhow::Result<String> {
        match mode {
            KeysMode::Files => self.line_for_files(wanted),
            KeysMode::Command => self.lines_for_command(),
            KeysMode::Off => Ok(String::new()),
        }
    }

    fn line_for_files(&self, wanted: &[KeyFile]) -> anyhow::Result<String> {
        let mut files: Vec<&str> = self.files.iter().map(String::as_str).collect();
        for file in wanted {
            if !self.reads(file) {
                files.push(file.as_str());
            }
        }
        if files.len() == self.files.len() {
            return Ok(String::new());
        }
        ensure!(
            self.reads_homes(),
            "sshd reads no key files in the homes of users, where they could install keys of \
             their own; use keys = \"command\" in /etc/x2go/x2gobroker-agentd.toml"
        );
        Ok(format!("AuthorizedKeysFile {}\n", files.join(" ")))
    }

    fn lines_for_command(&self) -> anyhow::Result<String> {
        if self.asks_agent() {
            return Ok(String::new());
        }
        let words: Vec<&str> = self.command.iter().map(String::as_str).collect();
        let user = self.command_user.join(" ");
        // Another account can have rights that the program needs, for example to read a password.
        let can_change_user = user == "nobody" || user == "x2gobroker";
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
            "AuthorizedKeysCommand {HELPER} {other}%u\nAuthorizedKeysCommandUser x2gobroker\n"
        ))
    }
}

/// Returns the value in a line of settings, if the line has this keyword.
fn value_of<'a>(line: &'a str, keyword: &str) -> Option<&'a str> {
    let separators = [' ', '\t', '='];
    let (found, value) = line.trim_start().split_once(separators)?;
    found
        .eq_ignore_ascii_case(keyword)
        .then_some(value.trim_start_matches(separators))
}

/// Returns the settings without `own_file`, if that hides their `AuthorizedKeysCommand`. This happens if a host
/// is enrolled in FreeIPA after the set-up. `sshd -T` does not print hidden values, so this reads the files.
fn hidden_by(own_file: &Path) -> Option<Settings> {
    let included = own_file.parent()?;
    let mut paths: Vec<PathBuf> = fs::read_dir(included)
        .ok()?
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|ending| ending == "conf"))
        .collect();
    paths.sort();
    paths.push(included.with_file_name("sshd_config"));
    let in_force = Settings::of_files(&paths);
    paths.retain(|path| path.as_path() != own_file);
    let others = Settings::of_files(&paths);
    let is_run = in_force.command.contains(others.command.first()?);
    if is_run { None } else { Some(others) }
}

/// Changes the settings of sshd so that it finds temporary keys, if necessary. Returns what was
/// done, for the operator.
pub(crate) async fn set_up(mode: KeysMode, state_directory: &Path) -> anyhow::Result<String> {
    let mut wanted = requested_files(state_directory);
    if !wanted.contains(&KeyFile::default()) {
        wanted.push(KeyFile::default());
    }
    let own = Path::new(OWN_FILE);
    let settings = match hidden_by(own) {
        Some(hidden) if mode == KeysMode::Command => hidden,
        _ => Settings::read(None).await?,
    };
    let lines = settings.additions(mode, &wanted)?;
    if lines.is_empty() {
        return Ok(String::new());
    }
    write_file(own, format!("{TITLE}{lines}"), PUBLIC)?;
    let still_missing = Settings::read(None)
        .await
        .and_then(|settings| settings.additions(mode, &wanted));
    let is_effective = still_missing.is_ok_and(|lines| lines.is_empty());
    if !is_effective {
        fs::remove_file(own).with_context(|| format!("can't remove {OWN_FILE}"))?;
        bail!(
            "sshd does not use {OWN_FILE}; add to /etc/ssh/sshd_config, and reload sshd: {lines}"
        );
    }
    let mut is_reloaded = false;
    // The name depends on the distribution.
    for unit in ["ssh", "sshd"] {
        let arguments = ["reload", unit];
        let reloaded = run("systemctl", &arguments, Stdio::null(), RUN_LIMIT).await;
        if reloaded.is_ok() {
            is_reloaded = true;
        }
    }
    ensure!(
        is_reloaded,
        "wrote {OWN_FILE}, but sshd can't be reloaded; do it now"
    );
    Ok(format!(
        "Wrote {OWN_FILE}, so that users can log in with temporary keys\n"
    ))
}

/// Returns a problem if brokers have requested keys that sshd does not find, or if our settings hide other keys.
/// `own_key` is a private key of the agent.
pub(crate) async fn check(
    mode: KeysMode,
    state_directory: &Path,
    own_key: &Path,
) -> Option<Problem> {
    if mode == KeysMode::Command
        && let Some(hidden) = hidden_by(Path::new(OWN_FILE))
    {
        let text = format!(
            "{OWN_FILE} hides the AuthorizedKeysCommand {}, so users can't log in with its keys",
            hidden.command.join(" ")
        );
        return Some(Problem::error("keys-hidden", text).with_remedy(REMEDY));
    }
    let requested = requested_files(state_directory);
    if requested.is_empty() {
        return None;
    }
    let settings = match Settings::read(Some(own_key)).await {
        Ok(settings) => settings,
        Err(error) if geteuid().is_root() => {
            return Some(Problem::error("sshd-unknown", format!("{error:#}")));
        }
        // Some settings can be in files that only root can read, such as those of cloud-init. Then only
        // `--check` finds the problem.
        Err(error) => {
            let error = format!("{error:#}");
            tracing::debug!(error, "sshd does not tell its settings");
            return None;
        }
    };
    let cause = match mode {
        KeysMode::Files => {
            let unread = requested.iter().find(|file| !settings.reads(file))?;
            format!("sshd does not read {unread}, where temporary keys are installed")
        }
        KeysMode::Command if !settings.asks_agent() => {
            format!("sshd does not run {HELPER} for temporary keys")
        }
        KeysMode::Command | KeysMode::Off => return None,
    };
    let text = format!("{cause}, so users must type their passwords");
    let problem = Problem::error("keys-unread", text);
    Some(problem.with_remedy(REMEDY))
}

const REMEDY: &str = "run: x2gobroker-agentd --set-up-sshd";
const SSHD: &str = "/usr/sbin/sshd";
/// These programs take milliseconds, unless the name service is slow. Longer than the minute after which
/// [`runtime::Checks`] reports that a check hangs.
const RUN_LIMIT: Duration = Duration::from_secs(100);
const HELPER: &str = "/usr/lib/x2go/x2gobroker-authorizedkeys";
/// sshd uses the first value that it reads, so this file comes before others, such as 04-ipa.conf.
const OWN_FILE: &str = "/etc/ssh/sshd_config.d/01-x2gobroker.conf";
const TITLE: &str = "# Written by x2gobroker-agentd --set-up-sshd, for temporary keys of the X2Go session \
                     broker.\n# sshd uses these values, not those of later files.\n";

#[cfg(test)]
mod tests {
    use std::fs;

    use proto::KeyFile;

    use super::{Settings, hidden_by};
    use crate::keys::KeysMode;

    #[test]
    fn command_that_is_added_after_the_set_up_is_found_and_kept() {
        let ipa = "AuthorizedKeysCommand /usr/bin/sss_ssh_authorizedkeys\n\
                   AuthorizedKeysCommandUser nobody\n";
        let other_spelling =
            "authorizedkeyscommand = /bin/keys\n\tAuthorizedKeysCommandUser\tnobody\n";
        for (name, text, is_hidden) in [
            ("sshd_config.d/04-ipa.conf", ipa, true),
            ("sshd_config", other_spelling, true),
            ("sshd_config.d/00-first.conf", ipa, false),
            ("sshd_config.d/04-ipa.conf.old", ipa, false),
            ("sshd_config", "#AuthorizedKeysCommand /bin/keys\n", false),
            ("sshd_config", "AuthorizedKeysCommand none\n", false),
            (
                "sshd_config",
                "Match User git\nAuthorizedKeysCommand /bin/keys\n",
                false,
            ),
        ] {
            let folder = tempfile::tempdir().unwrap();
            fs::create_dir(folder.path().join("sshd_config.d")).unwrap();
            let own = folder.path().join("sshd_config.d/01-x2gobroker.conf");
            fs::write(&own, Settings::default().lines_for_command().unwrap()).unwrap();
            fs::write(folder.path().join(name), text).unwrap();
            let hidden = hidden_by(&own);
            assert_eq!(hidden.is_some(), is_hidden, "{name}: {text}");
            if let Some(hidden) = hidden {
                fs::write(&own, hidden.lines_for_command().unwrap()).unwrap();
                assert_eq!(hidden_by(&own), None, "{name}: {text}");
            }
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
        let user = "AuthorizedKeysCommandUser x2gobroker";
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
            let added = Settings::parse(printed).additions(mode, &wanted).unwrap();
            assert_eq!(added, expected);
            // sshd prints names of settings in lower case.
            let words = added.replace("AuthorizedKeys", "authorizedkeys");
            let words = words.replace("File", "file").replace("Command", "command");
            let again = Settings::parse(&words.replace("commandUser", "commanduser"));
            assert_eq!(again.additions(mode, &wanted).unwrap(), "");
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
            Settings::parse(other).additions(mode, &wanted).unwrap_err();
        }
        let relative = "authorizedkeysfile .x2go/authorized_keys\n";
        let added = Settings::parse(relative).additions(KeysMode::Files, &wanted);
        assert_eq!(added.unwrap(), "");
    }
}

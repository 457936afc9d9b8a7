//! The files of sshd as they are written. `sshd -T` prints neither hidden values nor `Match` blocks.

use std::fs;
use std::path::{Path, PathBuf};

use proto::sshd::value_of;
use proto::{KeyFile, Username};

use super::printed::{KeySettings, added_files, can_be_named, find_value, is_forbidden};
use crate::host;
use crate::keys::KeysMode;

/// The files that can be read, in the order of sshd.
pub(crate) struct Written {
    own: PathBuf,
    files: Vec<(PathBuf, String)>,
    /// The first file or directory that this process may not read.
    forbidden: Option<PathBuf>,
}

impl Written {
    /// `own` is our file, in the directory that sshd includes first.
    pub(crate) fn read(own: &Path) -> Self {
        let included = own.parent().unwrap_or(own);
        let entries = fs::read_dir(included).into_iter().flatten().flatten();
        let mut paths: Vec<PathBuf> = entries
            .map(|entry| entry.path())
            .filter(|path| path.extension().is_some_and(|ending| ending == "conf"))
            .collect();
        paths.sort();
        paths.push(included.with_file_name("sshd_config"));
        let mut all = paths.iter().cloned().chain([included.to_owned()]);
        let forbidden = all.find(|path| is_forbidden(path));
        let read = |path: PathBuf| fs::read_to_string(&path).ok().map(|text| (path, text));
        Self {
            own: own.to_owned(),
            files: paths.iter().cloned().filter_map(read).collect(),
            forbidden,
        }
    }

    pub(super) fn forbidden(&self) -> Option<&Path> {
        self.forbidden.as_deref()
    }

    /// Returns the operator's files, and the directory, which changes when one is removed.
    pub(crate) fn paths(&self) -> impl Iterator<Item = &Path> {
        let files = self.files.iter().map(|(path, _)| path.as_path());
        files
            .filter(|path| *path != self.own)
            .chain(self.own.parent())
    }

    pub(super) fn all_text(&self) -> String {
        self.files
            .iter()
            .flat_map(|(_, text)| [text, "\n"])
            .collect()
    }

    /// Returns the comments that tell where the operator's settings were when they were copied into ours.
    pub(crate) fn sources(&self, own_lines: &str) -> String {
        let copied = KEYWORDS
            .into_iter()
            .filter(|keyword| own_lines.lines().any(|it| value_of(it, keyword).is_some()));
        let comment = |keyword| {
            let (path, _) = self.of_operator(keyword)?;
            Some(format!(
                "{} {}\n",
                marker(keyword, own_lines),
                path.display()
            ))
        };
        copied.filter_map(comment).collect()
    }

    /// Describes a change of the operator that has no effect because of our file.
    pub(crate) fn hidden(&self) -> Option<String> {
        let own_text = self.own_text()?;
        let own = KeySettings::parse(own_text);
        let hidden = |keyword, is_kept: &dyn Fn(&KeySettings) -> bool| {
            let (first, _) = self
                .general()
                .find(|(_, line)| value_of(line, keyword).is_some())?;
            if first != self.own {
                return None;
            }
            if let Some((path, line)) = self.of_operator(keyword) {
                let text = format!("hides this line of {}: {}", path.display(), line.trim());
                return (!is_kept(&KeySettings::parse(line))).then_some(text);
            }
            let source = Path::new(find_value(own_text, marker(keyword, own_text))?);
            // Only root can read some files.
            let is_gone = !source.exists() || self.files.iter().any(|(path, _)| path == source);
            is_gone.then(|| {
                format!(
                    "keeps the {keyword} that {} no longer has",
                    source.display()
                )
            })
        };
        let has_their_files = |theirs: &KeySettings| {
            let is_added = |file: &str| added_files(own_text).any(|added| added == file);
            theirs.reads_homes()
                && theirs.files.iter().all(|file| own.files.contains(file))
                && own
                    .files
                    .iter()
                    .all(|file| is_added(file) || theirs.files.contains(file))
        };
        let runs_their_command = |theirs: &KeySettings| match theirs.command.first() {
            Some(program) => own.command.contains(program),
            None => !own.command.iter().any(|word| word == "--also"),
        };
        let [files, command] = KEYWORDS;
        hidden(files, &has_their_files).or_else(|| hidden(command, &runs_their_command))
    }

    /// Returns the line with this keyword that would be in force without our file.
    pub(crate) fn of_operator(&self, keyword: &str) -> Option<(&Path, &str)> {
        self.general()
            .find(|(path, line)| *path != self.own && value_of(line, keyword).is_some())
    }

    /// Returns a name in our file that makes sshd end connections.
    pub(super) fn harmful_name(&self) -> Option<String> {
        let files = KeySettings::parse(self.own_text()?).files;
        files.into_iter().find(|file| !can_be_named(file))
    }

    /// Returns the first line of a `Match` block in which sshd finds no temporary keys, with its file. May block.
    pub(crate) fn block_without_keys(
        &self,
        mode: KeysMode,
        wanted: &[KeyFile],
    ) -> Option<(&Path, &str)> {
        let leaves_keys_out = |line: &str| {
            let settings = KeySettings::parse(line);
            match mode {
                KeysMode::Files if value_of(line, "authorizedkeysfile").is_some() => {
                    !wanted.iter().all(|file| settings.reads(file))
                }
                KeysMode::Command if value_of(line, "authorizedkeyscommand").is_some() => {
                    !settings.asks_agent()
                }
                _ => false,
            }
        };
        self.files.iter().find_map(|(path, text)| {
            let mut block = None;
            text.lines().find_map(|line| {
                if let Some(criteria) = value_of(line, "match") {
                    block = can_match_desktop_users(criteria).then_some(line.trim());
                }
                let block = block.filter(|_| leaves_keys_out(line))?;
                Some((path.as_path(), block))
            })
        })
    }

    fn own_text(&self) -> Option<&str> {
        let own = self.files.iter().find(|(path, _)| *path == self.own);
        own.map(|(_, text)| text.as_str())
    }

    /// Returns the lines of all files up to their first `Match`.
    fn general(&self) -> impl Iterator<Item = (&Path, &str)> {
        self.files.iter().flat_map(|(path, text)| {
            let lines = text
                .lines()
                .take_while(|line| value_of(line, "match").is_none());
            lines.map(|line| (path.as_path(), line))
        })
    }
}

/// Returns the start of the comment that names the file on which a setting of ours is based.
fn marker(keyword: &str, own_text: &str) -> &'static str {
    let [files, command] = KEYWORDS;
    // Blocks in our file are the operator's.
    let mut general = own_text
        .lines()
        .take_while(|line| value_of(line, "match").is_none());
    let is_second = keyword == command && general.any(|line| value_of(line, files).is_some());
    if is_second {
        "#CommandCopied"
    } else {
        "#Copied"
    }
}

/// Returns false for a block that is only about root or system accounts, such as `git`.
fn can_match_desktop_users(criteria: &str) -> bool {
    let names = value_of(criteria, "user").and_then(|rest| rest.split_whitespace().next());
    let is_other = |name| Username::parse(name).is_ok_and(|user| !host::is_ordinary(&user));
    !names.is_some_and(|names| names.split(',').all(is_other))
}

const KEYWORDS: [&str; 2] = ["AuthorizedKeysFile", "AuthorizedKeysCommand"];

#[cfg(test)]
mod tests {
    use std::fs;

    use proto::KeyFile;

    use super::{KeySettings, Written};
    use crate::keys::KeysMode;

    const DEBIAN: &str = "authorizedkeysfile .ssh/authorized_keys .ssh/authorized_keys2\n";
    const IPA: &str =
        "AuthorizedKeysCommand /usr/bin/sss_ssh_authorizedkeys\nAuthorizedKeysCommandUser nobody\n";

    /// Returns the files after a set-up with the settings `before`, when the operator has written `text` into `name`.
    fn written(mode: KeysMode, before: &str, name: &str, text: &str) -> Written {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("sshd_config.d")).unwrap();
        let own = folder.path().join("sshd_config.d/01-x2gobroker.conf");
        let lines = KeySettings::parse(before).additions(mode, &[KeyFile::default()]);
        fs::write(&own, lines.unwrap()).unwrap();
        fs::write(folder.path().join(name), text).unwrap();
        Written::read(&own)
    }

    #[test]
    fn command_that_is_added_after_the_set_up_is_found_and_kept() {
        let other_spelling =
            "authorizedkeyscommand = /bin/keys\n\tAuthorizedKeysCommandUser\tnobody\n";
        let in_block = "Match User git\nAuthorizedKeysCommand /bin/keys\n";
        for (name, text, is_hidden) in [
            ("sshd_config.d/04-ipa.conf", IPA, true),
            ("sshd_config", other_spelling, true),
            ("sshd_config.d/00-first.conf", IPA, false),
            ("sshd_config.d/04-ipa.conf.old", IPA, false),
            ("sshd_config", "#AuthorizedKeysCommand /bin/keys\n", false),
            ("sshd_config", "AuthorizedKeysCommand none\n", false),
            ("sshd_config", in_block, false),
        ] {
            let found = written(KeysMode::Command, "", name, text);
            assert_eq!(found.hidden().is_some(), is_hidden, "{name}: {text}");
            if is_hidden {
                let again = written(KeysMode::Command, text, name, text);
                assert_eq!(again.hidden(), None, "{name}: {text}");
            }
        }
    }

    #[test]
    fn files_that_change_after_the_set_up_are_found() {
        for (files, is_hidden) in [
            ("/etc/ssh/keys/%u", true),
            ("none", true),
            (".ssh/authorized_keys", true),
            (
                ".ssh/authorized_keys .ssh/authorized_keys2 /etc/ssh/keys/%u",
                true,
            ),
            (".ssh/authorized_keys2 .ssh/authorized_keys", false),
        ] {
            let text = format!("AuthorizedKeysFile {files}\n");
            let found = written(KeysMode::Files, DEBIAN, "sshd_config", &text);
            assert_eq!(found.hidden().is_some(), is_hidden, "{files}");
        }
    }

    #[test]
    fn keys_that_the_operator_has_removed_are_found() {
        let files = "AuthorizedKeysFile .ssh/authorized_keys /etc/ssh/old/%u\n";
        for (mode, before, after) in [
            (KeysMode::Files, files, ""),
            (KeysMode::Command, IPA, ""),
            (KeysMode::Command, files, ""),
            (KeysMode::Command, &format!("{files}{IPA}"), files),
            (KeysMode::Command, IPA, "AuthorizedKeysCommand none\n"),
        ] {
            let mut found = written(mode, before, "sshd_config", before);
            let own_lines = found.files[0].1.clone();
            found.files[0].1 = found.sources(&own_lines) + &own_lines;
            assert_eq!(found.hidden(), None, "{before}");
            after.clone_into(&mut found.files[1].1);
            assert!(found.hidden().is_some(), "{before}, then {after}");
        }
    }

    #[test]
    fn blocks_that_leave_temporary_keys_out_are_found() {
        let central = "AuthorizedKeysFile /etc/ssh/keys/%u";
        for (mode, criteria, line, is_found) in [
            (KeysMode::Files, "Group staff", central, true),
            (KeysMode::Files, "User *", central, true),
            (KeysMode::Files, "User root", central, false),
            (
                KeysMode::Files,
                "all",
                "AuthorizedKeysFile .x2go/authorized_keys",
                false,
            ),
            (KeysMode::Command, "Group staff", central, false),
            (
                KeysMode::Command,
                "Group staff",
                "AuthorizedKeysCommand none",
                true,
            ),
        ] {
            let text = format!("Match {criteria}\n  {line}\n");
            let found = written(mode, DEBIAN, "sshd_config", &text);
            let block = found.block_without_keys(mode, &[KeyFile::default()]);
            assert_eq!(block.is_some(), is_found, "{text}");
        }
    }
}

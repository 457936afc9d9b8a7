//! Journal file with the temporary keys that must be removed, also after a crash.
//!
//! The file holds only public data, and each write replaces all of it. It has a header, one line
//! for each key, and a footer with the number of keys. A key's line is
//! `UNTIL-MILLISECONDS TAB USER TAB FILE TAB LINE`. No field can contain a tab. Later versions may add
//! fields, which this one drops, and other lines between header and footer, which it keeps.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use logins::ended_logins::Login;
use proto::{KeyFile, MAX_KEY_LIFE, Username};

use crate::shim_client::KeyEdit;

/// The journal file in the state directory.
#[derive(Debug)]
pub(super) struct Journal {
    path: PathBuf,
    /// Whether keys may be missing in the file. It is then never replaced.
    is_damaged: bool,
    /// Lines that only another version understands. They are kept, so that it can remove their keys.
    unknown: Vec<String>,
}

/// What a journal contains.
struct Contents {
    keys: Vec<StoredKey>,
    /// The lines that this version does not understand, with their numbers.
    unknown: Vec<(usize, String)>,
    /// Whether no line is missing.
    is_whole: bool,
}

/// A key as stored in the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StoredKey {
    /// Time of removal, since 1970-01-01 UTC.
    pub(super) until: Duration,
    /// The line that was, or may have been, added.
    pub(super) edit: KeyEdit,
    /// The key is removed when it ends.
    pub(super) login: Login,
}

impl Journal {
    /// Opens the journal, and returns all keys in it that can be read. Blocks.
    pub(super) fn open(state_directory: &Path) -> (Self, Vec<StoredKey>) {
        let path = state_directory.join("keys");
        let mut bytes = Vec::new();
        let read = File::open(&path).and_then(|file| file.take(MAX_BYTES).read_to_end(&mut bytes));
        let is_missing = matches!(&read, Err(error) if error.kind() == io::ErrorKind::NotFound);
        let Contents {
            keys,
            unknown,
            is_whole,
        } = parse(&bytes);
        let is_damaged = !is_whole && !is_missing;
        if is_damaged {
            let journal = path.display();
            tracing::error!(
                %journal,
                ?read,
                "keys may be missing in this journal, so no new ones will be installed: look for lines \
                 with {MARK} in the key files of the users, then remove the journal and start the \
                 agent again"
            );
        }
        for (line, _) in unknown.iter().take(MAX_WARNINGS) {
            tracing::warn!(
                journal = %path.display(),
                line,
                "this line is not understood, so its key is not removed; look for lines with {MARK} in \
                 the key files of the users"
            );
        }
        let journal = Self {
            path,
            is_damaged,
            unknown: unknown.into_iter().map(|(_, line)| line).collect(),
        };
        (journal, keys)
    }

    /// Replaces the journal and syncs it to disk. Blocks.
    pub(super) fn write(&self, keys: &[StoredKey]) -> io::Result<()> {
        if self.is_damaged {
            let path = self.path.display();
            return Err(io::Error::other(format!("{path} is damaged")));
        }
        runtime::files::write_file(&self.path, to_text(keys, &self.unknown), 0o600)
            .map_err(|error| io::Error::other(runtime::chain_text(&error)))
    }
}

fn to_text(keys: &[StoredKey], unknown: &[String]) -> String {
    let mut text = format!("{HEAD}1\n");
    for StoredKey { until, edit, login } in keys {
        let KeyEdit { user, line, file } = edit;
        let login = Vec::from_iter(login.to_fields()).join("\t");
        text += &format!("{}\t{user}\t{file}\t{line}\t{login}\n", until.as_millis());
    }
    for line in unknown {
        text += &format!("{line}\n");
    }
    text + &format!("{FOOT}{}\n", keys.len() + unknown.len())
}

fn parse(bytes: &[u8]) -> Contents {
    let text = String::from_utf8_lossy(bytes);
    let mut keys = Vec::new();
    let mut unknown = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        match parse_line(line) {
            Some(key) => keys.push(key),
            None if line.starts_with(HEAD) || line.starts_with(FOOT) => {}
            None => unknown.push((number, line.to_owned())),
        }
    }
    let n_lines = keys.len() + unknown.len();
    Contents {
        is_whole: text.starts_with(HEAD) && text.ends_with(&format!("\n{FOOT}{n_lines}\n")),
        keys,
        unknown,
    }
}

fn parse_line(text: &str) -> Option<StoredKey> {
    let mut fields = text.split('\t');
    let until = Duration::from_millis(fields.next()?.parse().ok()?);
    let user = Username::parse(fields.next()?).ok()?;
    let file = KeyFile::parse(fields.next()?).ok()?;
    let line = fields.next()?;
    if !line.contains(MARK) {
        // It may be a key of the user, which the agent must not remove.
        return None;
    }
    // Versions up to 0.2.0 store no login. This is the earliest time at which the key was installed.
    let first = runtime::milliseconds(until.saturating_sub(MAX_KEY_LIFE));
    let login = Login::from_fields(fields).unwrap_or_else(|| Login::of_user(user.as_str(), first));
    let edit = KeyEdit {
        user,
        line: line.into(),
        file,
    };
    Some(StoredKey { until, edit, login })
}

/// Common prefix of all marks.
pub(super) const MARK: &str = "x2gobroker-temporary:";

/// The version follows.
const HEAD: &str = "x2gobroker temporary keys ";
const FOOT: &str = "end ";

/// More than the maximum number of keys needs, even if all have the maximum length.
const MAX_BYTES: u64 = 16 * 1024 * 1024;
const MAX_WARNINGS: usize = 10;

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::Path;
    use std::time::Duration;

    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};
    use proto::{KeyFile, Username};

    use super::{Journal, Login, StoredKey, parse, to_text};
    use crate::shim_client::KeyEdit;

    fn key(number: u64) -> StoredKey {
        StoredKey {
            until: Duration::from_millis(1_795_323_502_000 + number),
            login: Login::of_user("a b", number).with_account("c"),
            edit: KeyEdit {
                user: Username::parse(&format!("user{number}")).unwrap(),
                line: format!("no-user-rc ssh-rsa AAAA x2gobroker-temporary:s1:7:{number}").into(),
                file: KeyFile::parse("%h/with blank/keys").unwrap(),
            },
        }
    }

    #[test]
    fn journal_round_trip() {
        let folder = tempfile::tempdir().unwrap();
        let mut before = vec![];
        for all in [vec![key(1), key(2)], vec![key(3)], vec![]] {
            let (journal, read) = Journal::open(folder.path());
            assert_eq!(read, before);
            journal.write(&all).unwrap();
            before = all;
        }
        let metadata = fs::metadata(folder.path().join("keys")).unwrap();
        assert_eq!(metadata.permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn released_journals_are_read_whole() {
        let released = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/data/released");
        for (state, users) in [
            ("a9e8612/agent-state-with-keys", "alice alice alice"),
            ("a9e8612/agent-state-with-drain", "carol"),
            ("6c24205c/agent-state", "bob"),
            ("94f91527/agent-state", "alice"),
            ("5f1e0168/agent-state", "u01"),
            ("d12844eb/agent-state", ""),
        ] {
            let (journal, keys) = Journal::open(&Path::new(released).join(state));
            let found: Vec<&str> = keys.iter().map(|key| key.edit.user.as_str()).collect();
            assert_eq!(found.join(" "), users);
            assert!(!journal.is_damaged && journal.unknown.is_empty(), "{state}");
        }
    }

    #[test]
    fn journal_of_another_version_keeps_its_lines() {
        let good = to_text(&[key(1), key(2)], &[]);
        // text, readable keys, kept line
        let rows = [
            (good.replace("keys 1", "keys 2"), 2, None),
            (good.replace(":7:2", ":7:2\tmore"), 2, None),
            (good.replace("user1", "../x"), 1, Some("../x")),
            (
                good.replace("x2gobroker-temporary", "mine"),
                0,
                Some("user2"),
            ),
            (
                good.replace("end 2", "new\nend 3"),
                2,
                Some("\nnew\nend 1\n"),
            ),
        ];
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keys");
        for (text, n_readable, kept) in rows {
            fs::write(&path, &text).unwrap();
            let (journal, keys) = Journal::open(folder.path());
            assert_eq!(keys.len(), n_readable, "{text}");
            journal.write(&[]).unwrap();
            let written = fs::read_to_string(&path).unwrap();
            assert!(written.contains(kept.unwrap_or("end 0")), "{written}");
        }
    }

    #[test]
    fn damaged_journal_gives_readable_keys_and_is_not_replaced() {
        let good = to_text(&[key(1), key(2)], &[]);
        let rows = [
            (good.replace("end 2", "end 3"), 2),
            (good.replace("end 2\n", ""), 2),
            (String::new(), 0),
            ("\0\0\0\0".to_owned(), 0),
        ];
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keys");
        for (text, n_readable) in rows {
            fs::write(&path, &text).unwrap();
            let (journal, keys) = Journal::open(folder.path());
            assert_eq!(keys.len(), n_readable, "{text}");
            assert!(journal.write(&[]).is_err(), "{text}");
            assert_eq!(fs::read_to_string(&path).unwrap(), text);
        }
    }

    proptest! {
        #[test]
        fn truncated_journal_is_detected(cut in 0usize..400) {
            let good = to_text(&[key(1), key(2), key(3)], &[]);
            let cut = cut.min(good.len() - 1);
            let found = parse(&good.as_bytes()[..cut]);
            prop_assert!(!found.is_whole && found.keys.len() <= 3);
        }

        #[test]
        fn random_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            prop_assert_eq!(parse(&bytes).keys.len(), 0);
        }
    }
}

//! Users files of xpra: `multifile` and `sqlite`, as its proxy server reads them.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::time::Duration;

use broker::config::{SessionAddress, SessionUrl, load};
use proto::Secret;
use rusqlite::{Connection, OpenFlags};
use tracing::warn;

use crate::text::decode;

/// A user in a users file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UserRecord {
    pub(crate) password: Secret,
    /// Those that can be used. None if the file names none.
    pub(crate) sessions: Option<Vec<SessionUrl>>,
    /// The session option `compression=0`.
    pub(crate) without_compression: bool,
}

/// The fields of a user that have an effect. The others are a group and an environment for new
/// sessions, but the gateway starts none from these files.
struct Entry {
    name: String,
    password: String,
    /// The account of the user's sessions on this host.
    account: String,
    displays: String,
    options: String,
}

/// Returns the records of the user with this name: a database can have several, with different
/// passwords. Reads the file each time, so new users can log in at once. Blocks.
pub(crate) fn find(path: &Path, name: &str) -> io::Result<Vec<UserRecord>> {
    let found = entries(path, Some(name))?;
    log_problems(path, &found);
    Ok(found.into_iter().map(Entry::into_record).collect())
}

/// Reports each session in a users file that can't be used. Blocks.
pub(crate) fn report_problems(path: &Path) -> io::Result<()> {
    log_problems(path, &entries(path, None)?);
    Ok(())
}

fn log_problems(path: &Path, entries: &[Entry]) {
    for (user, error) in problems(entries).take(MAX_REPORTED) {
        // The text of a session may contain a password.
        let user = runtime::log_name(user);
        warn!(%user, error, path = %path.display(), "a session in the users file is ignored");
    }
}

/// Returns the problem of each session that can't be used, with the name of its user.
fn problems(entries: &[Entry]) -> impl Iterator<Item = (&str, &'static str)> {
    entries.iter().flat_map(|entry| {
        let problems = entry.sessions().filter_map(Result::err);
        problems.map(|problem| (entry.name.as_str(), problem))
    })
}

/// Reads the entries of one user, or of all.
fn entries(path: &Path, name: Option<&str>) -> io::Result<Vec<Entry>> {
    let mut start = Vec::new();
    File::open(path)?
        .take(SQLITE.len() as u64)
        .read_to_end(&mut start)?;
    if start == SQLITE {
        return in_database(path, name).map_err(io::Error::other);
    }
    let bytes = load::read_bytes(path).map_err(|problem| io::Error::other(problem.to_string()))?;
    Ok(in_lines(&bytes, name))
}

/// Reads the lines of a text file. As in xpra, spaces around a line do not count, and only the first
/// line of a user does.
fn in_lines(bytes: &[u8], name: Option<&str>) -> Vec<Entry> {
    let mut entries = Vec::new();
    let mut names = BTreeSet::new();
    let text = bytes.trim_prefix(BYTE_ORDER_MARK);
    for line in text.split(|byte| b"\n\r".contains(byte)) {
        let line = decode(line.trim_ascii());
        if line.starts_with('#') {
            continue;
        }
        let Some(entry) = Entry::parse(&line) else {
            continue;
        };
        if name.is_some_and(|wanted| wanted != entry.name) {
            continue;
        }
        let is_first = names.insert(entry.name.clone());
        if is_first {
            entries.push(entry);
        }
    }
    entries
}

fn in_database(path: &Path, name: Option<&str>) -> rusqlite::Result<Vec<Entry>> {
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let database = Connection::open_with_flags(path, flags)?;
    database.busy_timeout(BUSY_TIMEOUT)?;
    // A user without a password can't log in.
    let sql = "SELECT username, password, CAST(uid AS TEXT), displays, session_options FROM users \
               WHERE password IS NOT NULL AND (?1 IS NULL OR username = ?1)";
    database
        .prepare(sql)?
        .query_map([name], |row| {
            let text = |column| {
                let bytes = row.get_ref(column)?.as_bytes_or_null()?;
                Ok::<_, rusqlite::Error>(decode(bytes.unwrap_or_default()).into_owned())
            };
            Ok(Entry {
                name: text(0)?,
                password: text(1)?,
                account: text(2)?,
                displays: text(3)?,
                options: text(4)?,
            })
        })?
        .collect()
}

impl Entry {
    /// Parses `USER|PASSWORD|UID|GID|SESSIONS|ENVIRONMENT|OPTIONS`, of which only the first two must be
    /// there.
    fn parse(line: &str) -> Option<Self> {
        let fields: Vec<&str> = line.split('|').collect();
        let field = |idx: usize| fields.get(idx).map(|field| (*field).to_owned());
        Some(Self {
            name: field(0)?,
            password: field(1)?,
            account: field(2).unwrap_or_default(),
            displays: field(4).unwrap_or_default(),
            options: field(6).unwrap_or_default(),
        })
    }

    /// Returns the sessions, and for those that can't be used, the reason.
    fn sessions(&self) -> impl Iterator<Item = Result<SessionUrl, &'static str>> {
        self.displays
            .split(',')
            .map(str::trim)
            .filter(|display| !display.is_empty())
            .map(|display| {
                let mut session = SessionUrl::parse(display)?;
                if let SessionAddress::Display { account, .. } = &mut session.address {
                    account.clone_from(&self.account);
                }
                Ok(session)
            })
    }

    fn into_record(self) -> UserRecord {
        let has_sessions = self.sessions().next().is_some();
        UserRecord {
            sessions: has_sessions.then(|| self.sessions().flatten().collect()),
            without_compression: self
                .options
                .split([',', ';'])
                .filter_map(|option| option.split_once('='))
                .any(|(key, value)| key.trim() == "compression" && value.trim() == "0"),
            password: Secret::new(self.password),
        }
    }
}

/// Maximum number of sessions that are reported at the same time because they can't be used.
const MAX_REPORTED: usize = 100;

/// Adding a user locks the database for milliseconds.
const BUSY_TIMEOUT: Duration = Duration::from_secs(1);

/// Some editors write it at the start of a text in UTF-8.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// The first bytes of each SQLite database.
const SQLITE: &[u8] = b"SQLite format 3\0";

#[cfg(test)]
mod tests {
    use super::{UserRecord, entries, find, problems};

    fn shown(users: Vec<UserRecord>) -> Vec<(String, Vec<String>, bool)> {
        users
            .into_iter()
            .map(|user| {
                (
                    user.password.expose().to_owned(),
                    user.sessions
                        .iter()
                        .flatten()
                        .map(ToString::to_string)
                        .collect(),
                    user.without_compression,
                )
            })
            .collect()
    }

    #[test]
    fn both_formats_have_the_same_users() {
        let here = tempfile::tempdir().unwrap();
        let (text, database) = (here.path().join("users"), here.path().join("users.sdb"));
        let lines = "\u{feff}foo|bar|nobody|nobody|tcp://127.0.0.1:14501/||\r\n # comment\r\n\r\n \
            moo|cow|nobody|nobody|tcp://s1:2/,/run/x||compression=0\rshort|pw \n";
        std::fs::write(&text, lines).unwrap();
        // The table that `sqlite_auth.py create` of xpra 3.1.3 creates.
        let sql = "CREATE TABLE users (username VARCHAR(255) NOT NULL, password VARCHAR(255), \
            uid VARCHAR(63), gid VARCHAR(63), displays VARCHAR(8191), env_options VARCHAR(8191), \
            session_options VARCHAR(8191));
            INSERT INTO users VALUES
            ('foo', 'bar', 'nobody', 'nobody', 'tcp://127.0.0.1:14501/', '', ''),
            ('moo', 'cow', 'nobody', 'nobody', 'tcp://s1:2/,/run/x', '', 'compression=0'),
            ('short', 'pw', NULL, NULL, NULL, NULL, NULL),
            ('none', NULL, NULL, NULL, NULL, NULL, NULL);";
        let open = || rusqlite::Connection::open(&database).unwrap();
        open().execute_batch(sql).unwrap();
        let foo = (
            "bar".to_owned(),
            vec!["tcp://127.0.0.1:14501".to_owned()],
            false,
        );
        let moo = ["tcp://s1:2", "/run/x"].map(str::to_owned).to_vec();
        for file in [&text, &database] {
            let user = |name| shown(find(file, name).unwrap());
            assert_eq!(user("foo"), std::slice::from_ref(&foo));
            assert_eq!(user("moo"), [("cow".to_owned(), moo.clone(), true)]);
            assert_eq!(user("short"), [("pw".to_owned(), Vec::new(), false)]);
            assert_eq!(user("' OR 1=1 --"), []);
            assert_eq!(user("# comment"), []);
            assert_eq!(user("none"), []);
        }
        // Like xpra, a user has all passwords in a database, but only the first in a text.
        let more = "INSERT INTO users VALUES ('foo', 'new', 'nobody', 'nobody', ':50', '', '')";
        open().execute_batch(more).unwrap();
        std::fs::write(&text, format!("{lines}foo|new|nobody|nobody|:50||\n")).unwrap();
        let new = ("new".to_owned(), vec![":50".to_owned()], false);
        assert_eq!(shown(find(&database, "foo").unwrap()), [foo.clone(), new]);
        assert_eq!(shown(find(&text, "foo").unwrap()), [foo]);
    }

    #[test]
    fn files_in_latin_1_are_read() {
        let here = tempfile::tempdir().unwrap();
        let path = here.path().join("users");
        std::fs::write(&path, b"# B\xfcro\nfoo|b\xe4r\nmoo|b\xc3\xa4r").unwrap();
        let database = here.path().join("users.sdb");
        let sql = "CREATE TABLE users (username, password, uid, displays, session_options);
            INSERT INTO users (username, password) VALUES ('foo', CAST(x'62e472' AS TEXT))";
        let connection = rusqlite::Connection::open(&database).unwrap();
        connection.execute_batch(sql).unwrap();
        for (file, name) in [(&path, "foo"), (&path, "moo"), (&database, "foo")] {
            let user = shown(find(file, name).unwrap());
            assert_eq!(user, [("bär".to_owned(), Vec::new(), false)]);
        }
    }

    #[test]
    fn unusable_files_are_errors() {
        let here = tempfile::tempdir().unwrap();
        let path = here.path().join("users");
        find(&path, "foo").unwrap_err();
        std::fs::write(&path, "SQLite format 3\0 damaged").unwrap();
        find(&path, "foo").unwrap_err();
    }

    #[test]
    fn unsupported_sessions_are_reported_and_ignored() {
        let here = tempfile::tempdir().unwrap();
        let path = here.path().join("users");
        std::fs::write(&path, "foo|bar|||ssh://s1/, tcp://s1/||\nmoo|cow|||:50||").unwrap();
        let entries = entries(&path, None).unwrap();
        let reported: Vec<_> = problems(&entries).collect();
        assert!(matches!(reported[..], [("foo", _)]), "{reported:?}");
        let user = shown(find(&path, "foo").unwrap());
        assert_eq!(user[0].1, ["tcp://s1:14500"]);
    }
}

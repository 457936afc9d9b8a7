//! The logins that have been ended: by a logout, a new password, a closed account or an operator.
//!
//! Nobody keeps a list of logins, so brokers and agents remember the time up to which those in a scope are invalid.
//! Brokers tell each other and the agents, and all store the list for their next start.

use std::collections::BTreeMap;
use std::fmt;
use std::mem::discriminant;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use proto::{BrokerUser, LoginFacts, normal_form};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use runtime::chain_text;
use runtime::files::{self, FileError, PRIVATE};

/// Milliseconds since 1970.
pub type EndTimes = BTreeMap<Scope, u64>;

/// The logins that an entry is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// All logins with this name or account, in normal form.
    User(String),
    /// The login whose nonces begin with these bytes.
    Login(u64),
}

/// A login, as far as its end depends on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    scopes: Vec<Scope>,
    first: u64,
}

/// Handle of the list. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct EndedLogins {
    times: watch::Sender<Arc<EndTimes>>,
}

impl Scope {
    pub fn of_user(name: &str) -> Self {
        Self::User(normal_form(name))
    }

    pub fn of_login(facts: &LoginFacts) -> Self {
        let [chain @ .., _, _, _, _] = facts.nonce;
        Self::Login(u64::from_be_bytes(chain))
    }

    fn parse(text: &str) -> Self {
        let login = text
            .strip_prefix(':')
            .and_then(|hex| u64::from_str_radix(hex, 16).ok());
        login.map_or_else(|| Self::of_user(text), Self::Login)
    }

    /// Each kind has its own limit, so that no number of logouts displaces what an operator has ordered.
    fn max_entries(&self) -> usize {
        match self {
            Self::User(_) => MAX_USERS,
            Self::Login(_) => MAX_LOGINS,
        }
    }
}

/// No account has a colon in its name.
impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name) => f.write_str(name),
            Self::Login(chain) => write!(f, ":{chain:x}"),
        }
    }
}

impl EndedLogins {
    /// Adds an entry, unless the scope has a later one.
    pub fn learn(&self, scope: Scope, until: u64) {
        self.times.send_if_modified(|times| {
            match times.get(&scope) {
                Some(known) if *known >= until => return false,
                None if times.len() >= scope.max_entries() => {
                    let of_kind = || {
                        times
                            .iter()
                            .filter(|(other, _)| discriminant(*other) == discriminant(&scope))
                    };
                    let oldest = of_kind().min_by_key(|(_, until)| **until);
                    if let Some((dropped, time)) =
                        oldest.filter(|_| of_kind().count() >= scope.max_entries())
                    {
                        if *time >= until {
                            return false;
                        }
                        let dropped = dropped.clone();
                        Arc::make_mut(times).remove(&dropped);
                    }
                }
                Some(_) | None => {}
            }
            Arc::make_mut(times).insert(scope, until);
            true
        });
    }

    pub fn has_ended(&self, login: &Login) -> bool {
        login.is_in(&self.times.borrow())
    }

    pub async fn wait_for_end(&self, login: &Login) {
        let _never_closed = self
            .watch()
            .wait_for(|times| login.is_in(times))
            .await
            .map(drop);
    }

    pub fn watch(&self) -> watch::Receiver<Arc<EndTimes>> {
        self.times.subscribe()
    }

    /// Reads the list in a file, and returns the task that stores changes there until `stop`.
    pub fn keep_in(
        &self,
        path: PathBuf,
        stop: CancellationToken,
    ) -> Result<impl Future<Output = ()> + use<>, FileError> {
        self.learn_lines(&files::read_optional(&path)?, &path);
        let mut times = self.watch();
        Ok(async move {
            loop {
                tokio::select! {
                    biased;
                    Ok(()) = times.changed() => {}
                    () = stop.cancelled() => return,
                }
                let all = Arc::clone(&times.borrow_and_update());
                let lines = all.iter().map(|(user, until)| format!("{until} {user}\n"));
                let (text, path) = (String::from_iter(lines), path.clone());
                let stored =
                    tokio::task::spawn_blocking(move || files::write_file(&path, text, PRIVATE));
                if let Ok(Err(error)) = stored.await {
                    let error = chain_text(&error);
                    warn!(
                        error,
                        "after a restart, only running brokers know which logins have ended"
                    );
                }
            }
        })
    }

    /// Until `stop`, adds what the authservice lists in its [`changed_passwords_file`].
    pub async fn follow(self, path: PathBuf, stop: CancellationToken) {
        let following = async {
            let mut known = None;
            loop {
                let (this, path) = (self.clone(), path.clone());
                let reading = tokio::task::spawn_blocking(move || {
                    let state = files::file_state(&path);
                    if state.is_some() && state != known {
                        this.learn_changed_passwords(&path);
                    }
                    state
                });
                known = reading.await.unwrap_or_default();
                tokio::time::sleep(FOLLOW_INTERVAL).await;
            }
        };
        stop.run_until_cancelled(following).await;
    }

    fn learn_changed_passwords(&self, path: &Path) {
        let read = files::read(path, |file| match file.uid() {
            0 => Ok(()),
            _ => Err(FileError::new(format!(
                "root does not own {}",
                path.display()
            ))),
        });
        match read {
            Ok(text) => self.learn_lines(&String::from_utf8_lossy(&text), path),
            Err(error) => {
                let error = chain_text(&error);
                warn!(error, "changed passwords end no logins");
            }
        }
    }

    fn learn_lines(&self, text: &str, path: &Path) {
        for line in text.lines() {
            match line
                .split_once(' ')
                .map(|(until, user)| (until.parse(), user))
            {
                Some((Ok(until), user)) => self.learn(Scope::parse(user), until),
                _ => {
                    warn!(path = %path.display(), line, "a line about ended logins is not understood");
                }
            }
        }
    }
}

/// Returns the file in which the authservice at this socket lists the changes in `/etc/shadow`, as lines `TIME USER`.
pub fn changed_passwords_file(authservice_socket: &Path) -> PathBuf {
    authservice_socket.with_extension("changed-passwords")
}

impl Login {
    /// Returns the login of an AUTHID or a proof.
    pub fn of(facts: &LoginFacts) -> Self {
        let names = facts.user.iter().map(BrokerUser::as_str);
        let scopes = names.chain(facts.account.as_deref()).map(Scope::of_user);
        Self {
            scopes: scopes.chain([Scope::of_login(facts)]).collect(),
            first: facts.first,
        }
    }

    /// Returns a login of which only the user and the time are known.
    pub fn of_user(name: &str, first: u64) -> Self {
        Self {
            scopes: vec![Scope::of_user(name)],
            first,
        }
    }

    /// Adds the name of the user's account.
    #[must_use]
    pub fn with_account(mut self, name: &str) -> Self {
        self.scopes.push(Scope::of_user(name));
        self
    }

    /// Returns the fields in which it is stored. None has a control character.
    pub fn to_fields(&self) -> impl Iterator<Item = String> {
        let scopes = self
            .scopes
            .iter()
            .map(|scope| scope.to_string().replace(char::is_control, ""));
        std::iter::once(self.first.to_string()).chain(scopes)
    }

    pub fn from_fields<'a>(mut fields: impl Iterator<Item = &'a str>) -> Option<Self> {
        let first = fields.next()?.parse().ok()?;
        let scopes = fields.map(Scope::parse).collect();
        Some(Self { scopes, first })
    }

    fn is_in(&self, times: &EndTimes) -> bool {
        let mut ends = self.scopes.iter().filter_map(|scope| times.get(scope));
        ends.any(|until| *until >= self.first)
    }
}

/// An unchanged file costs one system call.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(1);

/// Beyond this, the oldest entry is dropped. More than operators and new passwords end while an AUTHID is valid.
const MAX_USERS: usize = 10_000;
/// Each change sends the whole list. The AUTHID of an older logout is still known as used.
const MAX_LOGINS: usize = 2000;

#[cfg(test)]
mod tests {
    use proto::{BrokerUser, LoginFacts};
    use tokio_util::sync::CancellationToken;

    use super::{EndedLogins, Login, MAX_LOGINS, Scope};

    fn facts(typed: &str, account: &str, chain: u8, first: u64) -> LoginFacts {
        LoginFacts {
            user: Some(BrokerUser::parse(typed).unwrap()),
            account: Some(account.to_owned()),
            is_sign_on: false,
            client: [10, 0, 0, 1].into(),
            first,
            issued: first,
            expires: first,
            nonce: [chain; 12],
        }
    }

    #[tokio::test]
    async fn each_end_hits_only_its_scope_and_survives_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let (file, stop) = (folder.path().join("ended-logins"), CancellationToken::new());
        let before = EndedLogins::default();
        let storing = before.keep_in(file.clone(), stop.clone()).unwrap();
        before.learn(Scope::of_user("Bob"), 20);
        before.learn(Scope::of_login(&facts("ann", "ann", 1, 10)), 20);
        stop.cancel();
        storing.await;
        let after = EndedLogins::default();
        drop(after.keep_in(file, stop).unwrap());
        for (facts, expected) in [
            (facts("bob", "bob", 2, 10), true),
            (facts("CORP\\b.smith", "bob", 2, 10), true),
            (facts("bob", "bob", 2, 21), false),
            (facts("ann", "ann", 1, 10), true),
            (facts("ann", "ann", 2, 10), false),
        ] {
            for ended in [&before, &after] {
                assert_eq!(ended.has_ended(&Login::of(&facts)), expected, "{facts:?}");
            }
        }
    }

    #[test]
    fn released_lists_are_read() {
        let released = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/released");
        for (state, user, until) in [
            ("5f1e0168/broker-state", "u02", 1_798_525_522_072),
            ("d12844eb/broker-state", "bob", 1_798_688_682_175),
            ("d12844eb/agent-state", "bob", 1_798_688_682_175),
        ] {
            let file = format!("{released}/{state}/ended-logins");
            let ended = EndedLogins::default();
            drop(
                ended
                    .keep_in(file.into(), CancellationToken::new())
                    .unwrap(),
            );
            let has_ended = |first| ended.has_ended(&Login::of(&facts(user, user, 1, first)));
            assert_eq!([until, until + 1].map(has_ended), [true, false], "{state}");
        }
    }

    #[test]
    fn logouts_displace_only_each_other() {
        let ended = EndedLogins::default();
        ended.learn(Scope::of_user("bob"), 1);
        for number in (2..).take(MAX_LOGINS + 1) {
            ended.learn(Scope::Login(number), number);
        }
        let times = ended.watch().borrow().clone();
        assert_eq!(times.len(), MAX_LOGINS + 1);
        assert!(
            times.contains_key(&Scope::of_user("bob")) && !times.contains_key(&Scope::Login(2))
        );
    }
}

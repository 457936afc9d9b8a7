use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use logins::ended_logins::{EndedLogins, Login, Scope};
use proto::{ADD_KEY_TIMEOUT, KeyFile, KeyGrant, KeyOutcome, PublicKey, Username};
use runtime::Clock;
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{Holder, Keys, KeysMode, KeysSetup, LineRules, MAX_KEYS, MAX_KEYS_OF_USER};
use crate::shim_client::{LATE_EFFECT_TIMEOUT, ShimClient};
use crate::testing::write_program;

/// Fake setuid program. Keeps the keys of a user in USER.keys in its own folder. Waits while a
/// file USER.wait exists, and refuses to open the key file while USER.odd exists. `tests/shim` has the
/// tests with the real program.
const PROGRAM: &str = r#"
here=${0%/*}
while [ -e "$here/$1.wait" ]; do sleep 0.02; done
if [ -e "$here/$1.odd" ]; then echo 'a symbolic link' >&2; exit 73; fi
case $2 in
    availabletasks) printf 'OK\navailabletasks\naddauthkey\ndelauthkey\n' ;;
    addauthkey)
        grep -sqxF -- "$3" "$here/$1.keys" || printf '%s\n' "$3" >>"$here/$1.keys"
        echo OK ;;
    delauthkey)
        grep -svxF -- "$3" "$here/$1.keys" >"$here/$1.new"
        mv "$here/$1.new" "$here/$1.keys"
        echo OK ;;
esac
"#;

/// A server with a state directory and key files.
struct Server {
    folder: TempDir,
}

/// The running [`Keys`] of an agent.
struct KeysTask {
    handle: Keys,
    stop: CancellationToken,
}

impl Server {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let server = Self { folder };
        write_program(&server.path("program"), PROGRAM);
        fs::create_dir(server.path("state")).unwrap();
        server
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn start(&self, generation: u64) -> KeysTask {
        self.start_as(generation, KeysMode::Files)
    }

    fn start_as(&self, generation: u64, mode: KeysMode) -> KeysTask {
        let setup = KeysSetup {
            mode,
            rules: LineRules::default(),
            state_directory: self.path("state"),
            mark_prefix: format!("x2gobroker-temporary:s1:{generation}"),
            ended: EndedLogins::default(),
        };
        let shim = ShimClient::new(&self.path("program"));
        let stop = CancellationToken::new();
        let handle = Keys::new(setup, shim.clone(), Clock::system(), stop.clone());
        let checked = handle.clone();
        // Like the checks of the agent.
        handle.spawn(async move {
            while !checked.0.stop.is_cancelled() {
                let _problem = checked.note_program(shim.check().await.is_ok()).await;
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        });
        KeysTask { handle, stop }
    }

    /// Returns the lines of a user's key file.
    fn lines(&self, user: &str) -> Vec<String> {
        let text = fs::read_to_string(self.path(&format!("{user}.keys"))).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    fn journal(&self) -> String {
        fs::read_to_string(self.path("state/keys")).unwrap_or_default()
    }

    /// Changes the journal so that the keys of a user are due for removal at the next start.
    fn expire(&self, user: &str) {
        let field = format!("\t{user}\t");
        let journal = self.journal();
        let due = journal.lines().map(|line| match line.split_once(&field) {
            Some((_, rest)) => format!("1{field}{rest}\n"),
            None => format!("{line}\n"),
        });
        fs::write(self.path("state/keys"), due.collect::<String>()).unwrap();
    }

    async fn wait_until(&self, what: &str, good: impl Fn(&Self) -> bool) {
        let until = Instant::now() + TIMEOUT;
        while !good(self) {
            let journal = self.journal();
            assert!(Instant::now() < until, "not yet: {what}\n{journal}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    async fn wait_until_empty(&self, user: &str) {
        let what = format!("no keys of {user}");
        self.wait_until(&what, |server| server.lines(user).is_empty())
            .await;
        self.wait_until("an empty journal", |server| {
            server.journal().lines().count() == 2
        })
        .await;
    }
}

impl KeysTask {
    async fn grant(&self, name: &str, key: u8, life: Duration) -> KeyOutcome {
        self.handle
            .grant(holder(name, name), grant(key, life))
            .await
    }

    async fn wait_until_it_installs(&self, installs: bool) {
        let mut state = self.handle.watch_state();
        let changed = state.wait_for(|state| state.installs == installs);
        tokio::time::timeout(TIMEOUT, changed)
            .await
            .unwrap()
            .unwrap();
    }

    /// Ends all tasks without cleanup, like SIGKILL.
    async fn kill(self) {
        self.stop.cancel();
        self.handle.0.tasks.close();
        self.handle.0.tasks.wait().await;
    }
}

fn user(name: &str) -> Username {
    Username::parse(name).unwrap()
}

fn key(number: u8) -> PublicKey {
    let letter = char::from(b'A' + number % 26);
    let data = format!(
        "AAAAC3NzaC1lZDI1NTE5AAAAII{}I",
        letter.to_string().repeat(41)
    );
    PublicKey::parse(&format!("ssh-ed25519 {data}")).unwrap()
}

fn holder(account: &str, logged_in: &str) -> Holder {
    Holder {
        account: user(account),
        login: Login::of_user(logged_in, 10),
        may_get_home: true,
    }
}

#[tokio::test]
async fn ended_login_loses_its_key_and_other_users_of_the_account_keep_theirs() {
    let server = Server::new();
    let task = server.start(1);
    for (number, name) in [(1, "ann"), (2, "ben")] {
        let granted = task
            .handle
            .grant(holder("kiosk", name), grant(number, LONG));
        assert_eq!(granted.await, KeyOutcome::Installed);
    }
    let of_ben = server.lines("kiosk").split_off(1);
    task.handle.0.setup.ended.learn(Scope::of_user("ann"), 10);
    let only_ben = |server: &Server| server.lines("kiosk") == of_ben;
    server.wait_until("only the key of ben", only_ben).await;
}

fn grant(number: u8, life: Duration) -> KeyGrant {
    KeyGrant {
        key: key(number),
        client: None,
        file: KeyFile::default(),
        life,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_is_installed_with_the_answer_and_removed_when_it_expires() {
    let server = Server::new();
    let task = server.start(7);
    task.wait_until_it_installs(true).await;
    // The user's file already has the same key, in several forms.
    let own = format!(
        "{0}\n{0} me@here\nno-X11-forwarding,no-user-rc {0}\n",
        key(1)
    );
    fs::write(server.path("alice.keys"), &own).unwrap();
    let began = Instant::now();
    // The key is still there after the answer, however slow this machine is.
    let life = ADD_KEY_TIMEOUT + Duration::from_secs(2);
    assert_eq!(task.grant("alice", 1, life).await, KeyOutcome::Installed);
    println!("installed after {:?}", began.elapsed());
    let lines = server.lines("alice");
    let ours = format!(
        "no-X11-forwarding,no-user-rc {} x2gobroker-temporary:s1:7:0",
        key(1)
    );
    assert_eq!(lines.last(), Some(&ours));
    assert_eq!(lines.len(), 4);
    assert!(server.journal().contains(&ours));
    assert_eq!(task.handle.state().n_keys, 1);
    server
        .wait_until("removal", |server| server.lines("alice").len() == 3)
        .await;
    assert!(began.elapsed() >= life);
    assert_eq!(fs::read_to_string(server.path("alice.keys")).unwrap(), own);
    server
        .wait_until("an empty journal", |server| {
            !server.journal().contains("alice")
        })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_of_killed_agent_are_removed_after_restart() {
    let server = Server::new();
    let task = server.start(7);
    for user in ["alice", "bob"] {
        assert_eq!(task.grant(user, 1, LONG).await, KeyOutcome::Installed);
    }
    task.kill().await;
    server.expire("alice");
    let task = server.start(8);
    // By then, it has written the journal.
    task.wait_until_it_installs(true).await;
    server
        .wait_until("alice's key to be removed", |server| {
            server.lines("alice").is_empty()
        })
        .await;
    assert_eq!(server.lines("bob").len(), 1);
    // After a restart with `keys` switched off, the keys are still removed.
    task.kill().await;
    server.expire("bob");
    let task = server.start_as(9, KeysMode::Off);
    server
        .wait_until("bob's key to be removed", |server| {
            server.lines("bob").is_empty()
        })
        .await;
    assert_eq!(task.grant("bob", 1, LONG).await, KeyOutcome::Refused);
    assert!(!task.handle.state().installs);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hanging_home_does_not_delay_other_users() {
    let server = Server::new();
    let task = server.start(7);
    fs::write(server.path("alice.wait"), "").unwrap();
    let mut slow = JoinSet::new();
    let handle = task.handle.clone();
    slow.spawn(async move { handle.grant(holder("alice", "alice"), grant(1, LONG)).await });
    server
        .wait_until("in the journal", |server| {
            server.journal().contains("alice")
        })
        .await;
    assert_eq!(task.grant("bob", 1, LONG).await, KeyOutcome::Installed);
    let began = Instant::now();
    assert_eq!(slow.join_next().await.unwrap().unwrap(), KeyOutcome::Failed);
    assert!(
        began.elapsed() < ADD_KEY_TIMEOUT * 4,
        "it waited for the program"
    );
    // The home is available again: the key is added and removed at once.
    fs::remove_file(server.path("alice.wait")).unwrap();
    server
        .wait_until("removal", |server| {
            server.path("alice.keys").exists() && !server.journal().contains("alice")
        })
        .await;
    assert!(server.lines("alice").is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_that_was_not_added_is_dropped_from_journal() {
    let server = Server::new();
    let task = server.start(7);
    fs::write(server.path("alice.odd"), "").unwrap();
    for number in 0..3 {
        let outcome = task.grant("alice", number, LONG).await;
        assert_eq!(outcome, KeyOutcome::Failed);
        server.wait_until_empty("alice").await;
        assert_eq!(task.handle.state().n_keys, 0);
    }
    // A failed second request must not drop a key that is already installed.
    fs::remove_file(server.path("alice.odd")).unwrap();
    let outcome = task.grant("alice", 1, LONG).await;
    assert_eq!(outcome, KeyOutcome::Installed);
    fs::write(server.path("alice.odd"), "").unwrap();
    let outcome = task.grant("alice", 1, LONG).await;
    assert_eq!(outcome, KeyOutcome::Failed);
    server
        .wait_until("only the first request", |server| {
            server.journal().lines().count() == 3
        })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_of_user_and_server_are_limited() {
    let server = Server::new();
    let until = (Clock::system().since_epoch() + LONG).as_millis();
    let persisted = (1..MAX_KEYS).map(|number| {
        let user = match number {
            1..=MAX_KEYS_OF_USER => "alice".to_owned(),
            _ => format!("user{number}"),
        };
        let line = format!("ssh-rsa AAAA x2gobroker-temporary:s1:6:{number}");
        format!("{until}\t{user}\t%h/.ssh/authorized_keys\t{line}\n")
    });
    let persisted: String = persisted.collect();
    let n_persisted = MAX_KEYS - 1;
    let journal = format!("x2gobroker temporary keys 1\n{persisted}end {n_persisted}\n");
    fs::write(server.path("state/keys"), journal).unwrap();
    let task = server.start(7);
    task.wait_until_it_installs(true).await;
    assert_eq!(task.grant("alice", 1, LONG).await, KeyOutcome::Failed);
    assert_eq!(task.grant("bob", 1, LONG).await, KeyOutcome::Installed);
    task.wait_until_it_installs(false).await;
    assert_eq!(task.grant("carol", 1, LONG).await, KeyOutcome::Failed);
}

#[tokio::test(start_paused = true)]
async fn line_that_an_earlier_run_adds_late_is_removed() {
    let server = Server::new();
    let line = "ssh-rsa AAAA x2gobroker-temporary:s1:6:1";
    let journal =
        format!("x2gobroker temporary keys 1\n1\talice\t%h/.ssh/authorized_keys\t{line}\nend 1\n");
    fs::write(server.path("state/keys"), journal).unwrap();
    fs::write(server.path("alice.keys"), format!("{line}\n")).unwrap();
    let task = server.start(7);
    let access = task.handle.with_list(|list| {
        let key = list.keys.values().next().unwrap();
        Arc::clone(&key.access)
    });
    let removed = async || {
        // The clock stands still meanwhile.
        while !server.lines("alice").is_empty() || access.change.available_permits() == 0 {
            tokio::task::yield_now().await;
        }
    };
    removed().await;
    fs::write(server.path("alice.keys"), format!("{line}\n")).unwrap();
    tokio::time::advance(LATE_EFFECT_TIMEOUT).await;
    removed().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_is_not_installed_if_journal_is_not_writable() {
    let server = Server::new();
    fs::remove_dir(server.path("state")).unwrap();
    let task = server.start(7);
    assert_eq!(task.grant("alice", 1, LONG).await, KeyOutcome::Failed);
    assert!(!task.handle.state().installs);
    assert!(!server.path("alice.keys").exists());
    // The disk is back: the next request succeeds.
    fs::create_dir(server.path("state")).unwrap();
    assert_eq!(task.grant("alice", 1, LONG).await, KeyOutcome::Installed);
    task.wait_until_it_installs(true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_journal_blocks_new_keys_but_readable_keys_are_removed() {
    let server = Server::new();
    let task = server.start(7);
    let short = Duration::from_millis(1);
    assert_eq!(task.grant("alice", 1, LONG).await, KeyOutcome::Installed);
    task.kill().await;
    let damaged = format!(
        "{}\0\0",
        server
            .journal()
            .replacen(|c: char| c.is_ascii_digit(), "", 4)
    );
    fs::write(server.path("state/keys"), &damaged).unwrap();
    let task = server.start(8);
    assert_eq!(task.grant("bob", 1, short).await, KeyOutcome::Failed);
    server
        .wait_until("alice's key to be removed", |server| {
            server.lines("alice").is_empty()
        })
        .await;
    assert!(!task.handle.state().installs);
    assert!(!server.path("bob.keys").exists());
    // The damaged journal is not overwritten.
    assert_eq!(server.journal(), damaged);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn installs_is_false_while_program_is_unusable() {
    let server = Server::new();
    // The program refuses to work, as it does with a wrong owner or mode.
    let refuses = server.path("x2gobroker.odd");
    fs::write(&refuses, "").unwrap();
    let task = server.start(7);
    let mut state = task.handle.watch_state();
    let installs = state.wait_for(|state| state.installs);
    let waited = tokio::time::timeout(Duration::from_millis(500), installs).await;
    assert!(waited.is_err());
    fs::remove_file(refuses).unwrap();
    task.wait_until_it_installs(true).await;
}

/// Longer than any test.
const LONG: Duration = Duration::from_secs(600);
/// Generous, for busy machines.
const TIMEOUT: Duration = Duration::from_secs(20);

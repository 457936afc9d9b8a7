//! Tests of certificate renewal without a restart.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use pki::{IdentityWatch, Reloader, Role};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::farm::{DAY, Echo, Farm, Talk, any_member, start};
use crate::logs::Logs;
use crate::wait::wait_for;

const CHECK_INTERVAL: Duration = Duration::from_millis(5);

struct Watched {
    identity: IdentityWatch,
    stop: CancellationToken,
    tasks: JoinSet<()>,
}

impl Watched {
    fn start(farm: &Farm, dir: &Path) -> Self {
        let (reloader, identity) = Reloader::open(dir, farm.clock.clone()).unwrap();
        let stop = CancellationToken::new();
        let mut tasks = JoinSet::new();
        tasks.spawn(reloader.check_interval(CHECK_INTERVAL).run(stop.clone()));
        Self {
            identity,
            stop,
            tasks,
        }
    }

    fn serial(&self) -> String {
        self.identity.borrow().serial().to_owned()
    }

    async fn wait_for_serial(&self, wanted: &str) {
        wait_for(|| match self.serial() {
            serial if serial == wanted => Ok(()),
            serial => Err(format!("still serial {serial}, not {wanted}")),
        })
        .await;
    }

    async fn end(mut self) {
        self.stop.cancel();
        self.tasks.join_next().await.unwrap().unwrap();
    }
}

/// Replaces a file atomically.
fn put(dir: &Path, name: &str, bytes: &[u8]) {
    let new = dir.join(format!("{name}.new"));
    fs::write(&new, bytes).unwrap();
    fs::set_permissions(&new, fs::Permissions::from_mode(0o600)).unwrap();
    fs::rename(&new, dir.join(name)).unwrap();
}

#[tokio::test]
async fn new_connections_use_the_new_certificate_and_open_ones_continue() {
    let farm = Farm::new("office");
    let server = farm.issue(Role::Broker, "srv", DAY);
    let client = farm.issue(Role::Agent, "cli", DAY);
    let server_files = Watched::start(&farm, &server.directory);
    let client_files = Watched::start(&farm, &client.directory);
    let echo = Echo::start(server_files.identity.clone());

    let any_member = any_member();
    let begin = || Talk::begin(echo.address, &any_member, &client_files.identity);
    let (mut old, hello) = begin().await.unwrap();
    assert!(
        hello.ends_with(&client.serial),
        "{hello} is not {}",
        client.serial
    );
    assert_eq!(old.peer().serial, server.serial);

    let renewed_server = farm.issue(Role::Broker, "srv", 2 * DAY);
    let renewed_client = farm.issue(Role::Agent, "cli", 2 * DAY);
    server_files.wait_for_serial(&renewed_server.serial).await;
    client_files.wait_for_serial(&renewed_client.serial).await;

    let (new, hello) = begin().await.unwrap();
    assert!(hello.ends_with(&renewed_client.serial), "{hello}");
    assert_eq!(new.peer().serial, renewed_server.serial);
    assert_eq!(new.peer().not_after, renewed_server.not_after);
    assert_eq!(old.ask("old one").await.unwrap(), "old one");
    assert_eq!(old.peer().serial, server.serial);
    server_files.end().await;
    client_files.end().await;
}

#[tokio::test]
async fn invalid_new_files_are_logged_once_and_the_old_identity_stays() {
    let farm = Farm::new("office");
    let before = farm.issue(Role::Agent, "web1", DAY);
    let dir = &before.directory;
    let good_key = fs::read(dir.join("leaf.key")).unwrap();
    let files = Watched::start(&farm, dir);
    let other = farm.issue(Role::Agent, "web2", DAY).directory;
    let refused = "refused new certificate files; still using the old ones";

    let breakages: [(&str, &dyn Fn()); 5] = [
        ("holds no certificate", &|| {
            put(dir, "leaf.crt", b"half a fi");
        }),
        ("can't read", &|| {
            fs::remove_file(dir.join("leaf.crt")).unwrap();
        }),
        ("the key does not belong to the leaf", &|| {
            put(dir, "leaf.crt", &fs::read(other.join("leaf.crt")).unwrap());
        }),
        ("has mode 0640", &|| {
            let mode = fs::Permissions::from_mode(0o640);
            fs::set_permissions(dir.join("leaf.key"), mode).unwrap();
        }),
        ("holds no certificate", &|| {
            put(dir, "roots.pem", b"");
        }),
    ];
    for (expected, break_it) in breakages {
        let logs = Logs::capture();
        break_it();
        let line = logs.wait_for(refused).await;
        assert!(line.contains("WARN") && line.contains(expected), "{line}");
        assert_eq!(files.serial(), before.serial);
    }

    // There is no second warning after many checks.
    let logs = Logs::capture();
    put(dir, "leaf.key", &good_key);
    logs.wait_for(refused).await;
    tokio::time::timeout(40 * CHECK_INTERVAL, std::future::pending::<()>())
        .await
        .unwrap_err();
    assert_eq!(logs.count(refused), 1, "{:#?}", logs.lines());

    fs::remove_file(dir.join("leaf.crt")).unwrap();
    let after = farm.issue(Role::Agent, "web1", DAY);
    files.wait_for_serial(&after.serial).await;
    files.end().await;
}

#[tokio::test]
async fn certificate_of_a_ca_with_a_fast_clock_is_used_when_it_is_valid() {
    let farm = Farm::new("office");
    let names = ["leaf.key", "leaf.crt"];
    let before = farm.issue(Role::Agent, "web1", DAY);
    let dir = &before.directory;
    let read = || names.map(|name| (name, fs::read(dir.join(name)).unwrap()));
    let old = read();
    farm.manual_clock.advance(DAY / 24);
    let after = farm.issue(Role::Agent, "web1", DAY);
    let new = read();
    farm.manual_clock.set(start());
    old.iter().for_each(|(name, bytes)| put(dir, name, bytes));
    let files = Watched::start(&farm, dir);

    let logs = Logs::capture();
    new.iter().for_each(|(name, bytes)| put(dir, name, bytes));
    let line = logs.wait_for("refused new certificate files").await;
    assert!(line.contains("is not valid before"), "{line}");
    assert_eq!(files.serial(), before.serial);
    farm.manual_clock.advance(DAY / 24);
    files.wait_for_serial(&after.serial).await;
    files.end().await;
}

#[tokio::test]
async fn certificate_that_expires_soon_causes_one_warning() {
    let farm = Farm::new("office");
    let issued = farm.issue(Role::Agent, "web1", 10 * DAY);
    let logs = Logs::capture();
    let files = Watched::start(&farm, &issued.directory);
    farm.manual_clock.advance(7 * DAY);
    tokio::time::timeout(10 * CHECK_INTERVAL, std::future::pending::<()>())
        .await
        .unwrap_err();
    assert_eq!(logs.count("expires soon"), 0, "{:#?}", logs.lines());
    farm.manual_clock.advance(2 * DAY);
    let line = logs.wait_for("the certificate expires soon").await;
    assert!(line.contains("2026-12-02T07:30:00Z"), "{line}");
    tokio::time::timeout(20 * CHECK_INTERVAL, std::future::pending::<()>())
        .await
        .unwrap_err();
    assert_eq!(logs.count("expires soon"), 1, "{:#?}", logs.lines());
    files.end().await;
}

//! `x2gobroker-pubkeyauthorizer`.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::thread::JoinHandle;
use std::time::Duration;

use tests::config::BrokerConfig;
use tests::site::LoopbackSite;
use tests::wait::{Progress, wait_for};

use super::account::{Account, Outcome, owner_and_mode};
use crate::small_farm::{Plan, SmallFarm};

const PROGRAM: &str = "x2gobroker-pubkeyauthorizer";
const RESTRICTIONS: &str = "command=\"/usr/lib/x2go/x2gobroker-agent\",no-port-forwarding,\
                   no-X11-forwarding,no-agent-forwarding,no-pty";
/// The DNS name in the certificates of mesh members.
const MEMBER: &str = "member.x2gofarm.internal";
const KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

fn publish_key(config: BrokerConfig, site: &LoopbackSite) -> BrokerConfig {
    let folder = site.path("keys");
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("id_ed25519.pub"), format!("{KEY} me@here\n")).unwrap();
    config.set("http", "public-keys-directory", folder.display())
}

fn authorized(account: &Account) -> String {
    fs::read_to_string(account.ssh("authorized_keys")).unwrap()
}

#[test]
#[ignore = "needs root"]
fn broker_keys_are_added_once_and_other_lines_are_kept() {
    let account = Account::up();
    let farm = SmallFarm::up(Plan {
        servers: &[],
        broker: publish_key,
        ..Plan::ONE_SERVER
    });
    let url = format!("http://{}/pubkeys/", farm.http);
    let taken = account.run(PROGRAM, &["-t", &url]);
    assert_eq!(taken.code, Some(0), "{taken:?}");
    assert!(taken.stderr.contains("WARNING: over http://"), "{taken:?}");
    let line = authorized(&account);
    assert!(
        line.starts_with(&format!("{RESTRICTIONS} {KEY} x2gobroker@")),
        "{line}"
    );
    assert_eq!(line.lines().count(), 1, "{line}");
    let file = account.ssh("authorized_keys");
    assert_eq!(owner_and_mode(&file), "990:990 644");
    let again = account.run(PROGRAM, &["--broker-url", &url]);
    assert_eq!(again.code, Some(0), "{again:?}");
    assert!(again.stdout.starts_with("already present: "), "{again:?}");
    assert_eq!(authorized(&account), line);

    fs::write(&file, "# mine\nssh-rsa AAAA me").unwrap();
    fs::set_permissions(&file, PermissionsExt::from_mode(0o600)).unwrap();
    assert_eq!(account.run(PROGRAM, &["-b", &url]).code, Some(0));
    let text = authorized(&account);
    assert!(
        text.starts_with("# mine\nssh-rsa AAAA me\ncommand="),
        "{text}"
    );
    assert_eq!(owner_and_mode(&file), "990:990 600");

    // A symlinked file is not changed.
    fs::remove_file(&file).unwrap();
    std::os::unix::fs::symlink(Path::new("/etc/passwd"), &file).unwrap();
    let refused = account.run(PROGRAM, &["-t", &url]);
    assert_eq!(refused.code, Some(1), "{refused:?}");
    assert!(refused.stderr.contains("not a regular file"), "{refused:?}");
}

#[test]
#[ignore = "needs root"]
fn https_requires_the_certificate_of_the_broker() {
    let account = Account::up();
    let mut farm = SmallFarm::up(Plan {
        servers: &[],
        https: true,
        broker: publish_key,
        ..Plan::ONE_SERVER
    });
    let port = farm.https().port();
    let url = |host: &str| format!("https://{host}:{port}/pubkeys/");
    // A copy that the account can read.
    let roots = account.home().join("root.crt");
    fs::copy(farm.site.path("ca/root.crt"), &roots).unwrap();
    fs::set_permissions(&roots, PermissionsExt::from_mode(0o644)).unwrap();
    let roots = roots.display().to_string();
    // The system does not trust the CA, and the certificate is not for localhost.
    for args in [
        &["-t", &url(MEMBER)][..],
        &["-t", &url("localhost"), "--ca-file", &roots],
    ] {
        let refused = account.run(PROGRAM, args);
        assert_eq!(refused.code, Some(1), "{refused:?}");
        assert!(refused.stderr.contains("--ca-file"), "{refused:?}");
    }
    assert!(!account.ssh("authorized_keys").exists());
    let taken = account.run(PROGRAM, &["-t", &url(MEMBER), "--ca-file", &roots]);
    assert_eq!(taken.code, Some(0), "{taken:?}");
    assert_eq!(taken.stderr, "");
}

/// Starts a web server that sends these bytes on one connection and keeps it open.
fn server(answer: Vec<u8>) -> (SocketAddr, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let served = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut request = [0; 1024];
        let _ = stream.read(&mut request);
        let _ = stream.write_all(&answer);
        // Wait until the client disconnects.
        let _ = stream.read_to_end(&mut Vec::new());
    });
    (address, served)
}

fn run_with_answer(account: &Account, head: &str, body: &str) -> Outcome {
    let answer = format!(
        "HTTP/1.1 {head}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let (address, served) = server(answer.into_bytes());
    let outcome = account.run(PROGRAM, &["-t", &format!("http://{address}/pubkeys/")]);
    served.join().unwrap();
    outcome
}

#[test]
#[ignore = "needs root"]
fn lines_without_the_agent_command_are_skipped() {
    let account = Account::up();
    let body = format!(
        "{KEY} free@everywhere\ncommand=\"/bin/sh\" {KEY}\n<html>\n\n\
         {RESTRICTIONS},command=\"/bin/sh\" {KEY}\n{RESTRICTIONS} ssh-dss AAAA\n"
    );
    let refused = run_with_answer(&account, "200 OK", &body);
    assert_eq!(refused.code, Some(1), "{refused:?}");
    assert!(refused.stderr.contains("line 1 is skipped"), "{refused:?}");
    assert!(refused.stderr.contains("x2gobroker-keygen"), "{refused:?}");
    assert!(!account.ssh("authorized_keys").exists());

    // A valid line among invalid ones is added: the format of the original broker, with an
    // ed25519 key.
    let good = format!("{body}{RESTRICTIONS} {KEY} x2gobroker@old\n");
    assert_eq!(run_with_answer(&account, "200 OK", &good).code, Some(0));
    assert_eq!(
        authorized(&account),
        format!("{RESTRICTIONS} {KEY} x2gobroker@old\n")
    );
}

#[test]
#[ignore = "needs root"]
fn invalid_answers_are_reported_and_change_nothing() {
    let account = Account::up();
    for (head, body, words) in [
        ("404 Not Found", "no", "404"),
        ("200 OK", "", "contains no key"),
        (
            "301 Moved\r\nLocation: https://other/",
            "",
            "https://other/",
        ),
        ("200 OK", &"x".repeat(300_000), "can't be read"),
    ] {
        let refused = run_with_answer(&account, head, body);
        assert_eq!(refused.code, Some(1), "{head}: {refused:?}");
        assert!(refused.stderr.contains(words), "{head}: {refused:?}");
    }
    assert!(!account.ssh("authorized_keys").exists());
    for url in [
        "http://127.0.0.1:1/pubkeys/",
        "ftp://broker/",
        "https://me:pw@127.0.0.1:1/",
    ] {
        let refused = account.run(PROGRAM, &["-t", url]);
        assert_eq!(refused.code, Some(1), "{url}: {refused:?}");
    }
    assert_eq!(account.run(PROGRAM, &[]).code, Some(2));
}

#[test]
#[ignore = "needs root"]
fn request_to_a_stalled_server_times_out() {
    let account = Account::up();
    let (address, _served) = server(b"HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n\r\nx".to_vec());
    let refused = account.run(PROGRAM, &["-t", &format!("http://{address}/pubkeys/")]);
    assert_eq!(refused.code, Some(1), "{refused:?}");
    assert!(
        refused.stderr.contains("no complete answer within"),
        "{refused:?}"
    );
}

#[test]
#[ignore = "needs root"]
fn existing_key_without_forced_command_is_reported() {
    let account = Account::up();
    let body = format!("{RESTRICTIONS} {KEY} x2gobroker@old\n");
    assert_eq!(run_with_answer(&account, "200 OK", &body).code, Some(0));
    let warned = |outcome: &Outcome| outcome.stderr.contains("without command=");
    let again = run_with_answer(&account, "200 OK", &body);
    assert!(!warned(&again), "{again:?}");
    let free = format!("no-pty {KEY} me@here\n");
    fs::write(account.ssh("authorized_keys"), &free).unwrap();
    let found = run_with_answer(&account, "200 OK", &body);
    assert_eq!(found.code, Some(0), "{found:?}");
    assert!(warned(&found), "{found:?}");
    assert_eq!(authorized(&account), free);
}

#[test]
#[ignore = "needs root"]
fn concurrent_runs_wait_for_the_folder_lock() {
    let account = Account::up();
    let body = format!("{RESTRICTIONS} {KEY} x2gobroker@old\n");
    assert_eq!(run_with_answer(&account, "200 OK", "").code, Some(1));
    let folder = fs::File::open(account.ssh("")).unwrap();
    folder.lock().unwrap();
    // A leftover of an interrupted run of an older version.
    fs::create_dir(account.ssh(".authorized_keys.x2gobroker")).unwrap();
    std::thread::scope(|scope| {
        let run = scope.spawn(|| run_with_answer(&account, "200 OK", &body));
        let wrote = wait_for(Duration::from_secs(1), || {
            let is_there = account.ssh("authorized_keys").exists();
            Progress::when(is_there, || "nothing is written".to_owned())
        });
        assert!(wrote.is_err(), "the file was written despite the lock");
        fs::write(account.ssh("authorized_keys"), "# of the other run\n").unwrap();
        let only = PermissionsExt::from_mode(0o644);
        fs::set_permissions(account.ssh("authorized_keys"), only).unwrap();
        folder.unlock().unwrap();
        let taken = run.join().unwrap();
        assert_eq!(taken.code, Some(0), "{taken:?}");
    });
    assert_eq!(authorized(&account), format!("# of the other run\n{body}"));
}

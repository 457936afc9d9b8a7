//! `x2gobroker-testauth`.

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixListener;
use std::process::Command;
use std::thread::JoinHandle;

use proto::{PamAnswer, PamQuestion, PamVerdict};
use tests::binaries;
use tests::process::{command, run_with_input};
use tests::site::{BROKER, LoopbackSite};

fn site(mechanism: &str) -> LoopbackSite {
    let site = LoopbackSite::create();
    let config = site.replica(BROKER, &[]);
    site.write(
        "x2gobroker.conf",
        &config.set("global", "default-auth-mech", mechanism),
    );
    let socket = site.path("authservice");
    let defaults = format!(
        "[common]\nX2GOBROKER_AUTHSERVICE_SOCKET={}\n",
        socket.display()
    );
    site.write("defaults.conf", &defaults);
    site
}

fn testauth(site: &LoopbackSite) -> Command {
    let mut test = command(binaries::binary("x2gobroker-testauth").unwrap());
    test.arg("-C").arg(site.path("x2gobroker.conf"));
    test.arg("--defaults-file").arg(site.path("defaults.conf"));
    test
}

/// Starts a fake authservice that expects one request with this password and returns `verdict`.
fn authservice(site: &LoopbackSite, password: &'static str, verdict: PamVerdict) -> JoinHandle<()> {
    let _ = std::fs::remove_file(site.path("authservice"));
    let listener = UnixListener::bind(site.path("authservice")).unwrap();
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut message = Vec::new();
        stream.read_to_end(&mut message).unwrap();
        let question = PamQuestion::read(&message).unwrap();
        assert_eq!(question.user, "alice");
        assert_eq!(&question.password[..], password.as_bytes());
        stream
            .write_all(&PamAnswer::from(verdict).to_bytes())
            .unwrap();
    })
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

#[test]
fn exit_code_reflects_the_pam_verdict() {
    let site = site("pam");
    for (verdict, code, words) in [
        (PamVerdict::Granted, 0, "Authentication succeeded.\n"),
        (PamVerdict::Refused, 255, "Authentication failed! (user or"),
        (PamVerdict::Busy, 69, ""),
    ] {
        let asked = authservice(&site, "se cret", verdict);
        let mut test = testauth(&site);
        test.args(["-u", "alice"]);
        // Passwords are accepted with and without a line break.
        let password = if code == 0 { "se cret\n" } else { "se cret" };
        let done = run_with_input(&mut test, password).unwrap();
        asked.join().unwrap();
        assert_eq!(done.status.code(), Some(code), "{verdict:?}: {done:?}");
        assert!(text(&done.stdout).starts_with(words), "{done:?}");
        let shown = text(&done.stdout) + &text(&done.stderr);
        assert!(!shown.contains("se cret"), "{shown}");
    }
}

#[test]
fn password_on_the_command_line_works_with_a_warning() {
    // Options can be abbreviated.
    let site = site("pam");
    let asked = authservice(&site, "pw", PamVerdict::Granted);
    let mut test = testauth(&site);
    let done = test
        .args(["--userna", "alice", "--pass", "pw"])
        .output()
        .unwrap();
    asked.join().unwrap();
    assert_eq!(done.status.code(), Some(0), "{done:?}");
    assert!(text(&done.stderr).contains("omit --password"), "{done:?}");
}

#[test]
fn missing_authservice_is_not_reported_as_a_wrong_password() {
    let site = site("pam");
    let mut test = testauth(&site);
    test.args(["--user", "alice"]);
    let done = run_with_input(&mut test, "pw\n").unwrap();
    assert_eq!(done.status.code(), Some(69), "{done:?}");
    assert!(
        text(&done.stderr).contains("is x2gobroker-authservice running?"),
        "{done:?}"
    );
}

#[test]
fn broker_without_authentication_is_reported() {
    let site = site("none");
    let mut test = testauth(&site);
    test.args(["-u", "alice", "-b", "inifile"]);
    let done = run_with_input(&mut test, "whatever\n").unwrap();
    assert_eq!(done.status.code(), Some(0), "{done:?}");
    assert!(
        text(&done.stderr).contains("accepts any password"),
        "{done:?}"
    );
    let mut test = testauth(&site);
    let done = run_with_input(test.args(["-u", "alice", "-b", "ldap"]), "").unwrap();
    assert!(text(&done.stderr).contains("no backend ldap"), "{done:?}");
    let mut test = testauth(&site);
    let done = run_with_input(test.args(["-u", "a\nb"]), "").unwrap();
    assert_eq!(done.status.code(), Some(1), "{done:?}");
}

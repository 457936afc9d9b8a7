//! Tests of the command line of `x2gobroker-ca`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use pki::Identity;
use runtime::{Clock, ManualClock};
use tempfile::TempDir;

use crate::farm::{DAY, run_ca, start};

struct CaTest {
    here: TempDir,
    clock: Clock,
    manual_clock: ManualClock,
}

impl CaTest {
    fn new() -> Self {
        let (clock, manual_clock) = Clock::manual(start());
        Self {
            here: tempfile::tempdir().unwrap(),
            clock,
            manual_clock,
        }
    }

    /// Runs a command with the CA in HERE/ca. HERE stands for the temporary directory.
    fn run(&self, line: &str) -> Result<String, String> {
        let here = self.here.path().to_str().unwrap();
        let line = format!("--dir HERE/ca {line}").replace("HERE", here);
        let without_path = |text: String| text.replace(here, "HERE");
        let done = run_ca(&line, &self.clock);
        done.map(without_path).map_err(without_path)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.here.path().join(name)
    }

    fn mode(&self, name: &str) -> u32 {
        let found = fs::metadata(self.path(name)).unwrap();
        found.permissions().mode() & 0o7777
    }

    fn load(&self, name: &str) -> Identity {
        pki::load_identity(&self.path(name), &self.clock).unwrap()
    }
}

#[test]
fn init_creates_a_ca_once() {
    let test = CaTest::new();
    let out = test.run("init --farm office").unwrap();
    for part in [
        "Created the CA of the farm office in HERE/ca.\n",
        "x2gobroker-ca serve --dir HERE/ca",
        "x2gobroker-ca token --role broker --any-node --dir HERE/ca",
    ] {
        assert!(out.contains(part), "{out}");
    }
    for (file, mode) in [
        ("ca", 0o700),
        ("ca/root.crt", 0o644),
        ("ca/issuing.crt", 0o644),
        ("ca/issuing.key", 0o600),
    ] {
        assert_eq!(test.mode(file), mode, "{file}");
    }
    let read = || fs::read(test.path("ca/issuing.key")).unwrap();
    let before = read();
    assert_eq!(
        test.run("init --farm other").unwrap_err(),
        "HERE/ca/issuing.crt already exists: this directory holds a CA, and replacing it would \
         disconnect all its members; use another --dir"
    );
    assert_eq!(read(), before);
    // An interrupted call can be repeated, but a CA that has issued certificates is not replaced.
    let lose = || fs::remove_file(test.path("ca/issuing.crt")).unwrap();
    lose();
    test.run("init --farm office").unwrap();
    test.run("issue --role agent --node web1").unwrap();
    lose();
    let error = test.run("init --farm other").unwrap_err();
    let expected = "HERE/ca/issued.log already exists";
    assert!(error.starts_with(expected), "{error}");
}

#[test]
fn issue_writes_files_and_instructions_and_logs_the_leaf() {
    let test = CaTest::new();
    test.run("init --farm office").unwrap();
    let out = test
        .run("issue --role agent --node Web1.Example.org")
        .unwrap();
    let dir = "HERE/ca/issued/agent-web1.example.org";
    for part in [
        "Issued x2gofarm://office/agent/web1.example.org\n",
        "valid until 2027-02-20T07:30:00Z\n",
        &format!("Wrote into {dir}:\n"),
        "Copy these three files to /etc/x2go/pki/agent on web1.example.org",
        &format!("scp -p {dir}/* root@web1.example.org:/etc/x2go/pki/agent/\n"),
    ] {
        assert!(out.contains(part), "{part:?} is missing in: {out}");
    }
    let member = "ca/issued/agent-web1.example.org";
    assert_eq!(test.mode(member), 0o700);
    assert_eq!(test.mode(&format!("{member}/leaf.key")), 0o600);
    let web1 = test.load(member);

    let issue = "issue --role broker --node b1 --out HERE/b1 --days 7";
    test.run(issue).unwrap();
    let b1 = test.load("b1");
    let days = |n: u64| n * DAY.as_secs();
    assert_eq!(b1.not_after().as_secs(), start().as_secs() + days(7));
    assert_eq!(b1.not_before().as_secs(), start().as_secs() - 120);
    assert_eq!(
        fs::read_to_string(test.path("ca/issued.log")).unwrap(),
        format!(
            "{} agent web1.example.org 2027-02-20T07:30:00Z by-hand\n\
             {} broker b1 2026-11-29T07:30:00Z by-hand\n",
            web1.serial(),
            b1.serial()
        )
    );
    assert_eq!(test.mode("ca/issued.log"), 0o600);

    // Only the files of the same member are replaced.
    test.run(issue).unwrap();
    let renewed = test.load("b1");
    assert_ne!(renewed.serial(), b1.serial());
    for other in ["--role agent --node b1", "--role broker --node b2"] {
        let error = test.run(&format!("issue {other} --out HERE/b1"));
        let found = "HERE/b1 holds the certificate of x2gofarm://office/broker/b1, not of";
        assert!(error.unwrap_err().starts_with(found), "{other}");
    }
    assert_eq!(test.load("b1").serial(), renewed.serial());
}

#[test]
fn leaf_expires_with_the_issuing_ca_and_expired_ca_can_not_issue() {
    let test = CaTest::new();
    test.run("init --farm office").unwrap();
    test.manual_clock.advance(5 * 365 * DAY - 10 * DAY);
    let out = test.run("issue --role agent --node web1").unwrap();
    assert!(out.contains("valid until 2031-11-21T07:30:00Z"), "{out}");
    test.manual_clock.advance(11 * DAY);
    assert_eq!(
        test.run("issue --role agent --node web2").unwrap_err(),
        "the issuing CA HERE/ca/issuing.crt is valid from 2026-11-22T07:28:00Z to \
         2031-11-21T07:30:00Z, but not now"
    );
}

#[test]
fn errors_for_an_unusable_ca_name_the_solution() {
    let test = CaTest::new();
    let error = || test.run("issue --role agent --node web1").unwrap_err();
    assert_eq!(
        error(),
        "HERE/ca holds no CA (issuing.crt is missing); create one with: x2gobroker-ca init --farm \
         NAME --dir HERE/ca"
    );
    test.run("init --farm office").unwrap();
    let key = test.path("ca/issuing.key");
    fs::set_permissions(&key, Permissions::from_mode(0o644)).unwrap();
    assert_eq!(
        error(),
        "HERE/ca/issuing.key has mode 0644: other users can read this private key or change it; \
         run: chmod 600 HERE/ca/issuing.key"
    );
    fs::set_permissions(&key, Permissions::from_mode(0o600)).unwrap();
    fs::write(&key, "no key").unwrap();
    let error = error();
    let expected = "HERE/ca/issuing.key is not a PEM file of a private key";
    assert!(error.starts_with(expected), "{error}");
}

#[test]
fn invalid_options_are_refused() {
    let test = CaTest::new();
    for (line, expected) in [
        ("init --farm Office", "\"Office\" is not the name of a farm"),
        ("issue --role chief --node a", "\"chief\" is not a role"),
        ("token --role ca --any-node", "\"ca\" is not a role"),
        (
            "issue --role agent --node a/b",
            "\"a/b\" is not a host name",
        ),
        (
            "issue --role agent --node a --days 0",
            "0 is not in 1..=65535",
        ),
        (
            "token --any-node --address https://ca",
            "\"https://ca\" is not of the form HOST or HOST:PORT",
        ),
    ] {
        let error = test.run(line).unwrap_err();
        assert!(error.contains(expected), "{line}: {error}");
    }
}

#[test]
fn concurrent_inits_create_a_single_ca() {
    let test = CaTest::new();
    let init = || test.run("init --farm office").is_ok();
    let created: Vec<bool> = std::thread::scope(|scope| {
        let all: Vec<_> = (0..4).map(|_| scope.spawn(init)).collect();
        all.into_iter().map(|one| one.join().unwrap()).collect()
    });
    assert_eq!(created.iter().filter(|done| **done).count(), 1);
    test.run("issue --role agent --node web1 --out HERE/web1")
        .unwrap();
    test.load("web1");
}

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use provision::Plan;
use tempfile::TempDir;

use super::{Bundle, Change, Differences, Ends, Host, OwnSettings};
use crate::backup::PREVIOUS_FILES;
use crate::testing::apply;

/// The files of the source are in one folder, and those of this broker at the same path below another one.
struct Brokers {
    source: TempDir,
    root: TempDir,
}

impl Brokers {
    fn new() -> Self {
        let folder = || {
            tempfile::Builder::new()
                .permissions(Permissions::from_mode(0o755))
                .tempdir()
                .unwrap()
        };
        Self {
            source: folder(),
            root: folder(),
        }
    }

    fn theirs(&self, name: &str) -> PathBuf {
        self.source.path().join(name)
    }

    fn own(&self, name: &str) -> PathBuf {
        self.root
            .path()
            .join(self.theirs(name).strip_prefix("/").unwrap())
    }

    fn export(&self) -> anyhow::Result<String> {
        Bundle::collect(
            &Host::local(),
            &self.theirs("main.conf"),
            self.source.path(),
            Vec::new(),
        )?
        .into_line()
    }

    fn differences(&self) -> Differences {
        let output = format!("Welcome\nno line break{}\nBye\n", self.export().unwrap());
        let bundle = parse(&output).unwrap();
        Differences::read(
            &Host::below(self.root.path()),
            &bundle,
            &OwnSettings {
                config_file: self.theirs("main.conf"),
                defaults_file: self.theirs("defaults.conf"),
                parts: Vec::new(),
                files: Vec::new(),
            },
        )
        .unwrap()
    }

    fn copy(&self) -> String {
        self.copy_and(None).unwrap()
    }

    fn copy_and(&self, last: Option<Change>) -> anyhow::Result<String> {
        let differences = self.differences();
        let mut plan = Plan::default();
        plan.apply(differences.backups(), "");
        plan.apply(differences.changes().chain(last), "");
        apply(&Host::below(self.root.path()), plan)?;
        let ends = Ends {
            source: "b1",
            target: "b2",
        };
        Ok(differences
            .describe(&[self.theirs("profiles")], ends)
            .replace(self.source.path().to_str().unwrap(), ""))
    }
}

#[test]
fn file_in_a_closed_folder_stays_closed() {
    let brokers = Brokers::new();
    for (name, folder_mode, expected) in [
        ("a", 0o750, 0o640),
        ("b", 0o700, 0o600),
        ("c", 0o751, 0o644),
    ] {
        let key = format!("{name}/key");
        write(&brokers.theirs(&key), "s3cret", 0o644);
        fs::set_permissions(brokers.theirs(name), Permissions::from_mode(folder_mode)).unwrap();
        brokers.copy();
        assert_eq!(
            brokers.own(&key).metadata().unwrap().mode() & 0o777,
            expected,
            "{name}"
        );
    }
}

#[test]
fn broker_keeps_its_own_names_and_gets_those_that_it_lacks() {
    let brokers = Brokers::new();
    write(
        &brokers.theirs("main.conf"),
        "[http]\nhost-names = one\n[mesh]\nseeds = two:7465\n",
        0o644,
    );
    write(
        &brokers.own("main.conf"),
        "[http]\nhost-names = two\n",
        0o644,
    );
    brokers.copy();
    assert_eq!(
        read(&brokers.own("main.conf")),
        "[http]\nhost-names = two\n[mesh]\nseeds = two:7465\n"
    );
}

#[test]
fn broker_of_another_farm_is_recognised() {
    let root = |name| format!("-----BEGIN CERTIFICATE-----\n{name}\n-----END CERTIFICATE-----\n");
    let mut bundle = Bundle::default();
    bundle.roots = root("old") + &root("new");
    let fits = [root("new"), String::new(), root("other")].map(|own| bundle.fits_roots(&own));
    assert_eq!(fits, [true, true, false]);
}

fn parse(output: &str) -> anyhow::Result<Bundle> {
    Bundle::parse(Bundle::find(output)?.text)
}

fn write(path: &Path, text: &str, mode: u32) {
    let mut folders = fs::DirBuilder::new();
    std::os::unix::fs::DirBuilderExt::mode(&mut folders, 0o755);
    folders
        .recursive(true)
        .create(path.parent().unwrap())
        .unwrap();
    fs::write(path, text).unwrap();
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap()
}

#[test]
fn broker_gets_all_but_the_name_and_addresses_and_is_told_no_value() {
    let brokers = Brokers::new();
    let theirs = "[global]\nmy-cookie = s3cret\n[mesh]\nnode = b1\nadvertise = 192.0.2.1\n[status]\nbind = [::]:1\n";
    write(&brokers.theirs("main.conf"), theirs, 0o640);
    write(
        &brokers.theirs("defaults.conf"),
        "[daemon]\nDAEMON_BIND_ADDRESS=192.0.2.1:443\n",
        0o644,
    );
    write(&brokers.theirs("scripts/first"), "exit 0", 0o755);
    write(&brokers.theirs("scripts/first~"), "exit 1", 0o755);
    for name in ["identity/roots.pem", "identity/leaf.key"] {
        write(&brokers.theirs(name), "own", 0o600);
    }
    write(
        &brokers.own("main.conf"),
        "[mesh]\nnode = b2\n[status]\nbind = 127.0.0.1:2\n",
        0o644,
    );
    write(
        &brokers.own("defaults.conf"),
        "[common]\nDAEMON_BIND_ADDRESS=192.0.2.2:443\n",
        0o644,
    );
    let said = brokers.copy();
    assert!(
        said.contains("Change in /main.conf: [status] bind, [global] my-cookie\n"),
        "{said}"
    );
    assert!(
        said.contains("Change in /scripts/first: new\n") && !said.contains("s3cret"),
        "{said}"
    );
    assert_eq!(
        read(&brokers.own("main.conf")),
        "[global]\nmy-cookie = s3cret\n[mesh]\nnode = b2\n[status]\nbind = [::]:1\n"
    );
    assert_eq!(
        read(&brokers.own("defaults.conf")),
        "[daemon]\nDAEMON_BIND_ADDRESS = 192.0.2.2:443\n"
    );
    let modes = ["main.conf", "scripts", "scripts/first"]
        .map(|name| brokers.own(name).metadata().unwrap().mode() & 0o777);
    assert_eq!(modes, [0o640, 0o755, 0o755]);
    assert!(!brokers.own("scripts/first~").exists());
    assert!(!brokers.own("identity").exists());
    assert!(brokers.differences().is_empty());
}

#[test]
fn copy_shows_only_the_access_rules_and_hosts_of_profiles() {
    let brokers = Brokers::new();
    let theirs = "[cad]\nacl-users-allow = alice,\n  bob\nhost = s1\ncommand = s3cret\nacl-any-order = deny-allow\n";
    let own = "[cad]\nacl-users-allow = bob\nhost = s1\ncommand = x\n[old]\nhost = s2\n";
    for name in ["profiles", "hook.conf"] {
        write(&brokers.theirs(name), theirs, 0o644);
        write(&brokers.own(name), own, 0o644);
    }
    let keys = "[cad] acl-users-allow, [cad] command, [old] host, [cad] acl-any-order";
    assert_eq!(
        brokers.copy(),
        format!(
            "Change in /hook.conf: {keys}
Change in /profiles: {keys}
  b2: [cad] acl-users-allow = bob
  b1: [cad] acl-users-allow = alice, bob
  b2: [old] host = s2
  b1: no [old] host
  b2: no [cad] acl-any-order
  b1: [cad] acl-any-order = deny-allow
"
        )
    );
}

#[test]
fn replaced_files_are_saved_and_can_be_restored_and_links_stay() {
    let brokers = Brokers::new();
    for name in ["changed", "new", "linked"] {
        write(&brokers.theirs(name), "theirs", 0o644);
    }
    write(&brokers.own("changed"), "own", 0o600);
    write(&brokers.own("target"), "own", 0o600);
    symlink("target", brokers.own("linked")).unwrap();
    // This host has no broker, so the check fails.
    brokers
        .copy_and(Some(Change::CheckBrokerConfig))
        .unwrap_err();
    assert_eq!(read(&brokers.own("changed")), "own");
    assert_eq!(
        brokers.own("changed").metadata().unwrap().mode() & 0o777,
        0o600
    );
    assert!(!brokers.own("new").exists());
    brokers.copy();
    let previous = Host::below(brokers.root.path()).path(PREVIOUS_FILES);
    assert_eq!(
        ["changed", "new", "linked"].map(|name| read(&brokers.own(name))),
        ["theirs", "theirs", "own"]
    );
    assert_eq!(
        read(&previous.join(brokers.theirs("changed").strip_prefix("/").unwrap())),
        "own"
    );
}

#[test]
fn file_that_a_broker_process_could_change_is_not_exported() {
    let brokers = Brokers::new();
    write(&brokers.theirs("scripts/first"), "exit 0", 0o775);
    assert!(
        brokers
            .export()
            .unwrap_err()
            .to_string()
            .contains("chmod go-w")
    );
    write(&brokers.theirs("scripts/first"), "exit 0", 0o755);
    brokers.export().unwrap();
    fs::set_permissions(brokers.theirs("scripts"), Permissions::from_mode(0o775)).unwrap();
    brokers.export().unwrap_err();
}

#[test]
fn damaged_input_is_refused() {
    let brokers = Brokers::new();
    write(&brokers.theirs("key"), "s3cret", 0o600);
    let line = brokers.export().unwrap();
    let key = brokers.theirs("key").display().to_string();
    for (input, expected) in [
        (String::new(), "is not from"),
        (line[..line.len() - 9].to_owned(), "is incomplete"),
        (line.replacen(":2,", ":3,", 1), "a later version"),
        (
            line.replace(&key, "/etc/x2go/pki/broker/leaf.key"),
            "can't be copied",
        ),
        (
            line.replace(&key, "/etc/x2go/broker/../pki/x"),
            "can't be copied",
        ),
    ] {
        let error = parse(&input).err().unwrap().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

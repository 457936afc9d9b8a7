//! Checks that `files.txt` names all files of the project, and all files that they refer to.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use super::install;
use crate::steps::root;

/// A line of `files.txt`.
struct Row {
    package: String,
    folder: String,
    source: String,
}

impl Row {
    fn covers(&self, file: &str) -> bool {
        match self.source.split_once('*') {
            Some((start, end)) => {
                let rest = file.strip_prefix(start);
                rest.is_some_and(|rest| rest.ends_with(end))
            }
            None => self.source == file,
        }
    }

    fn path(&self) -> String {
        let (_, name) = self.source.rsplit_once('/').unwrap();
        format!("{}/{name}", self.folder)
    }
}

fn deploy() -> std::path::PathBuf {
    root().join("deploy")
}

fn rows() -> Vec<Row> {
    let text = fs::read_to_string(deploy().join("files.txt")).unwrap();
    let lines = text.lines().filter(|line| line.starts_with("x2go"));
    let row = |line: &str| {
        let fields: Vec<&str> = line.split(' ').collect();
        let [package, _mode, _owner, _group, source, folder] = fields[..] else {
            panic!("not six fields: {line}");
        };
        let [package, folder, source] = [package, folder, source].map(str::to_owned);
        Row {
            package,
            folder,
            source,
        }
    };
    lines.map(row).collect()
}

fn names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.collect()
}

/// Returns all programs for users and administrators: those of the other crates are for tests.
fn programs() -> BTreeSet<String> {
    let crates = [
        "agent",
        "broker",
        "broker/authservice",
        "broker/gateway",
        "broker/setup",
        "broker/tools",
        "pki",
        "pki/ca-cli",
        "pki/provision",
    ];
    let sources = crates.map(|krate| names(&root().join(krate).join("src/bin")));
    let programs = sources.iter().flatten();
    let programs = programs.map(|name| name.trim_end_matches(".rs").to_owned());
    let others = [
        "x2gobroker-agent",
        "x2gobroker-oidc",
        "x2gobroker-screen",
        "x2gobrokerctl",
    ]
    .map(str::to_owned);
    programs.chain(others).collect()
}

#[test]
fn each_file_is_in_one_package() {
    let mut files: Vec<String> = programs()
        .iter()
        .map(|name| format!("programs/{name}"))
        .collect();
    files.push("debian/x2gobroker-daemon-debug".to_owned());
    for folder in [
        "certbot",
        "examples",
        "fail2ban",
        "man",
        "pam.d",
        "prometheus",
        "systemd",
        "sysusers.d",
        "tmpfiles.d",
        "x2goserver",
    ] {
        let names = names(&deploy().join(folder));
        files.extend(names.iter().map(|name| format!("{folder}/{name}")));
    }
    files.retain(|file| !["man/src", "programs/x2gobroker"].contains(&file.as_str()));
    let rows = rows();
    for file in &files {
        let n_rows = rows.iter().filter(|row| row.covers(file)).count();
        let expected = match file.as_str() {
            // Hosts without a farm have a copy that is not setuid.
            "programs/x2gobroker-agent" => 2,
            // One for each event.
            "x2goserver/000_x2gobroker-wake" => 4,
            _ => 1,
        };
        assert_eq!(n_rows, expected, "{file}");
    }
    for row in &rows {
        assert!(files.iter().any(|file| row.covers(file)), "{}", row.source);
    }
}

#[test]
fn files_are_installed_where_other_distributions_have_them() {
    let folder = tempfile::tempdir().unwrap();
    let (built, root) = (folder.path().join("built"), folder.path().join("root"));
    fs::create_dir(&built).unwrap();
    let error = install(&built, &root).unwrap_err().to_string();
    assert!(error.contains("install.sh"), "{error}");
    for program in programs() {
        fs::write(built.join(program), "").unwrap();
    }
    let config = root.join("etc/x2go/x2gobroker.conf");
    fs::create_dir_all(config.parent().unwrap()).unwrap();
    fs::write(&config, "# ours").unwrap();
    install(&built, &root).unwrap();
    assert_eq!(fs::read_to_string(&config).unwrap(), "# ours");
    for (file, expected) in [
        ("etc/pam.d/x2gobroker", 0o644),
        ("usr/lib/systemd/system/x2gobroker-daemon.service", 0o644),
        ("usr/lib/x2go/x2gobroker-agent", 0o4750),
        // The authservice runs this copy.
        ("usr/lib/x2gobroker/x2gobroker-agent", 0o755),
        ("usr/bin/x2gobroker", 0o755),
        ("usr/sbin/x2gobrokerctl", 0o755),
        ("usr/share/man/man8/x2gobrokerctl.8", 0o644),
        (
            "usr/share/licenses/x2gobroker/third-party-licences.txt",
            0o644,
        ),
        ("usr/share/doc/x2gobroker-common/CHANGELOG.md", 0o644),
        (
            "usr/share/doc/x2gobroker-common/docs/images/operator-page.png",
            0o644,
        ),
        (
            "usr/share/doc/x2gobroker-common/deploy/examples/nginx.conf",
            0o644,
        ),
    ] {
        let mode = fs::metadata(root.join(file)).unwrap().mode();
        assert_eq!(mode & 0o7777, expected, "{file}");
    }
    let texts = include_str!("../../../proto/src/code.rs")
        .lines()
        .filter(|line| !line.starts_with("//"));
    let remedies = texts.flat_map(|line| line.split([' ', '"', ';']));
    for page in remedies.filter(|word| word.contains("docs/") && word.ends_with(".md")) {
        assert!(root.join(page.trim_start_matches('/')).is_file(), "{page}");
    }
    let mut folders = names(&root);
    folders.sort();
    assert_eq!(folders, ["etc", "usr"]);
}

#[test]
fn units_start_programs_of_their_package() {
    let rows = rows();
    for unit in rows.iter().filter(|row| row.source.ends_with(".service")) {
        let text = fs::read_to_string(deploy().join(&unit.source)).unwrap();
        let start = text
            .lines()
            .find_map(|line| line.strip_prefix("ExecStart="));
        // A minus only makes systemd ignore the exit status.
        let program = start.unwrap().trim_prefix('-').split(' ').next().unwrap();
        let found = rows.iter().find(|row| row.path() == program);
        let package = found.map(|row| &row.package);
        assert_eq!(package, Some(&unit.package), "{}", unit.source);
    }
}

#[test]
fn many_connections_do_not_stop_a_socket_unit() {
    let units = rows()
        .into_iter()
        .filter(|row| row.source.ends_with(".socket"));
    let texts = units.map(|row| fs::read_to_string(deploy().join(row.source)).unwrap());
    let accepting: Vec<String> = texts
        .filter(|text| text.contains("\nAccept=yes\n"))
        .collect();
    assert!(!accepting.is_empty());
    for text in accepting {
        assert!(text.contains("\nTriggerLimitBurst=0\n"), "{text}");
    }
}

#[test]
fn xpra_and_the_library_of_its_web_client_are_only_suggested() {
    // Debian 13 has no xpra, so a package that depends on it could not be installed.
    let control = fs::read_to_string(deploy().join("debian/control")).unwrap();
    let relations = control.lines().filter_map(|line| line.split_once(": "));
    for package in ["xpra", "libjs-jquery"] {
        let fields: Vec<&str> = relations
            .clone()
            .filter(|(_, packages)| packages.split([',', ' ']).any(|name| name == package))
            .map(|(field, _)| field)
            .collect();
        assert_eq!(fields, ["Suggests"], "{package}");
    }
}

#[test]
fn packages_have_the_version_of_the_programs() {
    let text = fs::read_to_string(deploy().join("debian/changelog")).unwrap();
    let version = concat!("x2gobroker (", env!("CARGO_PKG_VERSION"), ") ");
    assert!(text.starts_with(version), "{text}");
}

#[test]
fn source_package_asks_for_the_oldest_supported_rust() {
    let control = fs::read_to_string(deploy().join("debian/control")).unwrap();
    let cargo = concat!("cargo (>= ", env!("CARGO_PKG_RUST_VERSION"), ")");
    assert!(control.contains(cargo), "{control}");
}

#[test]
fn no_file_is_installed_through_a_link_to_usr() {
    for row in rows() {
        let is_real = row.folder.starts_with("/usr/") || row.folder.starts_with("/etc/");
        assert!(is_real, "{}", row.path());
    }
}

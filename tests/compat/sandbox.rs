//! Namespaces in which replays run, with the addresses, host names and accounts of the lab in which
//! the cases were recorded.
//!
//! The test binary starts itself again inside the namespaces. There it has process ID 1, so the
//! kernel kills all other processes when it exits.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use tests::binaries;
use tests::lab;
use tests::process::command;

/// Set in the environment of the inner test process.
const INSIDE: &str = "X2GOBROKER_COMPAT_INSIDE";
/// The address of the broker.
pub(crate) const BROKER: &str = "10.77.0.10";
/// The addresses of the clients in the cases.
const CLIENTS: [&str; 2] = ["10.77.0.20", "10.77.0.21"];

/// Runs `replay` inside the namespaces. `test` is the name of the calling test.
pub(crate) fn run_in_sandbox(test: &str, replay: impl FnOnce()) {
    if std::env::var_os(INSIDE).is_some() {
        return replay();
    }
    binaries::add_authservice().unwrap();
    let layer = tempfile::tempdir().unwrap();
    write_layer(layer.path());
    // Build the programs outside, because there is no network inside.
    let programs = binaries::folder().unwrap();
    install(layer.path(), &programs);
    let mut inside = command("unshare");
    inside.args(["--mount", "--net", "--uts", "--ipc", "--pid", "--fork"]);
    inside.args([
        "--kill-child",
        "--mount-proc",
        "bash",
        "-ec",
        SETUP,
        "sandbox",
    ]);
    inside
        .arg(layer.path())
        .arg(std::env::current_exe().unwrap());
    inside.args(["--include-ignored", "--exact", test, "--nocapture"]);
    inside.env(INSIDE, "1").env("X2GOBROKER_BIN_DIR", programs);
    let status = inside.status().unwrap();
    assert!(status.success(), "see above");
}

/// Installs the setuid program, x2gobroker-ssh, scripts that replace other programs, and the public key of
/// the broker.
fn install(layer: &Path, programs: &Path) {
    let path = |name: &str| layer.join(name);
    for folder in ["usr/bin", "usr/lib/x2go", "usr/sbin"] {
        fs::create_dir_all(path(folder)).unwrap();
    }
    let keys = path("var/lib/x2gobroker/.ssh");
    fs::create_dir_all(&keys).unwrap();
    fs::write(
        keys.join("id_rsa.pub"),
        "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAABAQ==",
    )
    .unwrap();
    let set_mode = |name: &str, mode| {
        fs::set_permissions(path(name), fs::Permissions::from_mode(mode)).unwrap();
    };
    let agent = "usr/lib/x2go/x2gobroker-agent";
    fs::copy(programs.join("x2gobroker-agent"), path(agent)).unwrap();
    set_mode(agent, 0o4750);
    let ssh = "usr/bin/x2gobroker-ssh";
    fs::copy(programs.join("x2gobroker-ssh"), path(ssh)).unwrap();
    set_mode(ssh, 0o755);
    for (name, script) in [
        ("usr/bin/x2gosuspend-session", SUSPEND),
        ("usr/sbin/perl", lab::PERL_WITHOUT_CHECKS),
    ] {
        fs::write(path(name), script).unwrap();
        set_mode(name, 0o755);
    }
}

/// Writes the files with accounts and host names that are laid over those of this machine.
fn write_layer(layer: &Path) {
    lab::write_accounts(Path::new("/"), layer).unwrap();
    let hosts = HOSTS
        .iter()
        .map(|(address, name)| format!("{address} {name}.lab.test {name}\n"));
    let hosts: String = ["127.0.0.1 localhost\n".to_owned()]
        .into_iter()
        .chain(hosts)
        .collect();
    fs::write(layer.join("etc/hosts"), hosts).unwrap();
    fs::write(layer.join("etc/resolv.conf"), "").unwrap();
    let switch = fs::read_to_string("/etc/nsswitch.conf").unwrap();
    let line = |line: &str| {
        if line.starts_with("hosts:") {
            "hosts: files\n".to_owned()
        } else {
            format!("{line}\n")
        }
    };
    fs::write(
        layer.join("etc/nsswitch.conf"),
        switch.lines().map(line).collect::<String>(),
    )
    .unwrap();
    fs::create_dir_all(layer.join("etc/pam.d")).unwrap();
    fs::write(layer.join("etc/pam.d/x2gobroker"), PAM).unwrap();
}

const HOSTS: [(&str, &str); 6] = [
    (BROKER, "broker"),
    (CLIENTS[0], "client"),
    (CLIENTS[1], "client2"),
    ("10.77.0.101", "s1"),
    ("10.77.0.102", "s2"),
    ("10.77.0.103", "s3"),
];

/// The PAM service of the original package, without the includes of common files.
const PAM: &str = "\
auth required pam_unix.so
account required pam_unix.so
password required pam_deny.so
session required pam_deny.so
";

/// A fake x2gosuspend-session(8), which returns once [`crate::servers`] has suspended the session.
const SUSPEND: &str = r#"#!/bin/bash
asked=/run/x2goserver/$(hostname)/$1
: >"$asked"
while [ -e "$asked" ]; do sleep 0.02; done
"#;

/// Mounts the files in `$1` over those of this machine, sets up the network of the broker and its
/// clients, and executes the remaining arguments.
const SETUP: &str = r#"
    mount --make-rprivate /
    chmod 755 "$1"
    for folder in /etc /usr/bin /usr/lib /usr/sbin /var/lib; do
        mount -t overlay overlay -o "lowerdir=$1$folder:$folder" "$folder"
    done
    mount -t tmpfs -o mode=755 run /run
    mkdir /run/x2goserver /run/x2gobroker-ssh
    mkdir -m 777 /run/x2goserver/s1 /run/x2goserver/s2 /run/x2goserver/s3
    shift
    hostname broker
    ip link set lo up
    ip link add br0 type bridge
    for address in 10 20 21; do ip address add 10.77.0.$address/24 dev br0; done
    ip link set br0 up
    exec "$@"
"#;

//! A host in a folder, on which our programs run with `--root`. `system.sh` stands for systemd, sshd and the accounts.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use tests::binaries;
use tests::process::{Process, command, run};
use tests::site::LoopbackSite;

pub(super) struct RootedHost {
    pub(super) root: PathBuf,
    /// Where its CA listens, once its unit has started.
    pub(super) ca_address: String,
    pub(super) ca: Process,
}

/// The mode and the content of each path.
pub(super) type Snapshot = BTreeMap<String, String>;

impl RootedHost {
    /// Creates a host with all our packages.
    pub(super) fn create(site: &LoopbackSite, name: &str) -> Self {
        let root = site.path("").canonicalize().unwrap().join(name);
        fs::create_dir(&root).unwrap();
        let mut install = shell(&root, INSTALL);
        run(install
            .args(["install", name, env!("CARGO_MANIFEST_DIR")])
            .arg(binaries::folder().unwrap()))
        .unwrap();
        let ca_address = site.reserve_port(Ipv4Addr::LOCALHOST.into());
        let serve = format!("{WAIT_FOR_UNIT}; exec x2gobroker-ca serve --listen {ca_address}");
        let ca = Process::start("ca", &mut shell(&root, &serve), &root.join("run/ca.log")).unwrap();
        Self {
            root,
            ca_address,
            ca,
        }
    }

    /// Runs a script in the root folder. Returns all its output, as an error if it fails.
    pub(super) fn try_run(&self, script: &str) -> Result<String, String> {
        let mut script = shell(&self.root, &format!("exec 2>&1; {script}"));
        let done = script.env("CA", &self.ca_address).output().unwrap();
        let printed = String::from_utf8(done.stdout).unwrap();
        if done.status.success() {
            Ok(printed)
        } else {
            Err(printed)
        }
    }

    #[track_caller]
    pub(super) fn run(&self, script: &str) -> String {
        self.try_run(script)
            .unwrap_or_else(|printed| panic!("{script}:\n{printed}"))
    }

    pub(super) fn start(&self, program: &str) -> Process {
        let log = self.root.join("run/program.log");
        Process::start(
            program,
            &mut shell(&self.root, &format!("exec {program}")),
            &log,
        )
        .unwrap()
    }

    /// Leaves out the lists of a CA, which get each new token.
    pub(super) fn snapshot(&self) -> Snapshot {
        let mut snapshot = Snapshot::new();
        let mut unread = Vec::from(["etc", "state", "var"].map(str::to_owned));
        while let Some(name) = unread.pop() {
            let path = self.root.join(&name);
            if name == "var/lib/x2gobroker-ca" {
                unread.push(format!("{name}/issuing.key"));
            } else if let Ok(entries) = fs::read_dir(&path) {
                unread.extend(
                    entries.map(|entry| format!("{name}/{}", entry.unwrap().file_name().display())),
                );
            }
            let text = fs::read_to_string(&path)
                .unwrap_or_default()
                .replace(self.root.to_str().unwrap(), "");
            snapshot.insert(
                name,
                format!("{:o} {text}", path.symlink_metadata().unwrap().mode()),
            );
        }
        snapshot
    }

    /// Without keys, certificates and ports, so that different hosts can be compared.
    pub(super) fn outline(&self) -> Snapshot {
        let mut snapshot = self.snapshot();
        for (name, text) in &mut snapshot {
            if text.contains("-----BEGIN")
                || name.ends_with("address")
                || name.ends_with("root-id")
                || name.ends_with("history.json")
                || name.ends_with("revisions.json")
            {
                text.truncate(text.find(' ').unwrap());
            }
        }
        snapshot
    }
}

#[track_caller]
pub(super) fn assert_same(found: &Snapshot, expected: &Snapshot, when: &str) {
    let differing: BTreeMap<_, _> = (found.keys().chain(expected.keys()))
        .map(|name| (name, [found.get(name), expected.get(name)]))
        .filter(|(_, [found, expected])| found != expected)
        .collect();
    assert!(
        differing.is_empty(),
        "{when}; found and expected: {differing:#?}"
    );
}

fn shell(root: &Path, script: &str) -> Command {
    let mut shell = command("sh");
    shell.current_dir(root).args([
        "-ec",
        &format!("umask 022; PATH=$PWD/usr/sbin:$PATH; {script}"),
    ]);
    shell
}

pub(super) const RENEW: &str = "run/programs/x2gobroker-renew --dir $PWD/etc/x2go/pki";
const WAIT_FOR_UNIT: &str = "until [ -e state/x2gobroker-ca.service ]; do sleep 0.1; done";

/// With the socket unit, setup does not try the broker's port.
const INSTALL: &str = r#"
    chmod go-w . ..
    mkdir -p etc/ssh/sshd_config.d etc/systemd/system etc/x2go/broker proc/sys/kernel run/systemd/system state \
        usr/bin usr/lib/x2go usr/sbin var/lib
    echo "$1" >proc/sys/kernel/hostname
    ln -s "$3" run/programs
    system=$2/robust/host_changes/system.sh
    for name in agentd ca join renew retire setup; do ln -s "$system" usr/sbin/x2gobroker-$name; done
    for name in chgrp chmod chown findmnt getent gpasswd id systemctl systemd-sysusers x2gobroker ../sbin/ssh ../sbin/sshd; do
        ln -s "$system" usr/bin/$name
    done
    touch run/starts usr/lib/x2go/x2gobroker-authorizedkeys etc/x2go/x2gobroker.conf
    echo 'Include /etc/ssh/sshd_config.d/*.conf' >etc/ssh/sshd_config
    echo '# Options of the site' >etc/x2go/x2goagent.options
    printf '[x2gocleansessions]\nagent-startup-time=10\n' >etc/x2go/x2goserver.conf
    cd state
    echo x2gobroker >group-of-helper
    touch drop-ins ssh.service x2goserver.service x2gobroker-daemon.service x2gobroker-daemon.socket \
        x2gobroker:x2gobroker x2gobroker:x2gouser"#;

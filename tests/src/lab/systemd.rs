//! A real systemd in a host of a lab, to test the shipped units.
//!
//! systemd is the first process in new PID, mount and cgroup namespaces inside the host. It shares
//! the host's network and files. It gets its own control group in the unified hierarchy, without
//! controllers.

use std::process::Command;

use anyhow::Context as _;

use super::{HostName, Lab};
use crate::process::{Process, run};
use crate::wait::{Progress, TIMEOUT, wait_for};

/// A running systemd in a host. Dropping it stops its services.
#[derive(Debug)]
pub struct Booted<'a> {
    lab: &'a Lab,
    host: HostName,
    group: String,
    systemd: Process,
}

impl Lab {
    /// Starts systemd in a host and waits for `basic.target`. The error contains systemd's log.
    pub fn boot(&self, host: HostName) -> anyhow::Result<Booted<'_>> {
        self.boot_system(host, "/")
    }

    /// Like [`Self::boot`], with the Debian system in the folder `root` instead of that of the host.
    /// Layers can precede the folder, each with a colon. Changes of its files stay in memory.
    pub fn boot_system(&self, host: HostName, root: &str) -> anyhow::Result<Booted<'_>> {
        let name = self
            .root
            .folder()
            .file_name()
            .context("the lab's folder has no name")?;
        let group = format!("{CGROUPS}/{}-{host}", name.to_string_lossy());
        let argv = ["bash", "-ec", BOOT, "boot", CGROUPS, &group, root];
        let systemd = self.start(host, "root", "systemd", &argv)?;
        let booted = Booted {
            lab: self,
            host,
            group,
            systemd,
        };
        let up = wait_for(TIMEOUT, || {
            Progress::retry(booted.exec(&["systemctl", "is-active", "basic.target"]))
        });
        up.with_context(|| booted.systemd.diagnostics())?;
        Ok(booted)
    }
}

impl Booted<'_> {
    /// Creates a command that runs as root in the namespaces of systemd.
    pub fn command(&self, argv: &[&str]) -> anyhow::Result<Command> {
        let enter = ["sh", "-ec", ENTER, "enter"];
        self.lab
            .command(self.host, "root", &[&enter[..], argv].concat())
    }

    /// Runs a program as root in the namespaces of systemd and returns its output.
    pub fn exec(&self, argv: &[&str]) -> anyhow::Result<String> {
        run(&mut self.command(argv)?).with_context(|| format!("on {}", self.host))
    }

    /// Returns the journal of a unit since its last start.
    pub fn journal(&self, unit: &str) -> anyhow::Result<String> {
        let id = ["systemctl", "show", "-P", "InvocationID", unit];
        let of_start = format!("_SYSTEMD_INVOCATION_ID={}", self.exec(&id)?.trim());
        self.exec(&["journalctl", "--no-pager", "-o", "cat", &of_start])
    }
}

impl Drop for Booted<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let lines = self.exec(&["sh", "-c", LAST_LINES]);
            let lines = lines.unwrap_or_else(|error| format!("{error:#}\n"));
            println!("--- journal of {} ---\n{lines}---", self.host);
        }
        let _ = self.systemd.kill();
        let argv = ["bash", "-c", CLEAN, "clean", &self.group];
        let _ = self.lab.exec(self.host, "root", &argv);
    }
}

/// Where the control groups of the machine are mounted in a host.
const CGROUPS: &str = "/run/cgroups";

const BOOT: &str = r#"
    mkdir -p "$1"
    mountpoint -q "$1" || mount -t cgroup2 cgroup2 "$1"
    mkdir "$2"
    echo $$ >"$2/cgroup.procs"
    : >/etc/machine-id
    exec unshare --mount --pid --cgroup --fork --kill-child bash -ec '
        if [ "$1" != / ]; then
            mount -t tmpfs system /mnt
            cd /mnt
            mkdir upper work root
            mount -t overlay overlay -o "lowerdir=$1,upperdir=upper,workdir=work" root
            cp /etc/hosts /etc/hostname /etc/machine-id root/etc
            cd root
            mkdir lab
            mount --rbind /dev dev
            mount --bind /lab lab
            mount -t tmpfs run run
            pivot_root . mnt
            cd /
        fi
        mount -t proc proc /proc
        mount -t sysfs sysfs /sys
        mount -t cgroup2 cgroup2 /sys/fs/cgroup
        if [ "$1" != / ]; then umount -l /mnt; fi
        # systemd does this itself only outside of containers. Its services then see later mounts.
        mount --make-rshared /
        container=lab exec /lib/systemd/systemd --unit=basic.target --log-target=console
    ' boot "$3"
"#;

const ENTER: &str = r#"
    systemd=$(pgrep -o -x systemd)
    exec nsenter --target "$systemd" --mount --pid --cgroup "$@"
"#;

/// The journal ends with its host, so a test that fails prints what our services have logged.
const LAST_LINES: &str =
    "timeout 20 journalctl --no-pager --no-hostname --unit 'x2go*' --lines 400";

/// Kills all processes in the control group, then removes it, which works only when it is empty.
const CLEAN: &str = r#"
    echo 1 >"$1/cgroup.kill"
    for look in {1..200}; do
        find "$1" -depth -type d -exec rmdir {} + 2>/dev/null
        [ -d "$1" ] || break
        sleep 0.05
    done
"#;

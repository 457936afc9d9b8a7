//! The shared base of a lab's hosts: temporary folder, common file system layer and network bridge.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use tempfile::TempDir;

use super::accounts;
use super::files;
use super::host::HostName;
use super::network;
use super::system::{System, are_swapped};
use crate::process::{Process, command, run};

/// The namespaces that all hosts start from, with the bridge and an in-memory file system.
#[derive(Debug)]
pub(crate) struct LabRoot {
    // Declared first: the keeper exits before its folder is removed.
    keeper: Process,
    folder: TempDir,
    system_of_servers: System,
    system_of_client: System,
    is_swapped: bool,
}

impl LabRoot {
    /// Creates the folder, the bridge and the common layer of the hosts `names`.
    pub(crate) fn create(
        names: &[HostName],
        system_of_servers: System,
        system_of_client: System,
    ) -> anyhow::Result<Self> {
        let folder = tempfile::Builder::new().prefix("x2golab-").tempdir();
        let folder = folder.context("creating the lab's folder")?;
        for (name, mode) in [("log", 0o755), ("shared", 0o1777), ("memory", 0o755)] {
            files::folder(&folder.path().join(name), mode, 0)?;
        }
        files::folder(folder.path(), 0o755, 0)?;
        let mut keep = command("unshare");
        keep.args([
            "--mount",
            "--net",
            "--fork",
            "--kill-child",
            "bash",
            "-ec",
            KEEPER,
            "keeper",
        ]);
        keep.arg(folder.path());
        let log = folder.path().join("log/keeper");
        let mut keeper =
            Process::start_tied("the keeper of the lab", &mut keep, &log)?.unwrap_child()?;
        keeper.wait_for_log(&["ready"])?;
        let root = Self {
            keeper,
            folder,
            system_of_servers,
            system_of_client,
            is_swapped: are_swapped(),
        };
        // All hosts share one host key. The farm tests don't depend on different ones.
        let key = root.folder().join("host-key");
        run(command("ssh-keygen")
            .args(["-q", "-t", "ed25519", "-N", "", "-f"])
            .arg(&key))?;
        for system in [System::Debian12, System::Debian13] {
            if names.iter().any(|name| root.system(*name) == system) {
                root.write_base(system, names, &key)
                    .context("writing the common layer of the hosts")?;
            }
        }
        Ok(root)
    }

    /// Returns the PID of the process that holds the namespaces.
    pub(crate) fn pid(&self) -> u32 {
        self.keeper.pid()
    }

    /// Returns the lab's folder. The content of its folder `memory` is visible only inside the
    /// mount namespace.
    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub(crate) fn system(&self, host: HostName) -> System {
        let planned = if host.is_server() {
            self.system_of_servers
        } else if host == super::CLIENT_HOST {
            self.system_of_client
        } else {
            System::Debian12
        };
        if self.is_swapped {
            planned.other()
        } else {
            planned
        }
    }

    /// Returns the folder that is mounted in all hosts.
    pub(crate) fn shared(&self) -> PathBuf {
        self.folder().join("shared")
    }

    /// Returns the path of the log file `name`.
    pub(crate) fn log(&self, name: &str) -> PathBuf {
        self.folder().join("log").join(name)
    }

    /// Runs ip(8) commands, one per line, in the network namespace of the bridge.
    pub(crate) fn ip(&self, batch: &str) -> anyhow::Result<()> {
        network::ip(self.pid(), &self.folder().join("log"), batch)
    }

    /// Writes the files that are the same on all hosts with a system to the in-memory file system.
    fn write_base(&self, system: System, names: &[HostName], key: &Path) -> anyhow::Result<()> {
        let memory = self.folder().join("memory");
        let inside = memory
            .strip_prefix("/")
            .context("the lab's folder has no absolute path")?;
        let base = Path::new("/proc")
            .join(self.pid().to_string())
            .join("root")
            .join(inside);
        let base = base.join(system.name());
        let system = system.root()?;
        files::folder(&base, 0o755, 0)?;
        accounts::write(&system, &base)?;
        files::write(
            &base.join("etc/hosts"),
            &network::hosts_file(names),
            0o644,
            0,
        )?;
        files::write(&base.join("etc/resolv.conf"), "", 0o644, 0)?;
        files::amend(&system, &base, "etc/nsswitch.conf", |text| {
            let files_only = |line: &str| line.starts_with("hosts:").then_some("hosts: files");
            text.lines()
                .map(|line| files_only(line).unwrap_or(line).to_owned() + "\n")
                .collect()
        })?;
        files::write(
            &base.join("etc/ssh/sshd_config"),
            &sshd_config(&system)?,
            0o644,
            0,
        )?;
        let public = fs::read_to_string(key.with_extension("pub"))?;
        let path = base.join("etc/ssh/ssh_host_ed25519_key.pub");
        files::write(&path, &public, 0o644, 0)?;
        let text = fs::read_to_string(key).context("reading the host key")?;
        files::write(&base.join("etc/ssh/ssh_host_ed25519_key"), &text, 0o600, 0)
    }
}

/// Returns the configuration that the package openssh-server installs.
fn sshd_config(system: &Path) -> anyhow::Result<String> {
    let path = system.join("usr/share/openssh/sshd_config");
    let packaged =
        fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
    Ok(SSHD_SETTINGS.to_owned() + &packaged)
}

impl Drop for LabRoot {
    fn drop(&mut self) {
        // Keeps the logs for the analysis of failures.
        if let Some(target) = std::env::var_os("X2GOBROKER_FARM_LOGS") {
            let _ = run(command("cp")
                .arg("-r")
                .arg(self.folder.path().join("log"))
                .arg(target));
        }
    }
}

/// Holds the namespaces until its input ends, then cleans up.
const KEEPER: &str = r#"
    mount --make-rprivate /
    mount -t tmpfs -o mode=755 lab "$1/memory"
    ip link add br0 type bridge
    ip link set br0 up
    echo ready
    while read -r _; do :; done
    umount -l "$1/memory"
    rm -rf -- "$1"
"#;

/// The hosts have no other keys.
const SSHD_SETTINGS: &str = "HostKey /etc/ssh/ssh_host_ed25519_key\n";

//! Debian packages of x2gobroker 0.0.4.3 in the hosts of a lab.
//!
//! These packages contain programs with the same paths as ours, so they must not be installed on
//! this machine. apt-get(8) downloads them once, and each lab unpacks them in the private file
//! system of a host.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::{HostName, Lab, SERVICE};
use crate::binaries;
use crate::process::{command, run};

/// The agent of x2gobroker 0.0.4.3, for an X2Go server.
pub const LEGACY_AGENT: &[&str] = &["x2gobroker-agent"];

/// The daemon of x2gobroker 0.0.4.3 and its Python dependencies, for a broker host.
pub const LEGACY_DAEMON: &[&str] = &[
    "ieee-data",
    "python3-daemon",
    "python3-lockfile",
    "python3-netaddr",
    "python3-pampy",
    "python3-tornado",
    "python3-wsgilog",
    "python3-x2gobroker",
    "x2gobroker",
    "x2gobroker-common",
    "x2gobroker-daemon",
];

/// Returns the paths of Debian package files. Downloads missing ones.
pub fn fetch(packages: &[&str]) -> anyhow::Result<Vec<PathBuf>> {
    let folder = binaries::own_folder()?.join("debian-packages");
    fs::create_dir_all(&folder).context("creating the package folder")?;
    // Tests run concurrently, and must not find a file that another one is still downloading.
    let lock = fs::File::open(&folder).context("opening the package folder")?;
    lock.lock().context("locking the package folder")?;
    packages
        .iter()
        .map(|package| match find(&folder, package)? {
            Some(file) => Ok(file),
            None => {
                let download = || {
                    run(command("apt-get")
                        .args(["download", package])
                        .current_dir(&folder))
                };
                // The package lists may be missing or older than the archive.
                download()
                    .or_else(|_| run(command("apt-get").arg("update")).and_then(|_| download()))
                    .with_context(|| format!("downloading {package}"))?;
                find(&folder, package)?.with_context(|| format!("{package} was not downloaded"))
            }
        })
        .collect()
}

fn find(folder: &Path, package: &str) -> anyhow::Result<Option<PathBuf>> {
    let start = format!("{package}_");
    for entry in fs::read_dir(folder).context("looking for packages")? {
        let path = entry?.path();
        let name = path.file_name().map(|name| name.to_string_lossy());
        if name.is_some_and(|name| name.starts_with(&start) && name.ends_with(".deb")) {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

impl Lab {
    /// Unpacks packages in a host without running their scripts.
    pub fn unpack(&self, host: HostName, packages: &[PathBuf]) -> anyhow::Result<()> {
        let shared = self.shared().join("packages");
        fs::create_dir_all(&shared).context("creating the shared package folder")?;
        for package in packages {
            let name = package
                .file_name()
                .context("the package path has no file name")?;
            fs::copy(package, shared.join(name))
                .context("copying a package to the shared folder")?;
            let inside = format!("{}/packages/{}", Self::SHARED, name.to_string_lossy());
            // Not directly to /, because dpkg-deb(1) would replace the symlink /lib with a folder.
            let unpack = "dpkg-deb -x \"$1\" /tmp/unpacked; cd /tmp/unpacked; cp -a usr / ; \
                          if [ -d etc ]; then cp -a etc /; fi; rm -r /tmp/unpacked";
            let argv = ["sh", "-ec", unpack, "unpack", &inside];
            self.exec(host, "root", &argv)?;
        }
        Ok(())
    }

    /// Installs the agent of x2gobroker 0.0.4.3 on a server, with the same owner and mode as its
    /// package.
    pub fn install_legacy_agent(
        &self,
        server: HostName,
        packages: &[PathBuf],
    ) -> anyhow::Result<()> {
        self.unpack(server, packages)?;
        let owner = format!("root:{SERVICE}");
        self.exec(server, "root", &["chown", &owner, AGENT])?;
        self.exec(server, "root", &["chmod", "4750", AGENT])?;
        Ok(())
    }

    /// Lets a broker host call the legacy agents of `servers` over SSH: creates a key, authorises
    /// it on the servers, and adds their host keys to `known_hosts`.
    pub fn authorise_broker(&self, broker: HostName, servers: &[HostName]) -> anyhow::Result<()> {
        self.make_folder(broker, SERVICE, SSH_FOLDER)?;
        let key = format!("{SSH_FOLDER}/id_rsa");
        // The same options as x2gobroker-keygen 0.0.4.3.
        let keygen = [
            "ssh-keygen",
            "-q",
            "-t",
            "rsa",
            "-b",
            "2048",
            "-m",
            "PEM",
            "-N",
            "",
            "-f",
        ];
        self.exec(broker, SERVICE, &[&keygen[..], &[&key]].concat())?;
        let public = self.exec(broker, SERVICE, &["cat", &format!("{key}.pub")])?;
        // The line that /pubkeys returns and x2gobroker-pubkeyauthorizer writes.
        let line = format!(
            "command=\"{AGENT}\",no-port-forwarding,no-X11-forwarding,no-agent-forwarding,no-pty \
             {public}"
        );
        for server in servers {
            let file = format!("{SSH_FOLDER}/authorized_keys");
            let existing =
                self.exec(*server, SERVICE, &["sh", "-c", &format!("cat {file} || :")])?;
            self.write(*server, SERVICE, &file, &(existing + &line))?;
        }
        let names: Vec<String> = servers.iter().map(ToString::to_string).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let host_keys = self.exec(broker, SERVICE, &[&["ssh-keyscan"], &names[..]].concat())?;
        self.write(
            broker,
            SERVICE,
            &format!("{SSH_FOLDER}/known_hosts"),
            &host_keys,
        )
    }
}

/// The path of the agent in its package.
pub const AGENT: &str = "/usr/lib/x2go/x2gobroker-agent";
/// The SSH folder of the user `x2gobroker`.
pub const SSH_FOLDER: &str = "/var/lib/x2gobroker/.ssh";

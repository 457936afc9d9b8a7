//! Releases of X2Go Client: the one on this machine, and the one in Debian 13.
//!
//! The second one runs in a root folder of Debian 13, inside the client host.

use std::process::Command;
use std::sync::PoisonError;

use super::accounts::{self, CLIENT_USER};
use super::{CLIENT_HOST, Lab, System};

/// A release of X2Go Client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientRelease {
    /// The release that is installed on this machine, 4.1.2.2 on Debian 12.
    #[default]
    Installed,
    /// 4.1.2.3 of Debian 13.
    Debian13,
}

impl ClientRelease {
    /// All releases, the newest last.
    pub const ALL: [Self; 2] = [Self::Installed, Self::Debian13];

    /// Returns the position of the button "Resume" in the main window.
    pub(super) fn resume_button(self) -> [&'static str; 2] {
        match self {
            Self::Installed => ["285", "384"],
            Self::Debian13 => ["285", "424"],
        }
    }
}

impl Lab {
    /// Selects the release that the next [`Desktop`](super::Desktop)s run. Hosts with Debian 13 have only
    /// that of Debian 13.
    pub fn use_client(&self, release: ClientRelease) -> anyhow::Result<()> {
        let release = if self.system(CLIENT_HOST) == System::Debian12 {
            release
        } else {
            ClientRelease::Debian13
        };
        if release == ClientRelease::Debian13 {
            System::Debian13.root()?;
            let root = format!("{}/{}", Self::TOOLS, System::Debian13.name());
            let mount = ["sh", "-ec", MOUNT, "mount", &root, MOUNTED];
            self.exec(CLIENT_HOST, "root", &mount)?;
        }
        *self.client.lock().unwrap_or_else(PoisonError::into_inner) = release;
        Ok(())
    }

    /// Returns the release that [`Self::use_client`] selected.
    pub(super) fn client(&self) -> ClientRelease {
        *self.client.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates a command that runs x2goclient with `options` on the client host.
    pub(super) fn client_command(&self, options: &[&str]) -> anyhow::Result<Command> {
        let id = accounts::account_id(CLIENT_USER)?;
        let owner = format!("--userspec={id}:{id}");
        match self.client() {
            ClientRelease::Installed => {
                let argv = [&["x2goclient"], options].concat();
                self.command(CLIENT_HOST, CLIENT_USER, &argv)
            }
            ClientRelease::Debian13 => {
                // Not /usr/bin/x2goclient, which is a script that splits options at spaces.
                let argv = ["chroot", &owner, MOUNTED, "/usr/libexec/x2goclient"];
                let mut command = self.command(CLIENT_HOST, "root", &[&argv, options].concat())?;
                command.envs([("USER", CLIENT_USER), ("LOGNAME", CLIENT_USER)]);
                command.env("QT_QPA_PLATFORM", "xcb");
                Ok(command)
            }
        }
    }
}

/// The path of the root folder in the client host, with the files of the host that a client needs.
const MOUNTED: &str = "/run/debian-13";
/// Mounts the root folder `$1` as `$2`, with the accounts, devices and home folders of the host.
const MOUNT: &str = r#"
    if mountpoint -q "$2"; then exit; fi
    mkdir -p "$2" "$2.etc/etc"
    cd /etc
    cp passwd group hosts krb5.conf resolv.conf nsswitch.conf "$2.etc/etc"
    mount -t overlay overlay -o "lowerdir=$2.etc:$1" "$2"
    for folder in dev home proc tmp; do mount --rbind "/$folder" "$2/$folder"; done
"#;

//! Everything that our commands can do to a host. Each change can be repeated.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use zeroize::Zeroize as _;

use crate::host::{ChangeTime, FileFacts, Owner};
use crate::systemd::{UnitAction, units_for};
use pki::JoinToken;
use pki::{NodeName, Role};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Change {
    // After a failure, the executor undoes these.
    /// Notes a task in the journal.
    Begin(String),
    Finish(String),
    /// Also creates missing parents with this mode. An existing directory stays as it is.
    CreateDirectory {
        path: PathBuf,
        mode: u32,
    },
    /// Atomically replaces a file, or a link. Without an owner, the file keeps its owner, or gets the directory's.
    Write {
        path: PathBuf,
        content: Content,
        mode: u32,
        owner: Option<Owner>,
    },
    Remove(PathBuf),
    RemoveIfEmpty(PathBuf),
    /// Fails unless sshd answers afterwards. With the time of the operator's last edit, it does nothing until the operator
    /// has reloaded sshd.
    ReloadSshd {
        edited_at: Option<ChangeTime>,
    },

    // These stay, unless their transaction has a recovery that reverses them.
    SetGroup {
        path: PathBuf,
        group: u32,
        mode: u32,
    },
    Units(UnitAction, Vec<String>),
    ReloadSystemd,
    /// Enables and starts the units of a role. They restart if the role has new certificates.
    #[serde(skip)]
    StartRole(Role),
    /// Creates the accounts in this file of sysusers.d.
    CreateAccounts(String),
    AddToGroup {
        user: String,
        group: String,
    },
    RemoveFromGroup {
        user: String,
        group: String,
    },
    /// Gives the files of a user and of its group to another one. Only root must be able to replace `path`.
    TransferFiles {
        path: PathBuf,
        from: String,
        to: String,
    },
    /// Lets only this group run a setuid program, also after updates.
    RestrictProgram {
        path: String,
        group: String,
    },

    // Checks that are possible only after other changes.
    CheckBrokerConfig,
    CheckBrokerPort(SocketAddr),

    // These can't be undone, so each has a transaction of its own.
    CreateCa {
        farm: String,
    },
    /// Spends a token, unless the CA still accepts the host's certificates.
    #[serde(skip)]
    Join {
        role: Role,
        node: NodeName,
        token: TokenSource,
    },
    /// Has the certificate in this directory revoked, and removes it.
    GiveUpCertificate(PathBuf),
    /// Removes a file or a whole directory, without reading it.
    Delete(PathBuf),
}

#[derive(Clone, Debug)]
pub enum TokenSource {
    Given(JoinToken),
    /// The CA on this host, with the address at which hosts reach it.
    OwnCa(Option<String>),
}

/// The content of a file, which can be a key.
#[derive(Clone, Serialize, Deserialize)]
pub struct Content(pub Vec<u8>);

impl Change {
    pub fn begin(task: &str) -> Self {
        Self::Begin(task.to_owned())
    }

    pub fn finish(task: &str) -> Self {
        Self::Finish(task.to_owned())
    }

    pub fn write(path: impl Into<PathBuf>, content: impl Into<Vec<u8>>, mode: u32) -> Self {
        Self::Write {
            path: path.into(),
            content: Content(content.into()),
            mode,
            owner: None,
        }
    }

    /// Changes a file of the site, which keeps its owner, its mode and the links to it. None if it has this content.
    pub fn edit(file: &FileFacts, content: impl Into<Vec<u8>>) -> Option<Self> {
        let content = content.into();
        (*file.content != content).then(|| Self::write(&file.target, content, file.mode))
    }

    pub fn units(action: UnitAction, units: &[&str]) -> Self {
        Self::Units(action, units.iter().map(|&unit| unit.to_owned()).collect())
    }

    /// Returns the line for `--dry-run`. None for checks and bookkeeping.
    pub(crate) fn describe(&self) -> Option<String> {
        Some(match self {
            Self::Begin(_)
            | Self::Finish(_)
            | Self::CreateDirectory { .. }
            | Self::RemoveIfEmpty(_)
            | Self::CheckBrokerConfig
            | Self::CheckBrokerPort(_) => return None,
            Self::Units(_, units) if units.is_empty() => return None,
            Self::Write { path, .. } => format!("Write {}", path.display()),
            Self::Remove(path) => format!("Remove {}", path.display()),
            Self::ReloadSshd { .. } => "Reload sshd".to_owned(),
            Self::SetGroup { path, group, mode } => format!(
                "Give {} to the group {group}, with mode {mode:04o}",
                path.display()
            ),
            Self::Units(action, units) => {
                let verb = match action {
                    UnitAction::Enable => "Enable",
                    UnitAction::Start => "Start",
                    UnitAction::Restart | UnitAction::TryRestart => "Restart",
                    UnitAction::Stop => "Stop",
                    UnitAction::Disable => "Stop and disable",
                };
                format!("{verb} {}", units.join(", "))
            }
            Self::ReloadSystemd => "Reload the units of systemd".to_owned(),
            Self::StartRole(role) => format!("Enable and start {}", units_for(*role).join(", ")),
            Self::CreateAccounts(file) => format!("Create the accounts in sysusers.d/{file}"),
            Self::AddToGroup { user, group } => format!("Add {user} to the group {group}"),
            Self::RemoveFromGroup { user, group } => {
                format!("Remove {user} from the group {group}")
            }
            Self::TransferFiles { path, from, to } => {
                format!("Give the files of {from} in {} to {to}", path.display())
            }
            Self::RestrictProgram { path, group } => {
                format!("Let only the group {group} run {path}")
            }
            Self::CreateCa { farm } => format!("Create the CA of the farm {farm}"),
            Self::Join { role, .. } => format!("Join with the role {role}"),
            Self::GiveUpCertificate(path) => {
                format!("Give up the certificate in {} for good", path.display())
            }
            Self::Delete(path) => format!("Delete {} for good", path.display()),
        })
    }
}

impl TokenSource {
    /// Returns the arguments of `x2gobroker-ca` for a token with which a host joins at once. Only a token for a `node` can
    /// replace a member.
    pub fn arguments(role: Role, node: Option<&NodeName>) -> Vec<&str> {
        let mut arguments = vec!["token", "--role", role.as_str(), "--valid", "10m"];
        match node {
            Some(node) => arguments.extend(["--node", node.as_str()]),
            None => arguments.push("--any-node"),
        }
        arguments
    }
}

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl Drop for Content {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

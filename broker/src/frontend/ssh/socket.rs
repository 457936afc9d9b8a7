//! The Unix socket for x2gobroker-ssh, and its access rights.
//!
//! The kernel allows connections only from its owner and the members of one group.

use std::fs;
use std::io;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use runtime::socket::{BindError, LocalSocket};
use rustix::fs::{XattrFlags, setxattr};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::error;

use crate::access::system;

#[derive(Debug, thiserror::Error)]
pub enum SshSocketError {
    /// The group does not exist, or its lookup failed.
    #[error("there is no group {0} for SSH clients; create it, or set another one in [ssh] group")]
    NoGroup(String),
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The account of the daemon is not allowed to set the group of the file.
    #[error(
        "the group of the socket {path} can't be set to {group}; make the account of the daemon a \
         member of that group"
    )]
    NotAMember {
        path: PathBuf,
        group: String,
        source: io::Error,
    },
}

#[derive(Debug)]
pub enum SshSocket {
    Open(LocalSocket),
    /// The group may be in a directory that did not answer when the broker started.
    WaitingForGroup {
        path: PathBuf,
        group: String,
    },
}

impl SshSocket {
    /// Waits until the socket is open. After another error than a missing group, it never returns.
    pub(super) async fn opened(self) -> LocalSocket {
        let (path, group) = match self {
            Self::Open(socket) => return socket,
            Self::WaitingForGroup { path, group } => (path, group),
        };
        loop {
            sleep(GROUP_INTERVAL).await;
            let (path, group) = (path.clone(), group.clone());
            match spawn_blocking(move || open_socket(&path, &group)).await {
                Ok(Ok(socket)) => return socket,
                Ok(Err(SshSocketError::NoGroup(_))) | Err(_) => {}
                Ok(Err(error)) => {
                    error!(
                        error = runtime::chain_text(&error),
                        "the SSH front end is off: its socket can't be opened"
                    );
                    return std::future::pending().await;
                }
            }
        }
    }
}

/// Opens a socket at `path` for the members of `group`.
///
/// # Panics
/// Outside a tokio runtime.
pub fn open_socket(path: &Path, group: &str) -> Result<LocalSocket, SshSocketError> {
    let Ok(Some(found)) = system::group(group) else {
        return Err(SshSocketError::NoGroup(group.to_owned()));
    };
    // No access for the group until the file belongs to the right one.
    let socket = LocalSocket::bind(path, 0o600)?;
    let give_to_group = || {
        chown(path, None, Some(found.id))?;
        fs::set_permissions(path, fs::Permissions::from_mode(SOCKET_MODE))
    };
    // Only members can give a file to a group, and a directory has no place for the account of the daemon.
    let given = give_to_group().or_else(|error| allow_group(path, found.id).or(Err(error)));
    given.map_err(|source| SshSocketError::NotAMember {
        path: path.to_owned(),
        group: group.to_owned(),
        source,
    })?;
    Ok(socket)
}

/// Sets an access control list that lets the owner and one more group connect, see acl(5).
fn allow_group(path: &Path, gid: u32) -> io::Result<()> {
    // The format of linux/posix_acl_xattr.h: a version, and entries with a tag, permissions and an ID.
    const OWNER: u16 = 0x01;
    const OWN_GROUP: u16 = 0x04;
    const GROUP: u16 = 0x08;
    const MASK: u16 = 0x10;
    const OTHERS: u16 = 0x20;
    const READ_WRITE: u16 = 0o6;
    const NO_ID: u32 = u32::MAX;
    let mut list = Vec::from(2_u32.to_le_bytes());
    for (tag, permissions, id) in [
        (OWNER, READ_WRITE, NO_ID),
        (OWN_GROUP, 0, NO_ID),
        (GROUP, READ_WRITE, gid),
        (MASK, READ_WRITE, NO_ID),
        (OTHERS, 0, NO_ID),
    ] {
        list.extend(tag.to_le_bytes());
        list.extend(permissions.to_le_bytes());
        list.extend(id.to_le_bytes());
    }
    Ok(setxattr(
        path,
        "system.posix_acl_access",
        &list,
        XattrFlags::empty(),
    )?)
}

/// Access for the owner and the members of the group.
const SOCKET_MODE: u32 = 0o660;
/// A broker that has stepped aside takes clients again about as soon after its directory is back.
const GROUP_INTERVAL: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    use nix::unistd::{Group, getegid};

    use super::{SshSocketError, open_socket};

    #[tokio::test]
    async fn socket_belongs_to_the_group_and_is_removed_on_drop() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("socket");
        let group = Group::from_gid(getegid()).unwrap().unwrap().name;
        let socket = open_socket(&path, &group).unwrap();
        let facts = std::fs::metadata(&path).unwrap();
        assert_eq!(facts.permissions().mode() & 0o777, 0o660);
        assert_eq!(facts.gid(), getegid().as_raw());
        let second = open_socket(&path, &group).unwrap_err();
        assert!(matches!(second, SshSocketError::Bind(_)));
        drop(socket);
        assert!(!path.exists());
        let stale = std::os::unix::net::UnixListener::bind(&path).unwrap();
        drop(stale);
        open_socket(&path, &group).unwrap();
        let unknown = open_socket(&path, "no-such-group-here").unwrap_err();
        assert!(matches!(unknown, SshSocketError::NoGroup(_)));
    }
}

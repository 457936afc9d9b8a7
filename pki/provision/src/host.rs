//! The files, programs and accounts of a host, below its root directory.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result};
use nix::unistd::{Group, User, getegid, geteuid};
use runtime::files::{self, FileError, cannot};
use runtime::{AgentAccount, program};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use pki::NodeName;
use pki::ca::CaCopy;
use pki::store::below;

/// Its methods take paths as the host itself names them. Only tests have another root than `/`. There, programs are also
/// below the root, and all accounts have the IDs of the caller.
#[derive(Clone, Debug)]
pub struct Host {
    root: PathBuf,
}

/// A regular file, or the target of a link.
#[derive(Clone)]
#[expect(missing_debug_implementations, reason = "the content can be a key")]
pub struct FileFacts {
    /// The path without links.
    pub target: PathBuf,
    pub is_link: bool,
    pub content: Zeroizing<Vec<u8>>,
    pub mode: u32,
    pub owner: Owner,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    pub user: u32,
    pub group: u32,
}

/// Seconds and nanoseconds.
pub type ChangeTime = (i64, i64);

impl Host {
    pub fn local() -> Self {
        Self::below(Path::new("/"))
    }

    pub fn below(root: &Path) -> Self {
        Self {
            root: root
                .canonicalize()
                .unwrap_or_else(|_missing| root.to_owned()),
        }
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    pub fn is_local(&self) -> bool {
        self.root == Path::new("/")
    }

    /// Returns whether this process may change the host.
    pub fn is_privileged(&self) -> bool {
        geteuid().is_root() || !self.is_local()
    }

    /// Returns where this process finds a path of the host.
    pub fn path(&self, path: impl AsRef<Path>) -> PathBuf {
        below(&self.root, path)
    }

    /// The reverse of [`Self::path`].
    pub fn name_of(&self, path: &Path) -> PathBuf {
        Path::new("/").join(path.strip_prefix(&self.root).unwrap_or(path))
    }

    pub fn exists(&self, path: impl AsRef<Path>) -> bool {
        self.path(path).exists()
    }

    /// A missing file is like an empty one.
    pub fn text(&self, path: impl AsRef<Path>) -> Result<String, FileError> {
        files::read_optional(&self.path(path))
    }

    /// Follows links, so this is only for directories of root.
    pub fn file(&self, path: impl AsRef<Path>) -> Result<Option<FileFacts>, FileError> {
        let path = self.path(path);
        if !files::exists(&path)? {
            return Ok(None);
        }
        let target = path.canonicalize().map_err(cannot("read", &path))?;
        let metadata = target.metadata().map_err(cannot("read", &path))?;
        Ok(Some(FileFacts {
            is_link: path.is_symlink(),
            content: files::read_up_to(&target, CaCopy::MAX_BYTES)?,
            mode: metadata.mode() & 0o777,
            owner: Owner {
                user: metadata.uid(),
                group: metadata.gid(),
            },
            target: self.name_of(&target),
        }))
    }

    pub fn changed_at(&self, path: impl AsRef<Path>) -> Option<ChangeTime> {
        let metadata = self.path(path).metadata().ok()?;
        Some((metadata.ctime(), metadata.ctime_nsec()))
    }

    /// Returns the IDs of a user and its primary group.
    pub fn account(&self, name: &str) -> Result<Option<Owner>> {
        if !self.is_local() {
            return Ok(Some(Owner {
                user: geteuid().as_raw(),
                group: getegid().as_raw(),
            }));
        }
        let user =
            User::from_name(name).with_context(|| format!("can't look up the user {name}"))?;
        Ok(user.map(|user| Owner {
            user: user.uid.as_raw(),
            group: user.gid.as_raw(),
        }))
    }

    /// Returns the owner for a file of root that has this group.
    pub fn root_with_group(&self, name: &str) -> Result<Option<Owner>> {
        if !self.is_local() {
            return self.account(name);
        }
        let group =
            Group::from_name(name).with_context(|| format!("can't look up the group {name}"))?;
        Ok(group.map(|group| Owner {
            user: 0,
            group: group.gid.as_raw(),
        }))
    }

    /// Returns what `hostname` prints.
    pub fn name(&self) -> Result<NodeName> {
        NodeName::parse(self.text("/proc/sys/kernel/hostname")?.trim())
            .context("the name of this host is not usable")
    }

    pub fn agent_account(&self) -> AgentAccount {
        AgentAccount::below(&self.root)
    }

    /// Returns what a program prints. Only the executor may run one that changes the host.
    pub async fn run(&self, name: &str, arguments: &[&str]) -> Result<String> {
        let program = if self.is_local() {
            name.into()
        } else {
            self.path(Path::new("/usr/bin").join(name))
        };
        let output = program::run(
            &program.to_string_lossy(),
            arguments,
            Stdio::null(),
            RUN_TIMEOUT,
        )
        .await;
        output.with_context(|| format!("\"{name} {}\" failed", arguments.join(" ")))
    }

    /// Returns the output of `x2gobroker-ca token`, which contains a secret.
    pub async fn create_token(&self, arguments: &[&str], address: Option<&str>) -> Result<String> {
        let mut arguments = arguments.to_vec();
        arguments.extend(address.into_iter().flat_map(|host| ["--address", host]));
        self.run(CA_PROGRAM, &arguments).await
    }
}

pub const AGENT_PROGRAM: &str = "/usr/sbin/x2gobroker-agentd";
pub const CA_PROGRAM: &str = "/usr/sbin/x2gobroker-ca";
pub const SETUP_PROGRAM: &str = "/usr/sbin/x2gobroker-setup";
pub const AGENT_CONFIG: &str = "/etc/x2go/x2gobroker-agentd.toml";
/// Longer than systemd waits for the services of a host.
const RUN_TIMEOUT: Duration = Duration::from_secs(300);

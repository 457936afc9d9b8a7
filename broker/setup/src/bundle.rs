//! The files of a broker on their way to another one: what `--export` prints, and `--from` reads.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker::config::files_below;
use nix::unistd::{Gid, Group, geteuid};
use proto::PamPolicy;
use provision::{Content, Host};
use runtime::distribution::Distribution;
use runtime::files::{self, cannot};
use runtime::untrusted_part;
use serde::{Deserialize, Serialize};

use crate::history::Revisions;
use crate::permissions::Permissions;
use crate::push_key::PushKey;
use crate::signature::SignedLine;

/// One line of JSON. It contains private keys and tokens.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Bundle {
    /// The version of the format. Its name also marks the line among what a login shell prints.
    #[serde(rename = "x2gobroker-setup")]
    version: u32,
    /// The family of distributions for which the PAM file is written.
    pub(crate) distribution: String,
    /// The main configuration file among `files`.
    pub(crate) config_file: PathBuf,
    pub(crate) files: Vec<File>,
    /// Files that were part of an earlier copy, and no longer exist. Empty up to version 0.6.0.
    #[serde(default)]
    pub(crate) removed: Vec<PathBuf>,
    /// Asks the receiver of a push to print [`SAME_FILES`] if that is so.
    #[serde(default)]
    pub(crate) wants_confirmation: bool,
    /// The root certificates of the farm in PEM format; empty if the broker is in none.
    pub(crate) roots: String,
    /// The output of `x2gobroker-ca token`, by role.
    pub(crate) tokens: BTreeMap<String, String>,
    /// What the broker asks of users.
    pub(crate) pam: PamPolicy,
    /// The text of a [`pki::CaCopy`].
    pub(crate) ca: Option<String>,
    pub(crate) revisions: BTreeMap<PathBuf, Revisions>,
    /// The name of the host, as in the revisions.
    pub(crate) host: String,
    #[serde(default)]
    pub(crate) host_keys: Vec<HostKey>,
    /// The destinations for ssh of the other brokers, by their names.
    #[serde(default)]
    pub(crate) brokers: BTreeMap<String, String>,
    /// None unless keepalived runs there.
    pub(crate) floating_addresses: Option<Vec<String>>,
    /// None up to version 0.6.0.
    pub(crate) push_key: Option<PushKey>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct File {
    pub(crate) path: PathBuf,
    pub(crate) mode: u32,
    /// By name, since each host has its own numbers.
    pub(crate) group: String,
    /// In Base64.
    content: String,
}

/// A host key of sshd.
#[derive(Serialize, Deserialize)]
pub(crate) struct HostKey {
    /// The type and the key, without a comment.
    pub(crate) public: String,
    /// Only on request.
    pub(crate) private: Option<Content>,
}

impl Bundle {
    /// Reads all files below `folder`, and those of the `others` that exist.
    pub(crate) fn collect(
        host: &Host,
        config_file: &Path,
        folder: &Path,
        others: Vec<PathBuf>,
    ) -> Result<Self> {
        let mut paths = BTreeSet::new();
        for path in files_below(&host.path(folder))
            .into_iter()
            .chain(others.into_iter().map(Ok))
        {
            paths.insert(host.name_of(&path?));
        }
        paths.retain(|path| host.exists(path));
        Ok(Self {
            version: VERSION,
            distribution: distribution(),
            config_file: host.name_of(config_file),
            files: paths
                .into_iter()
                .map(|path| File::read(host, path))
                .collect::<Result<_>>()?,
            ..Self::default()
        })
    }

    /// Returns false if a broker with these roots is in another farm. While a CA is replaced, hosts have two.
    pub(crate) fn fits_roots(&self, own: &str) -> bool {
        let mut theirs = self.roots.split_inclusive("-----END CERTIFICATE-----");
        own.is_empty()
            || self.roots.is_empty()
            || theirs.any(|root| root.contains("BEGIN") && own.contains(root.trim()))
    }

    /// Returns whether the source has this file, or has removed it.
    pub(crate) fn covers(&self, path: &Path) -> bool {
        let paths = self.files.iter().map(|file| &file.path);
        paths.chain(&self.removed).any(|known| known == path)
    }

    /// A missing file is like an empty one.
    pub(crate) fn content_of(&self, path: &Path) -> Result<Vec<u8>> {
        let file = self.files.iter().find(|file| file.path == path);
        file.map_or(Ok(Vec::new()), File::content)
    }

    /// Returns one line, without a line break.
    pub(crate) fn into_line(self) -> Result<String> {
        let line = serde_json::to_string(&self).context("a file name is not UTF-8")?;
        ensure!(
            line.len() <= MAX_BYTES,
            "the files are larger than {} MB",
            MAX_BYTES >> 20
        );
        Ok(line)
    }

    /// Finds a bundle in the output of a command.
    pub(crate) fn find(output: &str) -> Result<SignedLine<'_>> {
        SignedLine::find(output, START).context("the input is not from x2gobroker-setup --export")
    }

    pub(crate) fn parse(line: &str) -> Result<Self> {
        // The error of the parser could quote a secret.
        let Ok(bundle) = serde_json::from_str::<Self>(line) else {
            bail!(
                "the input is incomplete, or from a version of x2gobroker-setup that does not fit this one; update the older one"
            );
        };
        ensure!(
            bundle.version <= VERSION,
            "the other broker has a later version; update this one"
        );
        let paths = bundle.files.iter().map(|file| &file.path);
        for path in paths.chain(&bundle.removed) {
            let is_plain =
                path.is_absolute() && !path.components().any(|part| part == Component::ParentDir);
            ensure!(
                is_plain && !path.starts_with("/etc/x2go/pki"),
                "{} can't be copied; name the file by a plain path outside of /etc/x2go/pki",
                path.display()
            );
        }
        Ok(bundle)
    }
}

impl File {
    pub(crate) fn public(path: &Path, content: &str) -> Self {
        Self {
            path: path.to_owned(),
            mode: 0o644,
            group: "root".to_owned(),
            content: STANDARD.encode(content),
        }
    }

    fn read(host: &Host, name: PathBuf) -> Result<Self> {
        let path = host.path(&name);
        ensure_only_root_writes(&path)?;
        let Permissions { mode, gid } = Permissions::for_copy(&path)?;
        let group = Group::from_gid(Gid::from_raw(gid)).ok().flatten();
        let group =
            group.with_context(|| format!("the group of {} has no name", path.display()))?;
        Ok(Self {
            content: STANDARD.encode(files::read(&path, |_| Ok(()))?),
            mode,
            group: group.name,
            path: name,
        })
    }

    pub(crate) fn content(&self) -> Result<Vec<u8>> {
        let content = STANDARD.decode(&self.content).ok();
        content.with_context(|| format!("the content of {} is damaged", self.path.display()))
    }
}

pub(crate) fn distribution() -> String {
    format!("{:?}", Distribution::of_this_host())
}

/// Otherwise, a broker process could choose what root reads on one host, and writes on another.
pub(crate) fn ensure_only_root_writes(path: &Path) -> Result<()> {
    let trusted = [0, geteuid().as_raw()];
    match untrusted_part(path, &trusted).map_err(cannot("read", path))? {
        None => Ok(()),
        Some(part) => bail!(
            "other accounts than root can change {}; run: chown root {1} && chmod go-w {1}. The broker must still be able \
             to read it, for example through its group",
            path.display(),
            part.display()
        ),
    }
}

/// A line for the sender of a push, which does not show it.
pub(crate) const SAME_FILES: &str = "x2gobroker-same-files";
const VERSION: u32 = 2;
const START: &str = "{\"x2gobroker-setup\":";
pub(crate) const MAX_BYTES: usize = 64 << 20;

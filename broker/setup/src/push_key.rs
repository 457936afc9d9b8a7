//! The SSH key with which brokers reach each other, and the line that limits it to `x2gobroker-setup --receive`.
//!
//! All brokers have the same key, which travels with each copy. So a new broker needs a login at only one of the others. The
//! key alone grants nothing, since that command acts only on what a current broker has signed.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use broker::autologin::KeyPair;
use proto::PublicKey;
use provision::{
    Change, Content, Executor, FileFacts, Host, Plan, RunOptions, SETUP_PROGRAM, STATE_DIRECTORY,
    sshd,
};
use runtime::files::{PRIVATE, directory_of};
use serde::{Deserialize, Serialize};

use crate::output::{PROGRAM, warn};

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct PushKey {
    /// The type and the key, without a comment.
    public: String,
    private: Content,
}

pub(crate) struct PushKeyFacts {
    key: Option<PushKey>,
    /// The first file in which sshd looks for root's keys. None if it reads no file.
    authorized_path: Option<PathBuf>,
    authorized: Option<FileFacts>,
}

/// Returns the key for a bundle. The first copy in a farm creates it.
pub(crate) async fn provide(run: &RunOptions) -> Option<PushKey> {
    let install = async {
        let executor = Executor::new(PROGRAM, run).await?;
        let facts = PushKeyFacts::read(&run.host()).await?;
        let key = facts.key.clone().map_or_else(PushKey::generate, Ok)?;
        executor.finish(facts.plan(&key)?).await?;
        anyhow::Ok(key)
    };
    let installed = install.await;
    installed
        .inspect_err(|error| warn(format!("{NEEDS_LOGIN}: {error:#}")))
        .ok()
}

impl PushKey {
    fn generate() -> Result<Self> {
        let pair = KeyPair::generate_for_openssh()?;
        Ok(Self {
            public: pair.public.to_string(),
            private: Content(pair.private.expose().into()),
        })
    }
}

impl PushKeyFacts {
    pub(crate) async fn read(host: &Host) -> Result<Self> {
        let login = ["-C", "user=root,host=localhost,addr=127.0.0.1"];
        // sshd may be installed later.
        let settings = sshd::read_settings(host, &login).await.ok();
        let patterns = settings
            .as_ref()
            .and_then(|settings| settings.value("AuthorizedKeysFile"));
        let authorized_path = first_file(patterns.unwrap_or(".ssh/authorized_keys"));
        let both = host.file(PUBLIC_KEY)?.zip(host.file(PRIVATE_KEY)?);
        Ok(Self {
            key: both.map(|(public, private)| PushKey {
                public: String::from_utf8_lossy(&public.content).trim().to_owned(),
                private: Content(private.content.to_vec()),
            }),
            authorized: match &authorized_path {
                Some(path) => host.file(path)?,
                None => None,
            },
            authorized_path,
        })
    }

    /// Makes this the key of this broker, and lets the other brokers log in with it.
    pub(crate) fn plan(&self, key: &PushKey) -> Result<Plan> {
        let public = PublicKey::parse(&key.public).context("the key is damaged")?;
        let public = public.without_options();
        let mut plan = Plan::default();
        let is_installed =
            |own: &PushKey| own.public == key.public && own.private.0 == key.private.0;
        if !self.key.as_ref().is_some_and(is_installed) {
            let directory = Change::CreateDirectory {
                path: STATE_DIRECTORY.into(),
                mode: 0o700,
            };
            // In this order, an interruption leaves no halves of different keys.
            let files = [
                Change::Remove(PUBLIC_KEY.into()),
                Change::write(PRIVATE_KEY, key.private.0.clone(), PRIVATE),
                Change::write(PUBLIC_KEY, format!("{public}\n"), PRIVATE),
            ];
            plan.apply([directory].into_iter().chain(files), "");
        }
        let line = format!("restrict,command=\"{SETUP_PROGRAM} --receive\" {public}{COMMENT}\n");
        let report = |path: &Path| format!("Added the key for pushes to {}\n", path.display());
        match (&self.authorized, &self.authorized_path) {
            (Some(file), _) if lines(&file.content).any(|old| old == line.as_bytes()) => {}
            (Some(file), _) => {
                // First, since the last line may lack its line break.
                let content = [line.as_bytes(), &without_own_line(&file.content)].concat();
                plan.apply(Change::edit(file, content), report(&file.target));
            }
            (None, Some(path)) => {
                let directory = path.starts_with(HOME).then(|| Change::CreateDirectory {
                    path: directory_of(path).into(),
                    mode: 0o700,
                });
                let file = Change::write(path, line, PRIVATE);
                plan.apply(directory.into_iter().chain([file]), report(path));
            }
            (None, None) => {}
        }
        Ok(plan)
    }

    pub(crate) fn plan_removal(&self) -> Plan {
        let mut plan = Plan::default();
        if let Some(file) = &self.authorized {
            plan.apply(
                Change::edit(file, without_own_line(&file.content)),
                format!(
                    "Removed the key for pushes from {}\n",
                    file.target.display()
                ),
            );
        }
        plan
    }
}

/// Returns root's file for the first pattern of sshd's `AuthorizedKeysFile`.
fn first_file(patterns: &str) -> Option<PathBuf> {
    let pattern = patterns.split(' ').next().filter(|it| *it != "none")?;
    let expand = |part: &str| {
        part.replace("%h", HOME)
            .replace("%u", "root")
            .replace("%U", "0")
    };
    let parts = Vec::from_iter(pattern.split("%%").map(expand));
    Some(Path::new(HOME).join(parts.join("%")))
}

fn lines(content: &[u8]) -> impl Iterator<Item = &[u8]> {
    content.split_inclusive(|byte| *byte == b'\n')
}

fn without_own_line(content: &[u8]) -> Vec<u8> {
    let others = lines(content).filter(|line| !line.trim_ascii().ends_with(COMMENT.as_bytes()));
    others.flatten().copied().collect()
}

pub(crate) const PRIVATE_KEY: &str = "/var/lib/x2gobroker-setup/push-key";
pub(crate) const PUBLIC_KEY: &str = "/var/lib/x2gobroker-setup/push-key.pub";
/// What a failure to install the key means.
pub(crate) const NEEDS_LOGIN: &str = "Pushes from or to this broker may need root's own SSH key";
const HOME: &str = "/root";
/// A purge of the package also finds the line by it.
const COMMENT: &str = " x2gobroker-push";

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::first_file;

    #[test]
    fn key_goes_where_sshd_looks_first() {
        for (patterns, expected) in [
            (".ssh/keys .ssh/keys2", Some("/root/.ssh/keys")),
            ("%h/.ssh/keys", Some("/root/.ssh/keys")),
            ("/etc/keys/%u.%U%%u", Some("/etc/keys/root.0%u")),
            ("none", None),
        ] {
            assert_eq!(first_file(patterns), expected.map(PathBuf::from));
        }
    }
}

//! Makes the files of this broker equal to those of another one, except for its own name and addresses.

use std::fs::{self, Permissions};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use broker::config::PAM_FILE;
use broker::config_keys::{ENV, MAY_DIFFER, OWN_KEYS};
use nix::unistd::Group;
use runtime::files::{self, FileError, PRIVATE, cannot, directory_of, make_directory, write_file};
use runtime::network::address_on_route;

use super::bundle::{Bundle, distribution, ensure_only_root_writes};
use super::edit::{Key, Settings};

/// The files to write. Making a plan changes nothing.
pub(super) struct Plan {
    changes: Vec<Change>,
    /// What stays as it is, for the operator.
    kept: Vec<String>,
}

struct Change {
    path: PathBuf,
    /// None if the file is new.
    old: Option<Version>,
    new: Version,
}

#[derive(PartialEq, Eq)]
struct Version {
    content: Vec<u8>,
    mode: u32,
    group: u32,
}

impl Plan {
    /// The files are below `root`, which is `/` except in tests.
    pub(super) fn new(bundle: &Bundle, defaults_file: &Path, root: &Path) -> Result<Self> {
        let mut plan = Self {
            changes: Vec::new(),
            kept: Vec::new(),
        };
        for file in &bundle.files {
            let path = root.join(file.path.strip_prefix("/")?);
            if path.is_symlink() {
                plan.kept
                    .push(format!("{}, which is a link", path.display()));
                continue;
            }
            if file.path == Path::new(PAM_FILE) && bundle.distribution != distribution() {
                plan.kept.push(format!(
                    "{PAM_FILE}, since the other broker has another distribution"
                ));
                continue;
            }
            ensure_only_root_writes(nearest_folder(&path))?;
            let old = Version::read(&path)?;
            let mut content = file.content()?;
            let is_defaults = file.path == defaults_file;
            if is_defaults || file.path == bundle.config_file {
                let own = Settings(
                    old.as_ref()
                        .map(|old| old.content.clone())
                        .unwrap_or_default(),
                );
                let keys = OWN_KEYS
                    .into_iter()
                    .chain(MAY_DIFFER)
                    .filter(|(section, _)| (*section == ENV) == is_defaults);
                content = plan.with_own_keys(Settings(content), &own, keys)?.0;
            }
            let group = Group::from_name(&file.group)
                .ok()
                .flatten()
                .with_context(|| {
                    format!(
                        "{} needs the group {}; create it on this host",
                        path.display(),
                        file.group
                    )
                })?;
            let new = Version {
                content,
                mode: file.mode & 0o777,
                group: group.gid.as_raw(),
            };
            if old.as_ref() != Some(&new) {
                plan.changes.push(Change { path, old, new });
            }
        }
        Ok(plan)
    }

    fn with_own_keys<'a>(
        &mut self,
        mut theirs: Settings,
        own: &Settings,
        keys: impl Iterator<Item = Key<'a>>,
    ) -> Result<Settings> {
        for key in keys {
            let host_value = |settings: &Settings| {
                settings
                    .get(key)
                    .filter(|value| is_host_specific(key, value))
            };
            let value = match (host_value(own), host_value(&theirs)) {
                (Some(value), _) => Some(value),
                (None, _) if MAY_DIFFER.contains(&key) => continue,
                (None, Some(_)) if is_name(key) => None,
                (None, Some(address)) => Some(in_same_network(&address)?),
                (None, None) => continue,
            };
            if MAY_DIFFER.contains(&key) && theirs.get(key) == value {
                continue;
            }
            theirs.set(key, value.as_deref())?;
            let (section, name) = key;
            let place = if section == ENV {
                String::new()
            } else {
                format!("[{section}] ")
            };
            let value = value.as_deref().unwrap_or("the default");
            self.kept
                .push(format!("a value of its own for {place}{name}: {value}"));
        }
        Ok(theirs)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Returns None for a file that stays as it is.
    pub(super) fn new_content(&self, path: &Path) -> Option<&[u8]> {
        let change = self.changes.iter().find(|change| change.path == path)?;
        Some(&change.new.content)
    }

    pub(super) fn replaces_files(&self) -> bool {
        self.changes.iter().any(|change| change.old.is_some())
    }

    /// Lists the changes, without values.
    pub(super) fn describe(&self) -> String {
        let mut text = String::new();
        for Change { path, old, new } in &self.changes {
            let what = match old {
                None => "new".to_owned(),
                Some(old) if old.content == new.content => "group or mode".to_owned(),
                Some(old) if path.extension().is_some_and(|ending| ending == "conf") => {
                    let keys =
                        Settings(old.content.clone()).differences(&Settings(new.content.clone()));
                    if keys.is_empty() {
                        "no setting".to_owned()
                    } else {
                        keys.join(", ")
                    }
                }
                Some(_) => "content".to_owned(),
            };
            text += &format!("Change in {}: {what}\n", path.display());
        }
        if self.is_empty() {
            text += "The files of this broker are up to date\n";
        }
        text.extend(
            self.kept
                .iter()
                .map(|kept| format!("This broker keeps {kept}\n")),
        );
        text
    }

    /// Writes the files, after it has saved the old ones below `previous`.
    pub(super) fn apply(&self, previous: &Path) -> Result<()> {
        for Change { path, old, .. } in &self.changes {
            if let Some(old) = old {
                let saved = previous.join(path.strip_prefix("/")?);
                make_directory(directory_of(&saved))?;
                write_file(&saved, &old.content, PRIVATE)?;
            }
        }
        // New files first, since a running broker reads a changed one at once, which may name them.
        let (new, changed): (Vec<_>, Vec<_>) =
            self.changes.iter().partition(|change| change.old.is_none());
        for Change { path, new, .. } in new.into_iter().chain(changed) {
            new.write(path)?;
        }
        Ok(())
    }

    /// Restores the files as they were before [`Self::apply`], also after its failure.
    pub(super) fn undo(&self) -> Result<(), FileError> {
        for Change { path, old, .. } in &self.changes {
            match old {
                Some(old) => old.write(path)?,
                None if path.exists() => fs::remove_file(path).map_err(cannot("remove", path))?,
                None => {}
            }
        }
        Ok(())
    }
}

impl Version {
    fn read(path: &Path) -> Result<Option<Self>, FileError> {
        if !files::exists(path)? {
            return Ok(None);
        }
        let metadata = fs::metadata(path).map_err(cannot("read", path))?;
        Ok(Some(Self {
            content: files::read(path, |_| Ok(()))?.to_vec(),
            mode: metadata.mode() & 0o777,
            group: metadata.gid(),
        }))
    }

    /// The file appears with its group and mode at once.
    fn write(&self, path: &Path) -> Result<(), FileError> {
        let existing = nearest_folder(path);
        let missing = Vec::from_iter(
            directory_of(path)
                .ancestors()
                .take_while(|folder| *folder != existing),
        );
        for folder in missing.into_iter().rev() {
            // Whatever the umask of root is.
            fs::create_dir(folder)
                .and_then(|()| fs::set_permissions(folder, Permissions::from_mode(0o755)))
                .map_err(cannot("create", folder))?;
        }
        let draft = path.with_file_name(".x2gobroker-setup");
        write_file(&draft, &self.content, PRIVATE)?;
        chown(&draft, None, Some(self.group))
            .and_then(|()| fs::set_permissions(&draft, Permissions::from_mode(self.mode)))
            .and_then(|()| fs::rename(&draft, path))
            .map_err(cannot("write", path))
    }
}

/// Returns the innermost folder above a file that exists.
fn nearest_folder(path: &Path) -> &Path {
    let mut folders = directory_of(path).ancestors();
    folders
        .find(|folder| folder.exists())
        .unwrap_or(Path::new("/"))
}

fn is_name(key: Key<'_>) -> bool {
    [("mesh", "node"), ("mesh", "advertise")].contains(&key)
}

/// Wildcard and loopback addresses fit every host.
fn is_host_specific(key: Key<'_>, value: &str) -> bool {
    is_name(key)
        || MAY_DIFFER.contains(&key)
        || ip_in(value).is_some_and(|ip| !ip.is_unspecified() && !ip.is_loopback())
}

fn ip_in(address: &str) -> Option<IpAddr> {
    let with_port = address.parse::<SocketAddr>().map(|address| address.ip());
    with_port
        .or_else(|_| address.trim_matches(['[', ']']).parse())
        .ok()
}

/// Replaces another broker's IP address by the one with which this host reaches it. A wildcard would open the port to
/// more networks than the operator has chosen.
fn in_same_network(address: &str) -> Result<String> {
    let own = ip_in(address).and_then(|ip| address_on_route(SocketAddr::new(ip, 1)));
    let own = own.with_context(|| {
        format!("the other broker listens on {address}, and this host has no route there; set that key here first")
    })?;
    Ok(match address.parse::<SocketAddr>() {
        Ok(theirs) => SocketAddr::new(own, theirs.port()).to_string(),
        Err(_) => own.to_string(),
    })
}

#[cfg(test)]
mod tests;

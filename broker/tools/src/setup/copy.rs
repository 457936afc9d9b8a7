//! Makes the files of this broker equal to those of another one, except for its own name and addresses.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use broker::config::PAM_FILE;
use broker::config_keys::{ENV, MAY_DIFFER, OWN_KEYS};
use pki::provision::{Change, Content, FileFacts, Host, Owner};
use runtime::files::{PRIVATE, directory_of};
use runtime::network::address_on_route;

use super::bundle::{Bundle, distribution, ensure_only_root_writes};
use super::edit::{Key, Settings};
use super::facts::PREVIOUS_FILES;

/// The files that differ from the other broker's.
pub(super) struct Differences {
    files: Vec<Difference>,
    /// What stays as it is, for the operator.
    kept: Vec<String>,
}

struct Difference {
    path: PathBuf,
    /// None if the file is new.
    old: Option<FileFacts>,
    content: Content,
    mode: u32,
    owner: Owner,
}

impl Differences {
    pub(super) fn read(host: &Host, bundle: &Bundle, defaults_file: &Path) -> Result<Self> {
        let mut found = Self {
            files: Vec::new(),
            kept: Vec::new(),
        };
        for file in &bundle.files {
            let path = file.path.clone();
            if host.path(&path).is_symlink() {
                found
                    .kept
                    .push(format!("{}, which is a link", path.display()));
                continue;
            }
            if file.path == Path::new(PAM_FILE) && bundle.distribution != distribution() {
                found.kept.push(format!(
                    "{PAM_FILE}, since the other broker has another distribution"
                ));
                continue;
            }
            ensure_only_root_writes(nearest_folder(&host.path(&path)))?;
            let old = host.file(&path)?;
            let mut content = file.content()?;
            let is_defaults = file.path == defaults_file;
            if is_defaults || file.path == bundle.config_file {
                let own = Settings(
                    old.as_ref()
                        .map(|old| old.content.to_vec())
                        .unwrap_or_default(),
                );
                let keys = OWN_KEYS
                    .into_iter()
                    .chain(MAY_DIFFER)
                    .filter(|(section, _)| (*section == ENV) == is_defaults);
                content = found.with_own_keys(Settings(content), &own, keys)?.0;
            }
            let owner = host.root_with_group(&file.group)?.with_context(|| {
                format!(
                    "{} needs the group {}; create it on this host",
                    path.display(),
                    file.group
                )
            })?;
            let mode = file.mode & 0o777;
            if !old.as_ref().is_some_and(|old| {
                *old.content == content && old.mode == mode && old.owner.group == owner.group
            }) {
                found.files.push(Difference {
                    path,
                    old,
                    content: Content(content),
                    mode,
                    owner,
                });
            }
        }
        Ok(found)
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
        self.files.is_empty()
    }

    /// Returns None for a file that stays as it is.
    pub(super) fn new_content(&self, path: &Path) -> Option<&[u8]> {
        let file = self.files.iter().find(|file| file.path == path)?;
        Some(&file.content.0)
    }

    /// A missing file is like an empty one.
    pub(super) fn content_afterwards(&self, host: &Host, path: &Path) -> Result<Vec<u8>> {
        Ok(match self.new_content(path) {
            Some(content) => content.to_vec(),
            None => host
                .file(path)?
                .map(|file| file.content.to_vec())
                .unwrap_or_default(),
        })
    }

    pub(super) fn replaces_files(&self) -> bool {
        self.files.iter().any(|file| file.old.is_some())
    }

    /// Lists the changes, without values.
    pub(super) fn describe(&self) -> String {
        let mut text = String::new();
        for Difference {
            path, old, content, ..
        } in &self.files
        {
            let what = match old {
                None => "new".to_owned(),
                Some(old) if *old.content == content.0 => "group or mode".to_owned(),
                Some(old) if path.extension().is_some_and(|ending| ending == "conf") => {
                    let keys =
                        Settings(old.content.to_vec()).differences(&Settings(content.0.clone()));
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

    /// Saves the files that [`Self::changes`] replaces.
    pub(super) fn backups(&self) -> Vec<Change> {
        let save = |file: &Difference| {
            let saved = Path::new(PREVIOUS_FILES).join(file.path.strip_prefix("/").ok()?);
            let directory = Change::CreateDirectory {
                path: directory_of(&saved).into(),
                mode: 0o700,
            };
            Some([
                directory,
                Change::write(saved, file.old.as_ref()?.content.as_slice(), PRIVATE),
            ])
        };
        self.files.iter().filter_map(save).flatten().collect()
    }

    pub(super) fn changes(&self) -> impl Iterator<Item = Change> {
        // New files first, since a running broker reads a changed one at once, which may name them.
        let (new, changed): (Vec<_>, Vec<_>) =
            self.files.iter().partition(|file| file.old.is_none());
        new.into_iter().chain(changed).map(|file| Change::Write {
            path: file.path.clone(),
            content: file.content.clone(),
            mode: file.mode,
            owner: Some(file.owner),
        })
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

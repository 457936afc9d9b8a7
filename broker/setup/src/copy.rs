//! Makes the files of this broker equal to those of another one, except for what belongs to one broker.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use broker::config::edit::{KeyDifference, Settings};
use broker::config::{
    BROKER_FOLDER, HttpsConfig, OwnSettings, PAM_FILE, files_below, pam_access_files,
};
use provision::{Change, Content, FileFacts, Host, Owner};
use runtime::Clock;
use runtime::files::directory_of;
use runtime::printable;

use crate::backup;
use crate::bundle::{Bundle, distribution, ensure_only_root_writes};
use crate::certified::{Certified, Replacement};
use crate::history::{Form, History, Revision};

/// The files that differ from the other broker's.
pub(crate) struct Differences {
    files: Vec<Difference>,
    removals: Vec<Removal>,
    /// Files in the shared folder that the source lacks, and that stay.
    pub(crate) own: Vec<PathBuf>,
    /// Also has the files that are already equal, or missing on both hosts.
    copied: Vec<PathBuf>,
    /// Why a change of the source does not reach this broker, and what the operator has to do.
    pub(crate) missed: Vec<String>,
    /// What stays as it is, for the operator.
    kept: Vec<String>,
    /// Whether the source has a change that this broker has never had, so that the reverse copy would undo one.
    pub(crate) brings_news: bool,
    /// Of the HTTPS certificate.
    pub(crate) replacement: Option<Replacement>,
}

struct Difference {
    path: PathBuf,
    /// None if the file is new.
    old: Option<FileFacts>,
    content: Content,
    mode: u32,
    owner: Owner,
    undoes: Option<Revision>,
    is_renewed: bool,
}

/// A file that the source has removed.
struct Removal {
    path: PathBuf,
    old: FileFacts,
    undoes: Option<Revision>,
}

/// The hosts at the ends of a copy, for messages.
#[derive(Clone, Copy)]
pub(crate) struct Ends<'a> {
    pub(crate) source: &'a str,
    pub(crate) target: &'a str,
}

impl Differences {
    pub(crate) fn read(host: &Host, bundle: &Bundle, own: &OwnSettings) -> Result<Self> {
        let mut found = Self {
            files: Vec::new(),
            removals: Vec::new(),
            own: Vec::new(),
            copied: Vec::new(),
            missed: Vec::new(),
            kept: Vec::new(),
            brings_news: false,
            replacement: None,
        };
        for file in &bundle.files {
            let path = file.path.clone();
            if own.files.contains(&path) {
                found.kept.push(format!("its own {}", path.display()));
                continue;
            }
            if host.path(&path).is_symlink() {
                let here = host.file(&path)?;
                let here = here.as_ref().map_or(&[][..], |file| &file.content);
                if own.differs(
                    &path,
                    Some(here),
                    &own.digests(&path, Some(&file.content()?)),
                ) {
                    found.missed.push(format!(
                        "no copy replaces a link, so make the change yourself in {}",
                        path.display()
                    ));
                }
                found
                    .kept
                    .push(format!("{}, which is a link", path.display()));
                continue;
            }
            if file.path == Path::new(PAM_FILE) && bundle.distribution != distribution() {
                let source = file.content()?;
                let (source, here) = (String::from_utf8_lossy(&source), host.text(&path)?);
                let (wanted, found_here) = (pam_access_files(&source), pam_access_files(&here));
                found.missed.extend(wanted.difference(&found_here).map(|rules| {
                    format!("this broker has another distribution, so add pam_access with {rules} to {PAM_FILE} yourself")
                }));
                found.kept.push(format!(
                    "{PAM_FILE}, since the other broker has another distribution"
                ));
                continue;
            }
            ensure_only_root_writes(nearest_folder(&host.path(&path)))?;
            let old = host.file(&path)?;
            let own_content = old.as_ref().map_or(&[][..], |old| &old.content);
            let content = own.merge(&path, file.content()?, own_content, &mut found.kept)?;
            found.copied.push(path.clone());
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
                    undoes: None,
                    is_renewed: false,
                });
            }
        }
        found.find_removals(host, bundle, own)?;
        for path in files_below(&host.path(BROKER_FOLDER)) {
            let path = host.name_of(&path?);
            if !bundle.covers(&path) && !own.files.contains(&path) {
                found.own.push(path);
            }
        }
        Ok(found)
    }

    fn find_removals(&mut self, host: &Host, bundle: &Bundle, own: &OwnSettings) -> Result<()> {
        for path in &bundle.removed {
            if own.files.contains(path) || bundle.files.iter().any(|file| file.path == *path) {
                continue;
            }
            if let Some(old) = host.file(path)? {
                let own_values = own.merge(path, Vec::new(), &old.content, &mut Vec::new())?;
                if old.is_link
                    || !own_values.is_empty()
                    || (path == Path::new(PAM_FILE) && bundle.distribution != distribution())
                {
                    self.missed.push(format!(
                        "{} was removed on {}, but is a link here, or has settings of this host; remove it yourself",
                        path.display(),
                        bundle.host.as_str()
                    ));
                    continue;
                }
                ensure_only_root_writes(nearest_folder(&host.path(path)))?;
                self.removals.push(Removal {
                    path: path.clone(),
                    old,
                    undoes: None,
                });
            }
            self.copied.push(path.clone());
        }
        Ok(())
    }

    /// Finds the changes that the copy would undo, and makes `history` what it is afterwards. `own` has only what this
    /// broker keeps, and `either` also what the source keeps.
    pub(crate) fn compare_history(
        &mut self,
        host: &Host,
        bundle: &Bundle,
        own: &OwnSettings,
        either: &OwnSettings,
        history: &mut History,
    ) -> Result<()> {
        let node = host.name()?;
        for path in &self.copied {
            let old = host.file(path)?;
            let form = old.as_ref().map(Form::from_file);
            let written = self.files.iter().find(|file| file.path == *path);
            let new_form = match written {
                Some(file) => Some(Form::new(&file.content.0, file.mode, file.owner)),
                None => form.clone().filter(|_| !self.removes(path)),
            };
            let old = old.as_ref().map(|file| file.content.as_slice());
            history.note(node.as_str(), own, path, old);
            history.note_form(node.as_str(), path, form.as_ref(), new_form.as_ref());
            let theirs = bundle.revisions.get(path).map_or(&[][..], Vec::as_slice);
            let new = self.new_content(path).or(old);
            let digests = own.digests(path, new.filter(|_| !self.removes(path)));
            let is_changed = own.differs(path, old, &digests) || form != new_form;
            let replaced = self.files.iter_mut().filter(|_| is_changed);
            let replaced = replaced.map(|file| (&file.path, &mut file.undoes));
            let removed = self.removals.iter_mut();
            let removed = removed.map(|file| (&file.path, &mut file.undoes));
            match replaced.chain(removed).find(|(other, _)| *other == path) {
                Some((_, undoes)) => {
                    *undoes = history.unknown_to_source(path, theirs).cloned();
                    self.brings_news |= history.lacks_last_of(path, theirs);
                }
                // A change was made and taken back here. A third broker may still have it.
                None if history.descends_from(path, theirs) => continue,
                None => {}
            }
            // A change of another broker may be in the settings that the source does not pass on.
            let unchanged = history
                .if_behind_others(path, theirs, &bundle.host)
                .filter(|_| either.keeps_more_in(path, own));
            history.adopt(path, digests, unchanged.as_deref().unwrap_or(theirs));
        }
        Ok(())
    }

    /// Returns a line for each file in which the copy undoes a change.
    pub(crate) fn undone(&self) -> String {
        let line = |(path, undoes): (&PathBuf, &Option<Revision>)| {
            Some(format!("\n  {} has {}", path.display(), undoes.as_ref()?))
        };
        let replaced = self.files.iter().map(|file| (&file.path, &file.undoes));
        let removed = self.removals.iter().map(|file| (&file.path, &file.undoes));
        replaced.chain(removed).filter_map(line).collect()
    }

    /// Fails if an expired certificate would replace a valid one, whichever program uses it. The renewal of the certificate in
    /// `https` undoes nothing, although certbot's hook has installed each one on its own host.
    pub(crate) fn compare_certificates(
        &mut self,
        host: &Host,
        https: Option<&HttpsConfig>,
    ) -> Result<()> {
        let now = Clock::system().now();
        for file in &self.files {
            let Some(old) = &file.old else { continue };
            let Some((old, new)) = Certified::inspect(host, &old.content)?
                .zip(Certified::inspect(host, &file.content.0)?)
            else {
                continue;
            };
            ensure!(
                now <= new.validity.end || old.validity.end < now,
                "{} of the other broker has expired, and the one here has not",
                file.path.display()
            );
            if https.is_some_and(|https| https.certificate == file.path) {
                self.replacement = Some(new.replacing(&old));
            }
        }
        let renewed = https.filter(|_| self.replacement == Some(Replacement::Renewal));
        let renewed = Vec::from_iter(
            renewed
                .into_iter()
                .flat_map(|it| [&it.certificate, &it.key]),
        );
        for file in self
            .files
            .iter_mut()
            .filter(|file| renewed.contains(&&file.path))
        {
            file.undoes = None;
            file.is_renewed = true;
        }
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.files.is_empty() && self.removals.is_empty()
    }

    fn removes(&self, path: &Path) -> bool {
        self.removals.iter().any(|file| file.path == path)
    }

    /// Returns None for a file that stays as it is.
    pub(crate) fn new_content(&self, path: &Path) -> Option<&[u8]> {
        let file = self.files.iter().find(|file| file.path == path)?;
        Some(&file.content.0)
    }

    /// A missing file is like an empty one.
    pub(crate) fn content_afterwards(&self, host: &Host, path: &Path) -> Result<Vec<u8>> {
        Ok(match self.new_content(path) {
            Some(content) => content.to_vec(),
            None if self.removes(path) => Vec::new(),
            None => host
                .file(path)?
                .map(|file| file.content.to_vec())
                .unwrap_or_default(),
        })
    }

    pub(crate) fn replaces_files(&self) -> bool {
        self.files.iter().any(|file| file.old.is_some()) || !self.removals.is_empty()
    }

    /// Lists the changes. The only values that it shows are those of `acl-` and `host` lines in the session profiles.
    pub(crate) fn describe(&self, profile_files: &[PathBuf], ends: Ends<'_>) -> String {
        let mut text = String::new();
        for Difference {
            path, old, content, ..
        } in &self.files
        {
            let has_profiles = profile_files.contains(path);
            let has_keys = has_profiles || path.extension().is_some_and(|ending| ending == "conf");
            let mut lines = String::new();
            let what = match old {
                None => "new".to_owned(),
                Some(old) if *old.content == content.0 => "group or mode".to_owned(),
                Some(old) if has_keys => {
                    let keys =
                        Settings(old.content.to_vec()).differences(&Settings(content.0.clone()));
                    let shown = keys.iter().filter(|key| has_profiles && is_shown(key));
                    lines.extend(shown.map(|key| describe_values(key, ends)));
                    if keys.is_empty() {
                        "no setting".to_owned()
                    } else {
                        Vec::from_iter(keys.iter().map(ToString::to_string)).join(", ")
                    }
                }
                Some(_) => "content".to_owned(),
            };
            text += &format!("Change in {}: {what}\n{lines}", path.display());
        }
        for file in &self.removals {
            text += &format!("Change in {}: removed\n", file.path.display());
        }
        if self.is_empty() && self.missed.is_empty() && self.own.is_empty() {
            text += "The files of this broker are up to date\n";
        }
        for path in &self.own {
            let (path, source) = (path.display(), ends.source);
            text += &format!("This broker keeps {path}, which {source} lacks\n");
        }
        text.extend(
            self.kept
                .iter()
                .map(|kept| format!("This broker keeps {kept}\n")),
        );
        text
    }

    /// Saves the files that [`Self::changes`] replaces. An undone change stays for good, and so do removed files, keys and certificates,
    /// unless they are renewed.
    pub(crate) fn backups(&self) -> Vec<Change> {
        let mut changes = Vec::new();
        for file in &self.files {
            let Some(old) = &file.old else { continue };
            let is_pem = String::from_utf8_lossy(&old.content).contains("-----BEGIN ");
            let is_replaced = is_pem && !file.is_renewed && *old.content != file.content.0;
            if file.undoes.is_some() || is_replaced {
                changes.extend(backup::lasting(&file.path, &old.content));
            }
            changes.extend(backup::latest(&file.path, &old.content));
        }
        for file in &self.removals {
            changes.extend(backup::lasting(&file.path, &file.old.content));
        }
        changes
    }

    pub(crate) fn changes(&self) -> impl Iterator<Item = Change> {
        // New files first, since a running broker reads a changed one at once, which may name them.
        let (new, changed): (Vec<_>, Vec<_>) =
            self.files.iter().partition(|file| file.old.is_none());
        let writes = new.into_iter().chain(changed).map(|file| Change::Write {
            path: file.path.clone(),
            content: file.content.clone(),
            mode: file.mode,
            owner: Some(file.owner),
        });
        // Last, when no file names them any more.
        let removals = self.removals.iter();
        writes.chain(removals.map(|file| Change::Remove(file.path.clone())))
    }
}

/// These keys decide who gets which server, and hold no secret.
fn is_shown(key: &KeyDifference) -> bool {
    key.name == "host" || key.name.starts_with("acl-")
}

fn describe_values(key: &KeyDifference, ends: Ends<'_>) -> String {
    let line = |host: &str, value: &Option<String>| match value {
        Some(value) => format!(
            "  {host}: {key} = {}\n",
            printable(&value.replace('\n', " "))
        ),
        None => format!("  {host}: no {key}\n"),
    };
    line(ends.target, &key.own) + &line(ends.source, &key.other)
}

/// Returns the innermost folder above a file that exists.
fn nearest_folder(path: &Path) -> &Path {
    let mut folders = directory_of(path).ancestors();
    folders
        .find(|folder| folder.exists())
        .unwrap_or(Path::new("/"))
}

#[cfg(test)]
mod tests;

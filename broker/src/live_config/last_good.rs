//! Copies of the last good session profiles, for a start with a file that can't be used.

use std::collections::{BTreeMap, HashSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use runtime::files::{FileError, PRIVATE, cannot, write_file};
use tracing::warn;

use crate::config::{InifileConfig, load};
use crate::profiles::SessionProfiles;

/// The copies of one broker.
#[derive(Debug)]
pub(super) struct LastGood {
    /// The last file that was used as it is written.
    complete: SavedText,
    /// A later file that was used, but with a profile hidden or in its old form.
    partial: SavedText,
    /// [`OldForms`] for `partial`, as JSON. Released versions did not write it, and used `complete`.
    old_forms: SavedText,
    /// The IDs of the profiles that a later, unusable file has left in use, one in each line.
    shown: SavedText,
}

/// Files, each with the profiles that stay in use as they are there.
type OldForms = BTreeMap<String, Vec<String>>;

#[derive(Debug)]
struct SavedText {
    path: PathBuf,
    /// None if there is no such file.
    text: Option<String>,
}

impl LastGood {
    /// `site` is the name of the broker; empty for the main broker.
    pub(super) fn of_broker(state_directory: &Path, site: &str) -> Self {
        let name = match site {
            "" => "sessionprofiles.conf".to_owned(),
            site => format!("sessionprofiles.{site}.conf"),
        };
        let path = state_directory.join(name);
        Self {
            partial: SavedText::read(path.with_extension("partial")),
            old_forms: SavedText::read(path.with_extension("forms")),
            shown: SavedText::read(path.with_extension("shown")),
            complete: SavedText::read(path),
        }
    }

    /// Returns the profiles in the copies. Each has the rules of the last file that was used.
    pub(super) fn profiles(&self, inifile: &InifileConfig) -> SessionProfiles {
        let mut profiles = self.last_used(inifile);
        if let Some(shown) = &self.shown.text {
            let ids: HashSet<&str> = shown.lines().collect();
            profiles.retain(|profile| ids.contains(profile.id.as_str()));
        }
        profiles
    }

    fn last_used(&self, inifile: &InifileConfig) -> SessionProfiles {
        let Some(partial) = &self.partial.text else {
            return parse(self.complete.text.as_deref().unwrap_or_default(), inifile);
        };
        let mut profiles = parse(partial, inifile);
        for (text, ids) in self.old_forms(inifile) {
            let mut old = parse(&text, inifile);
            old.retain(|profile| ids.iter().any(|id| id == profile.id.as_str()));
            profiles.keep_old(&old);
        }
        profiles
    }

    fn old_forms(&self, inifile: &InifileConfig) -> OldForms {
        match (&self.old_forms.text, &self.complete.text) {
            (Some(json), _) => serde_json::from_str(json).unwrap_or_default(),
            (None, Some(complete)) => {
                let profiles = parse(complete, inifile);
                let ids = profiles.iter().map(|profile| profile.id.to_string());
                OldForms::from([(complete.clone(), ids.collect())])
            }
            (None, None) => OldForms::new(),
        }
    }

    /// Returns the text of the last file that was used.
    pub(super) fn newest(&self) -> Option<&str> {
        self.partial
            .text
            .as_deref()
            .or(self.complete.text.as_deref())
    }

    /// Whether there is a copy, and this file has another text than the newest one.
    pub(super) fn differs_from(&self, path: &Path) -> bool {
        let newest = self.newest();
        newest.is_some_and(|text| load::read(path).is_ok_and(|file| file.text != text))
    }

    /// Returns the path of the file that tells the next process about a writer.
    pub(super) fn marker_of_writer(&self) -> PathBuf {
        self.complete.path.with_extension("writing")
    }

    /// Saves the text of a file that is used as it is written.
    pub(super) fn save_complete(&mut self, text: &str) {
        let saved = self
            .complete
            .write(text)
            .and_then(|()| self.partial.remove());
        let saved = saved.and_then(|()| self.old_forms.remove());
        let saved = saved.and_then(|()| self.shown.remove());
        self.discard_unless(saved);
    }

    /// Saves the text of a file that is used with a profile hidden or in its old form. `in_use` is the result.
    pub(super) fn save_partial(
        &mut self,
        text: &str,
        in_use: &SessionProfiles,
        inifile: &InifileConfig,
    ) {
        let previous = self.newest().unwrap_or_default();
        let valid_there = parse(previous, inifile);
        let mut forms = self.old_forms(inifile);
        let (recent, older): (Vec<_>, Vec<_>) = in_use
            .kept_ids()
            .partition(|id| valid_there.get(id).is_some());
        for ids in forms.values_mut() {
            ids.retain(|id| older.contains(&id.as_str()));
        }
        let of_previous = forms.entry(previous.to_owned()).or_default();
        of_previous.extend(recent.into_iter().map(str::to_owned));
        forms.retain(|_, ids| !ids.is_empty());
        let saved = self.old_forms.write(&serde_json::json!(forms).to_string());
        let saved = saved.and_then(|()| self.partial.write(text));
        let saved = saved.and_then(|()| self.shown.remove());
        self.discard_unless(saved);
    }

    /// Saves which profiles stay in use beside an unusable file. The others stay hidden, even if that file is deleted.
    pub(super) fn save_shown(&mut self, in_use: &SessionProfiles) {
        let ids = in_use.iter().map(|profile| format!("{}\n", profile.id));
        let saved = self.shown.write(&String::from_iter(ids));
        self.discard_unless(saved);
    }

    /// Outdated copies could bring back a permission.
    fn discard_unless(&mut self, saved: Result<(), FileError>) {
        let Err(error) = saved else {
            return;
        };
        warn!(
            error = runtime::chain_text(&error),
            "the session profiles can't be saved for the next start; the next reload tries it again"
        );
        for copy in [
            &mut self.complete,
            &mut self.partial,
            &mut self.old_forms,
            &mut self.shown,
        ] {
            let _already_reported = copy.remove();
        }
    }
}

fn parse(text: &str, inifile: &InifileConfig) -> SessionProfiles {
    SessionProfiles::parse_with(inifile.plain_values, "", text)
        .map(|(profiles, _problems)| profiles)
        .unwrap_or_default()
}

impl SavedText {
    fn read(path: PathBuf) -> Self {
        let text = load::read(&path).ok().map(|file| file.text);
        Self { path, text }
    }

    fn write(&mut self, text: &str) -> Result<(), FileError> {
        if self.text.as_deref() != Some(text) {
            write_file(&self.path, text, PRIVATE)?;
            self.text = Some(text.to_owned());
        }
        Ok(())
    }

    fn remove(&mut self) -> Result<(), FileError> {
        if let Err(error) = std::fs::remove_file(&self.path)
            && error.kind() != ErrorKind::NotFound
        {
            return Err(cannot("remove", &self.path)(error));
        }
        self.text = None;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{LastGood, SessionProfiles};
    use crate::config::load::Origin;

    const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/data/released");

    #[test]
    fn released_copies_give_the_profiles_that_were_in_use() {
        let (config, _) = Origin::for_test().parse("", "").unwrap();
        for (version, site, expected) in [
            ("94f91527", "", "cad farm kiosk"),
            ("94f91527", "sales", "shop"),
            ("5f1e0168", "", "auto cad farm one"),
            ("d12844eb", "", "desk"),
            ("5d7334f9", "", "desk"),
            ("46f98cf0", "", "cad farm"),
            ("1fef7a42", "", "farm"),
        ] {
            let state = Path::new(RELEASED).join(version).join("broker-state");
            let copies = LastGood::of_broker(&state, site);
            let profiles = copies.profiles(&config.inifile);
            let mut ids = Vec::from_iter(profiles.iter().map(|profile| profile.id.as_str()));
            ids.sort_unstable();
            assert_eq!(ids.join(" "), expected);
        }
    }

    #[test]
    fn released_profiles_with_every_key_are_accepted() {
        let text =
            std::fs::read_to_string(format!("{RELEASED}/94f91527/configuration/full.profiles"))
                .unwrap();
        let (_, mut problems) = SessionProfiles::parse("released", &text).unwrap();
        problems
            .retain(|problem| problem.is_error() || problem.code == proto::Code::SettingUnknown);
        assert_eq!(problems, []);
    }
}

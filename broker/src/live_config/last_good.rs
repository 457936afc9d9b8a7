//! Copies of the last good session profiles, for a start with a file that can't be used.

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
}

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
            complete: SavedText::read(path),
        }
    }

    /// Returns the profiles in the copies. Each has the rules of the last file that was used.
    pub(super) fn profiles(&self, inifile: &InifileConfig) -> SessionProfiles {
        let complete = self.complete.profiles(inifile);
        if self.partial.text.is_none() {
            return complete;
        }
        let mut profiles = self.partial.profiles(inifile);
        profiles.keep_old(&complete);
        profiles
    }

    /// Whether there is a copy, and this file has another text than the newest one.
    pub(super) fn differs_from(&self, path: &Path) -> bool {
        let newest = self.partial.text.as_ref().or(self.complete.text.as_ref());
        newest.is_some_and(|text| load::read(path).is_ok_and(|file| file.text != *text))
    }

    /// Returns the path of the file that tells the next process about a writer.
    pub(super) fn marker_of_writer(&self) -> PathBuf {
        self.complete.path.with_extension("writing")
    }

    /// Saves the text of a file that is used as it is written.
    pub(super) fn save_complete(&mut self, text: String) {
        let saved = self.complete.write(text);
        warn_of_failure(saved.and_then(|()| self.partial.remove()));
    }

    /// Saves the text of a file that is used with a profile hidden or in its old form.
    pub(super) fn save_partial(&mut self, text: String) {
        warn_of_failure(self.partial.write(text));
    }
}

impl SavedText {
    fn read(path: PathBuf) -> Self {
        let text = load::read(&path).ok().map(|file| file.text);
        Self { path, text }
    }

    fn profiles(&self, inifile: &InifileConfig) -> SessionProfiles {
        let text = self.text.as_deref().unwrap_or_default();
        let file = self.path.display().to_string();
        SessionProfiles::parse_with(inifile.plain_values, &file, text)
            .map(|(profiles, _problems)| profiles)
            .unwrap_or_default()
    }

    fn write(&mut self, text: String) -> Result<(), FileError> {
        if self.text.as_ref() != Some(&text) {
            write_file(&self.path, &text, PRIVATE)?;
            self.text = Some(text);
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

fn warn_of_failure(saved: Result<(), FileError>) {
    if let Err(error) = saved {
        warn!(
            error = runtime::chain_text(&error),
            "the session profiles can't be saved for the next start; the next reload tries it again"
        );
    }
}

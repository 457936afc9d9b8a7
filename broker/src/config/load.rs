//! Reads the configuration files.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::keys::PROSE;
pub use super::origin::Origin;
use super::raw::{Key, setting};
use super::{Config, InifileConfig};
use crate::config_keys::{ENV, default_of};
use crate::ini::{Ini, MAX_FILE_BYTES, Problem};
use crate::profiles::SessionProfiles;

impl Origin {
    /// Returns the path of `x2gobroker.conf` that the operator has set: on the command line, else as
    /// `X2GOBROKER_CONFIG` in the environment or in `defaults.conf`. Problems in `defaults.conf` are
    /// reported later, when all files are read.
    pub fn config_file(
        option: Option<&Path>,
        environment: &BTreeMap<String, String>,
        defaults_file: &Path,
    ) -> Option<PathBuf> {
        if let Some(file) = option {
            return Some(file.to_owned());
        }
        let text = read_if_exists(defaults_file).unwrap_or_default().text;
        let (defaults, _) = Ini::parse_settings(defaults_file, &text, PROSE);
        setting(environment, defaults_file, &defaults, "X2GOBROKER_CONFIG")
            .map(Key::value)
            .map(PathBuf::from)
    }

    /// Returns the path of `x2gobroker.conf` if the operator has set none.
    pub fn default_config_file() -> PathBuf {
        default_of(ENV, "X2GOBROKER_CONFIG").into()
    }

    /// Reads and parses the files. Returns the configuration and warnings, or all problems if at least
    /// one is an error.
    pub fn read(&self) -> Result<(Config, Vec<Problem>), Vec<Problem>> {
        if_usable(self.read_all())
    }

    /// Like [`Self::read`], for contents that are not written yet.
    pub fn preview(
        &self,
        config: &[u8],
        defaults: &[u8],
    ) -> Result<(Config, Vec<Problem>), Vec<Problem>> {
        let [config, defaults] = [config, defaults].map(crate::ini::decode);
        if_usable(Config::parse(self, &config, &defaults))
    }

    /// Reads and parses the files. If a problem is an error, the configuration must not be used.
    pub(super) fn read_all(&self) -> (Config, Vec<Problem>) {
        let mut problems = Vec::new();
        let config = match self.config_file.try_exists() {
            Ok(false) if !self.needs_config_file => {
                let text = "this file does not exist, so all its settings have their defaults";
                problems.push(Problem::wrong_setting(&self.config_file, text).as_warning());
                String::new()
            }
            _ => text_or_empty(read(&self.config_file), &mut problems),
        };
        let defaults = text_or_empty(read_if_exists(&self.defaults_file), &mut problems);
        let (config, found) = Config::parse(self, &config, &defaults);
        problems.extend(found);
        (config, problems)
    }
}

/// Returns the text of a file, or an empty one after an error. Adds what is wrong to `problems`.
fn text_or_empty(file: Result<FileText, Box<Problem>>, problems: &mut Vec<Problem>) -> String {
    match file {
        Ok(file) => {
            problems.extend(file.remark);
            file.text
        }
        Err(problem) => {
            problems.push(*problem);
            String::new()
        }
    }
}

#[cfg(test)]
impl Origin {
    /// Like [`Self::read`], but with these texts instead of the files.
    pub(crate) fn parse(
        &self,
        config: &str,
        defaults: &str,
    ) -> Result<(Config, Vec<Problem>), Vec<Problem>> {
        if_usable(Config::parse(self, config, defaults))
    }
}

/// Returns only the problems if one of them is an error for which there is no safe value.
fn if_usable(
    (config, problems): (Config, Vec<Problem>),
) -> Result<(Config, Vec<Problem>), Vec<Problem>> {
    let is_fatal = |problem: &Problem| {
        problem.is_error() && problem.key.as_deref() != Some(super::units::KEEP_HISTORY)
    };
    if problems.iter().any(is_fatal) {
        Err(problems)
    } else {
        Ok((config, problems))
    }
}

/// Reads a configuration file as text, up to a maximum size.
///
/// # Errors
/// When it can't be read, or is larger than [`MAX_FILE_BYTES`].
pub fn read(path: &Path) -> Result<FileText, Box<Problem>> {
    Ok(decode(path, &read_bytes(path)?))
}

/// Like [`read`], for files that are decoded in another way.
///
/// # Errors
/// As for [`read`].
pub fn read_bytes(path: &Path) -> Result<Vec<u8>, Box<Problem>> {
    let unreadable = |error: io::Error| {
        let remedy = match error.kind() {
            io::ErrorKind::PermissionDenied => "; let the group x2gobroker read it",
            _ => "",
        };
        let text = format!("this file can't be read: {error}{remedy}");
        Box::new(Problem::wrong_setting(path, text))
    };
    let file = File::open(path).map_err(unreadable)?;
    let bound = u64::try_from(MAX_FILE_BYTES).unwrap_or(u64::MAX);
    let mut bytes = Vec::new();
    file.take(bound.saturating_add(1))
        .read_to_end(&mut bytes)
        .map_err(unreadable)?;
    if bytes.len() > MAX_FILE_BYTES {
        let problem = Problem::wrong_setting(path, "this file is larger than 4 MB");
        return Err(Box::new(problem));
    }
    Ok(bytes)
}

/// The text of a file, and a warning if it is not UTF-8.
#[derive(Debug, Default)]
pub struct FileText {
    pub text: String,
    pub remark: Option<Problem>,
}

/// Decodes a file, and names its first line that is not UTF-8.
fn decode(path: &Path, bytes: &[u8]) -> FileText {
    let mut lines = bytes.split(|byte| *byte == b'\n').zip(1..);
    let old = lines.find(|(line, _)| std::str::from_utf8(line).is_err());
    let remark = old.map(|(_, number)| {
        let text = "this line is not UTF-8 and is read as Latin-1; save the file as UTF-8";
        let problem = Problem {
            line: Some(number),
            ..Problem::wrong_setting(path, text)
        };
        problem.as_warning()
    });
    FileText {
        text: crate::ini::decode(bytes),
        remark,
    }
}

/// Reads a file. Returns an empty text if it does not exist.
///
/// # Errors
/// As for [`read`], except for a missing file.
pub fn read_if_exists(path: &Path) -> Result<FileText, Box<Problem>> {
    match path.try_exists() {
        Ok(false) => Ok(FileText::default()),
        Ok(true) | Err(_) => read(path),
    }
}

/// Reads the session profiles. Returns them with the problems of individual profiles; both are empty if
/// the backend is disabled.
///
/// # Errors
/// When the file can't be read, or no profile can be used.
pub fn session_profiles(
    inifile: &InifileConfig,
) -> Result<(SessionProfiles, Vec<Problem>), Vec<Problem>> {
    if !inifile.enabled {
        return Ok((SessionProfiles::default(), Vec::new()));
    }
    let path = &inifile.session_profiles;
    let file = read(path).map_err(|problem| vec![*problem])?;
    parse_profiles(inifile, &file)
}

/// Like [`session_profiles`], with the text of the file.
pub fn parse_profiles(
    inifile: &InifileConfig,
    file: &FileText,
) -> Result<(SessionProfiles, Vec<Problem>), Vec<Problem>> {
    let name = inifile.session_profiles.display().to_string();
    let (profiles, mut problems) =
        SessionProfiles::parse_with(inifile.plain_values, &name, &file.text)?;
    problems.extend(file.remark.clone());
    Ok((profiles, problems))
}

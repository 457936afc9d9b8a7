//! The file `options` in a session's folder, which x2goagent reads at its start and at each resume. See nxagent(1).

use std::io::{self, Write as _};
use std::{fmt, fs};

use proto::SessionId;

use crate::session_id::{folder_of, is_kdrive};

pub(super) struct NxOptions {
    /// Each has the form `name=value`.
    entries: Vec<String>,
    pub(super) display: u32,
}

impl NxOptions {
    /// Returns None if the session has ended, or runs on KDrive. That has such a file too, but other bugs: the brief
    /// connections of our hooks would trigger one of them, see [`super::kdrive`].
    pub(super) fn read(session: &SessionId) -> Option<Self> {
        if is_kdrive(session) {
            return None;
        }
        Self::read_any(session)
    }

    /// Like [`Self::read`], also for KDrive.
    pub(super) fn read_any(session: &SessionId) -> Option<Self> {
        Self::parse(&fs::read_to_string(folder_of(session).join(FILE)).ok()?)
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let (list, display) = text.trim_end().strip_prefix(PREFIX)?.rsplit_once(':')?;
        Some(Self {
            entries: list.split(',').map(str::to_owned).collect(),
            display: display.parse().ok()?,
        })
    }

    /// Replaces the file. Writing in place would destroy it on a full disk.
    pub(super) fn write(&self, session: &SessionId) -> io::Result<()> {
        let folder = folder_of(session);
        let mut new = tempfile::NamedTempFile::new_in(&folder)?;
        new.write_all(self.to_string().as_bytes())?;
        new.persist(folder.join(FILE))?;
        Ok(())
    }

    /// Returns the last value of an option, which is the one in effect.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        let mut entries = self.entries.iter().rev();
        entries.find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='))
    }

    /// Returns the port on which x2goagent waits for its client.
    pub(super) fn port(&self) -> Option<u16> {
        self.get("listen")?.parse().ok()
    }

    /// Adds an entry at the end, because x2goresume-session fails if its own entries move.
    pub(super) fn push(&mut self, entry: &str) {
        self.entries.push(entry.to_owned());
    }

    /// Removes these entries, and returns whether there were any.
    pub(super) fn remove(&mut self, entries: &[&str]) -> bool {
        let n_before = self.entries.len();
        self.entries
            .retain(|entry| !entries.contains(&entry.as_str()));
        self.entries.len() < n_before
    }
}

impl fmt::Display for NxOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{PREFIX}{}:{}", self.entries.join(","), self.display)
    }
}

const FILE: &str = "options";
const PREFIX: &str = "nx/nx,";

#[cfg(test)]
mod tests {
    use super::NxOptions;

    #[test]
    fn options_name_the_display_and_the_port() {
        for (text, expected) in [
            (
                "nx/nx,link=lan,listen=51214,clipboard=both:50\n",
                Some((50, Some(51214))),
            ),
            (
                "nx/nx,listen=1,listen=51214,listener=2:50",
                Some((50, Some(51214))),
            ),
            ("nx/nx,link=lan:50", Some((50, None))),
            ("", None),
        ] {
            let found = NxOptions::parse(text).map(|options| (options.display, options.port()));
            assert_eq!(found, expected, "{text}");
        }
    }
}

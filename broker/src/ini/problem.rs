//! Problems in a parsed file: their places.

use std::path::Path;

pub use proto::Problem;

use super::sections::{Entry, Section};

impl Section {
    /// Creates an error about this section.
    pub(crate) fn problem(
        &self,
        file: &(impl AsRef<Path> + ?Sized),
        text: impl Into<String>,
    ) -> Problem {
        Problem {
            line: Some(self.line),
            section: Some(self.name.clone()),
            ..Problem::wrong_setting(file, text)
        }
    }
}

impl Entry {
    /// Creates an error about this key of a section.
    pub(crate) fn problem(
        &self,
        file: &(impl AsRef<Path> + ?Sized),
        section: &str,
        text: impl Into<String>,
    ) -> Problem {
        Problem {
            line: Some(self.line),
            section: Some(section.to_owned()),
            key: Some(self.key.clone()),
            ..Problem::wrong_setting(file, text)
        }
    }
}

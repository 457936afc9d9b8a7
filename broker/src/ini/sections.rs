//! A parsed file: its sections, keys and values.

use std::collections::HashMap;

use proto::Problem;

/// A parsed file: sections in file order, each value with its line.
#[derive(Clone, Debug)]
pub struct Ini {
    pub(super) defaults: Section,
    pub(super) sections: Vec<Section>,
    /// Positions in `sections` by name.
    pub(super) index: HashMap<Box<str>, usize>,
    /// About indented lines that are left out of the prose above them.
    pub(super) notes: Vec<Problem>,
}

/// One section: its keys in file order.
#[derive(Clone, Debug)]
pub struct Section {
    /// The text between the brackets.
    pub name: String,
    /// Line number of the header, starting at 1.
    pub line: u32,
    /// Whether the header is complete. Otherwise, its name is a guess, and the section must not be used.
    pub is_named: bool,
    pub(super) entries: Vec<Entry>,
    /// Positions in `entries` by key.
    pub(super) index: HashMap<Box<str>, usize>,
}

/// One key with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// As written; case sensitive.
    pub key: String,
    /// Without surrounding white space; continuation lines are joined by line feeds.
    pub value: String,
    /// Line number of the key, starting at 1.
    pub line: u32,
}

impl Default for Ini {
    fn default() -> Self {
        Self {
            defaults: Section::new(DEFAULT_SECTION.to_owned(), 0),
            sections: Vec::new(),
            notes: Vec::new(),
            index: HashMap::new(),
        }
    }
}

impl Ini {
    /// Removes and returns the notes about lines that are left out of prose.
    pub(crate) fn take_notes(&mut self) -> Vec<Problem> {
        std::mem::take(&mut self.notes)
    }

    /// Returns the section `[DEFAULT]`; empty if the file has none.
    pub fn defaults(&self) -> &Section {
        &self.defaults
    }

    /// Returns all sections except `[DEFAULT]`, in file order, including those with the name of another or with
    /// an incomplete header.
    pub fn sections(&self) -> impl Iterator<Item = &Section> {
        self.sections.iter()
    }

    /// Returns the section with this name; never `[DEFAULT]`, or one with an incomplete header.
    pub fn section(&self, name: &str) -> Option<&Section> {
        self.index.get(name).and_then(|&idx| self.sections.get(idx))
    }

    /// Looks a key up in a section, then in `[DEFAULT]`. The section need not exist.
    pub fn get(&self, section: &str, key: &str) -> Option<&Entry> {
        self.section(section)
            .and_then(|section| section.get(key))
            .or_else(|| self.defaults.get(key))
    }

    /// Returns a section's own keys in file order, then those it inherits from `[DEFAULT]`.
    pub fn with_defaults<'a>(&'a self, section: &'a Section) -> impl Iterator<Item = &'a Entry> {
        let inherited = self
            .defaults
            .entries
            .iter()
            .filter(|entry| section.get(&entry.key).is_none());
        section.entries.iter().chain(inherited)
    }

    /// Replaces each value by the result of `read`.
    pub(crate) fn map_values(&mut self, mut read: impl FnMut(&Entry) -> String) {
        for section in self.sections.iter_mut().chain([&mut self.defaults]) {
            for entry in &mut section.entries {
                entry.value = read(entry);
            }
        }
    }
}

impl Section {
    pub(super) fn new(name: String, line: u32) -> Self {
        Self {
            name,
            line,
            is_named: true,
            entries: Vec::new(),
            index: HashMap::new(),
        }
    }

    /// Returns the section's own keys, in file order.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter()
    }

    /// Looks up one of the section's own keys.
    pub fn get(&self, key: &str) -> Option<&Entry> {
        self.index.get(key).and_then(|&idx| self.entries.get(idx))
    }
}

/// Name of the section whose keys all others inherit.
pub const DEFAULT_SECTION: &str = "DEFAULT";

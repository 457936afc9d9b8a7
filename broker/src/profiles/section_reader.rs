//! Access to one section of the profiles file while it is parsed.

use std::any::Any;
use std::collections::HashMap;

use super::key_types::NOT_SET;
use super::name_lists::{Home, NamesOfKey};
use super::qt::PlainValues;
use crate::access::acl::NameList;
use crate::access::system::Kind;
use crate::ini::{DEFAULT_SECTION, Entry, Ini, Problem, Section};

/// One section with its inherited values, and the problems found so far.
pub(super) struct SectionReader<'a> {
    pub(super) ini: &'a Ini,
    pub(super) section: &'a Section,
    pub(super) problems: Vec<Problem>,
    /// The user and group lists, for looking up their entries.
    pub(super) name_lists: Vec<NamesOfKey>,
    pub(super) values: PlainValues,
    /// The name of the file in problems.
    pub(super) file: &'a str,
    pub(super) parsed_defaults: &'a mut ParsedDefaults,
}

/// What the first profile has made of each key of `[DEFAULT]`, by line and purpose.
#[derive(Default)]
pub(super) struct ParsedDefaults(HashMap<(u32, &'static str), Parsed>);

struct Parsed {
    value: Box<dyn Any>,
    error: Option<Problem>,
}

impl<'a> SectionReader<'a> {
    /// Returns a key of the section, or else of `[DEFAULT]`. If its value is empty or `not-set`, the key
    /// counts as missing in both.
    pub(super) fn entry(&self, key: &str) -> Option<&'a Entry> {
        self.ini
            .get(&self.section.name, key)
            .filter(|entry| !["", "[]", NOT_SET].contains(&entry.value.as_str()))
    }

    /// Returns all keys, the section's own first.
    pub(super) fn entries(&self) -> impl Iterator<Item = &'a Entry> + use<'a> {
        self.ini.with_defaults(self.section)
    }

    /// Returns what `parse` makes of a key. An inherited one is parsed only for the first profile, so that the cost of a
    /// file grows with its size. The others get a clone, which must be cheap, and its error.
    pub(super) fn parse_once<T: Clone + 'static>(
        &mut self,
        entry: &Entry,
        purpose: &'static str,
        parse: impl FnOnce(&mut Self) -> T,
    ) -> T {
        if self.section.get(&entry.key).is_some() {
            return parse(self);
        }
        let key = (entry.line, purpose);
        if let Some(Parsed { value, error }) = self.parsed_defaults.0.get(&key)
            && let Some(parsed) = value.downcast_ref::<T>()
        {
            self.problems.extend(error.clone());
            return parsed.clone();
        }
        let n_before = self.problems.len();
        let parsed = parse(self);
        let error = self
            .problems
            .iter()
            .skip(n_before)
            .find(|it| it.is_error())
            .cloned();
        let value = Box::new(parsed.clone());
        self.parsed_defaults.0.insert(key, Parsed { value, error });
        parsed
    }

    /// Reports an error in this key, which disables the profile.
    pub(super) fn error(&mut self, entry: &Entry, text: impl Into<String>) {
        let problem = self.problem(entry, text);
        self.problems.push(problem);
    }

    /// Reports a warning about this key. The profile stays usable.
    pub(super) fn warning(&mut self, entry: &Entry, text: impl Into<String>) {
        let problem = self.problem(entry, text).as_warning();
        self.problems.push(problem);
    }

    /// Remembers a user or group list of this key, if it has entries to look up.
    pub(super) fn remember_names(&mut self, key: &str, kind: Kind, list: &NameList) {
        let entries: Vec<_> = list.names().cloned().collect();
        if entries.is_empty() {
            return;
        }
        if let Some(entry) = self.entry(key) {
            self.name_lists.push(NamesOfKey {
                kind,
                entries,
                is_deny_list: key.ends_with("-deny"),
                home: Home::Users,
                place: self.problem(entry, "").as_warning(),
            });
        }
    }

    pub(super) fn problem(&self, entry: &Entry, text: impl Into<String>) -> Problem {
        let section = match self.section.get(&entry.key) {
            Some(_) => self.section.name.as_str(),
            None => DEFAULT_SECTION,
        };
        entry.problem(self.file, section, text)
    }

    /// Reports an error in the section, which disables the profile.
    pub(super) fn section_error(&mut self, text: impl Into<String>) {
        let problem = self.section.problem(self.file, text);
        self.problems.push(problem);
    }

    pub(super) fn is_broken(&self) -> bool {
        self.problems.iter().any(Problem::is_error)
    }
}

//! What a file says about rules although it can't be used.
//!
//! The profiles of the last usable file then stay. But the operator may have removed a permission with the same edit.

use std::collections::HashSet;

use super::broker_keys::PROSE;
use super::broker_keys::{self, looks_like_rule};
use super::section_reader::{ParsedDefaults, SectionReader};
use super::{PlainValues, SessionProfiles, written};
use crate::ini::{DEFAULT_SECTION, Ini};

impl SessionProfiles {
    /// Removes the profiles, which are from the file `earlier`, whose rules may be others in the unusable file
    /// `text`. Returns whether there were any.
    pub(crate) fn hide_changed(&mut self, earlier: &str, text: &str) -> bool {
        let (mut ini, errors) = Ini::parse("", text, PROSE);
        // An empty or foreign file says nothing about these profiles.
        let has_any = ini
            .sections()
            .any(|section| self.get(&section.name).is_some());
        if !has_any || self.outline(earlier) == self.outline(text) {
            return false;
        }
        ini.map_values(written::plain_value);
        let lines: Vec<&str> = text.lines().collect();
        let known_lines = rule_lines(text, |_| false);
        let with_unreadable_rules: HashSet<&str> = errors
            .iter()
            .filter(|error| {
                let idx = error.line.and_then(|line| line.checked_sub(1));
                let line = idx.and_then(|idx| lines.get(idx as usize));
                line.is_some_and(|line| known_lines.contains(&line.trim()))
            })
            .map(|error| error.section.as_deref().unwrap_or(DEFAULT_SECTION))
            .collect();
        let mut parsed_defaults = ParsedDefaults::default();
        let mut unchanged = HashSet::new();
        for section in ini.sections() {
            let mut reader = SectionReader {
                ini: &ini,
                section,
                problems: Vec::new(),
                name_lists: Vec::new(),
                values: PlainValues::default(),
                file: "",
                parsed_defaults: &mut parsed_defaults,
            };
            let acl = broker_keys::acl(&mut reader);
            let is_unreadable = |name| with_unreadable_rules.contains(name);
            let is_certain = !reader.is_broken()
                && !is_unreadable(DEFAULT_SECTION)
                && !is_unreadable(&section.name);
            if is_certain && self.get(&section.name).is_some_and(|old| old.acl == acl) {
                unchanged.insert(section.name.as_str());
            }
        }
        let n_before = self.len();
        self.retain(|profile| unchanged.contains(profile.id.as_str()));
        self.len() < n_before
    }

    /// Returns the rules in a text, with the names of these profiles, also if their brackets are lost.
    fn outline<'a>(&self, text: &'a str) -> Vec<&'a str> {
        let name = |line: &'a str| line.trim().trim_matches(['[', ']']);
        let is_header = |line| name(line) == DEFAULT_SECTION || self.get(name(line)).is_some();
        rule_lines(text, is_header).into_iter().map(name).collect()
    }
}

/// Returns the lines that look like rules, with those that continue them, and those that are `also_wanted`.
fn rule_lines<'a>(text: &'a str, also_wanted: impl Fn(&'a str) -> bool) -> Vec<&'a str> {
    let mut is_in_rule = false;
    let lines = text
        .lines()
        .filter(|line| !line.trim().is_empty() && !line.trim().starts_with(['#', ';']));
    lines
        .filter(|line| {
            let key = line.split(['=', ':']).next().unwrap_or_default().trim();
            is_in_rule = looks_like_rule(key) || is_in_rule && line.starts_with([' ', '\t']);
            is_in_rule || also_wanted(line)
        })
        .map(str::trim)
        .collect()
}

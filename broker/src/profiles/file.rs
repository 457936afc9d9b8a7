//! All session profiles of one file.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use super::broker_keys::PROSE;
use super::idle_rules::IdleRules;
use super::invalid::{InvalidProfile, readable_rules};
use super::name_lists::NamesOfKey;
use super::open_access::{report_empty_lists, swallowed_rules};
use super::options::Inherited;
use super::profile::SessionProfile;
use super::qt::PlainValues;
use super::section_reader::{ParsedDefaults, SectionReader};
use super::written;
use crate::access::acl::Acl;
use crate::ini::{DEFAULT_SECTION, Ini, Problem, Section};

/// Session profiles, sorted by ID.
#[derive(Clone, Debug, Default)]
pub struct SessionProfiles {
    pub(super) profiles: Vec<SessionProfile>,
    name_lists: Arc<[NamesOfKey]>,
    /// By ID.
    pub(super) invalid: BTreeMap<String, InvalidProfile>,
}

impl SessionProfiles {
    /// Parses a file. `file` is its name in error messages. Returns the problems alone if the whole
    /// file is unusable: the file, or the profiles after adding the values of `[DEFAULT]`, are too
    /// large, or there is an error before the first section or in `[DEFAULT]`, which affects every
    /// profile.
    pub fn parse(file: &str, text: &str) -> Result<(Self, Vec<Problem>), Vec<Problem>> {
        Self::parse_with(PlainValues::default(), file, text)
    }

    /// Like [`Self::parse`], with this format for values in plain lists.
    pub fn parse_with(
        values: PlainValues,
        file: &str,
        text: &str,
    ) -> Result<(Self, Vec<Problem>), Vec<Problem>> {
        let (mut ini, mut problems) = Ini::parse(file, text, PROSE);
        ini.map_values(written::plain_value);
        let is_about_all = |problem: &Problem| {
            problem
                .section
                .as_deref()
                .is_none_or(|name| name == DEFAULT_SECTION)
        };
        if problems.iter().any(is_about_all) {
            return Err(problems);
        }
        let n_inherited = ini.defaults().entries().count() * ini.sections().count();
        if n_inherited > MAX_INHERITED_KEYS {
            let text = format!(
                "all profiles together inherit more than {MAX_INHERITED_KEYS} keys; remove some from [DEFAULT]"
            );
            problems.push(Problem::wrong_setting(file, text));
            return Err(problems);
        }
        // A copy, since more problems are added below.
        let errors = problems.clone();
        let mut errors_of = HashMap::<&str, Vec<&Problem>>::new();
        for error in &errors {
            let section = error.section.as_deref().unwrap_or_default();
            errors_of.entry(section).or_default().push(error);
        }
        let text = text.replace("\r\n", "\n");
        let lines: Vec<&str> = text.split(['\n', '\r']).collect();
        problems.extend(swallowed_rules(file, &ini, &lines));
        problems.extend(ini.take_notes());
        let mut found = HashSet::new();
        let mut profiles = Vec::new();
        let mut name_lists = Vec::new();
        let mut invalid = BTreeMap::new();
        let inherited = Inherited::of(&ini, values);
        let mut parsed_defaults = ParsedDefaults::default();
        let mut n_bytes = 0;
        let mut idle_rules = IdleRules::default();
        for section in ini.sections() {
            problems.extend(name_remark(file, section));
            // Qt keeps settings without a section there, so X2Go Client never shows it as a profile.
            if section.name.eq_ignore_ascii_case("general") {
                continue;
            }
            let mut reader = SectionReader {
                ini: &ini,
                section,
                problems: Vec::new(),
                name_lists: Vec::new(),
                values,
                file,
                parsed_defaults: &mut parsed_defaults,
            };
            let read = match errors_of.get(section.name.as_str()) {
                None => SessionProfile::read(&mut reader, &inherited),
                Some(errors) => Err(readable_rules(&mut reader, errors, &lines)),
            };
            match read {
                Ok(profile) => {
                    n_bytes += profile.n_bytes();
                    report_empty_lists(&mut reader, &profile.acl);
                    idle_rules.report(&mut reader, &profile.acl);
                    profiles.push(profile);
                }
                Err(acl) => match invalid.entry(id_in_use(section)) {
                    Entry::Vacant(entry) => {
                        let place = section.problem(file, "").as_warning();
                        entry.insert(InvalidProfile { acl, place });
                    }
                    // Two sections have this name.
                    Entry::Occupied(mut entry) if acl.is_none() => entry.get_mut().acl = None,
                    Entry::Occupied(_) => {}
                },
            }
            if n_bytes > MAX_ANSWER_BYTES {
                let text = "all profiles together, with what they inherit, exceed 64 MB";
                problems.push(Problem::wrong_setting(file, text));
                return Err(problems);
            }
            // Lists and problems in [DEFAULT] are found again in each profile.
            for list in reader.name_lists {
                if found.insert(place_and_text(&list.place)) {
                    name_lists.push(list);
                }
            }
            for problem in reader.problems {
                if found.insert(place_and_text(&problem)) {
                    problems.push(problem);
                }
            }
        }
        problems.sort_by_key(|problem| problem.line);
        profiles.sort_by(|a: &SessionProfile, b| a.id.cmp(&b.id));
        let profiles = Self {
            profiles,
            name_lists: name_lists.into(),
            invalid,
        };
        Ok((profiles, problems))
    }

    /// Adds what is in effect instead of the invalid profiles of this file, if they are in `old`. Returns what
    /// is in effect for each, and whether one is in `old`.
    pub(crate) fn keep_old(&mut self, old: &Self) -> (Vec<Problem>, bool) {
        let mut effects = Vec::new();
        let mut has_old = false;
        for (id, invalid) in &self.invalid {
            let earlier = old.get(id);
            has_old |= earlier.is_some();
            let (kept, effect) = invalid.in_effect(earlier);
            self.profiles.extend(kept);
            effects.push(effect);
        }
        self.profiles.sort_by(|a, b| a.id.cmp(&b.id));
        (effects, has_old)
    }

    /// Whether a profile in this file is hidden from everybody, because its rules or its name can't be read.
    pub(crate) fn hide_any(&self) -> bool {
        self.invalid.values().any(InvalidProfile::is_hidden)
    }

    /// Whether this file has a profile that can't be used as it is written.
    pub fn has_invalid(&self) -> bool {
        !self.invalid.is_empty()
    }

    /// The IDs of the profiles that are in their old form.
    pub(crate) fn kept_ids(&self) -> impl Iterator<Item = &str> {
        let ids = self.invalid.keys().map(String::as_str);
        ids.filter(|id| self.get(id).is_some())
    }

    /// Whether this file hides one of the profiles in `old`.
    pub(crate) fn hide_any_of(&self, old: &Self) -> bool {
        self.invalid
            .iter()
            .any(|(id, invalid)| invalid.is_hidden() && old.get(id).is_some())
    }

    pub(crate) fn retain(&mut self, is_kept: impl FnMut(&SessionProfile) -> bool) {
        self.profiles.retain(is_kept);
    }

    /// Returns what a daemon does with the invalid profiles of this file.
    pub(crate) fn effects_of_errors(&self) -> impl Iterator<Item = Problem> {
        self.invalid.values().map(InvalidProfile::effect)
    }

    /// The ACLs of all profiles.
    pub(crate) fn acls(&self) -> impl Iterator<Item = &Acl> {
        self.iter().map(|profile| &profile.acl)
    }

    /// The user and group lists of all profiles.
    pub fn name_lists(&self) -> &[NamesOfKey] {
        &self.name_lists
    }

    pub fn get(&self, id: &str) -> Option<&SessionProfile> {
        let idx = self
            .profiles
            .binary_search_by(|profile| profile.id.as_str().cmp(id))
            .ok()?;
        self.profiles.get(idx)
    }

    /// In the order of answers.
    pub fn iter(&self) -> std::slice::Iter<'_, SessionProfile> {
        self.profiles.iter()
    }

    pub fn len(&self) -> usize {
        self.profiles.len()
    }

    pub fn is_empty(&self) -> bool {
        self.profiles.is_empty()
    }
}

/// Returns the ID under which the profile may already be in use. One whose name can't be read gets an ID that no
/// other has.
fn id_in_use(section: &Section) -> String {
    if section.is_named {
        section.name.clone()
    } else {
        format!("[{}", section.line)
    }
}

/// Returns what is the same each time that an inherited problem is found.
fn place_and_text(problem: &Problem) -> (Option<u32>, Option<String>, String) {
    (problem.line, problem.key.clone(), problem.text.clone())
}

/// Warns if clients can't use a profile of this name, or if no profile seems to be meant.
fn name_remark(file: &str, section: &Section) -> Option<Problem> {
    let has = |key| section.get(key).is_some();
    let text = match section.name.to_ascii_lowercase().as_str() {
        "general" if has("host") => {
            "X2Go Client does not show this section as a profile; rename it"
        }
        "default" | "defaults" if !has("name") => {
            "this is a profile; write [DEFAULT] for the keys of all profiles"
        }
        name if name.contains('/') => {
            "X2Go Client can't show a profile with / in its ID; rename the section"
        }
        _ if has("hostname") && !has("host") => {
            "the key of the servers is host, not hostname; without it, clients get localhost"
        }
        name if name.contains(['&', '+']) => {
            "X2Go Client can't select a profile with & or + in its ID; rename the section"
        }
        _ => return None,
    };
    Some(section.problem(file, text).as_warning())
}

/// Every profile repeats inherited values, so a small file could otherwise use up the memory.
/// 10,000 profiles of 6 KB fit.
pub const MAX_ANSWER_BYTES: usize = 64 << 20;

/// 10,000 profiles fit, each with twice as many keys as X2Go Client knows.
pub const MAX_INHERITED_KEYS: usize = 2_000_000;

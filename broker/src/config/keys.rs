//! Warnings about unknown keys and keys without effect.
//!
//! A key is known if [`mod@crate::config_keys`] documents it, or if x2gobroker 0.0.4.3 has it but this version
//! ignores it ([`WITHOUT_EFFECT`]).

use std::path::Path;

use proto::Code;
use runtime::nearest;

use super::origin::Origin;
use crate::config_keys::{ENV, SECTIONS, has_free_names, keys_of};
use crate::ini::{DEFAULT_SECTION, Ini, Problem, Prose, Section, is_among};
use crate::profiles::reference::{BROKER_KEYS, CLIENT_KEYS};

/// The texts of the user page in `x2gobroker.conf`.
pub const PROSE: Prose = Prose {
    keys: &["login-notice", "page-color", "page-title"],
    colors: &["page-color"],
    is_key,
};

fn is_key(word: &str) -> bool {
    let sections = SECTIONS.iter().filter(|(name, _)| !has_free_names(name));
    let documented = sections.flat_map(|(_, keys)| *keys).map(|key| key.name);
    is_among(
        word,
        documented.chain(WITHOUT_EFFECT.iter().map(|row| row.key)),
    )
}

/// Returns a warning for each unknown or ignored key in both files and the environment.
pub(super) fn without_effect(origin: &Origin, config: &Ini, defaults: &Ini) -> Vec<Problem> {
    let file = &origin.config_file;
    let defaults_file = &origin.defaults_file;
    let mut problems = Vec::new();
    for section in all_sections(config) {
        match section_remark(section) {
            Some((code, text)) => problems.push(section.problem(file, text).with_code(code)),
            None => problems.extend(remarks(file, section, &section.name)),
        }
        // A section with an old name is still read, so its keys are checked as under the current name.
        if let Some(current_name) = current_name(&section.name) {
            problems.extend(remarks(file, section, current_name));
        }
    }
    for section in all_sections(defaults) {
        match section.name.as_str() {
            // These sections have the same settings as the environment, so their keys are looked up under `ENV`.
            DEFAULT_SECTION | "common" | "daemon" => {
                problems.extend(remarks(defaults_file, section, ENV));
            }
            // Other programs read these sections, so their keys are not checked here.
            "authservice" | "loadchecker" => {}
            _ => {
                let text = "this section is not known; write [common] or [daemon]";
                let problem = section.problem(defaults_file, text);
                problems.push(problem.with_code(Code::SettingUnknown));
            }
        }
    }
    for name in origin.environment.keys() {
        if name.starts_with(OUR_PREFIX)
            && let Some((code, text)) = remark(ENV, name)
        {
            let problem = Problem {
                key: Some(name.clone()),
                ..Problem::wrong_setting("environment", text)
            };
            problems.push(problem.with_code(code));
        }
    }
    problems
}

fn all_sections(ini: &Ini) -> impl Iterator<Item = &Section> {
    std::iter::once(ini.defaults()).chain(ini.sections())
}

/// Returns a problem for each key without effect. `known_as` is the section under which
/// [`mod@crate::config_keys`] lists the valid keys. The settings of `defaults.conf` can also be environment variables,
/// and belong to no section of `x2gobroker.conf`; the reference lists them under the pseudo-section [`ENV`].
fn remarks(file: &Path, section: &Section, known_as: &str) -> Vec<Problem> {
    let mut problems = Vec::new();
    for entry in section.entries() {
        if let Some((code, text)) = remark(known_as, &entry.key) {
            let problem = entry.problem(file, &section.name, text);
            problems.push(problem.with_code(code));
        }
    }
    problems
}

/// Returns the code and the text of the warning for a section with an unknown or old name. The keys of an
/// unknown section get no separate warnings.
fn section_remark(section: &Section) -> Option<(Code, String)> {
    let name = section.name.as_str();
    if let Some(new) = current_name(name) {
        let mut text = format!("this is an old name of [{new}]; rename the section");
        if section.get("auth-mech").is_some() {
            text += ". Until then, its auth-mech has no effect";
        }
        return Some((Code::SectionRenamed, text));
    }
    let mut known: Vec<&str> = SECTIONS.iter().map(|(section, _)| *section).collect();
    known.extend(UNUSED_SECTIONS.iter().map(|(section, _)| *section));
    if name == DEFAULT_SECTION || known.contains(&name) {
        return None;
    }
    let text = match nearest(name, known.into_iter()) {
        Some(near) => format!("this section is not known; did you mean [{near}]?"),
        None => "this section is not known; its keys have no effect".to_owned(),
    };
    Some((Code::SettingUnknown, text))
}

/// Returns the current name of a section, if `section` is an old name.
fn current_name(section: &str) -> Option<&'static str> {
    OLD_SECTIONS
        .iter()
        .find(|(old, _)| *old == section)
        .map(|(_, new)| *new)
}

/// Returns the name that a section had before x2gobroker 0.0.4.
pub(super) fn old_name(section: &str) -> Option<&'static str> {
    OLD_SECTIONS
        .iter()
        .find(|(_, new)| *new == section)
        .map(|(old, _)| *old)
}

/// Returns the code and the text of the warning for a key without effect, if any. In [`DEFAULT_SECTION`], the
/// keys of all sections are known.
pub(super) fn remark(section: &str, key: &str) -> Option<(Code, String)> {
    let section_with_key = SECTIONS
        .iter()
        .map(|(section, _)| *section)
        .find(|section| has(section, key));
    let is_default = section == DEFAULT_SECTION;
    let is_documented = has(section, key) || (is_default && section_with_key.is_some());
    if is_documented || has_free_names(section) {
        return None;
    }
    let ignored = WITHOUT_EFFECT
        .iter()
        .find(|row| (row.section == section || is_default) && row.key == key);
    if let Some(row) = ignored {
        return Some((Code::SettingIgnored, row.text.to_owned()));
    }
    if let Some((_, text)) = UNUSED_SECTIONS.iter().find(|(name, _)| *name == section) {
        return Some((Code::SettingIgnored, (*text).to_owned()));
    }
    let ignored_here = WITHOUT_EFFECT.iter().filter(|row| row.section == section);
    let candidates = keys_of(section)
        .iter()
        .map(|known| known.name)
        .chain(ignored_here.map(|row| row.key));
    let text = if let Some(near) = nearest(key, candidates) {
        format!("{UNKNOWN}; did you mean {near}?")
    } else if let Some(other_section) = section_with_key {
        format!("{UNKNOWN} here; it belongs into [{other_section}]")
    } else if let Some(key) = key_of_profiles(key) {
        format!("{UNKNOWN} here; write {key} into a section of x2gobroker-sessionprofiles.conf")
    } else {
        UNKNOWN.to_owned()
    };
    Some((Code::SettingUnknown, text))
}

/// Returns the key of session profiles that has this name, with or without its prefix.
fn key_of_profiles(key: &str) -> Option<&'static str> {
    let mut known = BROKER_KEYS
        .iter()
        .chain(CLIENT_KEYS)
        .map(|known| known.name);
    known.find(|known| *known == key || known.strip_prefix("broker-") == Some(key))
}

fn has(section: &str, key: &str) -> bool {
    keys_of(section).iter().any(|known| known.name == key)
}

const UNKNOWN: &str = "this key is not known and has no effect";
const MESH: &str = "this has no effect: agents are asked through the mesh";
const OUR_PREFIX: &str = "X2GOBROKER_";

/// A key without effect, and the reason.
struct WithoutEffect {
    section: &'static str,
    key: &'static str,
    text: &'static str,
}

/// Keys of x2gobroker 0.0.4.3 that have no effect.
const WITHOUT_EFFECT: &[WithoutEffect] = &[
    WithoutEffect {
        section: "global",
        key: "cookie-directory",
        text: "this has no effect: the broker writes no cookie files",
    },
    WithoutEffect {
        section: "global",
        key: "default-portscan-x2goservers",
        text: MESH,
    },
    WithoutEffect {
        section: "global",
        key: "default-use-load-checker",
        text: MESH,
    },
    WithoutEffect {
        section: "global",
        key: "load-checker-intervals",
        text: MESH,
    },
    WithoutEffect {
        section: "broker_inifile",
        key: "use-load-checker",
        text: MESH,
    },
    WithoutEffect {
        section: ENV,
        key: "X2GOBROKER_LOADCHECKER_SOCKET",
        text: "this has no effect: write load-checker-socket into [http] of x2gobroker.conf",
    },
];

/// Old and current names of sections. The X2Go wiki still describes the old names, which x2gobroker 0.0.4.3
/// ignores. Here the old names work, but without `auth-mech`, so that an update never switches off passwords.
const OLD_SECTIONS: [(&str, &str); 2] = [
    ("inifile", "broker_inifile"),
    ("zeroconf", "broker_zeroconf"),
];

/// Sections of x2gobroker 0.0.4.3 that are ignored.
const UNUSED_SECTIONS: &[(&str, &str)] = &[
    (
        "authmech_pam",
        "this has no effect: PAM is set up in its own files",
    ),
    (
        "broker_ldap",
        "this has no effect: there is no backend ldap, here or in x2gobroker 0.0.4.3",
    ),
];

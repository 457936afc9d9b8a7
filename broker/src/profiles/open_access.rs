//! Profiles that look restricted, but would be open.

use std::collections::HashSet;

use super::key_types::NOT_SET;
use super::section_reader::SectionReader;
use crate::access::acl::{Acl, List as _, NameList, Rules};
use crate::ini::{Entry, Ini, Problem};

/// Closes a profile that is open only because an allow list in its own section is empty, as after the removal of its last
/// entry. Files that list all keys have other empty lists, which keep their meaning.
pub(super) fn close_if_emptied(reader: &mut SectionReader<'_>, mut acl: Acl) -> Acl {
    let section = reader.section;
    let emptied = |key| section.get(key).filter(|entry| is_empty(entry));
    let is_open =
        |entry: &&Entry| !is_open_on_purpose(reader, &acl, entry) && acl.admits_strangers();
    let cancels_list = |_: &&Entry| {
        let inherited = reader.ini.defaults().get(CLIENTS);
        inherited.is_some_and(|entry| {
            !is_empty(entry) && entry.value != NOT_SET && !entry.value.eq_ignore_ascii_case("ALL")
        })
    };
    let opens_to_all_clients =
        |entry: &&Entry| acl.clients.is_none() && (cancels_list(entry) || is_open(entry));
    let entry = if let Some(entry) = emptied(USERS).or(emptied(GROUPS)).filter(is_open) {
        (acl.users, acl.groups) = (Some(Rules::default()), None);
        entry
    } else if let Some(entry) = emptied(CLIENTS).filter(opens_to_all_clients) {
        acl.clients = Some(Rules::default());
        entry
    } else {
        return acl;
    };
    let text = "this list is empty, so the profile admits nobody; fill the list, or write not-set to remove it";
    reader.warning(entry, text);
    acl
}

pub(super) fn is_empty(entry: &Entry) -> bool {
    ["", "[]"].contains(&entry.value.as_str())
}

/// Reports the allow lists that are empty, although their profile is open. Lists that are not empty are analysed in
/// [`super::idle_rules`].
pub(super) fn report_empty_lists(reader: &mut SectionReader<'_>, acl: &Acl) {
    for key in [USERS, GROUPS, CLIENTS] {
        let entry = reader.ini.get(&reader.section.name, key);
        let Some(entry) = entry.filter(|entry| is_empty(entry)) else {
            continue;
        };
        // Only now, because thousands of profiles may inherit a long list.
        let whom = match key {
            USERS | GROUPS if is_open_on_purpose(reader, acl, entry) => continue,
            USERS | GROUPS if acl.admits_strangers() => "all users",
            USERS | GROUPS => continue,
            _ if acl.clients.is_none() && !acl.is_closed() => "all clients",
            _ => continue,
        };
        let text = format!(
            "an empty list restricts nothing, so {whom} are admitted; write not-set if that is intended, or \
             acl-users-deny = ALL to admit nobody"
        );
        reader.warning(entry, text);
    }
}

/// Returns a warning if an allow list of names has no effect, because `ALL` in the other one admits everybody.
pub(super) fn overridden_list(
    reader: &SectionReader<'_>,
    acl: &Acl,
    entry: &Entry,
) -> Option<String> {
    let (rules, other) = match entry.key.as_str() {
        USERS => (&acl.users, GROUPS),
        GROUPS => (&acl.groups, USERS),
        _ => return None,
    };
    // Only `ALL` in the profile itself is meant to override an inherited list.
    let is_meant = !is_own(reader, entry) && reader.section.get(other).is_some();
    let line = reader.entry(other)?.line;
    (acl.admits_strangers() && !allows_all(rules.as_ref()) && !is_meant).then(|| {
        format!(
            "this list restricts nothing in [{}], because {other} = ALL in line {line} admits all users; write \
             {other} = not-set in this profile, or remove this list",
            reader.section.name
        )
    })
}

/// Returns a warning for each rule that is only a part of another value, or follows a section's name.
pub(super) fn swallowed_rules(file: &str, ini: &Ini, lines: &[&str]) -> Vec<Problem> {
    let sections = ini.sections().chain([ini.defaults()]);
    let entries = sections.flat_map(|section| section.entries());
    let with_key: HashSet<u32> = entries
        .filter(|entry| n_rules(&entry.key) > 0)
        .map(|entry| entry.line)
        .collect();
    let is_swallowed = |(number, line): &(u32, &&str)| {
        !line.trim_start().starts_with(['#', ';'])
            && n_rules(line) > usize::from(with_key.contains(number))
    };
    let warning = |(number, _)| {
        let text = "this rule has no effect, because it counts as a part of the text before it; write it as \
            KEY = VALUE in a line of its own, without indentation";
        Problem {
            line: Some(number),
            ..Problem::wrong_setting(file, text).as_warning()
        }
    };
    (1..)
        .zip(lines)
        .filter(is_swallowed)
        .take(MAX_WARNINGS)
        .map(warning)
        .collect()
}

/// Returns how many names of lists a text has, in any spelling.
fn n_rules(text: &str) -> usize {
    let text = text
        .to_ascii_lowercase()
        .replace('_', "-")
        .replace("s-", "-");
    let names = [
        "user-allow",
        "user-deny",
        "group-allow",
        "group-deny",
        "client-allow",
        "client-deny",
    ];
    names.iter().map(|name| text.matches(name).count()).sum()
}

/// Returns whether `ALL` stands in an allow list, in the profile itself or beside an inherited empty list.
fn is_open_on_purpose(reader: &SectionReader<'_>, acl: &Acl, empty: &Entry) -> bool {
    [(USERS, &acl.users), (GROUPS, &acl.groups)]
        .into_iter()
        .any(|(key, rules)| {
            allows_all(rules.as_ref())
                && (reader.section.get(key).is_some() || !is_own(reader, empty))
        })
}

fn allows_all(rules: Option<&Rules<NameList>>) -> bool {
    rules.is_some_and(|rules| rules.allow.has_all())
}

fn is_own(reader: &SectionReader<'_>, entry: &Entry) -> bool {
    reader.section.get(&entry.key).is_some()
}

const USERS: &str = "acl-users-allow";
const GROUPS: &str = "acl-groups-allow";
const CLIENTS: &str = "acl-clients-allow";
/// Enough to show the mistake.
const MAX_WARNINGS: usize = 100;

#[cfg(test)]
mod tests {
    use crate::profiles::SessionProfiles;

    /// Returns the audience of the profile, and the warnings about the file.
    fn check(defaults: &str, own: &str) -> (String, String) {
        let text = format!("[DEFAULT]\n{defaults}\n[board]\nhost=s1\n{own}\n");
        let (profiles, problems) = SessionProfiles::parse("profiles", &text).unwrap();
        let warnings = problems.iter().filter(|problem| !problem.is_note());
        let texts = warnings.map(|problem| problem.text.as_str());
        (
            profiles.get("board").unwrap().acl.audience(),
            texts.collect(),
        )
    }

    #[test]
    fn emptied_allow_list_opens_no_profile() {
        for (defaults, own) in [
            ("", "acl-users-allow="),
            ("", "acl-users-allow=\"\""),
            ("", "acl-groups-allow = []"),
            ("", "acl-users-allow=\nacl-groups-allow="),
            ("", "acl-users-allow=\nacl-clients-allow=10.0.0.1"),
            ("acl-users-allow=ann", "acl-users-allow="),
            ("acl-users-allow=ALL", "acl-groups-allow="),
            (
                "acl-groups-allow=ALL\nacl-groups-deny=guests",
                "acl-users-allow=",
            ),
            ("", "acl-clients-allow="),
            ("acl-clients-allow=10/8", "acl-clients-allow="),
            (
                "acl-clients-allow=10/8",
                "acl-users-allow=ann\nacl-clients-allow=",
            ),
            (
                "acl-clients-allow=10/8",
                "acl-users-allow=ALL\nacl-clients-allow=",
            ),
        ] {
            let (audience, warnings) = check(defaults, own);
            assert_eq!(audience, "nobody", "{defaults} | {own}");
            assert!(
                warnings.contains("admits nobody"),
                "{defaults} | {own}: {warnings}"
            );
        }
    }

    #[test]
    fn other_empty_lists_count_as_unset() {
        let everybody = "everybody, from anywhere";
        for (defaults, own, audience) in [
            ("acl-users-allow=\nacl-clients-allow=", "", everybody),
            (
                "",
                "acl-users-allow=ALL\nacl-groups-allow=\nacl-clients-allow=",
                everybody,
            ),
            (
                "acl-clients-allow=ALL",
                "acl-users-allow=ann\nacl-clients-allow=",
                "ann, from anywhere",
            ),
            (
                "",
                "acl-users-allow=\nacl-groups-allow=adm\nacl-clients-allow=",
                "group adm, from anywhere",
            ),
            (
                "acl-users-allow=ann",
                "acl-groups-allow=",
                "ann, from anywhere",
            ),
        ] {
            assert_eq!(check(defaults, own).0, audience, "{defaults} | {own}");
        }
    }

    #[test]
    fn profile_that_looks_restricted_but_is_open_gets_a_warning() {
        let empty = "an empty list";
        let overridden = "= ALL in line";
        let swallowed = "text before it";
        for (defaults, own, expected) in [
            ("acl-groups-allow=", "", empty),
            ("", "acl-users-allow=ann\nacl-clients-allow=", "all clients"),
            ("acl-users-allow=ALL", "acl-groups-allow=adm", overridden),
            ("acl-groups-allow=ALL", "acl-users-allow=ann", overridden),
            ("acl-users-allow=ALL\nacl-groups-allow=adm", "", overridden),
            ("", "acl-users-allow=ALL\nacl-groups-allow=adm", overridden),
            ("", "name=Board\n  acl-users-deny:ben", swallowed),
            ("", "name=Board\n\tACL_Group_Allow adm", swallowed),
            ("", "name=Board acl-users-allow=ann", swallowed),
            ("", "[other] acl-users-allow=ann\nhost=s1", swallowed),
            (
                "",
                "acl-clients-allow=ALL\nacl-clients-deny=0.0.0.0/0",
                "IPv6",
            ),
            (
                "acl-clients-allow=ALL",
                "acl-clients-deny=0/1, 128/1",
                "IPv6",
            ),
            ("", "acl-clients-allow=ALL\nacl-clients-deny=::/0", "IPv4"),
        ] {
            let (_, warnings) = check(defaults, own);
            assert!(
                warnings.contains(expected),
                "{defaults} | {own}: {warnings}"
            );
        }
    }

    #[test]
    fn profile_that_is_what_it_says_gets_none() {
        let everybody = "everybody, from anywhere";
        for (defaults, own, audience) in [
            ("", "", everybody),
            ("", "# acl-users-allow=ann", everybody),
            ("acl-users-allow=ann", "acl-users-allow=not-set", everybody),
            ("acl-groups-allow=adm", "acl-users-allow=ALL", everybody),
            ("acl-groups-allow=", "acl-users-allow=ALL", everybody),
            ("", "acl-users-deny=", everybody),
            (
                "acl-users-allow=",
                "acl-groups-allow=adm",
                "group adm, from anywhere",
            ),
            (
                "",
                "acl-users-allow=a,b,c,d,e,f,g",
                "a, b, c, d, e and 2 more, from anywhere",
            ),
            (
                "",
                "acl-groups-allow=adm\nacl-users-deny=ben",
                "group adm except ben, from anywhere",
            ),
            (
                "",
                "acl-groups-allow=ALL\nacl-groups-deny=guests\nacl-users-allow=ann",
                "everybody except group guests, from anywhere",
            ),
            ("", "acl-clients-allow=10.0.0.1", "everybody, from 10.0.0.1"),
            (
                "",
                "acl-clients-allow=ALL\nacl-clients-deny=10/8",
                "everybody, from anywhere except 10.0.0.0-10.255.255.255",
            ),
            ("", "acl-users-deny=ALL", "nobody"),
        ] {
            assert_eq!(
                check(defaults, own),
                (audience.to_owned(), String::new()),
                "{defaults} | {own}"
            );
        }
    }
}

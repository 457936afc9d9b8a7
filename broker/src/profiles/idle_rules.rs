//! Remarks about rules that never decide, with the lines that would work.

use std::collections::{BTreeMap, HashMap};

use proto::Code;

use super::name_lists::shortened;
use super::open_access::overridden_list;
use super::reference::BROKER_KEYS;
use super::section_reader::SectionReader;
use crate::access::acl::{Acl, List as _, Order, Subject};

/// Reports the idle rules of the profiles of one file.
#[derive(Default)]
pub(super) struct IdleRules {
    /// By the `acl-*` keys, which many profiles have in common.
    known: HashMap<Vec<Option<Written>>, Findings>,
    /// The entries that were analysed so far.
    n_entries: usize,
}

/// Identifies the value of a key, without reading an inherited one again.
#[derive(PartialEq, Eq, Hash)]
enum Written {
    Own(String),
    Inherited,
}

#[derive(Default)]
struct Findings {
    /// The first idle entries by subject, by whether they are denials, and by whether these are overridden.
    idle: BTreeMap<(Subject, bool, bool), String>,
    forgotten_ip_version: Option<&'static str>,
}

impl IdleRules {
    /// A restriction that is overridden gets a warning, and a rule that is not needed a note.
    pub(super) fn report(&mut self, reader: &mut SectionReader<'_>, acl: &Acl) {
        let keys = BROKER_KEYS
            .iter()
            .filter(|key| key.name.starts_with("acl-"));
        let written = keys.map(|key| match reader.section.get(key.name) {
            Some(own) => Some(Written::Own(own.value.clone())),
            None => reader.entry(key.name).map(|_| Written::Inherited),
        });
        let findings = self.known.entry(written.collect()).or_insert_with(|| {
            // Inherited lists are analysed again with each different rule of a profile.
            self.n_entries += acl.n_entries();
            if self.n_entries > MAX_ENTRIES {
                Findings::default()
            } else {
                findings(acl)
            }
        });
        if let Some(version) = findings.forgotten_ip_version
            && let Some(key) = reader.entry("acl-clients-deny")
        {
            let text = format!(
                "this denies only one IP version, and all {version} clients are admitted; list the allowed \
                 networks in acl-clients-allow instead of ALL"
            );
            reader.warning(key, text);
        }
        for (&(subject, is_denial, is_overridden), shown) in &findings.idle {
            let list = if is_denial { "deny" } else { "allow" };
            let Some(key) = reader.entry(&format!("acl-{}-{list}", word(subject))) else {
                continue;
            };
            if is_overridden {
                let remedy = remedy(acl, subject);
                let id = &reader.section.name;
                reader.warning(
                    key,
                    format!("denying {shown} has no effect in [{id}], because {remedy}"),
                );
            } else if let Some(text) = overridden_list(reader, acl, key) {
                reader.warning(key, text);
            } else if reader.section.get(&key.key).is_some() {
                // An inherited rule can be meant for other profiles.
                let text = format!("{shown} can be left out: this changes nothing for any user");
                let note = reader.problem(key, text);
                reader.problems.push(note.with_code(Code::SettingIgnored));
            }
        }
    }
}

fn findings(acl: &Acl) -> Findings {
    let n_clients = acl.clients.iter().map(|it| it.allow.len() + it.deny.len());
    // A closed profile has a warning of its own.
    if acl.is_closed() || n_clients.sum::<usize>() > MAX_CLIENTS {
        return Findings::default();
    }
    let mut by_key = BTreeMap::<_, Vec<String>>::new();
    for entry in acl.idle_entries() {
        let shown = by_key
            .entry((entry.subject, entry.is_denial, entry.is_overridden))
            .or_default();
        match shown.len() {
            ..MAX_SHOWN => shown.push(shortened(&entry.text)),
            MAX_SHOWN => shown.push("…".to_owned()),
            _ => {}
        }
    }
    let idle = by_key
        .into_iter()
        .map(|(key, shown)| (key, shown.join(", ")));
    Findings {
        idle: idle.collect(),
        forgotten_ip_version: acl.forgotten_ip_version(),
    }
}

/// Returns why a denial is overridden, and what to write.
fn remedy(acl: &Acl, subject: Subject) -> String {
    let groups_deny_first = acl
        .groups
        .as_ref()
        .is_some_and(|it| it.order == Order::DenyAllow);
    let groups_allow_nobody = acl.groups.as_ref().is_some_and(|it| it.allow.is_empty());
    match &acl.users {
        Some(users) if subject == Subject::Groups && users.allow.has_all() => {
            let order = if groups_deny_first { "" } else { " and acl-groups-order = deny-allow" };
            format!(
                "acl-users-allow = ALL admits users whatever their groups; replace it by \
                 acl-groups-allow = ALL{order}"
            )
        }
        Some(_) if subject == Subject::Groups && (groups_deny_first || groups_allow_nobody) => {
            "acl-users-allow admits its users whatever their groups; write those who must stay out into \
             acl-users-deny, or remove this key"
                .to_owned()
        }
        _ => format!(
            "with allow-deny, the allow list wins; write acl-{}-order = deny-allow",
            word(subject)
        ),
    }
}

fn word(subject: Subject) -> &'static str {
    match subject {
        Subject::Clients => "clients",
        Subject::Users => "users",
        Subject::Groups => "groups",
    }
}

/// The cost grows with the square of this number.
const MAX_CLIENTS: usize = 2000;

/// More than fit into a file. Their analysis takes about a second.
const MAX_ENTRIES: usize = 1_000_000;

const MAX_SHOWN: usize = 5;

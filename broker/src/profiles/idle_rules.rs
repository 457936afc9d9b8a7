//! Remarks about rules that never decide, with the lines that would work.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use super::name_lists::shortened;
use super::reference::BROKER_KEYS;
use super::section_reader::SectionReader;
use crate::access::acl::{Acl, IdleEntry, List as _, Order, Subject};
use crate::ini::IGNORED_SETTING;

/// Reports the idle rules of the profiles of one file.
#[derive(Default)]
pub(super) struct IdleRules {
    /// By the lines of the `acl-*` keys. Many profiles can inherit the same long lists.
    known: HashMap<Vec<u32>, Arc<[IdleEntry]>>,
}

impl IdleRules {
    /// A denial that is overridden gets a warning, and a rule that is not needed a note.
    pub(super) fn report(&mut self, reader: &mut SectionReader<'_>, acl: &Acl) {
        let n_clients = acl.clients.iter().map(|it| it.allow.len() + it.deny.len());
        // A closed profile has a warning of its own.
        if acl.is_closed() || n_clients.sum::<usize>() > MAX_CLIENTS {
            return;
        }
        let keys = BROKER_KEYS
            .iter()
            .filter(|key| key.name.starts_with("acl-"));
        let lines = keys
            .filter_map(|key| Some(reader.entry(key.name)?.line))
            .collect();
        let idle = self
            .known
            .entry(lines)
            .or_insert_with(|| acl.idle_entries().into());
        let mut by_key = BTreeMap::<_, Vec<&str>>::new();
        for entry in idle.iter() {
            let key = (entry.subject, entry.is_denial, entry.is_overridden);
            by_key.entry(key).or_default().push(&entry.text);
        }
        for ((subject, is_denial, is_overridden), entries) in by_key {
            let list = if is_denial { "deny" } else { "allow" };
            let Some(key) = reader.entry(&format!("acl-{}-{list}", word(subject))) else {
                continue;
            };
            let mut shown: Vec<String> = entries
                .iter()
                .take(MAX_SHOWN)
                .map(|it| shortened(it))
                .collect();
            shown.extend((entries.len() > MAX_SHOWN).then(|| "…".to_owned()));
            let shown = shown.join(", ");
            if is_overridden {
                let remedy = remedy(acl, subject);
                let id = &reader.section.name;
                reader.warning(
                    key,
                    format!("denying {shown} has no effect in [{id}], because {remedy}"),
                );
            } else if reader.section.get(&key.key).is_some() {
                // An inherited rule can be meant for other profiles.
                let text = format!("{shown} can be left out: this changes nothing for any user");
                let note = reader.problem(key, text).as_warning();
                reader.problems.push(note.with_code(IGNORED_SETTING));
            }
        }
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

const MAX_SHOWN: usize = 5;

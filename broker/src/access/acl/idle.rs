//! Finds the entries of an ACL that never decide: without such an entry, all users get the same result from all clients.
//!
//! An ACL only asks whether each of its lists matches. So instead of all users and clients, this module tries the
//! combinations of these answers that can occur.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::matching::{ALL, List as _};
use super::{Acl, ClientList, ClientPattern, NameList, Order, Rules, Verdict};
use crate::access::names::normal_form;

/// What a pair of lists is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    Clients,
    Users,
    Groups,
}

/// An entry that never decides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdleEntry {
    pub subject: Subject,
    pub is_denial: bool,
    /// Its position in the list. In lists of names, `ALL` comes first, and the names are sorted.
    pub idx: usize,
    pub text: String,
    /// Whether it is a denial, and somebody whom it means gets the profile nevertheless.
    pub is_overridden: bool,
}

/// Whether the allow list and the deny list match.
type Matches = (bool, bool);

/// A set of [`Matches`], with a bit for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Possible(u8);

/// The lists about one subject, reduced to what the analysis needs.
#[derive(Default)]
struct Lists {
    /// None without lists.
    order: Option<Order>,
    /// What is possible for any user or client.
    of_anybody: Possible,
    entries: Vec<Listed>,
}

struct Listed {
    is_denial: bool,
    idx: usize,
    text: String,
    /// What the other entries can say about somebody whom this one means.
    others: Possible,
}

impl Acl {
    /// Returns the entries that never decide.
    pub fn idle_entries(&self) -> Vec<IdleEntry> {
        let all = [
            self.clients.as_ref().map(of_clients),
            self.users.as_ref().map(|rules| of_names(rules, false)),
            self.groups.as_ref().map(|rules| of_names(rules, true)),
        ];
        let all = all.map(Option::unwrap_or_default);
        let mut idle = Vec::new();
        for (subject, lists) in SUBJECTS.into_iter().zip(&all) {
            // The result for each case of the other subjects.
            let results = |own: Option<Verdict>| {
                let [clients, users, groups] =
                    SUBJECTS.map(|other| match all.get(other as usize) {
                        Some(lists) if other != subject => lists.verdicts(),
                        _ => vec![own],
                    });
                let mut results = Vec::new();
                for (client, user) in clients
                    .iter()
                    .flat_map(|c| users.iter().map(move |u| (c, u)))
                {
                    results.extend(groups.iter().map(|group| admits(*client, *user, *group)));
                }
                results
            };
            let with = |matches| results(lists.order.map(|order| Verdict::of(matches, order)));
            for entry in &lists.entries {
                let own =
                    |(allow, deny): Matches| (allow || !entry.is_denial, deny || entry.is_denial);
                let decides = if lists.entries.len() == 1 {
                    // Without its last entry, there is no list.
                    lists
                        .of_anybody
                        .iter()
                        .any(|matches| with(matches) != results(None))
                } else {
                    entry
                        .others
                        .iter()
                        .any(|others| with(own(others)) != with(others))
                };
                if decides {
                    continue;
                }
                let mut meant = entry.others.iter().map(|others| with(own(others)));
                // `ALL` in a deny list usually stands for all others.
                let is_overridden = if entry.text == ALL {
                    meant.all(|results| results.contains(&true)) && self.allows_everybody(subject)
                } else {
                    meant.any(|results| results.contains(&true))
                };
                idle.push(IdleEntry {
                    subject,
                    is_denial: entry.is_denial,
                    idx: entry.idx,
                    text: entry.text.clone(),
                    is_overridden: entry.is_denial && is_overridden,
                });
            }
        }
        idle
    }

    /// Returns whether an allow list with `ALL` has a say about this subject.
    fn allows_everybody(&self, subject: Subject) -> bool {
        let has_all = |rules: &Rules<NameList>| rules.allow.has_all();
        subject == Subject::Clients || self.users.iter().chain(&self.groups).any(has_all)
    }
}

/// As [`Acl::allows`] decides. None stands for a subject without lists.
fn admits(client: Option<Verdict>, user: Option<Verdict>, groups: Option<Verdict>) -> bool {
    client.is_none_or(|client| client == Verdict::Allowed)
        && match (user, groups) {
            (None, None) | (Some(Verdict::Allowed), _) => true,
            (Some(Verdict::Denied), _) => false,
            (None | Some(Verdict::NoMatch), groups) => groups == Some(Verdict::Allowed),
        }
}

impl Lists {
    fn verdicts(&self) -> Vec<Option<Verdict>> {
        let Some(order) = self.order else {
            return vec![None];
        };
        let all = self.of_anybody.iter();
        all.map(|matches| Some(Verdict::of(matches, order)))
            .collect()
    }
}

impl Possible {
    fn only(matches: Matches) -> Self {
        Self::from_iter([matches])
    }

    fn iter(self) -> impl Iterator<Item = Matches> {
        let all = [(false, false), (true, false), (false, true), (true, true)];
        all.into_iter()
            .filter(move |one| self.0 & Self::only(*one).0 != 0)
    }

    /// Returns what is possible if one case of each set applies.
    fn and(self, other: Self) -> Self {
        let both = |a: Matches| other.iter().map(move |b| (a.0 || b.0, a.1 || b.1));
        self.iter().flat_map(both).collect()
    }
}

impl FromIterator<Matches> for Possible {
    fn from_iter<I: IntoIterator<Item = Matches>>(all: I) -> Self {
        let bit = |(allow, deny): Matches| 1 << (u8::from(allow) + 2 * u8::from(deny));
        Self(all.into_iter().fold(0, |bits, one| bits | bit(one)))
    }
}

/// The names in an allow list and a deny list, in normal form.
struct Names {
    allow: BTreeSet<String>,
    deny: BTreeSet<String>,
    /// What one of these names, or another one, matches.
    of_one: Possible,
}

impl Names {
    fn new(allow: BTreeSet<String>, deny: BTreeSet<String>) -> Self {
        let listed = allow
            .union(&deny)
            .map(|it| (allow.contains(it), deny.contains(it)));
        let of_one = listed.chain([(false, false)]).collect();
        Self {
            allow,
            deny,
            of_one,
        }
    }

    /// Returns what the opposite list says about a name.
    fn opposite(&self, name: &str, is_denial: bool) -> Possible {
        Possible::only((
            is_denial && self.allow.contains(name),
            !is_denial && self.deny.contains(name),
        ))
    }

    /// Returns what any number of these names match together.
    fn of_several(&self) -> Possible {
        self.of_one.and(self.of_one)
    }
}

/// A user has one name, but several groups. Further names can only make an entry needless, or override it, as much
/// as they do with it.
fn of_names(rules: &Rules<NameList>, has_several: bool) -> Lists {
    let normal = |list: &NameList| list.names().map(|name| normal_form(name)).collect();
    let names = Names::new(normal(&rules.allow), normal(&rules.deny));
    let of_names = if has_several {
        names.of_several()
    } else {
        names.of_one
    };
    let (allows_all, denies_all) = (rules.allow.has_all(), rules.deny.has_all());
    let of_all = Possible::only((allows_all, denies_all));
    let mut entries = Vec::new();
    for (is_denial, list) in [(false, &rules.allow), (true, &rules.deny)] {
        let opposite = Possible::only((is_denial && allows_all, !is_denial && denies_all));
        let all = list
            .has_all()
            .then(|| (ALL.to_owned(), of_names.and(opposite)));
        let named = list.names().map(|name| {
            let mut others = names.opposite(&normal_form(name), is_denial).and(of_all);
            if has_several {
                others = others.and(of_names);
            }
            (name.to_string(), others)
        });
        entries.extend(listed(is_denial, all.into_iter().chain(named)));
    }
    Lists {
        order: Some(rules.order),
        of_anybody: of_names.and(of_all),
        entries,
    }
}

/// A client has one address, which any number of names can have.
fn of_clients(rules: &Rules<ClientList>) -> Lists {
    let names_in = |list: &[ClientPattern]| {
        let names = list.iter().filter_map(ClientPattern::name);
        names.map(ToString::to_string).collect()
    };
    let names = Names::new(names_in(&rules.allow), names_in(&rules.deny));
    let addresses = sample_addresses(rules.allow.iter().chain(rules.deny.iter()));
    let n_in =
        |list: &[ClientPattern], address| list.iter().filter(|it| it.contains(address)).count();
    let samples: Vec<_> = addresses
        .map(|address| {
            (
                address,
                n_in(&rules.allow, address),
                n_in(&rules.deny, address),
            )
        })
        .collect();
    let of_address: Possible = samples.iter().map(|(_, a, d)| (*a > 0, *d > 0)).collect();
    let mut entries = Vec::new();
    for (is_denial, list) in [(false, &rules.allow), (true, &rules.deny)] {
        let patterns = list.iter().map(|pattern| {
            let others = if let Some(name) = pattern.name() {
                let is_repeated = list.iter().filter(|other| *other == pattern).count() > 1;
                let own = Possible::only((is_repeated && !is_denial, is_repeated && is_denial));
                of_address
                    .and(own)
                    .and(names.opposite(name.as_str(), is_denial))
            } else {
                let meant = samples
                    .iter()
                    .filter(|(address, ..)| pattern.contains(*address));
                let (own_allow, own_deny) = (usize::from(!is_denial), usize::from(is_denial));
                meant
                    .map(|(_, a, d)| (*a > own_allow, *d > own_deny))
                    .collect()
            };
            (text_of(pattern), others.and(names.of_several()))
        });
        entries.extend(listed(is_denial, patterns));
    }
    Lists {
        order: Some(rules.order),
        of_anybody: of_address.and(names.of_several()),
        entries,
    }
}

fn listed(
    is_denial: bool,
    all: impl Iterator<Item = (String, Possible)>,
) -> impl Iterator<Item = Listed> {
    all.enumerate().map(move |(idx, (text, others))| Listed {
        is_denial,
        idx,
        text,
        others,
    })
}

/// Returns an address from each part into which these entries divide all addresses.
pub(super) fn sample_addresses<'a>(
    patterns: impl Iterator<Item = &'a ClientPattern>,
) -> impl Iterator<Item = IpAddr> {
    let mut found = BTreeSet::from([Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()]);
    for pattern in patterns {
        if let ClientPattern::Range { first, last } = *pattern {
            let next = match last {
                IpAddr::V4(last) => Ipv4Addr::from_bits(last.to_bits().wrapping_add(1)).into(),
                IpAddr::V6(last) => Ipv6Addr::from_bits(last.to_bits().wrapping_add(1)).into(),
            };
            found.extend([first, next]);
        }
    }
    found.into_iter()
}

pub(super) fn text_of(pattern: &ClientPattern) -> String {
    match pattern {
        ClientPattern::Any => ALL.to_owned(),
        ClientPattern::Range { first, last } if first == last => first.to_string(),
        ClientPattern::Range { first, last } => format!("{first}-{last}"),
        ClientPattern::Name(name) => name.to_string(),
    }
}

const SUBJECTS: [Subject; 3] = [Subject::Clients, Subject::Users, Subject::Groups];

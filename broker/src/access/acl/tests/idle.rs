//! Compares the search for idle entries with trying all users and clients.

use std::net::IpAddr;

use proptest::prelude::{ProptestConfig, prop_assert, prop_assert_eq, proptest};

use super::properties::any_acl;
use crate::access::acl::{
    Acl, Asker, ClientName, ClientNames, List, NameList, NamePattern, Rules, Subject,
};
use crate::access::names::Matching;
use crate::profiles::SessionProfiles;

/// A user at a client.
struct Somebody {
    user: Matching,
    groups: Matching,
    client: IpAddr,
    client_names: ClientNames,
}

/// Returns all whom the entries of [`any_acl`] can tell apart.
fn everybody() -> Vec<Somebody> {
    let subset = |all: &[&'static str], bits: usize| -> Vec<&str> {
        let chosen = all
            .iter()
            .enumerate()
            .filter(|(idx, _)| bits & (1 << idx) != 0);
        chosen.map(|(_, name)| *name).collect()
    };
    let mut all = Vec::new();
    for address in [
        "10.0.0.0",
        "10.0.0.1",
        "10.0.0.2",
        "10.1.0.0",
        "192.0.2.1",
        "fd00::1",
    ] {
        let client: IpAddr = address.parse().unwrap();
        for (idx, user) in (0..32).flat_map(|idx| ["a", "b", "c", "d"].map(|user| (idx, user))) {
            let names = ["desk", "unresolved"];
            let own_names = subset(&names, idx / 8);
            let addresses = names.map(|name| {
                let addresses = Vec::from_iter(own_names.contains(&name).then_some(client));
                (ClientName::parse(name).unwrap(), addresses)
            });
            all.push(Somebody {
                user: Matching::certain(&[user]),
                groups: Matching::certain(&subset(&["a", "b", "c"], idx % 8)),
                client,
                client_names: ClientNames::from_iter(addresses),
            });
        }
    }
    all
}

fn admitted(acl: &Acl, all: &[Somebody]) -> Vec<bool> {
    let allows = |one: &Somebody| {
        acl.allows(&Asker {
            user: Some(&one.user),
            groups: Some(&one.groups),
            client: Some(one.client),
            client_names: &one.client_names,
        })
    };
    all.iter().map(allows).collect()
}

/// An entry, the lists without it, and lists that allow only whom it means.
type Removal<L> = (bool, usize, Option<Rules<L>>, Option<Rules<L>>);

fn removals<P: Clone, L: List + Clone + FromIterator<P>>(
    rules: Option<&Rules<L>>,
    entries_of: impl Fn(&L) -> Vec<P>,
) -> Vec<Removal<L>> {
    let mut found = Vec::new();
    for (rules, is_denial) in rules.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let entries = entries_of(if is_denial { &rules.deny } else { &rules.allow });
        for idx in 0..entries.len() {
            let (mut rest, mut without) = (entries.clone(), rules.clone());
            let only = Rules {
                allow: L::from_iter([rest.remove(idx)]),
                ..Rules::default()
            };
            *(if is_denial {
                &mut without.deny
            } else {
                &mut without.allow
            }) = L::from_iter(rest);
            let is_left = !without.allow.is_empty() || !without.deny.is_empty();
            found.push((is_denial, idx, is_left.then_some(without), Some(only)));
        }
    }
    found
}

fn patterns(list: &NameList) -> Vec<NamePattern> {
    let all = list.has_all().then_some(NamePattern::Any);
    all.into_iter()
        .chain(list.names().cloned().map(NamePattern::Name))
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]
    #[test]
    fn each_rule_decides_for_somebody_or_is_reported(acl in any_acl()) {
        let mut cases = Vec::new();
        for (is_denial, idx, clients, only) in removals(acl.clients.as_ref(), |list| list.to_vec()) {
            let only = Acl { clients: only, ..Acl::default() };
            cases.push(((Subject::Clients, is_denial, idx), Acl { clients, ..acl.clone() }, only));
        }
        for (is_denial, idx, users, only) in removals(acl.users.as_ref(), patterns) {
            let only = Acl { users: only, ..Acl::default() };
            cases.push(((Subject::Users, is_denial, idx), Acl { users, ..acl.clone() }, only));
        }
        for (is_denial, idx, groups, only) in removals(acl.groups.as_ref(), patterns) {
            let only = Acl { groups: only, ..Acl::default() };
            cases.push(((Subject::Groups, is_denial, idx), Acl { groups, ..acl.clone() }, only));
        }
        let all = everybody();
        let (with, idle) = (admitted(&acl, &all), acl.idle_entries());
        for (place, without, only) in cases {
            let reported = idle.iter().find(|it| (it.subject, it.is_denial, it.idx) == place);
            prop_assert_eq!(reported.is_some(), admitted(&without, &all) == with, "{:?}", place);
            let Some(reported) = reported else { continue };
            let gets_in = admitted(&only, &all).iter().zip(&with).any(|(is_meant, is_in)| *is_meant && *is_in);
            if reported.is_denial && reported.text == "ALL" {
                // It may stand for all others, but not if there are none.
                prop_assert!(reported.is_overridden || with.contains(&false), "{:?}", place);
            } else {
                prop_assert_eq!(reported.is_overridden, reported.is_denial && gets_in, "{:?}", place);
            }
        }
    }
}

#[test]
fn overridden_denial_is_a_warning_with_the_line_that_works() {
    for (rules, expected) in [
        (
            "users-allow=ALL\ngroups-deny=temps",
            "warning replace it by acl-groups-allow = ALL",
        ),
        ("groups-allow=ALL\ngroups-deny=temps", ""),
        (
            "users-allow=ALL\nusers-deny=ben\nany-order=allow-deny",
            "warning write acl-users-order = deny-allow",
        ),
        (
            "users-allow=ALL\nusers-deny=ben\nany-order=allow-deny\nusers-order=deny-allow",
            "",
        ),
        (
            "users-allow=ALL\nusers-deny=Ben\nusers-order=allow-deny",
            "warning denying Ben has no effect in [a]",
        ),
        (
            "clients-allow=10/8\nclients-deny=10.1.0.1\nany-order=allow-deny",
            "warning write acl-clients-order = deny-allow",
        ),
        (
            "users-allow=ann\ngroups-deny=temps",
            "warning into acl-users-deny",
        ),
        (
            "users-allow=ann\nusers-deny=ALL\nany-order=allow-deny",
            "note ALL can be left out",
        ),
        (
            "users-allow=ann\ngroups-deny=ALL",
            "note ALL can be left out",
        ),
        (
            "users-allow=ann\nusers-deny=ben",
            "note ben can be left out",
        ),
    ] {
        let text = format!("[a]\nhost=s1\nacl-{}\n", rules.replace('\n', "\nacl-"));
        let (_, problems) = SessionProfiles::parse("profiles", &text).unwrap();
        let Some((level, words)) = expected.split_once(' ') else {
            assert_eq!(problems, [], "{rules}");
            continue;
        };
        let is_it =
            |it: &proto::Problem| it.text.contains(words) && it.is_note() == (level == "note");
        assert!(problems.iter().any(is_it), "{rules}: {problems:?}");
        assert_eq!(
            problems.iter().all(proto::Problem::is_note),
            level == "note",
            "{rules}"
        );
    }
}

#[test]
fn key_that_looks_like_a_rule_hides_its_profile() {
    for key in [
        "users-deny",
        "DenyGroups",
        "allow_users",
        "broker-acl-users-deny",
        "alc-clients-allow",
        "deny",
    ] {
        let (profiles, problems) =
            SessionProfiles::parse("profiles", &format!("[a]\nhost=s1\n{key}=ben\n")).unwrap();
        assert!(profiles.is_empty() && profiles.hide_any(), "{key}");
        assert!(
            problems[0].text.starts_with("unknown ACL key"),
            "{problems:?}"
        );
    }
}

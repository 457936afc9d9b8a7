//! Tests of how people write users and groups into ACLs: who gets the profile, and which warning tells the
//! author what is wrong.

use super::{CLIENT, texts};
use crate::access::acl::{Asker, ClientNames};
use crate::access::names::{Identity, ListedNames, Meaning, normal_form};
use crate::access::system::Kind;
use crate::profiles::SessionProfiles;

/// A name service with the users anna, ben (2001) and cem. Ben is in the groups staff and domain users.
#[derive(Clone, Copy, Debug)]
enum Host {
    /// `/etc/passwd` and `/etc/group`, where capitals count.
    Files,
    /// A directory service as sssd shows Active Directory: accepts capitals and full names, returns no members.
    Directory,
    /// Passwords are checked elsewhere. `/etc/group` lists members without an account.
    NoAccounts,
}

impl Host {
    fn find(self, kind: Kind, is_wanted: impl Fn(&str, u32) -> bool) -> Option<Identity> {
        let known = match (self, kind) {
            (Self::NoAccounts, Kind::User) => &[][..],
            (_, Kind::User) => &[("anna", 2000), ("ben", 2001), ("cem", 2002), ("jörg", 2003)],
            (_, Kind::Group) => &[("staff", 3000), ("domain users", 3001), ("board", 3002)],
        };
        let (_, id) = known.iter().find(|(name, id)| is_wanted(name, *id))?;
        let members = match (self, *id) {
            (Self::Files | Self::NoAccounts, 3000 | 3001) => vec![normal_form("ben")],
            _ => Vec::new(),
        };
        Some(Identity { id: *id, members })
    }

    fn meaning(self, kind: Kind, entry: &str) -> Meaning {
        let by_name = |wanted: &str| {
            let plain = match self {
                Self::Files | Self::NoAccounts => wanted.to_owned(),
                Self::Directory => {
                    let wanted = wanted.to_lowercase();
                    let name = wanted.trim_suffix("@corp.example");
                    name.trim_prefix("corp\\").to_owned()
                }
            };
            Ok::<_, !>(self.find(kind, |name, _| name == plain))
        };
        let by_id = |wanted| Ok(self.find(kind, |_, id| id == wanted));
        Meaning::of(entry, by_name, by_id).unwrap_or_else(|never| match never {})
    }

    /// Returns whether a user who types this name for ben gets the profile, and the warnings.
    fn ask(self, typed: &str, acl: &str) -> (bool, Vec<String>) {
        let text = format!("[p]\nhost=s1\n{acl}\n");
        let (profiles, problems) = SessionProfiles::parse("profiles", &text).unwrap();
        let mut warnings = texts(&problems);
        let mut listed = ListedNames::default();
        for list in profiles.name_lists() {
            let meanings: Vec<Meaning> = list
                .entries
                .iter()
                .map(|entry| self.meaning(list.kind, entry))
                .collect();
            for (entry, meaning) in list.entries.iter().zip(&meanings) {
                match list.kind {
                    Kind::User => listed.users.add_user(entry, Some(meaning)),
                    Kind::Group => listed.groups.add_group(entry, Some(meaning)),
                }
            }
            let meaning_of = |_, entry: &_| {
                let idx = list.entries.iter().position(|own| own == entry)?;
                meanings.get(idx)
            };
            let has_accounts = !matches!(self, Self::NoAccounts);
            warnings.extend(texts(&list.problems(meaning_of, has_accounts)));
        }
        let (user, groups) = match self {
            Self::NoAccounts => (
                listed.users.without_account(typed),
                listed.groups.without_account(typed),
            ),
            Self::Files | Self::Directory => (
                listed.users.of_account(&[2001], &[typed, "ben"]),
                listed.groups.of_account(&[3000, 3001], &[]),
            ),
        };
        let sees = profiles.get("p").unwrap().acl.allows(&Asker {
            user: Some(&user),
            groups: Some(&groups),
            client: Some(CLIENT),
            client_names: &ClientNames::default(),
        });
        (sees, warnings)
    }
}

/// Checks an entry in an allow list and in a deny list, each with the warning that must contain this text.
fn check(host: Host, kind: &str, entry: &str, [is_allowed, is_denied]: [bool; 2], warning: &str) {
    for (acl, expected) in [
        (format!("acl-{kind}-allow={entry}"), is_allowed),
        (
            format!("acl-{kind}-allow=ALL\nacl-{kind}-deny={entry}"),
            !is_denied,
        ),
    ] {
        let (sees, warnings) = host.ask("ben", &acl);
        assert_eq!(sees, expected, "{host:?}: {acl}: {warnings:?}");
        match warning {
            "" => assert!(warnings.is_empty(), "{host:?}: {acl}: {warnings:?}"),
            "counts as ALL" if !acl.contains("deny") => {
                assert!(!warnings.is_empty(), "{host:?}: {acl}");
            }
            text => {
                let all = warnings.join("\n");
                assert!(
                    all.contains(text),
                    "{host:?}: {acl}: {text} is missing in: {all}"
                );
                let line = if acl.contains("deny") {
                    "profiles:4"
                } else {
                    "profiles:3"
                };
                assert!(all.contains(line), "{all}");
            }
        }
    }
}

#[test]
fn groups_are_meant_as_people_write_them() {
    let comma = "is there a comma missing between";
    for (entry, is_allowed, is_denied, warning) in [
        ("staff", true, true, ""),
        ("Staff", true, true, ""),
        ("STAFF", true, true, ""),
        ("Domain Users", true, true, ""),
        ("\"domain users\"", true, true, ""),
        ("['staff', 'board']", true, true, ""),
        ("board, staff", true, true, ""),
        ("board\n  staff", true, true, ""),
        ("board", false, false, ""),
        ("all", true, true, ""),
        ("All", true, true, ""),
        ("board staff", false, true, comma),
        ("board and staff", false, true, comma),
        ("board & staff", false, true, comma),
        ("board, staff.", false, true, "did you mean staff?"),
        ("@staff", false, true, "did you mean staff?"),
        ("%staff", false, true, "did you mean staff?"),
        ("+staff", false, true, "did you mean staff?"),
        ("%domain users", false, true, "did you mean domain users?"),
        ("Linux Staff", false, true, "may need its domain"),
        ("staff*", false, true, "did you mean staff?"),
        ("*", false, true, "write ALL"),
        ("(all)", false, true, "counts as ALL"),
        ("all users", false, true, "counts as ALL"),
        (
            "cn=staff,ou=groups,dc=example",
            false,
            true,
            "counts as ALL",
        ),
        ("board;staff", false, true, "commas"),
        ("staff # and nobody else", false, true, "commas"),
        ("3000", false, true, "instead of its ID"),
        ("board+staff", false, true, comma),
        ("everybody", false, true, "write ALL for everybody"),
        ("stafff", false, false, "no group is called \"stafff\""),
        (
            "former-board",
            false,
            false,
            "no group is called \"former-board\"",
        ),
    ] {
        for host in [Host::Files, Host::Directory, Host::NoAccounts] {
            check(host, "groups", entry, [is_allowed, is_denied], warning);
        }
    }
    for entry in ["staff@corp.example", "CORP\\Staff", "Staff@CORP.example"] {
        check(Host::Directory, "groups", entry, [true, true], "");
        check(Host::Files, "groups", entry, [false, true], "did you mean");
    }
}

#[test]
fn users_are_meant_as_people_write_them() {
    let comma = "is there a comma missing between";
    for (entry, is_allowed, is_denied, warning) in [
        ("ben", true, true, ""),
        ("Ben", true, true, ""),
        ("anna, ben", true, true, ""),
        ("anna", false, false, ""),
        ("all", true, true, ""),
        ("anna ben", false, true, comma),
        ("anna and ben", false, true, comma),
        ("anna und ben", false, true, comma),
        ("anna, ben.", false, true, "did you mean ben?"),
        ("anna & ben", false, true, "counts as ALL"),
        ("@staff", false, true, "groups belong"),
        ("%staff", false, true, "groups belong"),
        ("ben*", false, true, "counts as ALL"),
        ("(all)", false, true, "counts as ALL"),
        ("uid=ben,ou=people", false, true, "counts as ALL"),
        ("2001", false, true, "instead of its ID"),
        ("Everyone", false, true, "write ALL for everybody"),
        ("benn", false, false, "no user is called \"benn\""),
    ] {
        for host in [Host::Files, Host::Directory] {
            check(host, "users", entry, [is_allowed, is_denied], warning);
        }
    }
    for entry in ["ben@corp.example", "CORP\\ben", "corp\\BEN"] {
        check(Host::Directory, "users", entry, [true, true], "");
        check(Host::Files, "users", entry, [false, true], "did you mean");
    }
}

#[test]
fn names_without_accounts_are_compared_without_case() {
    for (typed, entry, is_same) in [
        ("Ben", "ben", true),
        ("ben", "BEN", true),
        ("JÖRG", "jörg", true),
        ("Jo\u{308}rg", "JÖRG", true),
        ("CORP\\Ben", "corp\\ben", true),
        ("ben", "CORP\\ben", false),
        ("ben", "anna", false),
    ] {
        let (sees, warnings) = Host::NoAccounts.ask(typed, &format!("acl-users-allow={entry}"));
        assert_eq!(sees, is_same, "{typed} {entry}");
        assert!(warnings.is_empty(), "{warnings:?}");
        let acl = format!("acl-users-allow=ALL\nacl-users-deny={entry}");
        assert_eq!(
            Host::NoAccounts.ask(typed, &acl).0,
            !is_same,
            "{typed} {entry}"
        );
    }
    let acl = "acl-users-allow=ALL\nacl-users-deny=anna ben";
    assert!(!Host::NoAccounts.ask("Ben", acl).0);
    let acl = "acl-groups-allow=ALL\nacl-groups-deny=Staff";
    assert!(!Host::NoAccounts.ask("BEN", acl).0);
    assert!(Host::NoAccounts.ask("anna", acl).0);
}

#[test]
fn deleted_account_is_a_note_in_an_allow_list_and_a_warning_in_a_deny_list() {
    let text = "[p]\nhost=s1\nacl-users-allow=gone,ben.old\nacl-users-deny=gone2\n";
    let (profiles, _) = SessionProfiles::parse("profiles", text).unwrap();
    for list in profiles.name_lists() {
        for entry in &list.entries {
            let meaning = Host::Files.meaning(list.kind, entry);
            let problems = list.problems(|_, own| (own == entry).then_some(&meaning), true);
            assert_eq!(problems.len(), 1, "{entry}");
            assert_eq!(problems[0].is_note(), !list.is_deny_list, "{entry}");
        }
    }
}

//! Regression tests for faults of x2gobroker 0.0.4.3, one test per fault.

use super::{ids, lets_alice_in, line, lines, parse, sees};
use crate::access::acl::{ClientName, ClientNames};
use crate::frontend::golden;
use crate::profiles::{SessionProfile, SessionProfiles};

fn profile<'a>(profiles: &'a SessionProfiles, id: &str) -> &'a SessionProfile {
    profiles.get(id).expect(id)
}

#[test]
fn one_invalid_number_does_not_hide_other_profiles() {
    // With either file, the original answers 500 to every `listsessions`.
    let config = |case| golden::file(case, "sessionprofiles.conf");
    let (profiles, problems) = parse(&(config("profiles-bad-number") + "\n[good]\nname=Good\n"));
    assert_eq!(ids(&profiles), ["good"]);
    let expected = "[p] width: this is not a number; write one, or not-set";
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(problems[0].ends_with(expected), "{problems:?}");

    let (profiles, problems) = parse(&config("profiles-empty-number-select"));
    assert_eq!(ids(&profiles), ["good", "p"]);
    let empty = lines(profile(&profiles, "p"));
    assert!(empty.contains(&"width=800".to_owned()), "{empty:?}");
    assert_eq!(problems, Vec::<String>::new());
}

#[test]
fn profile_lists_are_not_evaluated() {
    for (value, expected) in [
        ("['A','B']", "A,B"),
        ("[1+1]", "1+1"),
        ("['a'*3]", "a,*3"),
        ("[x for x in 'ab']", "x for x in 'ab'"),
        ("[len('abc')]", "len('abc')"),
        ("[{'a': 1}]", "{'a': 1}"),
        ("[['a']]", "['a']"),
        ("[f'{1}']", "f'{1}'"),
    ] {
        let shown = line(&format!("applications={value}"), "applications");
        assert_eq!(shown, Some(format!("applications={expected}")), "{value}");
    }
    // A rule with more than a plain list disables its profile, so that no deny rule is missed.
    for list in [
        "['AL'+'L']",
        "['bo' 'b']",
        "['CORP\\\\bob']",
        "[u'bob']",
        "['bob'",
        "['bob]",
        "['alice', 'bob]",
        "[['bob']]",
        "list('bob')]",
    ] {
        let rule = format!("[p]\nacl-users-allow=ALL\nacl-users-deny={list}\n");
        let (profiles, problems) = parse(&rule);
        assert!(profiles.is_empty(), "{list}");
        assert!(
            problems[0].contains("acl-users-deny: this is not a list"),
            "{problems:?}"
        );
    }
    for list in [
        "['bob']",
        "[\"bob\",]",
        "[bob, 'carol']",
        "bob",
        "['o.bob', 'bob' , ]",
    ] {
        let rule = format!("[p]\nacl-users-allow=ALL\nacl-users-deny={list}\n");
        let (profiles, _) = parse(&rule);
        let acl = &profile(&profiles, "p").acl;
        assert!(!sees(acl, "bob", &ClientNames::default()), "{list}");
        assert!(lets_alice_in(acl), "{list}");
    }
}

#[test]
fn host_names_in_client_lists_are_resolved() {
    let text = "[p]\nacl-clients-allow=desk1.lab.test, desk2\n";
    let (profiles, problems) = parse(text);
    assert_eq!(problems, Vec::<String>::new());
    let acl = &profile(&profiles, "p").acl;
    let known = |address: &str| {
        let name = ClientName::parse("desk1.lab.test").unwrap();
        ClientNames::from_iter([(name, vec![address.parse().unwrap()])])
    };
    assert!(sees(acl, "alice", &known("10.77.0.20")));
    assert!(!sees(acl, "alice", &known("10.77.0.21")));
    assert!(!lets_alice_in(acl));
}

#[test]
fn invalid_client_entries_never_grant_access() {
    let counts = "it counts as ALL, so that no client gets access by mistake";
    for (rules, visible, expected) in [
        (
            "acl-clients-allow=10.77.0.0/33, 10.77.0.20",
            true,
            "acl-clients-allow: \"10.77.0.0/33\": the prefix or mask is not valid for this network; it matches nobody".to_owned(),
        ),
        (
            "acl-clients-allow=ALL\nacl-clients-deny=10.9.0.9-10.9.0.1",
            false,
            format!("acl-clients-deny: \"10.9.0.9-10.9.0.1\": a range needs its lowest address first, and two addresses of the same family; {counts}"),
        ),
        (
            "acl-clients-allow=10.77.0.20\nacl-clients-deny=10.9.*\nacl-any-order=allow-deny",
            true,
            format!("acl-clients-deny: \"10.9.*\": this is neither ALL, an address, a network, a range nor a host name; {counts}"),
        ),
    ] {
        let (profiles, problems) = parse(&format!("[p]\n{rules}\n"));
        let acl = &profile(&profiles, "p").acl;
        assert_eq!(lets_alice_in(acl), visible, "{rules}");
        assert_eq!(problems.len(), 1, "{problems:?}");
        assert!(problems[0].ends_with(&expected), "{problems:?}");
    }
}

#[test]
fn acl_any_order_applies_to_all_kinds() {
    for (kind, other, me) in [
        ("users", "groups", "alice"),
        ("groups", "clients", "ALL"),
        ("clients", "users", "10.77.0.20"),
    ] {
        let rules = format!("[p]\nacl-{kind}-allow={me}\nacl-{kind}-deny=ALL\n");
        for (any, own, visible) in [
            ("", "", false),
            ("allow-deny", "", true),
            ("allow-deny", "deny-allow", false),
            ("deny-allow", "allow-deny", true),
            ("", "Allow-Deny", true),
            ("", "sometimes", false),
        ] {
            let orders = format!(
                "acl-any-order={any}\nacl-{kind}-order={own}\nacl-{other}-order=allow-deny\n"
            );
            let (profiles, problems) = parse(&format!("{rules}{orders}"));
            let seen = lets_alice_in(&profile(&profiles, "p").acl);
            assert_eq!(seen, visible, "{orders}");
            let is_overridden = visible && me == "ALL";
            assert_eq!(
                problems.len(),
                usize::from(own == "sometimes" || is_overridden),
                "{problems:?}"
            );
        }
    }
}

mod clients;
mod idle;
mod properties;
mod recorded;

use std::net::IpAddr;

use super::{Acl, Asker, ClientNames, NameList, NamePattern, Order, Rules};
use crate::access::names::Matching;

fn names(list: &[&str]) -> NameList {
    list.iter().map(|name| NamePattern::parse(name)).collect()
}

fn rules(allow: &[&str], deny: &[&str], order: Order) -> Option<Rules<NameList>> {
    Some(Rules {
        allow: names(allow),
        deny: names(deny),
        order,
    })
}

fn client(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// Calls `look` with alice at a client.
fn as_alice<R>(groups: Option<&Matching>, look: impl Fn(&Asker<'_>) -> R) -> R {
    look(&Asker {
        user: Some(&Matching::certain(&["alice"])),
        groups,
        client: Some(client("10.0.0.1")),
        client_names: &ClientNames::default(),
    })
}

#[test]
fn entries_that_may_mean_the_user_match_in_deny_lists_only() {
    let perhaps = Matching {
        possible: vec!["anna ben".into()],
        ..Matching::default()
    };
    let unknown = Matching::of_unknown("ben");
    for (user, list, is_denied, is_allowed) in [
        (&perhaps, &["anna ben"][..], true, false),
        (&perhaps, &["cem"], false, false),
        (&unknown, &["cem"], true, false),
        (&unknown, &["cem", "ben"], true, true),
        (&unknown, &[], false, false),
        (&unknown, &["all"], true, true),
    ] {
        let asker = Asker {
            user: Some(user),
            groups: Some(&Matching::default()),
            client: Some(client("10.0.0.1")),
            client_names: &ClientNames::default(),
        };
        let allows = |users| {
            let acl = Acl {
                users,
                ..Acl::default()
            };
            acl.allows(&asker)
        };
        let denied = !allows(rules(&["ALL"], list, Order::DenyAllow));
        assert_eq!(denied, is_denied, "{list:?}");
        assert_eq!(
            allows(rules(list, &[], Order::DenyAllow)),
            is_allowed,
            "{list:?}"
        );
    }
}

#[test]
fn order_decides_between_allow_and_deny_entries() {
    use Order::{AllowDeny, DenyAllow};
    // (allow, deny, order, alice is allowed)
    let cases: &[(&[&str], &[&str], Order, bool)] = &[
        (&["alice"], &[], DenyAllow, true),
        (&["bob"], &[], DenyAllow, false),
        (&["ALL"], &[], DenyAllow, true),
        (&["alice"], &["ALL"], DenyAllow, false),
        (&["alice"], &["ALL"], AllowDeny, true),
        (&["ALL"], &["alice"], DenyAllow, false),
        (&["ALL"], &["alice"], AllowDeny, true),
        (&[], &["alice"], DenyAllow, false),
        (&[], &["bob"], DenyAllow, false),
        (&[], &["bob"], AllowDeny, false),
        (&[], &[], DenyAllow, false),
    ];
    for (allow, deny, order, expected) in cases {
        let acl = Acl {
            users: rules(allow, deny, *order),
            ..Acl::default()
        };
        let allowed = as_alice(None, |alice| acl.allows(alice));
        assert_eq!(allowed, *expected, "{allow:?} {deny:?} {order:?}");
        assert!(!as_alice(None, |alice| acl.needs_groups(alice)));
    }
}

#[test]
fn groups_decide_if_no_user_entry_matches() {
    use Order::{AllowDeny, DenyAllow};
    let staff = Matching::certain(&["staff", "users"]);
    // (users allow, users deny, groups allow, groups deny, order, alice of staff is allowed,
    // alice's groups must be looked up)
    type Case<'a> = ([&'a [&'a str]; 4], Order, bool, bool);
    let cases: &[Case<'_>] = &[
        ([&[], &[], &["staff"], &[]], DenyAllow, true, true),
        ([&[], &[], &["ALL"], &[]], DenyAllow, true, false),
        ([&[], &[], &["ALL"], &["guests"]], DenyAllow, true, true),
        ([&[], &[], &["ALL"], &["guests"]], AllowDeny, true, false),
        ([&[], &[], &["guests"], &[]], DenyAllow, false, true),
        ([&[], &[], &["staff"], &["ALL"]], DenyAllow, false, false),
        ([&[], &[], &["staff"], &["ALL"]], AllowDeny, true, true),
        ([&[], &[], &[], &["guests"]], DenyAllow, false, false),
        ([&["alice"], &[], &["guests"], &[]], DenyAllow, true, false),
        ([&["alice"], &[], &[], &["staff"]], DenyAllow, true, false),
        ([&["bob"], &[], &["staff"], &[]], DenyAllow, true, true),
        ([&[], &["alice"], &["staff"], &[]], DenyAllow, false, false),
        ([&[], &["bob"], &["staff"], &[]], DenyAllow, true, true),
    ];
    for ([users_allow, users_deny, allow, deny], order, expected, needed) in cases {
        let has_user_rules = !users_allow.is_empty() || !users_deny.is_empty();
        let acl = Acl {
            users: rules(users_allow, users_deny, *order).filter(|_| has_user_rules),
            groups: rules(allow, deny, *order),
            clients: None,
        };
        let allowed = as_alice(Some(&staff), |alice| acl.allows(alice));
        assert_eq!(allowed, *expected, "{acl:?}");
        let asked = as_alice(None, |alice| acl.needs_groups(alice));
        assert_eq!(asked, *needed, "{acl:?}");
        // Unknown groups never allow access, and change nothing where no lookup is needed.
        let unknown = as_alice(None, |alice| acl.allows(alice));
        assert_eq!(unknown, *expected && !needed, "{acl:?}");
    }
}

#[test]
fn groups_are_not_needed_for_denied_clients_or_anonymous_users() {
    let acl = Acl {
        clients: Some(Rules::default()),
        groups: rules(&["staff"], &[], Order::DenyAllow),
        users: None,
    };
    assert!(!as_alice(None, |alice| acl.needs_groups(alice)));
    let acl = Acl {
        clients: None,
        ..acl
    };
    assert!(as_alice(None, |alice| acl.needs_groups(alice)));
    let anonymous = |alice: &Asker<'_>| {
        let anonymous = Asker {
            user: None,
            ..*alice
        };
        (acl.needs_groups(&anonymous), acl.allows(&anonymous))
    };
    assert_eq!(as_alice(None, anonymous), (false, false));
}

#[test]
fn acl_that_allows_nobody_is_closed() {
    use Order::{AllowDeny, DenyAllow};
    let acl = |users, groups| Acl {
        users,
        groups,
        clients: None,
    };
    for (acl, closed) in [
        (Acl::default(), false),
        (acl(rules(&["alice"], &[], DenyAllow), None), false),
        (acl(rules(&["ALL"], &["alice"], DenyAllow), None), false),
        (acl(rules(&[], &["alice"], DenyAllow), None), true),
        (acl(rules(&["alice"], &["alice"], DenyAllow), None), true),
        (acl(rules(&["alice"], &["ALL"], AllowDeny), None), false),
        (acl(rules(&["alice"], &["ALL"], DenyAllow), None), true),
        // Users whom no list names can be allowed by a group, those whom the list denies can't.
        (
            acl(
                rules(&[], &["bob"], DenyAllow),
                rules(&["staff"], &[], DenyAllow),
            ),
            false,
        ),
        (
            acl(
                rules(&[], &["ALL"], DenyAllow),
                rules(&["staff"], &[], DenyAllow),
            ),
            true,
        ),
        (acl(None, rules(&[], &[], DenyAllow)), true),
    ] {
        assert_eq!(acl.is_closed(), closed, "{acl:?}");
    }
}

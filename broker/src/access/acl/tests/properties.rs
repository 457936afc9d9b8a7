//! Property tests of ACLs.

use proptest::prelude::{Just, Strategy, any, prop_assert, prop_assert_eq, prop_oneof, proptest};

use super::super::ClientList;
use super::client;
use crate::access::acl::{
    Acl, Asker, ClientName, ClientNames, ClientPattern, List, NamePattern, Order, Rules,
};
use crate::access::names::Matching;

const CLIENTS: [&str; 7] = [
    "ALL",
    "10.0.0.1",
    "10.0.0.0/30",
    "10.0.0.2-10.9.0.1",
    "fd00::/8",
    "desk",
    "unresolved",
];

fn any_rules<P, L>(
    entry: impl Strategy<Value = P> + Clone + 'static,
) -> impl Strategy<Value = Option<Rules<L>>>
where
    P: Clone + std::fmt::Debug + 'static,
    L: List + FromIterator<P> + Clone + std::fmt::Debug + 'static,
{
    let list = proptest::collection::vec(entry, 0..4).prop_map(L::from_iter);
    let order = prop_oneof![Just(Order::DenyAllow), Just(Order::AllowDeny)];
    let rules = (list.clone(), list, order);
    let rules = rules.prop_map(|(allow, deny, order)| Rules { allow, deny, order });
    proptest::option::of(rules)
}

fn any_name() -> impl Strategy<Value = NamePattern> + Clone {
    let names = proptest::sample::select(vec!["a", "b", "c", "ALL"]);
    names.prop_map(NamePattern::parse)
}

fn any_client() -> impl Strategy<Value = ClientPattern> + Clone {
    let clients = proptest::sample::select(CLIENTS.to_vec());
    clients.prop_map(|text| ClientPattern::parse(text).unwrap())
}

pub(super) fn any_acl() -> impl Strategy<Value = Acl> {
    let parts = (
        any_rules(any_client()),
        any_rules(any_name()),
        any_rules(any_name()),
    );
    parts.prop_map(|(clients, users, groups)| Acl {
        clients,
        users,
        groups,
    })
}

/// An owned [`Asker`].
#[derive(Clone, Debug)]
struct User {
    user: Option<&'static str>,
    groups: Option<Vec<&'static str>>,
    at: &'static str,
}

fn any_user() -> impl Strategy<Value = User> {
    let user = proptest::sample::select(vec![Some("a"), Some("b"), Some("d"), None]);
    let groups = proptest::collection::vec(proptest::sample::select(vec!["a", "b", "d"]), 0..3);
    let groups = proptest::option::of(groups);
    let at = proptest::sample::select(vec!["10.0.0.1", "10.0.0.2", "10.9.0.1", "fd00::1"]);
    (user, groups, at).prop_map(|(user, groups, at)| User { user, groups, at })
}

impl User {
    fn ask<R>(&self, look: impl FnOnce(&Asker<'_>) -> R) -> R {
        let desk = ClientName::parse("desk").unwrap();
        let client_names = ClientNames::from_iter([(desk, vec![client("10.0.0.2")])]);
        let user = self.user.map(|user| Matching::certain(&[user]));
        let groups = self.groups.as_deref().map(Matching::certain);
        look(&Asker {
            user: user.as_ref(),
            groups: groups.as_ref(),
            client: Some(client(self.at)),
            client_names: &client_names,
        })
    }

    fn sees(&self, acl: &Acl) -> bool {
        self.ask(|asker| acl.allows(asker))
    }
}

/// Adds an entry to the deny list, which is created if missing.
fn with_deny<P, L>(rules: &Option<Rules<L>>, pattern: P) -> Option<Rules<L>>
where
    L: Default + Clone + Extend<P>,
{
    let mut rules = rules.clone().unwrap_or_default();
    rules.deny.extend([pattern]);
    Some(rules)
}

/// Copies rules into another kind of list.
fn convert<A: AsRef<[ClientPattern]>, B: FromIterator<ClientPattern>>(
    rules: &Rules<A>,
) -> Rules<B> {
    let [allow, deny] =
        [&rules.allow, &rules.deny].map(|list| list.as_ref().iter().cloned().collect());
    Rules {
        allow,
        deny,
        order: rules.order,
    }
}

fn reversed(rules: &Option<Rules<ClientList>>) -> Option<Rules<ClientList>> {
    let rules = rules.as_ref()?;
    // A duplicate entry changes nothing.
    let allow = rules.allow.iter().rev().chain(rules.allow.last());
    Some(Rules {
        allow: allow.cloned().collect(),
        deny: rules.deny.iter().rev().cloned().collect(),
        order: rules.order,
    })
}

proptest! {
    #[test]
    fn adding_a_deny_entry_never_allows_more(
        acl in any_acl(),
        name in any_name(),
        pattern in any_client(),
        user in any_user(),
    ) {
        let before = user.sees(&acl);
        let stricter = [
            Acl { users: with_deny(&acl.users, name.clone()), ..acl.clone() },
            Acl { groups: with_deny(&acl.groups, name), ..acl.clone() },
            Acl { clients: with_deny(&acl.clients.clone().map(|it| convert::<_, Vec<_>>(&it)), pattern).map(|it| convert(&it)), ..acl.clone() },
        ];
        for stricter in &stricter {
            prop_assert!(before || !user.sees(stricter), "{acl:?} became {stricter:?}");
        }
    }

    #[test]
    fn the_order_of_entries_changes_nothing(acl in any_acl(), user in any_user()) {
        let turned = Acl {
            clients: reversed(&acl.clients),
            ..acl.clone()
        };
        prop_assert_eq!(user.sees(&acl), user.sees(&turned));
    }

    #[test]
    fn groups_matter_only_if_they_are_needed(
        acl in any_acl(),
        user in any_user(),
        known in any::<bool>(),
    ) {
        let unknown = User { groups: None, ..user };
        let needed = unknown.ask(|asker| acl.needs_groups(asker));
        let groups = user.groups.clone().unwrap_or_default();
        let looked_up = User { groups: known.then_some(groups), ..user };
        if needed {
            prop_assert!(!unknown.sees(&acl));
        } else {
            prop_assert_eq!(unknown.sees(&acl), looked_up.sees(&acl));
        }
    }
}

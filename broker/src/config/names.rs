//! The users that `x2gobroker.conf` names. [`crate::live_config::listed_names`] looks them up, and
//! reports those that do not exist.

use std::sync::Arc;

use proto::logins::LoginRule;

use super::raw::RawConfig;
use crate::access::system::Kind;
use crate::profiles::{Home, NamesOfKey};

pub(super) fn names(raw: &RawConfig<'_>) -> Arc<[NamesOfKey]> {
    let mut lists = Vec::new();
    for key in raw.keys_of("logins") {
        // Invalid lines have errors.
        let Ok(rule) = LoginRule::parse(key.name(), key.value()) else {
            continue;
        };
        let users = rule.user().into_iter().map(Arc::from).collect();
        let accounts = rule.accounts().map(Arc::from).collect();
        for (home, entries) in [(Home::Users, users), (Home::Servers, accounts)] {
            lists.push(NamesOfKey {
                kind: Kind::User,
                entries,
                is_deny_list: false,
                home,
                place: key.problem("").as_warning(),
            });
        }
    }
    lists.into()
}

#[cfg(test)]
mod tests {
    use crate::access::names::{Identity, Meaning};
    use crate::config::tests::parse;

    #[test]
    fn names_without_accounts_are_reported_with_their_lines() {
        let text = "[logins]\nann = kiosk, guest\nCORP\\* = %u\n";
        let (config, _) = parse(text);
        let unknown = Meaning::of("ann", |_| Ok::<_, !>(None), |_| Ok(None)).unwrap();
        let only_ann = |name: &str| {
            let ann = Identity {
                id: 1000,
                members: Vec::new(),
            };
            Ok::<_, !>((name == "ann").then_some(ann))
        };
        let similar = Meaning::of("ann@corp.example", only_ann, |_| Ok(None)).unwrap();
        let found = |meaning: &Meaning, has_accounts| -> Vec<String> {
            let lists = config.names.iter();
            lists
                .flat_map(|list| list.problems(|_, _| Some(meaning), has_accounts))
                .map(|problem| problem.to_string())
                .collect()
        };
        let user = "x2gobroker.conf:2: [logins] ann: no user is called \"ann\"; check the spelling";
        assert_eq!(found(&unknown, true), [user]);
        assert!(found(&unknown, false).is_empty());
        assert!(found(&similar, false).is_empty());
    }
}

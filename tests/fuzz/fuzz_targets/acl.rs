//! Fuzz target: ACLs. An additional deny entry must never allow more.
#![no_main]

use std::net::{IpAddr, Ipv4Addr};

use broker::access::acl::{Acl, Asker, ClientNames, ClientPattern, NamePattern};
use broker::access::names::Matching;
use broker::profiles::SessionProfiles;
use libfuzzer_sys::arbitrary::{self, Arbitrary};
use libfuzzer_sys::fuzz_target;

#[derive(Arbitrary, Debug)]
struct Input<'a> {
    /// Lines of a profile. Only ACL options are used.
    lines: &'a str,
    user: Option<&'a str>,
    groups: Option<Vec<&'a str>>,
    client: [u8; 4],
    more: &'a str,
    kind: u8,
}

fuzz_target!(|input: Input<'_>| {
    let lines = input.lines.lines();
    let lines: String = lines
        .filter(|line| line.starts_with("acl-"))
        .flat_map(|line| [line, "\n"])
        .collect();
    let text = format!("[p]\n{lines}");
    let Ok((profiles, _)) = SessionProfiles::parse("profiles", &text) else {
        return;
    };
    let Some(profile) = profiles.get("p") else {
        return;
    };
    let user = input.user.map(|user| Matching::certain(&[user]));
    let groups = input.groups.map(|groups| Matching::certain(&groups));
    let asker = Asker {
        user: user.as_ref(),
        groups: groups.as_ref(),
        client: Some(IpAddr::V4(Ipv4Addr::from(input.client))),
        client_names: &ClientNames::default(),
    };
    let acl = &profile.acl;
    if acl.needs_groups(&asker) {
        assert!(
            !acl.allows(&asker),
            "access was allowed with unknown groups"
        );
    }
    if let Some(stricter) = with_one_more_deny(acl, input.kind, input.more)
        && stricter.allows(&asker)
    {
        assert!(
            acl.allows(&asker),
            "an additional deny entry allows more: {acl:?}"
        );
    }
});

/// Adds an entry to an existing deny list. Returns `None` without such a list, because a new list
/// would change the rule itself.
fn with_one_more_deny(acl: &Acl, kind: u8, entry: &str) -> Option<Acl> {
    let mut stricter = acl.clone();
    match kind % 3 {
        0 => {
            let pattern = ClientPattern::parse(entry).ok()?;
            let deny = &mut stricter.clients.as_mut()?.deny;
            *deny = deny.iter().cloned().chain([pattern]).collect();
        }
        1 => stricter
            .users
            .as_mut()?
            .deny
            .extend([NamePattern::parse(entry)]),
        _ => stricter
            .groups
            .as_mut()?
            .deny
            .extend([NamePattern::parse(entry)]),
    }
    Some(stricter)
}

//! Who gets a profile, worked out from its ACL.

use std::collections::HashSet;
use std::net::IpAddr;

use super::idle::{sample_addresses, text_of};
use super::matching::List;
use super::{Acl, Asker, ClientList, ClientNames, Doubt, Match, NameList, Order, Rules, Verdict};
use crate::access::names::{Matching, normal_form};

impl Acl {
    /// Returns whether a user whom no list names gets the profile, from a suitable client.
    pub fn admits_strangers(&self) -> bool {
        let nobody = Matching::default();
        let stranger = Asker {
            user: Some(&nobody),
            groups: Some(&nobody),
            client: None,
            client_names: &ClientNames::default(),
        };
        !self.is_closed() && self.about_user(&stranger, Doubt::Against).allows()
    }

    /// Returns an IP version that gets in although all addresses of the other one are denied, and no entry names it.
    pub fn forgotten_ip_version(&self) -> Option<&'static str> {
        let rules = self.clients.as_ref().filter(|_| !self.is_closed())?;
        let patterns = || rules.allow.iter().chain(rules.deny.iter());
        let (ipv4, ipv6): (Vec<_>, Vec<_>) =
            sample_addresses(patterns()).partition(IpAddr::is_ipv4);
        let is_in =
            |list: &ClientList, address| list.iter().any(|pattern| pattern.contains(address));
        let is_allowed = |address: &IpAddr| {
            rules.verdict(Doubt::Against, |list| Match::from(is_in(list, *address)))
                == Verdict::Allowed
        };
        let is_named = |address: &IpAddr| {
            patterns().any(|pattern| pattern.is_network() && pattern.contains(*address))
        };
        let is_forgotten = |own: &[IpAddr], other: &[IpAddr]| {
            own.iter().any(is_allowed) && !own.iter().any(is_named) && !other.iter().any(is_allowed)
        };
        if is_forgotten(&ipv6, &ipv4) {
            return Some("IPv6");
        }
        is_forgotten(&ipv4, &ipv6).then_some("IPv4")
    }

    /// Returns a phrase such as "everybody, from anywhere".
    pub fn audience(&self) -> String {
        if self.is_closed() {
            return "nobody".to_owned();
        }
        format!("{}, from {}", self.people(), self.places())
    }

    fn people(&self) -> String {
        let [users, groups] =
            [&self.users, &self.groups].map(|rules| rules.as_ref().map(deciding_names));
        let ((allowed_users, denied_users), (allowed_groups, denied_groups)) =
            (users.unwrap_or_default(), groups.unwrap_or_default());
        // If the user lists decide about everybody, the groups are never asked.
        let asks_groups = self
            .users
            .as_ref()
            .is_none_or(|rules| !rules.allow.has_all() && !rules.deny.has_all());
        let of_groups = |names: Vec<String>| {
            let names = names.into_iter().filter(move |_| asks_groups);
            names.map(|name| format!("group {name}"))
        };
        let denied = Vec::from_iter(denied_users.into_iter().chain(of_groups(denied_groups)));
        if self.admits_strangers() {
            return with_exceptions("everybody".to_owned(), &denied);
        }
        let allowed_groups = Vec::from_iter(of_groups(allowed_groups));
        let exceptions = if allowed_groups.is_empty() {
            &[]
        } else {
            denied.as_slice()
        };
        with_exceptions(
            listed(&[allowed_users, allowed_groups].concat()),
            exceptions,
        )
    }

    fn places(&self) -> String {
        let Some(rules) = &self.clients else {
            return "anywhere".to_owned();
        };
        let texts = |list: &ClientList| Vec::from_iter(list.iter().map(text_of));
        let allowed = if rules.allow.has_all() {
            "anywhere".to_owned()
        } else {
            listed(&texts(&rules.allow))
        };
        match rules.order {
            Order::DenyAllow => with_exceptions(allowed, &texts(&rules.deny)),
            Order::AllowDeny => allowed,
        }
    }
}

/// Returns the names that the lists allow, and those that they deny.
fn deciding_names(rules: &Rules<NameList>) -> (Vec<String>, Vec<String>) {
    let without = |list: &NameList, winner: Option<&NameList>| {
        let overridden: HashSet<String> = winner
            .iter()
            .flat_map(|list| list.names())
            .map(|name| normal_form(name))
            .collect();
        let stands = |name: &&str| {
            !winner.is_some_and(List::has_all) && !overridden.contains(&normal_form(name))
        };
        Vec::from_iter(
            list.names()
                .map(AsRef::as_ref)
                .filter(stands)
                .map(str::to_owned),
        )
    };
    match rules.order {
        Order::DenyAllow => (
            without(&rules.allow, Some(&rules.deny)),
            without(&rules.deny, None),
        ),
        Order::AllowDeny => (
            without(&rules.allow, None),
            without(&rules.deny, Some(&rules.allow)),
        ),
    }
}

fn with_exceptions(text: String, exceptions: &[String]) -> String {
    if exceptions.is_empty() {
        return text;
    }
    format!("{text} except {}", listed(exceptions))
}

fn listed(names: &[String]) -> String {
    match names.split_at_checked(MAX_SHOWN) {
        Some((first, rest)) if !rest.is_empty() => {
            format!("{} and {} more", first.join(", "), rest.len())
        }
        _ => names.join(", "),
    }
}

const MAX_SHOWN: usize = 5;

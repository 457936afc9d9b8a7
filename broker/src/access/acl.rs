//! Access control lists (ACLs) of session profiles.
//!
//! The rules are those of x2gobroker 0.0.4.3. Clients are checked first, then users, then
//! groups. If there is a client list, it must allow the client. Without user and group lists
//! all users are allowed; with them, a user must be allowed by name or by group. A deny list
//! alone denies all users.
//!
//! [`crate::access::names`] decides whom an entry means.
//!
//! Unknown facts never widen access. If it is unknown whether an entry means the user or the client, for
//! example after a failed lookup, it matches in a deny list, but not in an allow list.

mod asker;
mod audience;
mod client;
mod idle;
mod matching;
mod name;

use std::collections::HashSet;
use std::sync::Arc;

pub use asker::Asker;
pub use client::{ClientList, ClientName, ClientNames, ClientPattern, ClientPatternError};
pub use idle::{IdleEntry, Subject};
pub use matching::List;
use matching::Match;
pub use name::{NameList, NamePattern};

use super::names::{Entry, Matching};
use super::system::Kind;

/// Which of two lists wins when both match.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Order {
    /// A deny match wins.
    #[default]
    DenyAllow,
    /// An allow match wins.
    AllowDeny,
}

/// The allow and deny lists of one kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules<L> {
    pub allow: L,
    pub deny: L,
    /// The list that wins if both match.
    pub order: Order,
}

/// The ACL of a session profile.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acl {
    /// Set when there is a client list, even an empty one.
    pub clients: Option<Rules<ClientList>>,
    /// Set when there is a user list, even an empty one.
    pub users: Option<Rules<NameList>>,
    /// Set when there is a group list, even an empty one.
    pub groups: Option<Rules<NameList>>,
}

/// The result of the lists of one kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Allowed,
    Denied,
    NoMatch,
}

/// The lists that have decided about a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// There are no lists of users or groups.
    Open,
    ClientDenied,
    ClientNotListed,
    /// The lists depend on the address of the client, which is unknown.
    ClientUnknown,
    UserAllowed,
    UserDenied,
    GroupAllowed,
    GroupDenied,
    /// No list has the user, or a group of the user.
    NotListed,
}

impl Reason {
    pub fn allows(self) -> bool {
        matches!(self, Self::Open | Self::UserAllowed | Self::GroupAllowed)
    }
}

/// How to treat entries for which it is unknown whether they match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Doubt {
    /// To the user's disadvantage: deny entries match, allow entries do not.
    Against,
    /// To the user's advantage: allow entries match, deny entries do not.
    For,
}

impl Acl {
    /// Returns whether this user may see and use the profile.
    pub fn allows(&self, asker: &Asker<'_>) -> bool {
        self.decide(asker, Doubt::Against)
    }

    /// Returns whether the ACL denies all users, with any name, group and address.
    pub fn is_closed(&self) -> bool {
        if self.clients.as_ref().is_some_and(Rules::is_closed) {
            return true;
        }
        match (&self.users, &self.groups) {
            (None, None) => false,
            (None, Some(groups)) => groups.is_closed(),
            (Some(users), None) => users.is_closed(),
            // A group list can allow users whom the user lists do not name.
            (Some(users), Some(groups)) => {
                users.denies_all() || (users.is_closed() && groups.is_closed())
            }
        }
    }

    /// Returns whether the lists of users or of clients have no entry at all, as after the removal of the last one.
    pub fn is_emptied(&self) -> bool {
        (self.users == Some(Rules::default()) && self.groups.is_none())
            || self.clients == Some(Rules::default())
    }

    /// Returns whether the result depends on the groups of the user, which are unknown. Only then should
    /// the caller look them up and check again.
    pub fn needs_groups(&self, asker: &Asker<'_>) -> bool {
        let groups_are_unknown = asker.user.is_some() && asker.groups.is_none();
        groups_are_unknown
            && self.groups.is_some()
            && self.decide(asker, Doubt::For)
            && !self.decide(asker, Doubt::Against)
    }

    /// Returns the number of entries in all lists.
    pub fn n_entries(&self) -> usize {
        let of_names = self
            .users
            .iter()
            .chain(&self.groups)
            .map(|it| it.allow.names.len() + it.deny.names.len());
        let of_clients = self.clients.iter().map(|it| it.allow.len() + it.deny.len());
        of_names.chain(of_clients).sum()
    }

    /// Returns the entries of the user and group lists of ACLs. A list that they share is read once.
    pub fn names_in<'a>(
        acls: impl Iterator<Item = &'a Self>,
    ) -> impl Iterator<Item = (Kind, &'a Entry)> {
        let mut seen = HashSet::new();
        acls.flat_map(|acl| [(Kind::User, &acl.users), (Kind::Group, &acl.groups)])
            .filter_map(|(kind, rules)| Some((kind, rules.as_ref()?)))
            .flat_map(|(kind, rules)| [(kind, &rules.allow), (kind, &rules.deny)])
            .filter(move |(_, list)| seen.insert(Arc::as_ptr(&list.names)))
            .flat_map(|(kind, list)| list.names().map(move |name| (kind, name)))
    }

    /// Like [`Self::names_in`], for the names of clients.
    pub fn client_names_in<'a>(
        acls: impl Iterator<Item = &'a Self>,
    ) -> impl Iterator<Item = &'a ClientName> {
        let mut seen = HashSet::new();
        acls.flat_map(|acl| &acl.clients)
            .flat_map(|rules| [&rules.allow, &rules.deny])
            .filter(move |list| seen.insert(list.as_ptr()))
            .flat_map(|list| list.iter().filter_map(ClientPattern::name))
    }

    /// Returns why the ACL allows or denies the user. Without `knows_client`, it ignores the lists of clients.
    pub fn reason(&self, asker: &Asker<'_>, knows_client: bool) -> Reason {
        let of_client = self.against_client(asker).filter(|_| knows_client);
        of_client.unwrap_or_else(|| self.about_user(asker, Doubt::Against))
    }

    /// Returns whether the ACL allows the user. `doubt` is about the user and the groups only.
    fn decide(&self, asker: &Asker<'_>, doubt: Doubt) -> bool {
        self.against_client(asker).is_none() && self.about_user(asker, doubt).allows()
    }

    fn against_client(&self, asker: &Asker<'_>) -> Option<Reason> {
        let verdict = self.clients.as_ref()?.verdict(Doubt::Against, |list| {
            client::matches(list, asker.client, asker.client_names)
        });
        match verdict {
            Verdict::Allowed => None,
            _ if asker.client.is_none() => Some(Reason::ClientUnknown),
            Verdict::Denied => Some(Reason::ClientDenied),
            Verdict::NoMatch => Some(Reason::ClientNotListed),
        }
    }

    fn about_user(&self, asker: &Asker<'_>, doubt: Doubt) -> Reason {
        if self.users.is_none() && self.groups.is_none() {
            return Reason::Open;
        }
        let nobody = Matching::default();
        let unknown = Matching::of_unknown_groups();
        let (user, groups) = match asker.user {
            Some(user) => (user, asker.groups.unwrap_or(&unknown)),
            // An anonymous client has no name and no groups.
            None => (&nobody, &nobody),
        };
        let verdict = |rules: &Option<Rules<NameList>>, names| {
            let verdict =
                |rules: &Rules<NameList>| rules.verdict(doubt, |list| list.matches(names));
            rules.as_ref().map_or(Verdict::NoMatch, verdict)
        };
        match verdict(&self.users, user) {
            Verdict::Allowed => Reason::UserAllowed,
            Verdict::Denied => Reason::UserDenied,
            Verdict::NoMatch => match verdict(&self.groups, groups) {
                Verdict::Allowed => Reason::GroupAllowed,
                Verdict::Denied => Reason::GroupDenied,
                Verdict::NoMatch => Reason::NotListed,
            },
        }
    }
}

impl<L: List> Rules<L> {
    /// Returns whether the lists allow nobody.
    fn is_closed(&self) -> bool {
        let allowed_are_denied = self.order == Order::DenyAllow && self.allow.is_within(&self.deny);
        self.allow.is_empty() || allowed_are_denied || self.denies_all()
    }

    /// Returns whether `ALL` in the deny list decides for everybody.
    fn denies_all(&self) -> bool {
        let wins = self.order == Order::DenyAllow || self.allow.is_empty();
        wins && self.deny.has_all()
    }

    /// `matches` returns whether a list means the user or the client.
    fn verdict(&self, doubt: Doubt, matches: impl Fn(&L) -> Match) -> Verdict {
        let is_in = |list: &L, if_unknown: bool| match matches(list) {
            Match::Yes => true,
            Match::No => false,
            Match::Unknown => if_unknown,
        };
        let in_allow = is_in(&self.allow, doubt == Doubt::For);
        let in_deny = is_in(&self.deny, doubt == Doubt::Against);
        Verdict::of((in_allow, in_deny), self.order)
    }
}

impl Verdict {
    /// `matches` tells whether the allow list and the deny list match.
    fn of(matches: (bool, bool), order: Order) -> Self {
        match (matches, order) {
            ((false, false), _) => Self::NoMatch,
            ((true, false), _) | ((true, true), Order::AllowDeny) => Self::Allowed,
            ((false, true), _) | ((true, true), Order::DenyAllow) => Self::Denied,
        }
    }
}

#[cfg(test)]
mod tests;

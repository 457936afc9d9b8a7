//! Lists of users and groups, and how they match.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::matching::{ALL, List, Match};
use crate::access::names::{Entry, Matching};

/// An entry of a user or group list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NamePattern {
    /// `ALL`, in any case.
    Any,
    Name(Entry),
}

/// A user or group list. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NameList {
    has_all: bool,
    pub(super) names: Arc<BTreeSet<Entry>>,
}

impl NamePattern {
    pub fn parse(text: &str) -> Self {
        if text.eq_ignore_ascii_case(ALL) {
            Self::Any
        } else {
            Self::Name(text.into())
        }
    }
}

impl NameList {
    /// The entries except for `ALL`.
    pub fn names(&self) -> impl Iterator<Item = &Entry> {
        self.names.iter()
    }

    /// Whether the list has one of the entries that mean a user. Takes no longer for a long list.
    pub(super) fn matches(&self, user: &Matching) -> Match {
        let has = |entries: &[Entry]| entries.iter().any(|entry| self.names.contains(entry));
        let has_others = !self.names.is_empty();
        if self.has_all || has(&user.certain) {
            Match::Yes
        } else if has(&user.possible) || (user.others_are_possible && has_others) {
            Match::Unknown
        } else {
            Match::No
        }
    }
}

impl List for NameList {
    fn is_empty(&self) -> bool {
        !self.has_all && self.names.is_empty()
    }

    fn has_all(&self) -> bool {
        self.has_all
    }

    fn is_within(&self, other: &Self) -> bool {
        (other.has_all || !self.has_all) && self.names.is_subset(&other.names)
    }
}

impl FromIterator<NamePattern> for NameList {
    fn from_iter<I: IntoIterator<Item = NamePattern>>(patterns: I) -> Self {
        let mut list = Self::default();
        list.extend(patterns);
        list
    }
}

impl Extend<NamePattern> for NameList {
    fn extend<I: IntoIterator<Item = NamePattern>>(&mut self, patterns: I) {
        for pattern in patterns {
            match pattern {
                NamePattern::Any => self.has_all = true,
                NamePattern::Name(name) => {
                    Arc::make_mut(&mut self.names).insert(name);
                }
            }
        }
    }
}

//! The entries of all user lists, or of all group lists, by whom they mean.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use proto::is_same_user;

use super::meaning::{Identity, Meaning};
use proto::normal_form;

/// An entry as it is written.
pub type Entry = Arc<str>;

/// The entries that mean one user, or a group of this user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Matching {
    pub certain: Vec<Entry>,
    /// Entries that may mean the user. They match in deny lists only.
    pub possible: Vec<Entry>,
    /// Whether all other entries may mean the user, too, because too little is known about the user.
    pub others_are_possible: bool,
}

/// Whom the entries of all lists mean.
#[derive(Clone, Debug, Default)]
pub struct ListedNames {
    pub users: Listed,
    pub groups: Listed,
}

/// The entries of all lists of one kind. Users with an account on this host are found by ID, others by name.
#[derive(Clone, Debug, Default)]
pub struct Listed {
    /// By the ID of the user or group that they mean.
    by_id: HashMap<u32, Matching>,
    /// Entries without an account, by the names in them, in normal form.
    by_name: HashMap<String, Matching>,
    /// Entries with an account or a group, by the names of the users whom they mean, in normal form. A user
    /// with an account is not looked up here: another account can have a similar name.
    for_users_without_account: HashMap<String, Matching>,
    /// Entries that may mean anybody: they can't be names, or were not looked up yet.
    open: Vec<Entry>,
}

impl Listed {
    /// Adds an entry of a user list. Its meaning is None until a lookup succeeds.
    pub fn add_user(&mut self, entry: &Entry, meaning: Option<&Meaning>) {
        let names = match meaning {
            Some(Meaning::Known(_)) => &mut self.for_users_without_account,
            Some(Meaning::Unknown(_)) | None => &mut self.by_name,
        };
        let with_this_name = names.entry(normal_form(entry)).or_default();
        with_this_name.certain.push(Arc::clone(entry));
        if let Some(Meaning::Unknown(guess)) = meaning {
            for word in &guess.words {
                let with_this_word = self.by_name.entry(word.clone()).or_default();
                with_this_word.possible.push(Arc::clone(entry));
            }
        }
        self.add(entry, meaning);
    }

    /// Adds an entry of a group list.
    pub fn add_group(&mut self, entry: &Entry, meaning: Option<&Meaning>) {
        self.add(entry, meaning);
    }

    fn add(&mut self, entry: &Entry, meaning: Option<&Meaning>) {
        match meaning {
            Some(Meaning::Known(identity)) => {
                let certain = Matching {
                    certain: vec![Arc::clone(entry)],
                    ..Matching::default()
                };
                self.add_for(identity, &certain);
            }
            Some(Meaning::Unknown(guess)) if guess.can_be_name => {
                self.add_possible(entry, guess.probable.iter().map(|(_, identity)| identity));
            }
            Some(Meaning::Unknown(_)) | None => self.open.push(Arc::clone(entry)),
        }
    }

    /// Adds users or groups that an entry may mean.
    pub fn add_possible<'a>(
        &mut self,
        entry: &Entry,
        identities: impl Iterator<Item = &'a Identity>,
    ) {
        let possible = Matching {
            possible: vec![Arc::clone(entry)],
            ..Matching::default()
        };
        for identity in identities {
            self.add_for(identity, &possible);
        }
    }

    /// Adds the names of the users who were in a group at its last lookup.
    pub fn add_last_members(&mut self, entry: &Entry, members: &BTreeSet<String>) {
        for member in members {
            let with_this_name = self.by_name.entry(member.clone()).or_default();
            with_this_name.possible.push(Arc::clone(entry));
        }
    }

    /// Adds entries for a user, or for a group and its members.
    fn add_for(&mut self, identity: &Identity, entries: &Matching) {
        self.by_id.entry(identity.id).or_default().extend(entries);
        for member in &identity.members {
            let of_member = self.for_users_without_account.entry(member.clone());
            of_member.or_default().extend(entries);
        }
    }

    /// Returns the entries for a user with an account. In user lists, `ids` is the user's own ID, and in group
    /// lists the user's groups. `names` are the spellings of the user's name.
    pub fn of_account(&self, ids: &[u32], names: &[&str]) -> Matching {
        let mut all = self.with_open(ids.iter().filter_map(|id| self.by_id.get(id)));
        for name in names {
            // The user's account can be newer than the last lookup of these entries.
            let Some(with_this_name) = self.by_name.get(&normal_form(name)) else {
                continue;
            };
            all.possible.extend_from_slice(&with_this_name.possible);
            for entry in &with_this_name.certain {
                if is_same_user(entry, name) {
                    all.certain.push(Arc::clone(entry));
                } else {
                    // A name that differs only in case can be that of another user.
                    all.possible.push(Arc::clone(entry));
                }
            }
        }
        all
    }

    /// Returns the entries for a user without an account on this host.
    pub fn without_account(&self, name: &str) -> Matching {
        let name = normal_form(name);
        let names = [&self.by_name, &self.for_users_without_account];
        self.with_open(names.into_iter().filter_map(|names| names.get(&name)))
    }

    /// Returns all these entries, and those that may mean anybody.
    fn with_open<'a>(&self, found: impl Iterator<Item = &'a Matching>) -> Matching {
        let mut all = Matching {
            possible: self.open.clone(),
            ..Matching::default()
        };
        for matching in found {
            all.extend(matching);
        }
        all
    }
}

impl Matching {
    pub fn certain(entries: &[&str]) -> Self {
        Self {
            certain: entries.iter().map(|entry| (*entry).into()).collect(),
            ..Self::default()
        }
    }

    /// Returns the entries for a user who could not be looked up: the one with the same name, and perhaps
    /// any other.
    pub fn of_unknown(name: &str) -> Self {
        Self {
            others_are_possible: true,
            ..Self::certain(&[name])
        }
    }

    /// Returns the entries for a user whose groups could not be looked up.
    pub fn of_unknown_groups() -> Self {
        Self {
            others_are_possible: true,
            ..Self::default()
        }
    }

    fn extend(&mut self, others: &Self) {
        self.certain.extend_from_slice(&others.certain);
        self.possible.extend_from_slice(&others.possible);
    }
}

//! A list of recent records with a fixed size, in which no user and no address can displace the others.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;

use proto::normal_form;

pub(crate) trait Item {
    /// As typed, so it may be a password. Empty if the item is about no user.
    fn user(&self) -> &str;
    /// The client's address, or its IPv6 site.
    fn site(&self) -> Option<IpAddr>;
    /// Who caused it, if that is not the user.
    fn subject(&self) -> &str {
        self.user()
    }
    /// The bytes of its texts.
    fn size(&self) -> usize;
}

#[derive(Debug)]
pub(crate) struct Recent<T> {
    /// The oldest first.
    entries: VecDeque<Entry<T>>,
    size: usize,
    max_size: usize,
    hasher: RandomState,
}

#[derive(Debug)]
pub(crate) struct Entry<T> {
    pub(crate) item: T,
    /// In milliseconds since 1970.
    pub(crate) time: u64,
    account: Account,
    /// Hashes of the subject at its site, of the subject, and of the site.
    sources: [Option<u64>; 3],
}

/// What the name service says about the user of an entry. No request waits for that: its duration would tell whether the
/// account exists.
#[derive(Debug, PartialEq, Eq)]
enum Account {
    Unresolved,
    /// Such an entry is never stored.
    Missing,
    /// The name is empty if the entry is about no user.
    Found {
        name: String,
        is_stored: bool,
    },
}

/// An entry as it goes to a file, and comes back.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct Stored<T> {
    pub(crate) time: u64,
    account: String,
    #[serde(flatten)]
    pub(crate) item: T,
}

/// Which entries [`Recent::take_storable`] returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    New,
    All,
}

impl<T: Item> Recent<T> {
    pub(crate) fn new(max_size: usize) -> Self {
        Self {
            entries: VecDeque::new(),
            size: 0,
            max_size,
            hasher: RandomState::new(),
        }
    }

    /// The oldest first.
    pub(crate) fn iter(&self) -> std::collections::vec_deque::Iter<'_, Entry<T>> {
        self.entries.iter()
    }

    pub(crate) fn push(&mut self, item: T, time: u64) {
        let account = match item.user() {
            "" => Account::Found {
                name: String::new(),
                is_stored: false,
            },
            _ => Account::Unresolved,
        };
        self.push_with(item, time, account);
    }

    pub(crate) fn push_stored(
        &mut self,
        Stored {
            time,
            account,
            item,
        }: Stored<T>,
    ) {
        let account = Account::Found {
            name: account,
            is_stored: true,
        };
        self.push_with(item, time, account);
    }

    fn push_with(&mut self, item: T, time: u64, account: Account) {
        let (subject, site) = (normal_form(item.subject()), item.site());
        let hash = |subject: &str, site| self.hasher.hash_one((subject, site));
        let sources = [
            site.map(|_| hash(&subject, site)),
            Some(hash(&subject, None)),
            site.map(|_| hash("", site)),
        ];
        self.push_entry(Entry {
            item,
            time,
            account,
            sources,
        });
    }

    fn push_entry(&mut self, entry: Entry<T>) {
        self.size += entry.size();
        self.entries.push_back(entry);
        if self.size > self.max_size {
            self.make_room();
        }
    }

    /// Puts the entries of an earlier run before those of this one. Both lists have the same limit.
    pub(crate) fn prepend(&mut self, earlier: Self) {
        for entry in std::mem::replace(self, earlier).entries {
            self.push_entry(entry);
        }
    }

    pub(crate) fn remove(&mut self, index: usize) {
        self.size -= self.entries.remove(index).map_or(0, |entry| entry.size());
    }

    pub(crate) fn retain(&mut self, mut is_kept: impl FnMut(&Entry<T>) -> bool) {
        self.entries.retain(|entry| {
            let stays = is_kept(entry);
            self.size -= if stays { 0 } else { entry.size() };
            stays
        });
    }

    /// Frees a tenth, so that this is rare. The oldest entries go first, but those of noisy sources, and then those of
    /// names that were not found or not looked up, before all others.
    fn make_room(&mut self) {
        let mut excess = self.size.saturating_sub(self.max_size / 10 * 9);
        let share = self.max_size / MAX_SOURCES;
        // One site gets half of a subject's share, so that it can't make the subject noisy.
        for (kind, share) in [share / 2, share, share].into_iter().enumerate() {
            let source = |entry: &Entry<T>| entry.sources.get(kind).copied().flatten();
            let mut sizes = HashMap::<u64, usize>::new();
            for entry in self.entries.iter().filter(|_| excess > 0) {
                if let Some(source) = source(entry) {
                    *sizes.entry(source).or_default() += entry.size();
                }
            }
            sizes.retain(|_, size| *size > share);
            let limit = fair_limit(sizes.values().copied().collect(), excess).max(share);
            self.retain(|entry| {
                let size = source(entry).and_then(|source| sizes.get_mut(&source));
                let Some(size) = size.filter(|size| excess > 0 && **size > limit) else {
                    return true;
                };
                *size -= entry.size();
                excess = excess.saturating_sub(entry.size());
                false
            });
        }
        // Without passwords, anybody can invent names, and faster than they are looked up.
        for rank in [Account::Missing, Account::Unresolved] {
            self.retain(|entry| {
                let goes = excess > 0 && entry.account == rank;
                excess = excess.saturating_sub(if goes { entry.size() } else { 0 });
                !goes
            });
        }
        while excess > 0
            && let Some(oldest) = self.entries.pop_front()
        {
            self.size -= oldest.size();
            excess = excess.saturating_sub(oldest.size());
        }
    }

    /// Returns the next names to look up. Each site gets its turn, so a flood delays only its own names.
    pub(crate) fn unresolved(&self, max_names: usize) -> Vec<String> {
        let unresolved = self.iter().rev();
        let unresolved = unresolved.filter(|entry| matches!(entry.account, Account::Unresolved));
        let mut ranked = Vec::from_iter(ranked_by_site(unresolved));
        ranked.sort_by_key(|(rank, _)| *rank);
        let mut seen = std::collections::HashSet::new();
        let names = ranked.into_iter().map(|(_, entry)| entry.item.user());
        let names = names.filter(|name| seen.insert(*name));
        names.take(max_names).map(str::to_owned).collect()
    }

    pub(crate) fn resolve(&mut self, accounts: &HashMap<String, Option<String>>) {
        for entry in &mut self.entries {
            if matches!(entry.account, Account::Unresolved)
                && let Some(account) = accounts.get(entry.item.user())
            {
                entry.account = account
                    .clone()
                    .map_or(Account::Missing, |name| Account::Found {
                        name,
                        is_stored: false,
                    });
            }
        }
    }

    /// Returns entries of accounts and of servers, and marks them as stored.
    pub(crate) fn take_storable(&mut self, scope: Scope) -> Vec<Stored<T>>
    where
        T: Clone,
    {
        let storable = self.entries.iter_mut().filter_map(|entry| {
            let Account::Found { name, is_stored } = &mut entry.account else {
                return None;
            };
            let was_stored = std::mem::replace(is_stored, true);
            (scope == Scope::All || !was_stored).then(|| Stored {
                time: entry.time,
                account: name.clone(),
                item: entry.item.clone(),
            })
        });
        storable.collect()
    }
}

impl<T: Item> Entry<T> {
    pub(crate) fn account(&self) -> Option<&str> {
        match &self.account {
            Account::Found { name, .. } => Some(name),
            Account::Unresolved | Account::Missing => None,
        }
    }

    /// About what it takes in memory.
    fn size(&self) -> usize {
        self.item.size() + size_of::<Self>() + ALLOCATIONS
    }
}

/// Returns the size to which the largest of these must be cut, so that `excess` is freed.
fn fair_limit(mut sizes: Vec<usize>, excess: usize) -> usize {
    sizes.sort_unstable();
    let mut sum = 0;
    let mut n_cut = 0;
    while let Some(largest) = sizes.pop() {
        sum += largest;
        n_cut += 1;
        let limit = sum.saturating_sub(excess) / n_cut;
        if sizes.last().is_none_or(|next| *next <= limit) {
            return limit;
        }
    }
    0
}

/// Numbers the entries of each site, from 1.
pub(crate) fn ranked_by_site<'a, T: Item + 'a>(
    entries: impl Iterator<Item = &'a Entry<T>>,
) -> impl Iterator<Item = (usize, &'a Entry<T>)> {
    let mut counts = HashMap::<_, usize>::new();
    entries.map(move |entry| {
        let count = counts.entry(entry.item.site()).or_default();
        *count += 1;
        (*count, entry)
    })
}

/// A source is noisy if it takes more than this part of the list.
const MAX_SOURCES: usize = 20;
/// The account's name, and what the allocator adds to each text.
const ALLOCATIONS: usize = 64;

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use super::{Item, Recent, Scope};

    impl Item for (String, u32) {
        fn user(&self) -> &str {
            &self.0
        }

        fn site(&self) -> Option<IpAddr> {
            Some(Ipv4Addr::from(self.1).into())
        }

        fn size(&self) -> usize {
            self.0.len()
        }
    }

    #[test]
    fn noisy_user_or_address_displaces_only_its_own_entries() {
        type Flood = fn(u32) -> (String, u32);
        let floods: [(&str, Flood); 5] = [
            ("one address, many names", |n| (format!("guess{n}"), 9)),
            ("one address, one of the users", |_| ("u7".to_owned(), 9)),
            ("one address, all users", |n| (format!("u{}", n % 150), 9)),
            ("one user, many addresses", |n| {
                ("mallory".to_owned(), 10 + n)
            }),
            ("one user behind the router of all", |_| {
                ("Mallory".to_owned(), 1)
            }),
        ];
        for (name, flood) in floods {
            let mut list = Recent::new(100_000);
            for number in 0..150 {
                list.push((format!("u{number}"), 1), 0);
            }
            for number in 0..100_000 {
                list.push(flood(number), 1);
                assert!(list.size <= 100_000);
            }
            let n_kept = list.iter().filter(|entry| entry.time == 0).count();
            assert_eq!(n_kept, 150, "{name}");
            assert_eq!(list.iter().next_back().unwrap().item, flood(99_999));
        }
    }

    #[test]
    fn oldest_entries_go_if_nobody_is_noisy() {
        let mut list = Recent::new(100_000);
        for number in 0..5000 {
            list.push((format!("u{number}"), number), number.into());
        }
        let times = Vec::from_iter(list.iter().map(|entry| entry.time));
        assert!(times.len() > 400);
        assert_eq!(times, Vec::from_iter(5000 - times.len() as u64..5000));
    }

    #[test]
    fn only_entries_of_accounts_are_stored_and_each_once() {
        let mut list = Recent::new(100_000);
        for name in ["Ann", "s3cret", "slow", ""] {
            list.push((name.to_owned(), 1), 0);
        }
        let accounts = [("Ann", Some("ann")), ("s3cret", None)];
        list.resolve(
            &accounts
                .map(|(name, it)| (name.to_owned(), it.map(str::to_owned)))
                .into(),
        );
        assert_eq!(list.unresolved(9), ["slow"]);
        let mut take =
            |scope| Vec::from_iter(list.take_storable(scope).into_iter().map(|it| it.item.0));
        assert_eq!(take(Scope::New), ["Ann", ""]);
        assert!(take(Scope::New).is_empty());
        assert_eq!(take(Scope::All), ["Ann", ""]);
    }
}

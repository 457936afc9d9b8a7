//! The servers on which each user has sessions or reservations, so that a login looks only at these.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use proto::{NodeId, Username};

use super::occupancy::Occupancy;

/// Users with their servers, in parts by the hash of the user. Snapshots share the parts, so that a
/// change copies only one, and the list of parts, since most snapshots have the same users.
#[derive(Clone, Debug, Default)]
pub(super) struct UserIndex(Arc<BTreeMap<u64, Arc<Part>>>);

type Part = BTreeSet<(Username, NodeId)>;

impl UserIndex {
    /// Returns the servers of a user, sorted by name.
    pub(super) fn servers(&self, user: &Username) -> impl Iterator<Item = &NodeId> {
        self.0
            .get(&part_of(user))
            .into_iter()
            .flat_map(|part| part.iter())
            .filter(move |(other, _)| other == user)
            .map(|(_, node)| node)
    }

    /// All users, each once for each of their servers.
    pub(super) fn users(&self) -> impl Iterator<Item = &Username> {
        self.0
            .values()
            .flat_map(|part| part.iter())
            .map(|(user, _)| user)
    }

    /// Applies a change of the users of one server.
    pub(super) fn update(&mut self, node: &NodeId, before: &Occupancy, after: &Occupancy) {
        for user in after.users_missing_in(before) {
            self.part(user).insert((user.clone(), node.clone()));
        }
        for user in before.users_missing_in(after) {
            self.part(user).remove(&(user.clone(), node.clone()));
        }
    }

    fn part(&mut self, user: &Username) -> &mut Part {
        let parts = Arc::make_mut(&mut self.0);
        Arc::make_mut(parts.entry(part_of(user)).or_default())
    }
}

fn part_of(user: &Username) -> u64 {
    let mut hasher = DefaultHasher::new();
    user.hash(&mut hasher);
    hasher.finish() % N_PARTS
}

/// With 50,000 users, a part has about 100 entries, which are searched or copied in microseconds.
const N_PARTS: u64 = 512;

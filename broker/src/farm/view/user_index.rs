//! The servers on which each user has sessions or reservations, so that a login looks only at these.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use proto::{NodeId, Revision, Session, Username};
use tokio::time::Instant;

/// What a user has on one server.
#[derive(Clone, Debug, Default)]
pub struct UserOnServer {
    pub sessions: Vec<Session>,
    /// When this replica learned of the reservation for the user, if there is one.
    pub reserved: Option<Instant>,
    /// A state of the server from before the reservation.
    pub reserved_after: Revision,
    /// Whether this replica expects the reservation, and no stream has reported it.
    pub is_expected: bool,
}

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
    pub(super) fn update(
        &mut self,
        node: &NodeId,
        before: &HashMap<Username, UserOnServer>,
        after: &HashMap<Username, UserOnServer>,
    ) {
        for user in after.keys().filter(|user| !before.contains_key(*user)) {
            self.part(user).insert((user.clone(), node.clone()));
        }
        for user in before.keys().filter(|user| !after.contains_key(*user)) {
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

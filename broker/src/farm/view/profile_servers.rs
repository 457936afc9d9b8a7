//! The servers of session profiles. They are looked up when the farm has changed, not for each login.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use proto::{NodeId, SessionProfileId};
use runtime::LogLimit;
use tracing::warn;

use crate::farm::names::{HostIndex, Resolved};
use crate::profiles::{ProfileHost, SessionProfile};

/// The profiles that were looked up since names or servers changed last. Snapshots share them. Several brokers
/// can have profiles with the same ID.
#[derive(Debug, Default)]
pub(super) struct Cache(Mutex<HashMap<SessionProfileId, Vec<Arc<LookedUp>>>>);

/// What the hosts of a profile are. A host is given by its index in the profile, a server by its place in the view.
#[derive(Debug)]
pub(super) struct LookedUp {
    /// A profile that was read again has new ones.
    hosts: Arc<[ProfileHost]>,
    /// The first host of each server of the mesh, and this server.
    pub(super) mesh: Vec<(usize, usize)>,
    /// The position of each server in `mesh`.
    pub(super) positions: HashMap<usize, usize>,
    /// The hosts that the mesh does not know.
    pub(super) unknown: Vec<usize>,
    /// The first host of each kind that there is.
    pub(super) of_kind: BTreeMap<Kind, usize>,
}

/// The kinds of hosts that differ for temporary keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Live { installs_keys: bool },
    Down,
    Unknown,
}

impl Cache {
    /// `find` returns the place and the kind of a server.
    pub(super) fn look_up(
        &self,
        profile: &SessionProfile,
        index: &HostIndex,
        find: impl Fn(&NodeId) -> Option<(usize, Kind)>,
    ) -> Arc<LookedUp> {
        // Locked during the search, so that concurrent logins do not repeat it.
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let with_id = known.entry(profile.id.clone()).or_default();
        let found = with_id
            .iter()
            .find(|found| Arc::ptr_eq(&found.hosts, &profile.hosts));
        if let Some(found) = found {
            return Arc::clone(found);
        }
        // Removes profiles that were read again since: nothing else has their old hosts.
        with_id.retain(|found| Arc::strong_count(&found.hosts) > 1);
        let found = Arc::new(look_up(profile, index, find));
        with_id.push(Arc::clone(&found));
        found
    }
}

fn look_up(
    profile: &SessionProfile,
    index: &HostIndex,
    find: impl Fn(&NodeId) -> Option<(usize, Kind)>,
) -> LookedUp {
    static WARNINGS: LogLimit<String> = LogLimit::new(Duration::from_secs(600));
    let mut found = LookedUp {
        hosts: Arc::clone(&profile.hosts),
        mesh: Vec::new(),
        positions: HashMap::new(),
        unknown: Vec::new(),
        of_kind: BTreeMap::new(),
    };
    for (idx, host) in profile.hosts.iter().enumerate() {
        match index.look_up(host) {
            Resolved::Node(node) => {
                if let Some((place, kind)) = find(node)
                    && !found.positions.contains_key(&place)
                {
                    found.positions.insert(place, found.mesh.len());
                    found.mesh.push((idx, place));
                    found.of_kind.entry(kind).or_insert(idx);
                }
            }
            Resolved::Ambiguous(node) => {
                if WARNINGS.record(host.name.clone()).is_some() {
                    warn!(
                        profile = %profile.id, host = host.name, %node,
                        "several servers have this name, so none of them is used"
                    );
                }
            }
            Resolved::Unknown => {
                found.unknown.push(idx);
                found.of_kind.entry(Kind::Unknown).or_insert(idx);
            }
        }
    }
    found
}

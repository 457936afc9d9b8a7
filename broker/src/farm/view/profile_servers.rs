//! The servers of session profiles. They are looked up when the farm has changed, not for each login.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use proto::{Labels, NodeId, SessionProfileId};
use runtime::LogLimit;
use tracing::warn;

use crate::farm::names::{HostIndex, Resolved};
use crate::profiles::{Preference, ProfileHost, SessionProfile};

/// The profiles that were looked up since names or servers changed last. Snapshots share them. Several brokers
/// can have profiles with the same ID.
#[derive(Debug, Default)]
pub(super) struct Cache(Mutex<HashMap<SessionProfileId, Vec<Arc<LookedUp>>>>);

/// What the hosts of a profile are. A host is given by its index in the profile, a server by its place in the view.
#[derive(Debug)]
pub(super) struct LookedUp {
    /// A profile that was read again has new ones of both.
    hosts: Arc<[ProfileHost]>,
    preferences: Arc<[Preference]>,
    /// For each preference, the positions of its servers in `mesh`.
    pub(super) preferred: Vec<Vec<usize>>,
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
    /// `find` returns the place, the kind and the labels of a server.
    pub(super) fn look_up<'v>(
        &self,
        profile: &SessionProfile,
        index: &HostIndex,
        find: impl Fn(&NodeId) -> Option<(usize, Kind, &'v Labels)>,
    ) -> Arc<LookedUp> {
        // Locked during the search, so that concurrent logins do not repeat it.
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let with_id = known.entry(profile.id.clone()).or_default();
        let found = with_id.iter().find(|found| {
            Arc::ptr_eq(&found.hosts, &profile.hosts)
                && Arc::ptr_eq(&found.preferences, &profile.preferences)
        });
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

fn look_up<'v>(
    profile: &SessionProfile,
    index: &HostIndex,
    find: impl Fn(&NodeId) -> Option<(usize, Kind, &'v Labels)>,
) -> LookedUp {
    static WARNINGS: LogLimit<String> = LogLimit::new(Duration::from_secs(600));
    let mut found = LookedUp {
        hosts: Arc::clone(&profile.hosts),
        preferences: Arc::clone(&profile.preferences),
        preferred: vec![Vec::new(); profile.preferences.len()],
        mesh: Vec::new(),
        positions: HashMap::new(),
        unknown: Vec::new(),
        of_kind: BTreeMap::new(),
    };
    let named = Vec::from_iter(
        profile
            .preferences
            .iter()
            .map(|entry| index.resolve(entry.host()?)),
    );
    for (idx, host) in profile.hosts.iter().enumerate() {
        match index.look_up(host) {
            Resolved::Node(node) => {
                if let Some((place, kind, labels)) = find(node)
                    && !found.positions.contains_key(&place)
                {
                    let entries = profile.preferences.iter().zip(&named);
                    for ((entry, named), positions) in entries.zip(&mut found.preferred) {
                        if *named == Some(node) || entry.names(host) || entry.selects(labels) {
                            positions.push(found.mesh.len());
                        }
                    }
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

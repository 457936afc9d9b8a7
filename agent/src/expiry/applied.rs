//! Finds the limits of each session, for [`super::idle`] and for the pages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::inventory::Inventory;
use crate::rules::{Limited, RulesWatch};

/// Never returns.
pub(crate) async fn run(mut rules: RulesWatch, inventory: Inventory) {
    let mut known = BTreeMap::new();
    let mut valid_until = Instant::now();
    loop {
        let have_changed = timeout(PAUSE, rules.changed()).await.is_ok();
        let current = Arc::clone(&rules.borrow());
        if known.is_empty() && !current.has_limits() {
            continue;
        }
        let snapshot = inventory.snapshot();
        let mut next = known.clone();
        next.retain(|id, _| snapshot.sessions.contains_key(id));
        if have_changed || valid_until <= Instant::now() {
            next.clear();
            valid_until = Instant::now() + REFRESH;
        }
        let sessions = snapshot.sessions.values();
        let new = sessions.filter(|it| it.is_resumable() && !next.contains_key(&it.id));
        let (ids, new): (Vec<_>, Vec<_>) = new
            .map(|session| {
                let user = session.user.clone();
                let profiles = inventory.possible_profiles(&session.id);
                (session.id.clone(), Limited { user, profiles })
            })
            .unzip();
        next.extend(ids.into_iter().zip(current.limits_of(&new).await));
        if next != known {
            inventory.set_limits(next.clone());
            known = next;
        }
    }
}

const PAUSE: Duration = Duration::from_secs(1);
/// The groups of a user can change, or can't be looked up for a while.
const REFRESH: Duration = Duration::from_mins(5);

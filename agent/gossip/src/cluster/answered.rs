//! The seeds that have answered us.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

/// The addresses from which replies have come. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Answered(Arc<Mutex<BTreeSet<SocketAddr>>>);

impl Answered {
    pub(super) fn add(&self, address: SocketAddr) {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(address);
    }

    /// Returns the seeds that have answered, and forgets all other members.
    pub(super) fn of(&self, seeds: &BTreeSet<SocketAddr>) -> Vec<SocketAddr> {
        let mut answered = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        answered.retain(|address| seeds.contains(address));
        answered.iter().copied().collect()
    }
}

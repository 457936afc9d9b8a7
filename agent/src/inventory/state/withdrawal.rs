//! Undoes admissions whose answers did not reach their brokers.
//!
//! Such a login goes on to another server. Its reservation would take a place under a limit for a minute, and its
//! profile would pass to a session that the user starts after an earlier answer.

use std::num::NonZeroU64;
use std::time::Instant;

use proto::Username;

use super::{Claims, State};

impl State {
    /// Notes what a call is about to change.
    pub(super) fn note_call(&mut self, user: &Username, id: Option<NonZeroU64>, now: Instant) {
        let before = Claims {
            reservation: self.reservations.get(user).cloned(),
            offered: self.offered.get(user).cloned(),
            asked: self.history.asked(user),
        };
        self.calls.add(user, id, before, now);
    }

    /// Undoes a call, as soon as all later ones for its user are withdrawn, too.
    pub(in crate::inventory) fn withdraw(&mut self, user: &Username, id: NonZeroU64, now: Instant) {
        let Some(before) = self.calls.withdraw(user, id, now) else {
            return;
        };
        for (all, own) in [
            (&mut self.reservations, before.reservation),
            (&mut self.offered, before.offered),
        ] {
            all.remove(user);
            all.extend(own.map(|reservation| (user.clone(), reservation)));
        }
        self.history.reset_asked(user, before.asked);
        self.has_unsaved = true;
    }
}

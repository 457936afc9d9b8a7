//! The recent calls of `Admit`, each with what it has replaced.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::time::Instant;

use proto::{RESERVATION_LIFE, Username};

/// `T` is what a user had before a call.
#[derive(Debug)]
pub(super) struct Calls<T> {
    /// The latest one last.
    of_user: BTreeMap<Username, Vec<Call<T>>>,
    /// With the time until which each is remembered. A withdrawal can overtake its call.
    withdrawn: BTreeMap<NonZeroU64, Instant>,
}

#[derive(Debug)]
struct Call<T> {
    id: NonZeroU64,
    until: Instant,
    before: T,
}

impl<T> Default for Calls<T> {
    fn default() -> Self {
        Self {
            of_user: BTreeMap::new(),
            withdrawn: BTreeMap::new(),
        }
    }
}

impl<T> Calls<T> {
    pub(super) fn is_withdrawn(&self, id: Option<NonZeroU64>) -> bool {
        id.is_some_and(|id| self.withdrawn.contains_key(&id))
    }

    /// A call without an ID can't be withdrawn.
    pub(super) fn add(&mut self, user: &Username, id: Option<NonZeroU64>, before: T, now: Instant) {
        let Some(id) = id.filter(|_| self.of_user.len() < MAX_REMEMBERED) else {
            return self.settle(user);
        };
        let calls = self.of_user.entry(user.clone()).or_default();
        if calls.len() >= MAX_OF_USER {
            calls.remove(0);
        }
        let until = now + RESERVATION_LIFE;
        calls.push(Call { id, until, before });
    }

    /// Returns what the user must get back. A call is undone as soon as all later ones are withdrawn, too.
    pub(super) fn withdraw(&mut self, user: &Username, id: NonZeroU64, now: Instant) -> Option<T> {
        if self.withdrawn.len() >= MAX_REMEMBERED {
            self.withdrawn.pop_first();
        }
        self.withdrawn.insert(id, now + RESERVATION_LIFE);
        let calls = self.of_user.get_mut(user)?;
        let undone =
            std::iter::from_fn(|| calls.pop_if(|call| self.withdrawn.contains_key(&call.id)));
        Some(undone.last()?.before)
    }

    /// Makes the calls for a user final, because something else has built on them.
    pub(super) fn settle(&mut self, user: &Username) {
        self.of_user.remove(user);
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.withdrawn.retain(|_, until| *until > now);
        self.of_user
            .retain(|_, calls| calls.last().is_some_and(|call| call.until > now));
    }
}

/// A double click at a slow server makes four calls.
const MAX_OF_USER: usize = 8;
/// More users than a server admits in a minute.
const MAX_REMEMBERED: usize = 1000;

//! The warning about a server that has been short of memory for some minutes.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::{Code, FULL_MEMORY, Problem, SHORTAGE_TIME};

use super::room::{Room, memory_needed};
use super::sample::Sample;
use crate::inventory::LiveSession;

/// Whether memory is short, and since when.
#[derive(Debug, Default)]
pub(super) enum Shortage {
    #[default]
    None,
    Begun(Duration),
    /// The problem, and when it was described. Each new text is sent to all brokers, so it is renewed only now and then.
    Lasting(Box<Problem>, Duration),
}

impl Shortage {
    /// Returns the problem if the shortage has lasted. `now` is on a monotonic clock.
    pub(super) fn check(
        &mut self,
        memory: Room,
        sample: &Sample,
        sessions: &[LiveSession],
        now: Duration,
    ) -> Option<Problem> {
        match self {
            _ if memory.utilisation() <= FULL_MEMORY => *self = Self::None,
            Self::None => *self = Self::Begun(now),
            Self::Begun(at) | Self::Lasting(_, at) if now >= *at + SHORTAGE_TIME => {
                *self = Self::Lasting(Box::new(describe(memory, sample, sessions)), now);
            }
            Self::Begun(_) | Self::Lasting(..) => {}
        }
        match self {
            Self::Lasting(problem, _) => Some(Problem::clone(problem)),
            Self::None | Self::Begun(_) => None,
        }
    }
}

fn describe(memory: Room, sample: &Sample, sessions: &[LiveSession]) -> Problem {
    let gb = |bytes: f64| format!("{:.1} GB", bytes / 1e9);
    let (used, total) = (gb(memory.used()), gb(memory.total));
    let mut text = format!("memory is short: {used} of {total} are needed");
    let users = sample.users.iter();
    let mut users =
        Vec::from_iter(users.filter_map(|(user, slice)| Some((user, memory_needed(slice)?))));
    if !users.is_empty() {
        users.sort_by(|(_, a), (_, b)| b.total_cmp(a));
        let largest = users.iter().take(MAX_NAMED);
        let largest = Vec::from_iter(largest.map(|(user, bytes)| format!("{user} {}", gb(*bytes))));
        let mut only_suspended = BTreeSet::from_iter(sessions.iter().map(|session| &session.user));
        for running in sessions.iter().filter(|session| session.active.is_some()) {
            only_suspended.remove(&running.user);
        }
        let suspended = users
            .iter()
            .filter(|(user, _)| only_suspended.contains(user));
        let suspended = gb(suspended.fold(0.0, |sum, (_, bytes)| sum + bytes));
        let largest = largest.join(", ");
        text += &format!("; suspended sessions hold {suspended}; the largest users are {largest}");
    }
    Problem::new(Code::MemoryShort, text)
}

/// Few enough for one line.
const MAX_NAMED: usize = 3;

//! State machine that selects the next server to ask, based on the answers so far.

mod explanation;

use std::cmp::Ordering;

use proto::{NodeId, NodeState, Username};

use super::averages::Averages;
use super::candidates::{MAX_CANDIDATES, Near, PlacementKey, SAMPLE_SIZE};
use super::score::Score;
use super::server::Server;
use super::share::Neighbours;

/// The search for a server that takes one user's new session. Its text explains the result.
///
/// Call [`step`](Self::step), ask the server that it names, and report the result with
/// [`admitted`](Self::admitted), [`refused`](Self::refused) or [`failed`](Self::failed). Repeat until a
/// server has admitted the session.
#[derive(Clone, Debug)]
pub struct Placement<'s> {
    averages: Averages,
    /// Whether a usable server has reported its load, so that those without load are excluded.
    needs_load: bool,
    /// The servers of the sample that could take the session, but are not candidates.
    reserve: Vec<Near<'s>>,
    /// Those that can't take it, and why.
    excluded: Vec<(&'s NodeId, &'static str)>,
    neighbours: Neighbours,
    candidates: Vec<Candidate<'s>>,
    asking: Option<Ask>,
    n_asked: u32,
    n_refusals: u32,
    /// Whether the best of the reserve was already added to the candidates.
    scanned: bool,
}

/// The server to ask next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ask {
    /// The index that [`Placement::begin`] has got the server with.
    pub server_idx: usize,
    /// The server must not refuse because of too many concurrent logins.
    pub forced: bool,
}

#[derive(Clone, Debug)]
struct Candidate<'s> {
    near: Near<'s>,
    /// After a refusal, computed from the state in the answer.
    score: Score,
    outcome: Outcome,
    /// Number of the last request to this server, starting at 1.
    last_ask: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    NotAsked,
    Admitted,
    /// It refused because of too many concurrent logins for its size.
    Crowded,
    /// It refused because the user's last session there did not start.
    StartFailed,
    /// It refused because a step of this login fails there.
    WouldFail,
    /// It is not asked again, for this reason.
    Failed(&'static str),
}

impl<'s> Placement<'s> {
    /// Starts the placement of this user's session on one of `n_servers` servers. `server_at` returns the one
    /// with an index, unless it is to be ignored. It is called only for a sample, so that a login takes the
    /// same time in a farm of any size.
    pub fn begin(
        user: &Username,
        n_servers: usize,
        server_at: impl Fn(usize) -> Option<Server<'s>>,
        averages: Averages,
        key: PlacementKey,
    ) -> Self {
        let rendezvous = key.rendezvous(user);
        let mut sample = Vec::new();
        let mut n_with_load = 0;
        for idx in rendezvous.sample(n_servers) {
            let Some(server) = server_at(idx) else {
                continue;
            };
            sample.push(rendezvous.near(idx, server));
            n_with_load += usize::from(server.exclusion_with_load().is_none());
            if n_with_load == SAMPLE_SIZE {
                break;
            }
        }
        let needs_load = n_with_load > 0;
        let mut reserve = Vec::new();
        let mut excluded = Vec::new();
        let mut neighbours = Neighbours::default();
        for near in sample {
            let exclusion = if needs_load {
                near.server.exclusion_with_load()
            } else {
                near.server.exclusion()
            };
            match exclusion {
                Some(why) => excluded.push((near.server.node, why)),
                None => {
                    neighbours.add(&near.server);
                    reserve.push(near);
                }
            }
        }
        excluded.sort_unstable();
        reserve.sort_unstable_by(Near::order);
        let candidates = reserve
            .drain(..reserve.len().min(MAX_CANDIDATES))
            .map(|near| Candidate::new(near, &neighbours, &averages))
            .collect();
        Self {
            averages,
            needs_load,
            reserve,
            excluded,
            neighbours,
            candidates,
            asking: None,
            n_asked: 0,
            n_refusals: 0,
            scanned: false,
        }
    }

    /// Returns the next server to ask, if there is one left. The result stays the same until the caller
    /// reports an answer.
    pub fn step(&mut self) -> Option<Ask> {
        if self.asking.is_none() {
            self.asking = self.choose();
        }
        self.asking
    }

    /// Reports that the server refused the session, with the current state from its answer. If the
    /// agent refused because it is another node, call [`failed`](Self::failed) instead.
    pub fn refused(&mut self, state: &NodeState) {
        self.end_refused(state, Outcome::Crowded);
    }

    /// Like [`refused`](Self::refused), because the user's last session there did not start. The server is asked
    /// again only if no other one is left.
    pub fn start_failed_before(&mut self, state: &NodeState) {
        self.end_refused(state, Outcome::StartFailed);
    }

    /// Like [`start_failed_before`](Self::start_failed_before), because a step of this login fails there. Such refusals
    /// make no other server accept the session, since the step may fail there, too.
    pub fn would_fail(&mut self, state: &NodeState) {
        self.end_refused(state, Outcome::WouldFail);
    }

    /// `reason` is why the server refused, unless its state says that it accepts no new sessions at all.
    fn end_refused(&mut self, state: &NodeState, reason: Outcome) {
        let averages = self.averages;
        let Some((candidate, forced)) = self.take_request() else {
            return;
        };
        let current = Server {
            state,
            suspect: false,
            ..candidate.near.server
        };
        let outcome = match current.exclusion() {
            Some(exclusion) => Outcome::Failed(exclusion),
            None if forced => Outcome::Failed("refused"),
            None => reason,
        };
        candidate.outcome = outcome;
        candidate.score = Score {
            over_share: candidate.score.over_share,
            ..Score::of(state, &averages)
        };
        if matches!(outcome, Outcome::StartFailed | Outcome::WouldFail) {
            candidate.score.starts_fail = true;
        }
        if outcome == reason && reason != Outcome::WouldFail {
            self.n_refusals += 1;
        }
    }

    /// Reports that the server did not answer in time, or could not be asked. After a timeout, the caller
    /// must treat it as suspect until a newer state arrives, and for at least 5 s.
    pub fn failed(&mut self, why: &'static str) {
        self.finish_request(Outcome::Failed(why));
    }

    /// Reports that the server accepted the session, which ends the placement.
    pub fn admitted(&mut self) {
        self.finish_request(Outcome::Admitted);
    }

    /// Returns the candidates: those that were asked, in that order, then the others by score.
    pub fn ranking(&self) -> impl Iterator<Item = &'s NodeId> {
        self.in_order()
            .into_iter()
            .map(|candidate| candidate.near.server.node)
    }

    fn in_order(&self) -> Vec<&Candidate<'s>> {
        let mut all: Vec<&Candidate<'s>> = self.candidates.iter().collect();
        all.sort_by(|a, b| {
            let asked_at = |candidate: &Candidate<'_>| candidate.last_ask.unwrap_or(u32::MAX);
            asked_at(a).cmp(&asked_at(b)).then_with(|| a.order(b))
        });
        all
    }

    fn choose(&mut self) -> Option<Ask> {
        if self.n_asked >= MAX_ASKS {
            return None;
        }
        self.add_best_server_if_needed();
        let to_force = self.best_to_force()?;
        // A crowded server is better than one where sessions do not start.
        let to_ask = self
            .best_not_asked()
            .filter(|best| !best.score.starts_fail || to_force.score.starts_fail);
        let ask = match to_ask {
            Some(best) if self.n_refusals < MAX_REFUSALS && self.n_asked + 1 < MAX_ASKS => Ask {
                server_idx: best.near.server_idx,
                forced: false,
            },
            // Enough servers have refused, or all good candidates were asked.
            _ => Ask {
                server_idx: to_force.near.server_idx,
                forced: true,
            },
        };
        self.n_asked += 1;
        Some(ask)
    }

    /// Adds the best server of the reserve if the candidates are full or exhausted.
    fn add_best_server_if_needed(&mut self) {
        let is_needed = match self.best_not_asked() {
            Some(best) => best.score.total() > FULL && !self.scanned,
            None => true,
        };
        if !is_needed {
            return;
        }
        self.scanned = true;
        let best = self
            .reserve
            .iter()
            .map(|near| Candidate::new(*near, &self.neighbours, &self.averages))
            .min_by(Candidate::order);
        if let Some(best) = best {
            self.reserve
                .retain(|near| near.server_idx != best.near.server_idx);
            self.candidates.push(best);
        }
    }

    /// Returns the best candidate that was not asked yet.
    fn best_not_asked(&self) -> Option<&Candidate<'s>> {
        self.candidates
            .iter()
            .filter(|candidate| candidate.outcome == Outcome::NotAsked)
            .min_by(|a, b| a.order(b))
    }

    /// Returns the best candidate that was not asked yet, or accepts the session if it must.
    fn best_to_force(&self) -> Option<&Candidate<'s>> {
        let is_left = |candidate: &&Candidate<'_>| match candidate.outcome {
            Outcome::NotAsked | Outcome::Crowded | Outcome::StartFailed | Outcome::WouldFail => {
                true
            }
            Outcome::Admitted | Outcome::Failed(_) => false,
        };
        self.candidates
            .iter()
            .filter(is_left)
            .min_by(|a, b| a.order(b))
    }

    /// Ends the current request. Returns its candidate, and whether it was forced.
    fn take_request(&mut self) -> Option<(&mut Candidate<'s>, bool)> {
        let Ask { server_idx, forced } = self.asking.take()?;
        let candidate = self
            .candidates
            .iter_mut()
            .find(|candidate| candidate.near.server_idx == server_idx)?;
        candidate.last_ask = Some(self.n_asked);
        Some((candidate, forced))
    }

    fn finish_request(&mut self, outcome: Outcome) {
        if let Some((candidate, _)) = self.take_request() {
            candidate.outcome = outcome;
        }
    }
}

impl<'s> Candidate<'s> {
    fn new(near: Near<'s>, neighbours: &Neighbours, averages: &Averages) -> Self {
        Self {
            near,
            score: Score {
                over_share: neighbours.is_exceeded_by(&near.server),
                ..Score::of(near.server.state, averages)
            },
            outcome: Outcome::NotAsked,
            last_ask: None,
        }
    }

    /// Compares by score, then by distance, so that all replicas resolve ties equally.
    fn order(&self, other: &Self) -> Ordering {
        self.score
            .total()
            .total_cmp(&other.score.total())
            .then_with(|| self.near.order(&other.near))
    }
}

/// Servers may refuse a login this often because of too many concurrent logins, or a failed start. The next
/// server must accept it.
const MAX_REFUSALS: u32 = 2;

/// Maximum number of requests per login: all candidates, and some servers of the reserve. After
/// that, the user is told that there is no server.
const MAX_ASKS: u32 = 12;

/// The score of a full server. If the best candidate is full, the reserve is considered.
const FULL: f64 = 1.0;

#[cfg(test)]
mod tests;

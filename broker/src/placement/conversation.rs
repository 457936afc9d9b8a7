//! State machine that selects the next server to ask, based on the answers so far.

mod explanation;

use std::cmp::Ordering;

use proto::{NodeId, NodeState, SessionProfileId, Username};

use super::candidates::{MAX_CANDIDATES, Near, PlacementKey};
use super::estimates::Estimates;
use super::forecast::Shortage;
use super::pools::{Pools, Preferred};
use super::room::{has_room_to_spare, is_below_overflow};
use super::score::Score;
use super::server::Server;
use super::share::Neighbours;

/// The session that needs a server.
#[derive(Clone, Copy, Debug)]
pub struct NewSession<'s, 'l> {
    pub user: &'l Username,
    /// None for xpra.
    pub profile: Option<&'s SessionProfileId>,
    /// The entries of the profile's `broker-prefer` that apply to the client, in their order.
    pub preferred: &'l [Preferred<'s, 'l>],
}

/// What all placements in a farm have in common.
#[derive(Clone, Copy, Debug)]
pub struct Context<'s> {
    pub estimates: &'s Estimates,
    pub key: PlacementKey,
}

/// The search for a server that takes one user's new session. Its text explains the result.
///
/// Call [`step`](Self::step), ask the server that it names, and report the result with
/// [`admitted`](Self::admitted), [`refused`](Self::refused) or [`failed`](Self::failed). Repeat until a
/// server has admitted the session.
#[derive(Clone, Debug)]
pub struct Placement<'s> {
    profile: Option<&'s SessionProfileId>,
    estimates: &'s Estimates,
    /// What young sessions add to the load of an average candidate. It stands in for servers that don't report theirs.
    usual_growth: f64,
    /// Whether a usable server has reported its load, so that those without load are excluded.
    needs_load: bool,
    /// In the order of preference. The last one has the servers that are not preferred.
    pools: Vec<Pool<'s>>,
    /// The most preferred entry, if none of its servers has room.
    exhausted: Option<&'s str>,
    /// The servers of the sample that could take the session, but are not candidates, each with its pool.
    reserve: Vec<(Near<'s>, usize)>,
    /// Those that can't take it, and why.
    excluded: Vec<(&'s NodeId, &'static str)>,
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

/// Why a server gets a session only if the others have no room.
#[derive(Clone, Copy, Debug)]
enum Avoided {
    Closing,
    Reserved,
}

/// Servers that are equally preferred.
#[derive(Clone, Debug)]
struct Pool<'s> {
    /// Its entry in `broker-prefer`.
    name: Option<&'s str>,
    neighbours: Neighbours,
    /// How many of its servers have failed this login. Counted only if it is preferred.
    n_failures: u32,
}

#[derive(Clone, Debug)]
struct Candidate<'s> {
    near: Near<'s>,
    /// An index in [`Placement::pools`], or beyond them if its pool has failed or it is [`Avoided`].
    pool: usize,
    /// After a refusal, computed from the state in the answer.
    score: Score,
    /// Whether it has had its share of the new sessions in its pool.
    is_over_share: bool,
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
    /// Starts the placement of a session on one of `n_servers` servers. `server_at` returns the one with an index, unless
    /// it is to be ignored.
    pub fn begin(
        session: NewSession<'s, '_>,
        n_servers: usize,
        server_at: impl Fn(usize) -> Option<Server<'s>>,
        context: Context<'s>,
    ) -> Self {
        let profile = session.profile;
        let estimates = context.estimates;
        let sample = Pools::sample(
            &context.key.rendezvous(session.user),
            n_servers,
            server_at,
            session.preferred,
            |state| is_below_overflow(state, profile, estimates),
        );
        let mut placement = Self {
            profile,
            estimates,
            usual_growth: 0.0,
            needs_load: sample.needs_load,
            pools: Vec::new(),
            exhausted: sample.exhausted,
            reserve: Vec::new(),
            excluded: sample.excluded,
            candidates: Vec::new(),
            asking: None,
            n_asked: 0,
            n_refusals: 0,
            scanned: false,
        };
        for (name, servers) in sample.preferred {
            placement.add_pool(Some(name), servers);
        }
        placement.add_pool(None, sample.others);
        placement.assume_usual_growth();
        placement.postpone(Avoided::Closing, |server| server.closing().is_some());
        placement
    }

    /// Lets the servers of a class come last. Call it before the first step.
    pub fn avoid_reserved(&mut self, is_reserved: impl Fn(&NodeId) -> bool) {
        self.postpone(Avoided::Reserved, |server| is_reserved(server.node));
    }

    /// Moves some servers behind all others, if one of those has room. A whole farm may close at the same hour, and then
    /// nothing changes.
    fn postpone(&mut self, why: Avoided, is_avoided: impl Fn(&Server<'_>) -> bool) {
        let servers = self.candidates.iter().map(|it| &it.near.server);
        let mut servers = servers.chain(self.reserve.iter().map(|(near, _)| &near.server));
        let is_better = |server: &Server<'_>| {
            let score = self.score(server.state);
            !is_avoided(server) && score.shortage == Shortage::None && !score.starts_fail
        };
        if !servers.clone().any(&is_avoided) || !servers.any(is_better) {
            return;
        }
        let beyond = self.pool_for(why);
        let of_reserve = self.reserve.iter_mut().map(|(near, pool)| (&*near, pool));
        let of_candidates = self
            .candidates
            .iter_mut()
            .map(|it| (&it.near, &mut it.pool));
        for (near, pool) in of_reserve.chain(of_candidates) {
            if is_avoided(&near.server) {
                *pool = beyond;
            }
        }
    }

    fn pool_for(&self, why: Avoided) -> usize {
        self.last_pool()
            + match why {
                Avoided::Closing => 1,
                Avoided::Reserved => 2,
            }
    }

    /// Returns why a candidate comes after others with a higher load.
    fn drawback(&self, candidate: &Candidate<'_>) -> Option<&'static str> {
        let is_in = |why| candidate.pool == self.pool_for(why);
        let closing = candidate
            .near
            .server
            .closing()
            .filter(|_| is_in(Avoided::Closing));
        let reserved = is_in(Avoided::Reserved).then_some("reserved for another profile");
        candidate.score.drawback().or(closing).or(reserved)
    }

    fn add_pool(&mut self, name: Option<&'s str>, mut servers: Vec<Near<'s>>) {
        let pool = self.pools.len();
        self.pools.push(Pool {
            name,
            neighbours: Neighbours::new(servers.iter().map(|near| near.server)),
            n_failures: 0,
        });
        servers.sort_unstable_by(Near::order);
        let mut nearest_first = servers.into_iter();
        for near in nearest_first.by_ref().take(MAX_CANDIDATES) {
            self.candidates.push(self.candidate(near, pool));
        }
        self.reserve.extend(nearest_first.map(|near| (near, pool)));
    }

    /// Legacy agents don't report their young sessions. Without a stand-in, their servers would
    /// seem emptier than the others, and attract every class.
    fn assume_usual_growth(&mut self) {
        let states = self.candidates.iter().map(|it| it.near.server.state);
        let reserve = self.reserve.iter().map(|(near, _)| near.server.state);
        let all = states.chain(reserve);
        if all.clone().all(|state| state.demand.is_some()) {
            return;
        }
        let mut sum = 0.0;
        let mut n_servers = 0.0;
        let reporting = all.filter(|state| state.demand.is_some());
        for state in reporting.take(MAX_CANDIDATES) {
            let unreported = NodeState {
                demand: None,
                ..state.clone()
            };
            let added = self.score(state).load() - self.score(&unreported).load();
            sum += added.clamp(0.0, MAX_USUAL_GROWTH);
            n_servers += 1.0;
        }
        self.usual_growth = sum / f64::max(n_servers, 1.0);
        for candidate in &mut self.candidates {
            if candidate.near.server.state.demand.is_none() {
                candidate.score.growth += self.usual_growth;
            }
        }
    }

    fn score(&self, state: &NodeState) -> Score {
        let mut score = Score::from_state(state, self.profile, self.estimates);
        if state.demand.is_none() {
            score.growth += self.usual_growth;
        }
        score
    }

    fn candidate(&self, near: Near<'s>, pool: usize) -> Candidate<'s> {
        let neighbours = self.pools.get(pool).map(|pool| &pool.neighbours);
        Candidate {
            near,
            pool,
            score: self.score(near.server.state),
            is_over_share: neighbours.is_some_and(|all| all.is_exceeded_by(&near.server)),
            outcome: Outcome::NotAsked,
            last_ask: None,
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
        let score = self.score(state);
        let has_room = is_below_overflow(state, self.profile, self.estimates);
        let last_pool = self.last_pool();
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
        candidate.score = score;
        if matches!(outcome, Outcome::StartFailed | Outcome::WouldFail) {
            candidate.score.starts_fail = true;
        }
        let pool = candidate.pool;
        if !has_room {
            candidate.pool = pool.max(last_pool);
        }
        if outcome != Outcome::Crowded {
            self.count_failure(pool);
        }
        if outcome == reason && reason != Outcome::WouldFail {
            self.n_refusals += 1;
        }
    }

    /// Reports that the server did not answer in time, or could not be asked. After a timeout, the caller
    /// must treat it as suspect until a newer state arrives, and for at least 5 s.
    pub fn failed(&mut self, why: &'static str) {
        if let Some(pool) = self.finish_request(Outcome::Failed(why)) {
            self.count_failure(pool);
        }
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
        // Preferred servers that fail must not use up the requests for the others.
        let n_failures: u32 = self.pools.iter().map(|pool| pool.n_failures).sum();
        let n_left = (MAX_ASKS + n_failures).checked_sub(self.n_asked + 1)?;
        self.add_best_servers_if_needed();
        let to_force = self.best(Candidate::is_left)?;
        // A crowded server is better than one where sessions do not start, or that is less preferred.
        let to_ask = self
            .best(Candidate::is_not_asked)
            .filter(|best| best.class() <= to_force.class());
        let ask = match to_ask {
            Some(best) if self.n_refusals < MAX_REFUSALS && n_left > 0 => Ask {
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

    /// Returns the best of the eligible candidates. One that has had its share gives way to an equally preferred server
    /// that has room to spare.
    fn best(&self, is_eligible: fn(&Candidate<'s>) -> bool) -> Option<&Candidate<'s>> {
        let eligible = self.candidates.iter().filter(|it| is_eligible(it));
        let best = eligible.clone().min_by(|a, b| a.order(b))?;
        if !best.is_over_share {
            return Some(best);
        }
        let peers = eligible.filter(|other| other.class() == best.class());
        self.best_substitute(peers).or(Some(best))
    }

    /// Returns the best server that can take a session in place of one that has had its share.
    fn best_substitute<'c>(
        &self,
        candidates: impl Iterator<Item = &'c Candidate<'s>>,
    ) -> Option<&'c Candidate<'s>> {
        let mut within_share = Vec::from_iter(candidates.filter(|it| !it.is_over_share));
        within_share.sort_by(|a, b| a.order(b));
        within_share
            .into_iter()
            .find(|candidate| has_room_to_spare(candidate.near.server.state, self.profile))
    }

    /// Adds the best of the reserve if the candidates are exhausted, or if the best of them has a drawback. Otherwise,
    /// concurrent logins would all find the same best server.
    fn add_best_servers_if_needed(&mut self) {
        let best = self.best(Candidate::is_not_asked);
        let is_good = |best: &Candidate<'_>| self.drawback(best).is_none() && !best.is_over_share;
        if best.is_some_and(|best| self.scanned || is_good(best)) {
            return;
        }
        self.scanned = true;
        let reserve = self.reserve.iter();
        let reserve = Vec::from_iter(reserve.map(|(near, pool)| self.candidate(*near, *pool)));
        let Some(first) = reserve.iter().min_by(|a, b| a.order(b)) else {
            return;
        };
        let is_capped = |candidate: &Candidate<'_>| candidate.is_over_share;
        let needs_substitute = self.candidates.iter().chain([first]).any(is_capped);
        let substitute = needs_substitute.then(|| self.best_substitute(reserve.iter()));
        for added in [Some(first), substitute.flatten()].into_iter().flatten() {
            let is_added = |(near, _): &(Near<'_>, _)| near.server_idx == added.near.server_idx;
            if let Some(position) = self.reserve.iter().position(is_added) {
                self.reserve.remove(position);
                self.candidates.push(added.clone());
            }
        }
    }

    /// Counts a server that has failed this login. If several preferred ones do, the others of their pool are probably no better.
    fn count_failure(&mut self, failed_pool: usize) {
        let last_pool = self.last_pool();
        let pool = self.pools.get_mut(failed_pool);
        let Some(pool) = pool.filter(|pool| pool.name.is_some()) else {
            return;
        };
        pool.n_failures += 1;
        if pool.n_failures < MAX_PREFERRED_FAILURES {
            return;
        }
        let of_reserve = self.reserve.iter_mut().map(|(_, pool)| pool);
        let of_candidates = self.candidates.iter_mut().map(|it| &mut it.pool);
        for pool in of_reserve.chain(of_candidates) {
            if *pool == failed_pool {
                *pool = last_pool + 1;
            }
        }
    }

    fn last_pool(&self) -> usize {
        self.pools.len().saturating_sub(1)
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

    /// Returns the pool of the server that was asked.
    fn finish_request(&mut self, outcome: Outcome) -> Option<usize> {
        let (candidate, _) = self.take_request()?;
        candidate.outcome = outcome;
        Some(candidate.pool)
    }
}

impl Candidate<'_> {
    fn is_not_asked(&self) -> bool {
        self.outcome == Outcome::NotAsked
    }

    /// Returns whether it was not asked yet, or accepts the session if it must.
    fn is_left(&self) -> bool {
        match self.outcome {
            Outcome::NotAsked | Outcome::Crowded | Outcome::StartFailed | Outcome::WouldFail => {
                true
            }
            Outcome::Admitted | Outcome::Failed(_) => false,
        }
    }

    /// Returns what matters more than the score. Less is better.
    fn class(&self) -> (bool, usize) {
        (self.score.starts_fail, self.pool)
    }

    /// Compares by class and score, then by distance, so that all replicas resolve ties equally.
    fn order(&self, other: &Self) -> Ordering {
        self.class()
            .cmp(&other.class())
            .then_with(|| self.score.order(&other.score))
            .then_with(|| self.near.order(&other.near))
    }
}

/// Servers may refuse a login this often because of too many concurrent logins, or a failed start. The next
/// server must accept it.
const MAX_REFUSALS: u32 = 2;

/// Maximum number of requests per login: all candidates, and some servers of the reserve. After
/// that, the user is told that there is no server.
const MAX_ASKS: u32 = 12;

/// After so many failures, the servers of a preferred pool come after all others.
const MAX_PREFERRED_FAILURES: u32 = 4;

/// More than a class causes on a server with room. It bounds the effect of one server's report on the scores of others.
const MAX_USUAL_GROWTH: f64 = 10.0;

#[cfg(test)]
mod preference_tests;
#[cfg(test)]
mod tests;

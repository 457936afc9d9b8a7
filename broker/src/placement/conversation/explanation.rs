//! Explains a placement: which servers were considered, and with which result.

use std::fmt;

use proto::NodeId;

use super::{Candidate, Outcome, Placement};
use crate::placement::Room;

impl Placement<'_> {
    /// Returns the servers that had their share of new sessions, and would otherwise have got this
    /// one.
    pub fn over_share(&self) -> impl Iterator<Item = &NodeId> {
        let chosen = self.chosen();
        self.candidates
            .iter()
            .filter(move |candidate| {
                let is_better = chosen.is_some_and(|chosen| candidate.order(chosen).is_lt());
                candidate.is_over_share && candidate.is_not_asked() && is_better
            })
            .map(|candidate| candidate.near.server.node)
    }

    /// Returns the server that admitted the session.
    fn chosen(&self) -> Option<&Candidate<'_>> {
        self.candidates
            .iter()
            .find(|candidate| candidate.outcome == Outcome::Admitted)
    }

    fn write_result(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(chosen) = self.chosen() else {
            let text = if self.candidates.is_empty() && self.excluded.is_empty() {
                "no server is up and suits this client"
            } else if self.candidates.is_empty() {
                "no server takes new sessions"
            } else {
                "no server that was asked took the session"
            };
            return f.write_str(text);
        };
        write!(f, "on {}, ", chosen.near.server.node)?;
        if let Some(name) = self.pools.get(chosen.pool).and_then(|pool| pool.name) {
            write!(f, "preferred as {name}, ")?;
        }
        let peers = self.candidates.iter().filter(|it| it.pool == chosen.pool);
        let n = peers.clone().count();
        let in_reserve = self.reserve.iter().filter(|(_, pool)| *pool == chosen.pool);
        let n_servers = n + in_reserve.count();
        let n_better = peers.filter(|peer| peer.order(chosen).is_lt()).count();
        if n_servers == 1 {
            f.write_str("the only server")?;
        } else if n_better == 0 {
            write!(f, "the least loaded of {n} candidates")?;
        } else {
            write!(f, "number {} of {n} candidates", n_better + 1)?;
        }
        if n_servers > n {
            write!(f, " among {n_servers} servers")?;
        }
        write!(f, ": load {}", chosen.score)?;
        let room = Room::from_state(chosen.near.server.state, self.profile, self.estimates);
        if let Some(room) = room {
            let (estimate, n_sessions) = (self.estimates.get(self.profile), room.sessions());
            write!(
                f,
                "; a session {estimate}, and there was room for {n_sessions}"
            )?;
        }
        match self.exhausted {
            Some(name) => write!(f, "; no room on the preferred {name}"),
            None => Ok(()),
        }
    }
}

impl fmt::Display for Placement<'_> {
    /// Formats the result and the reasons as one line, for the log and for operators.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_result(f)?;
        let candidates = self.in_order();
        for candidate in &candidates {
            let why = match candidate.outcome {
                Outcome::NotAsked | Outcome::Admitted => continue,
                Outcome::Crowded => "crowded",
                Outcome::WouldFail => "would fail the login, see check-login",
                Outcome::StartFailed => "had a failed start of the user",
                Outcome::Failed(why) => why,
            };
            write!(f, "; {} {why}", candidate.near.server.node)?;
        }
        let not_asked = candidates
            .iter()
            .filter(|candidate| candidate.outcome == Outcome::NotAsked);
        for (n, candidate) in not_asked.take(MAX_NAMED).enumerate() {
            let lead = if n == 0 { "; next best " } else { ", " };
            let node = candidate.near.server.node;
            write!(f, "{lead}{node} {:.2}", candidate.score.load())?;
            let over_share = candidate.is_over_share.then_some("over its share");
            if let Some(drawback) = self.drawback(candidate).or(over_share) {
                write!(f, " ({drawback})")?;
            }
        }
        for (n, (node, why)) in self.excluded.iter().take(MAX_NAMED).enumerate() {
            let lead = if n == 0 { "; excluded " } else { ", " };
            write!(f, "{lead}{node} {why}")?;
        }
        if self.excluded.len() > MAX_NAMED {
            write!(f, " and {} more", self.excluded.len() - MAX_NAMED)?;
        }
        if !self.candidates.is_empty() && !self.needs_load {
            f.write_str("; no server has reported its load")?;
        }
        Ok(())
    }
}

/// Maximum number of names in a list. The rest is counted.
const MAX_NAMED: usize = 4;

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::{Drain, Readiness};

    use crate::placement::testing::{Member, begin, farm, servers, sized, user};

    /// Returns the text after so many timeouts.
    fn text(members: &[Member], n_timeouts: usize) -> String {
        let servers = servers(members);
        let mut placement = begin(&user("alice"), &servers);
        for _ in 0..n_timeouts {
            placement.step();
            placement.failed("timed out");
        }
        if placement.step().is_some() {
            placement.admitted();
        }
        placement.to_string()
    }

    #[test]
    fn candidates_are_named_with_their_results() {
        expect!["on s0, the least loaded of 8 candidates among 20 servers: load 0.18 (cpu 0.01, memory 0.01, growth 0.17, logins 0.00); a session may need 0.7 GB and 0.20 cores, and there was room for 75; next best s12 0.31, s13 0.39, s3 0.39, s16 0.63"].assert_eq(&text(&farm(20), 0));
        expect!["on s13, number 3 of 8 candidates among 20 servers: load 0.39 (cpu 0.20, memory 0.01, growth 0.18, logins 0.00); a session may need 0.7 GB and 0.20 cores, and there was room for 60; s0 timed out; s12 timed out; next best s3 0.39, s16 0.63, s6 0.63, s8 0.81"].assert_eq(&text(&farm(20), 2));
    }

    #[test]
    fn drawbacks_of_other_candidates_are_named() {
        let mut members = farm(4);
        members[0].placed = 9;
        members[2].state = sized(16, 20.0);
        members[3].state.load.as_mut().unwrap().memory_used_mb = 65_000;
        expect!["on s1, number 2 of 4 candidates: load 0.25 (cpu 0.07, memory 0.01, growth 0.17, logins 0.00); a session may need 0.7 GB and 0.20 cores, and there was room for 70; next best s0 0.18 (over its share), s2 5.95 (short of cores), s3 4.42 (short of memory)"].assert_eq(&text(&members, 0));
    }

    #[test]
    fn excluded_servers_are_named_up_to_a_limit() {
        let mut members = farm(9);
        for (i, member) in members.iter_mut().enumerate().skip(1) {
            match i {
                1 => member.suspect = true,
                2 => member.state.readiness = Readiness::Leaving,
                _ => member.state.readiness = Readiness::Draining(Drain::new("new disks")),
            }
        }
        expect!["on s0, the only server: load 0.18 (cpu 0.01, memory 0.01, growth 0.17, logins 0.00); a session may need 0.7 GB and 0.20 cores, and there was room for 75; excluded s1 suspect, s2 leaving, s3 draining, s4 draining and 4 more"].assert_eq(&text(&members, 0));
        expect!["no server takes new sessions; excluded s1 suspect, s2 leaving, s3 draining, s4 draining and 4 more"]
            .assert_eq(&text(&members[1..], 0));
    }

    #[test]
    fn unusual_conditions_are_mentioned() {
        let mut members = farm(2);
        for member in &mut members {
            member.state.load = None;
        }
        expect!["on s0, the least loaded of 2 candidates: load 0.00 (cpu 0.00, memory 0.00, growth 0.00, logins 0.00); next best s1 0.00; no server has reported its load"].assert_eq(&text(&members, 0));
        assert_eq!(text(&[], 0), "no server is up and suits this client");
    }
}

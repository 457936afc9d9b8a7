//! Explains a placement: which servers were considered, and with which result.

use std::fmt;

use proto::NodeId;

use super::{Candidate, Outcome, Placement};

impl Placement<'_> {
    /// Returns the servers that had their share of new sessions, and would otherwise have got this
    /// one.
    pub fn over_share(&self) -> impl Iterator<Item = &NodeId> {
        let chosen_demand = self.chosen().map(|chosen| chosen.score.demand());
        self.candidates
            .iter()
            .filter(move |candidate| {
                let is_as_good =
                    chosen_demand.is_some_and(|demand| candidate.score.demand() <= demand);
                candidate.score.over_share && is_as_good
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
        let n = self.candidates.len();
        let n_servers = n + self.reserve.len();
        let Some(chosen) = self.chosen() else {
            let text = if n_servers == 0 && self.excluded.is_empty() {
                "no server is up and suits this client"
            } else if self.candidates.is_empty() {
                "no server takes new sessions"
            } else {
                "no server that was asked took the session"
            };
            return f.write_str(text);
        };
        write!(f, "on {}, ", chosen.near.server.node)?;
        let n_better = self
            .candidates
            .iter()
            .filter(|candidate| candidate.order(chosen).is_lt())
            .count();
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
        write!(f, ": load {}", chosen.score)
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
            write!(f, "{lead}{node} {:.2}", candidate.score.total())?;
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
    use proto::{Drain, Readiness};

    use crate::placement::testing::{Member, begin, farm, servers, user};

    /// Checks the text after so many timeouts.
    fn check(members: &[Member], n_timeouts: usize, expected: &str) {
        let servers = servers(members);
        let mut placement = begin(&user("alice"), &servers);
        for _ in 0..n_timeouts {
            placement.step();
            placement.failed("timed out");
        }
        if placement.step().is_some() {
            placement.admitted();
        }
        assert_eq!(placement.to_string(), expected);
    }

    #[test]
    fn candidates_are_named_with_their_results() {
        check(
            &farm(20),
            0,
            "on s0, the least loaded of 8 candidates among 20 servers: load 0.01 (cpu 0.01, \
             memory 0.01, logins 0.00); next best s12 0.14, s13 0.20, s3 0.20, s16 0.39",
        );
        check(
            &farm(20),
            2,
            "on s13, number 3 of 8 candidates among 20 servers: load 0.20 (cpu 0.20, memory 0.01, \
             logins 0.00); s0 timed out; s12 timed out; next best s3 0.20, s16 0.39, s6 0.39, s8 0.51",
        );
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
        check(
            &members,
            0,
            "on s0, the only server: load 0.01 (cpu 0.01, memory 0.01, logins 0.00); \
             excluded s1 suspect, s2 leaving, s3 draining, s4 draining and 4 more",
        );
        check(
            &members[1..],
            0,
            "no server takes new sessions; \
             excluded s1 suspect, s2 leaving, s3 draining, s4 draining and 4 more",
        );
    }

    #[test]
    fn unusual_conditions_are_mentioned() {
        let mut members = farm(2);
        for member in &mut members {
            member.state.load = None;
        }
        check(
            &members,
            0,
            "on s0, the least loaded of 2 candidates: load 0.00 (cpu 0.00, memory 0.00, logins \
             0.00); next best s1 0.00; no server has reported its load",
        );
        check(&[], 0, "no server is up and suits this client");
    }
}

//! The wait of a new broker until it knows the farm.
//!
//! A broker that serves clients earlier would tell them that there is no server, or start a second
//! session for a user who already has one.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use gossip::Members;
use pki::Role;
use proto::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;

use super::FarmView;
use crate::farm::names::first_names;

/// What a new broker does not know yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Missing {
    /// No other member has answered.
    Members,
    /// No server is known, or these may still turn out to be alive.
    Silent(Vec<NodeId>),
    /// These servers are alive, and have not sent their sessions.
    Sessions(Vec<NodeId>),
}

/// Waits until the sessions of all live servers are known, for at most `LIMIT_ROUNDS` rounds of gossip.
/// Returns what is still missing at the end of that time. A broker without seeds, the addresses of other
/// members in its configuration, may be the only member, so it waits only for those that call it.
pub async fn wait_for_farm(
    mut members: watch::Receiver<Arc<Members>>,
    mut views: watch::Receiver<Arc<FarmView>>,
    round: Duration,
    has_seeds: bool,
) -> Result<(), Missing> {
    let limit = Instant::now() + round * LIMIT_ROUNDS;
    // Members become known in several steps: each cell, a group of agents, has its own gossip.
    let mut n_known = 0;
    let mut known_since = Instant::now();
    loop {
        let now = Instant::now();
        let known = Arc::clone(&members.borrow_and_update());
        if known.len() != n_known {
            n_known = known.len();
            known_since = now;
        }
        let mut missing = missing(&known, &views.borrow_and_update());
        if missing == Some(Missing::Members) && !has_seeds {
            missing = None;
        }
        let end = match missing {
            None | Some(Missing::Silent(_)) => limit.min(known_since + round * SETTLED_ROUNDS),
            Some(Missing::Members | Missing::Sessions(_)) => limit,
        };
        if now >= end {
            return match missing {
                Some(missing) => Err(missing),
                None => Ok(()),
            };
        }
        let changed = async {
            tokio::select! {
                changed = members.changed() => changed,
                changed = views.changed() => changed,
            }
        };
        if let Ok(Err(_closed)) = tokio::time::timeout_at(end, changed).await {
            // The gossip or the farm view has ended, which the caller notices.
            return std::future::pending().await;
        }
    }
}

/// Compares the members that gossip lists with the view.
fn missing(members: &Members, view: &FarmView) -> Option<Missing> {
    if members.len() < 2 {
        return Some(Missing::Members);
    }
    let mut silent = Vec::new();
    let mut unfollowed = Vec::new();
    let mut n_followed = 0;
    for agent in members.iter().filter(|member| member.role == Role::Agent) {
        let known = view.node(&agent.node);
        // Logins avoid servers whose load is unknown.
        if known
            .is_some_and(|known| known.reachability.is_streaming() && known.state.load.is_some())
        {
            n_followed += 1;
        } else if agent.live {
            unfollowed.push(agent.node.clone());
        } else {
            silent.push(agent.node.clone());
        }
    }
    if !unfollowed.is_empty() {
        Some(Missing::Sessions(unfollowed))
    } else if !silent.is_empty() || n_followed == 0 {
        Some(Missing::Silent(silent))
    } else {
        None
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |nodes: &[NodeId]| first_names(nodes.iter().map(NodeId::as_str));
        match self {
            Self::Members => f.write_str("no other member has answered"),
            Self::Silent(nodes) if nodes.is_empty() => f.write_str("no X2Go server is known"),
            Self::Silent(nodes) => write!(f, "no heartbeat yet from {}", list(nodes)),
            Self::Sessions(nodes) => write!(f, "the sessions of {} are unknown", list(nodes)),
        }
    }
}

/// The longest wait, in rounds of gossip. Normally it takes five.
const LIMIT_ROUNDS: u32 = 10;

/// After this time without a new member, all are known: some agents of each cell call each broker in
/// every round. Gossip also lists servers that died some minutes ago. A live one has sent two heartbeats by
/// then, which prove that it is alive.
const SETTLED_ROUNDS: u32 = 4;

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use gossip::{Member, Members};
    use pki::Role;
    use tokio::sync::watch;
    use tokio::time::Instant;

    use super::super::testing::{empty_farm, member, node, snapshot};
    use super::{LIMIT_ROUNDS, Missing, SETTLED_ROUNDS, missing, wait_for_farm};

    fn own() -> Member {
        Member {
            role: Role::Broker,
            ..Member::clone(&member("b1", true))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_member_waits_for_its_seeds_or_briefly_for_callers() {
        let (_gossip, members) = watch::channel(Arc::new(Members::from_iter([Arc::new(own())])));
        let (_feed, views) = watch::channel(Arc::default());
        for (has_seeds, n_rounds, expected) in [
            (true, LIMIT_ROUNDS, Err(Missing::Members)),
            (false, SETTLED_ROUNDS, Ok(())),
        ] {
            let begun = Instant::now();
            let round = Duration::from_secs(1);
            let known = wait_for_farm(members.clone(), views.clone(), round, has_seeds).await;
            let took = begun.elapsed().as_secs();
            assert_eq!((known, took), (expected, u64::from(n_rounds)));
        }
    }

    #[test]
    fn farm_is_known_when_all_live_servers_have_sent_their_sessions() {
        let now = Instant::now();
        let members = |servers: &[(&str, bool)]| {
            let agents = servers.iter().map(|(name, live)| member(name, *live));
            Members::from_iter(agents.chain([Arc::new(own())]))
        };
        let mut farm = empty_farm(now);
        let mut check = |servers: &[(&str, bool)], followed: &[&str], expected: Option<Missing>| {
            let members = members(servers);
            farm.apply_members(&members, now);
            for name in followed {
                farm.watched(&node(name), snapshot(1, 1, vec![]), now);
            }
            assert_eq!(missing(&members, farm.view()), expected, "{servers:?}");
        };
        check(&[], &[], Some(Missing::Members));
        let silent =
            |names: &[&str]| Some(Missing::Silent(names.iter().copied().map(node).collect()));
        check(&[("s1", false), ("s2", false)], &[], silent(&["s1", "s2"]));
        let sessions = Some(Missing::Sessions(vec![node("s2")]));
        check(
            &[("s1", true), ("s2", true), ("s3", false)],
            &["s1"],
            sessions,
        );
        check(
            &[("s1", true), ("s2", true), ("s3", false)],
            &["s2"],
            silent(&["s3"]),
        );
        check(&[("s1", true), ("s2", true)], &[], None);
    }
}

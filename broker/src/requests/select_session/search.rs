//! Asks one server after the other: those on which the user has something, or those that placement proposes.

use std::ops::ControlFlow::Continue;
use std::vec;

use proto::NodeId;
use tracing::debug;

use super::action::{Answer, Call, Flow, NoServer, call};
use super::facts::{Facts, MeshServer, Server};
use super::inquiry::{Inquiry, Outcome, Question};
use super::presence::Reply;
use super::progress::Progress;
use crate::farm::agents::{Refusal, describe_refusal};
use crate::farm::view::feed::FarmEvent;
use crate::placement::{self, Ask, NewSession, Placement, Prior, Reason, best_first};
use crate::requests::selected::Selected;

/// The search among the servers with a session or a reservation of the user.
#[derive(Debug)]
pub(super) struct PriorSearch<'a> {
    question: Question,
    left: vec::IntoIter<Prior<'a>>,
    current: Option<(Inquiry<'a>, Reason)>,
    n_asked: usize,
}

impl<'a> PriorSearch<'a> {
    pub(super) fn new(servers: Vec<Prior<'a>>, question: Question) -> Self {
        Self {
            question,
            left: best_first(servers).into_iter(),
            current: None,
            n_asked: 0,
        }
    }

    /// Returns None if no server accepts in time.
    pub(super) fn advance(
        &mut self,
        facts: &Facts<'a>,
        progress: &mut Progress<'a>,
    ) -> Flow<'a, Option<Selected>> {
        loop {
            if let Some((inquiry, reason)) = &mut self.current
                && let Outcome::Accepted(selected) = inquiry.advance(facts, progress)?
            {
                let node = inquiry.node();
                let why = format!("on {node}, which {reason}");
                if !selected.resume.is_empty() {
                    progress.explain_resume(facts, node, why);
                    return Continue(Some(selected));
                }
                if self.question != Question::Session {
                    progress.explain(facts, node, why);
                    return Continue(Some(selected));
                }
                progress.presence.record(node, Reply::NoSession);
            }
            let next = self
                .left
                .find_map(|prior| Some((facts.server(prior.node)?, prior.reason)));
            let has_time = |(server, _): &(Server<'_>, _)| {
                let has_desktop = progress.presence.is_desktop_in_view(server.node());
                !progress.time_left().is_zero() || (has_desktop && self.n_asked < MAX_AWAITED)
            };
            let Some((server, reason)) = next.filter(has_time) else {
                return Continue(None);
            };
            self.n_asked += 1;
            self.current = Some((Inquiry::new(server, self.question), reason));
        }
    }
}

/// The search for a slot among all servers of the profile.
#[derive(Debug)]
pub(super) struct SlotSearch<'a> {
    pass: Pass<'a>,
    placement: Placement<'a>,
    current: Option<Inquiry<'a>>,
}

/// The servers that are asked. A search goes through the passes in this order, and skips those that it does not need.
#[derive(Debug)]
enum Pass<'a> {
    Healthy,
    /// Only those that have just answered a ping. If a whole rack is lost, there is no time to ask one after the other.
    Answering(Vec<&'a NodeId>),
    /// Also those that have failed other logins lately.
    Suspect,
    /// Also those that have timed out in this login, with more time: a slow login is better than none. Has the failure of
    /// the pass before, which tells more about each server.
    Slow(NoServer),
}

impl<'a> SlotSearch<'a> {
    pub(super) fn new(facts: &Facts<'a>, progress: &Progress<'a>) -> Self {
        Self::begin(Pass::Healthy, facts, progress)
    }

    fn begin(pass: Pass<'a>, facts: &Facts<'a>, progress: &Progress<'a>) -> Self {
        let presence = &progress.presence;
        let server_at = |idx| {
            let server = facts.server_at(idx)?;
            let node = server.node();
            Some(placement::Server {
                node,
                state: server.state(),
                placed: match server {
                    Server::Mesh(server) => Some(server.view.placed),
                    Server::Legacy(_) => None,
                },
                suspect: match &pass {
                    Pass::Healthy => presence.is_silent(node) || is_suspect(server),
                    Pass::Answering(nodes) => !nodes.contains(&node),
                    Pass::Suspect => presence.is_silent(node),
                    Pass::Slow(_) => {
                        presence.is_silent(node) && !presence.has_replied(node, Reply::TimedOut)
                    }
                },
            })
        };
        let session = NewSession {
            user: facts.applicant.user,
            profile: Some(&facts.applicant.profile.id),
            preferred: &facts.preferred(),
        };
        let context = facts.view.placement_context(facts.policy.key);
        let mut placement = Placement::begin(session, facts.n_hosts(), server_at, context);
        let reserved = facts.reserved_for_others(progress.now.since_epoch);
        placement.avoid_reserved(|node| reserved.iter().any(|it| it.position(node).is_some()));
        Self {
            placement,
            pass,
            current: None,
        }
    }

    pub(super) fn advance(
        &mut self,
        facts: &Facts<'a>,
        progress: &mut Progress<'a>,
    ) -> Flow<'a, Result<Selected, NoServer>> {
        if let Some(Answer::Ping(nodes)) = progress
            .answer
            .take_if(|answer| matches!(answer, Answer::Ping(_)))
        {
            progress.renew_deadline();
            *self = Self::begin(Pass::Answering(nodes), facts, progress);
        }
        loop {
            let none = match self.finish_pass(facts, progress)? {
                Ok(selected) => return Continue(Ok(selected)),
                Err(none) => none,
            };
            let presence = &progress.presence;
            let is_left_out =
                |server: Server<'_>| is_suspect(server) && !presence.is_silent(server.node());
            let pass = match &self.pass {
                Pass::Answering(_) => Pass::Suspect,
                Pass::Healthy if facts.servers().any(is_left_out) => Pass::Suspect,
                Pass::Healthy | Pass::Suspect if presence.has_any(Reply::TimedOut) => {
                    Pass::Slow(none)
                }
                Pass::Healthy | Pass::Suspect => return Continue(Err(none)),
                Pass::Slow(earlier) => return Continue(Err(earlier.clone())),
            };
            debug!(user = %facts.applicant.user, ?pass, "no server has accepted; asking more");
            *self = Self::begin(pass, facts, progress);
        }
    }

    fn finish_pass(
        &mut self,
        facts: &Facts<'a>,
        progress: &mut Progress<'a>,
    ) -> Flow<'a, Result<Selected, NoServer>> {
        let placement = &mut self.placement;
        loop {
            if let Some(inquiry) = &mut self.current {
                match inquiry.advance(facts, progress)? {
                    Outcome::Accepted(selected) => {
                        placement.admitted();
                        for node in placement.over_share() {
                            progress.report(FarmEvent::OverShare(node.clone()));
                        }
                        progress.explain(facts, inquiry.node(), placement.to_string());
                        return Continue(Ok(selected));
                    }
                    Outcome::Refused(refusal @ Refusal::NoAccount, _) => {
                        placement.failed(describe_refusal(refusal));
                    }
                    Outcome::Refused(Refusal::WouldFail, state) => placement.would_fail(&state),
                    Outcome::Refused(Refusal::StartFailed, state) => {
                        placement.start_failed_before(&state);
                    }
                    Outcome::Refused(_, state) => placement.refused(&state),
                    Outcome::Failed(why) => placement.failed(why),
                }
            }
            if matches!(self.pass, Pass::Healthy) && progress.presence.n_timeouts() >= MAX_TIMEOUTS
            {
                let sample = sample(facts, progress);
                if sample.len() > MAX_TIMEOUTS {
                    return call(Call::Ping(sample));
                }
            }
            let next = placement.step().and_then(|Ask { server_idx, forced }| {
                Some((facts.server_at(server_idx)?, forced))
            });
            let Some((server, forced)) = next else {
                return Continue(Err(NoServer::because(placement.to_string())));
            };
            if progress.time_left().is_zero() {
                return Continue(Err(NoServer::because("the servers answer too slowly")));
            }
            let is_last_resort = matches!(self.pass, Pass::Slow(_));
            self.current = Some(Inquiry::new(
                server,
                Question::Slot {
                    forced,
                    is_last_resort,
                },
            ));
        }
    }
}

/// Returns servers from all parts of the profile that seem to take sessions. Each user gets others.
fn sample<'a>(facts: &Facts<'a>, progress: &Progress<'a>) -> Vec<MeshServer<'a>> {
    let is_promising =
        |server: &Server<'_>| !is_suspect(*server) && !progress.presence.is_silent(server.node());
    let mut servers =
        Vec::from_iter(
            facts
                .servers()
                .filter(is_promising)
                .filter_map(|server| match server {
                    Server::Mesh(server) => {
                        server.view.state.readiness.is_ready().then_some(server)
                    }
                    Server::Legacy(_) => None,
                }),
        );
    let seed = u64::from_be_bytes(runtime::sha256(facts.applicant.user.as_str().as_bytes()));
    fastrand::Rng::with_seed(seed).shuffle(&mut servers);
    servers.truncate(MAX_PINGS);
    servers
}

fn is_suspect(server: Server<'_>) -> bool {
    matches!(server, Server::Mesh(server) if server.view.reachability.is_suspect())
}

/// Servers with a desktop of the user that are asked although the one before has used up the time. Few users have more.
const MAX_AWAITED: usize = 3;
/// More than one failed server would explain.
const MAX_TIMEOUTS: usize = 3;
/// If half of the servers are lost, all of these are in one login of four billion.
const MAX_PINGS: usize = 32;

//! Performs the actions of a selection.

use std::future::pending;
use std::time::Duration;

use futures_util::future::join_all;
use proto::SessionRecord;
use proto::notice::Cause;
use proto::v1::{LoginTarget, SshMethods};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::info;

use super::action::{Action, AdmitTimeout, Answer, Call, Effect, NoServer, Now};
use super::facts::{Applicant, Facts, MeshServer};
use super::probes::{accepts_ssh, first_passing, first_to_answer, host_answers, is_host_alive};
use super::selection::Selection;
use crate::farm::agents::{Admission, AdmitCall, AskError, Attempt, LONGEST_TIMEOUT};
use crate::farm::peers::claims::Claim;
use crate::farm::routes::{Route, Routes};
use crate::farm::view::feed::FarmEvent;
use crate::farm::view::{Admitted, FarmView, NodeView, State, Timing};
use crate::legacy_agents::{self, LegacyServer};
use crate::profiles::ProfileHost;
use crate::requests::selected::Selected;
use crate::requests::services::FarmServices;

/// Runs a selection to its end.
pub(super) async fn select(
    services: &FarmServices,
    facts: Facts<'_>,
    methods: Option<SshMethods>,
) -> Result<Selected, NoServer> {
    let now = || Now {
        instant: Instant::now(),
        since_epoch: services.clock.since_epoch(),
    };
    let mut performer = Performer {
        services,
        applicant: facts.applicant,
        methods,
        view: facts.view,
        legacy: facts.legacy,
        claim: None,
        last_call: None,
    };
    let mut selection = Selection::begin(facts, now());
    let mut answer = None;
    loop {
        let (effects, action) = selection.next(answer, now());
        for effect in effects {
            performer.apply(effect);
        }
        match action {
            Action::Call(call) => answer = Some(performer.call(call).await),
            Action::Select(selected) => return Ok(*selected),
            Action::Refuse(none) => return Err(none),
        }
    }
}

struct Performer<'s, 'a> {
    services: &'s FarmServices,
    applicant: Applicant<'a>,
    methods: Option<SshMethods>,
    view: &'a FarmView,
    legacy: &'a [LegacyServer<'a>],
    /// Other logins count this one for as long as this exists.
    claim: Option<Claim>,
    /// Without an answer, it is withdrawn when the next one begins, or the selection ends.
    last_call: Option<AdmitCall>,
}

impl<'a> Performer<'_, 'a> {
    fn apply(&mut self, effect: Effect<'_>) {
        let FarmServices {
            feed,
            peers,
            requests,
            legacy_agents,
            ..
        } = self.services;
        match effect {
            Effect::Report(event) => feed.report(*event),
            Effect::TakeSlot(admitted) => peers.claims().admit(admitted),
            Effect::EndClaim => self.claim = None,
            Effect::Explain { server, text } => {
                feed.history().login(self.applicant.user, &server, text);
            }
            Effect::ExplainPlacement { server, text } => {
                feed.history().placed(self.applicant.user, &server, text);
            }
            Effect::ExplainResume { server, text } => {
                feed.history()
                    .offered_resume(self.applicant.user, &server, text);
            }
            Effect::CountRefusal(reason) => requests.refused(reason),
            Effect::CountSecondDesktop => requests.second_desktop(),
            Effect::PlaceOnLegacy(server) => legacy_agents::record_placement(legacy_agents, server),
            Effect::LegacyTakeOver(node, notice) => {
                feed.outcomes().add_own(node, &notice);
            }
        }
    }

    async fn call(&mut self, call: Call<'a>) -> Answer<'a> {
        let Applicant {
            user,
            profile,
            proof,
            ..
        } = self.applicant;
        let (network, agents) = (self.services.feed.network(), &self.services.legacy_agents);
        match call {
            Call::Admit(server, attempt, wait) => {
                Answer::Admit(self.admit(server, attempt, wait).await)
            }
            Call::Suspend(server, session) => Answer::Suspend(
                server
                    .link
                    .suspend(user, &session, proof, Cause::TakeOver)
                    .await,
            ),
            Call::SuspendLegacy(server, session) => Answer::SuspendLegacy(
                legacy_agents::suspend(agents, &server.agent, user, &session).await,
            ),
            Call::ListSessions(servers) => {
                let listed = self.list_sessions(&servers).await;
                Answer::ListSessions(servers.into_iter().zip(listed).collect())
            }
            Call::Ping(servers) => Answer::Ping(first_to_answer(servers).await),
            Call::ProbeHosts(probes) => {
                let are_alive =
                    join_all(probes.iter().map(|probe| is_host_alive(network, probe))).await;
                let alive = probes
                    .iter()
                    .zip(are_alive)
                    .filter(|(_, is_alive)| *is_alive);
                Answer::ProbeHosts(alive.map(|(probe, _)| probe.node).collect())
            }
            Call::Compete(usage) => {
                let (claim, ahead) = self.services.peers.claim(user, &profile.id, usage).await;
                self.claim = Some(claim);
                Answer::Compete(ahead)
            }
            Call::AwaitLegacy => {
                Answer::AwaitLegacy(legacy_agents::first_answer(agents, self.legacy, user).await)
            }
            Call::FindOpenHost(hosts) => {
                let is_open = |host| {
                    let server = self
                        .view
                        .hosts()
                        .resolve(host)
                        .and_then(|node| self.view.node(node));
                    let allowance = server.map(|server| server.response_time.allowance());
                    let routes = match server {
                        Some(_) => Route::like_clients(self.applicant.address_of(host)).into(),
                        None => Routes::by_name(host, self.applicant.profile.sshport),
                    };
                    accepts_ssh(network, routes, allowance.unwrap_or_default())
                };
                Answer::FindOpenHost(first_passing(&hosts, is_open).await)
            }
            Call::ExpectSession(host) => {
                // The user goes there all the same, and the session needs its profile.
                self.last_call.iter_mut().for_each(AdmitCall::keep);
                self.expect_session(host).await;
                Answer::ExpectSession
            }
        }
    }

    async fn admit(
        &mut self,
        server: MeshServer<'_>,
        attempt: Attempt,
        wait: AdmitTimeout,
    ) -> Result<Admission, AskError> {
        let Applicant {
            user,
            profile,
            proof,
            ..
        } = self.applicant;
        let NodeView {
            node,
            response_time,
            ..
        } = server.view;
        let time = match wait {
            AdmitTimeout::Usual => response_time.deadline(),
            AdmitTimeout::Longest => LONGEST_TIMEOUT,
            AdmitTimeout::WhileAlive(time) => time,
        };
        let target = LoginTarget {
            methods: self.methods.clone(),
            is_for_browser: self.applicant.is_browser(),
            ..self.view.target_of(profile, server.host)
        };
        self.last_call = None;
        let mut call = AdmitCall::new(server.link, user);
        let begun = Instant::now();
        let answer = tokio::select! {
            biased;
            answer = call.send((profile, target), attempt, proof, time) => answer,
            () = self.wait_until_lost(server, wait) => Err(AskError::TimedOut {
                node: node.clone(),
                limit: begun.elapsed(),
            }),
            never = self.doubt_if_late(server), if wait == AdmitTimeout::Longest => match never {},
        };
        self.last_call = Some(call);
        let timing = if begun.elapsed() >= response_time.deadline() {
            Some(Timing::Late)
        } else {
            (answer.is_ok() && response_time.was_late()).then_some(Timing::InTime)
        };
        // An agent that has no connection is not slow.
        if let Some(timing) = timing.filter(|_| server.view.reachability.is_streaming()) {
            self.services
                .feed
                .report(FarmEvent::Timed(node.clone(), timing));
        }
        answer
    }

    /// Returns if it is useless to wait longer for an agent.
    async fn wait_until_lost(&self, server: MeshServer<'_>, wait: AdmitTimeout) {
        if wait == AdmitTimeout::Usual {
            return pending().await;
        }
        sleep(LOST_PAUSE).await;
        while !self.is_lost(server, wait).await {
            sleep(LOST_PAUSE).await;
        }
    }

    /// Doubts the link to an agent that is late, so that a relay is found if only the link is broken.
    async fn doubt_if_late(&self, server: MeshServer<'_>) -> ! {
        sleep(server.view.response_time.deadline()).await;
        info!(user = %self.applicant.user, node = %server.view.node, "waiting for the busy server with the user's session");
        server.link.doubt();
        pending().await
    }

    /// Returns whether a call that is under way will get no answer. The stream of a host that has just died still seems
    /// open, but unlike a busy host, it accepts no connections.
    async fn is_lost(&self, asked: MeshServer<'_>, wait: AdmitTimeout) -> bool {
        let feed = &self.services.feed;
        let view = feed.view();
        let Some(server) = view.node(&asked.view.node) else {
            return true;
        };
        match server.reachability.state() {
            State::Down => true,
            _ if server.address != asked.link.address() => true,
            // A probe of the host would not take the relay.
            _ if asked.link.through().is_some() => false,
            State::Relayed => true,
            // If gossip loses the server, the login starts again with that news.
            _ if wait == AdmitTimeout::Longest && asked.view.reachability.is_heard() => {
                !server.reachability.is_heard()
            }
            State::Direct | State::Disconnected => {
                let allowance = server.response_time.allowance();
                !host_answers(feed.network(), server.address, allowance).await
            }
        }
    }

    /// Asks these servers at the same time, and returns the answers in their order.
    async fn list_sessions(
        &self,
        servers: &[MeshServer<'_>],
    ) -> Vec<Result<Vec<SessionRecord>, AskError>> {
        let mut calls = JoinSet::new();
        for (idx, server) in servers.iter().enumerate() {
            let (link, user, proof) = (
                server.link.clone(),
                self.applicant.user.clone(),
                self.applicant.proof.cloned(),
            );
            calls.spawn(async move { (idx, link.resumable(&user, proof.as_ref()).await) });
        }
        let mut answers = calls.join_all().await;
        answers.sort_by_key(|(idx, _)| *idx);
        answers.into_iter().map(|(_, answer)| answer).collect()
    }

    /// The other brokers count the session until the agent reports again, and this one until it has had time to start.
    async fn expect_session(&self, host: &ProfileHost) {
        let FarmServices { feed, peers, .. } = self.services;
        // A broker that knows a later report of the agent would take the reservation for one that has ended.
        peers.compare_with_all().await;
        let view = feed.view();
        let Some(server) = view.hosts().resolve(host).and_then(|node| view.node(node)) else {
            return;
        };
        let admitted = Admitted {
            user: self.applicant.user.clone(),
            profile: self.applicant.profile.id.clone(),
            node: server.node.clone(),
            revision: server.occupancy.next_revision(),
        };
        peers.claims().admit(admitted.clone());
        feed.report(FarmEvent::Unasked(admitted));
        // No agent counts this user, so the next request must find the reservation in the view.
        feed.flush().await;
    }
}

/// The pause between two checks of a late agent.
const LOST_PAUSE: Duration = Duration::from_millis(100);

//! Performs the actions of a selection.

use std::future::pending;

use futures_util::future::join_all;
use proto::notice::Cause;
use proto::{SessionRecord, Username};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::info;

use super::action::{Action, AdmitTimeout, Answer, Call, Effect, NoServer, Now};
use super::facts::{Applicant, Facts, MeshServer};
use super::probes::{accepts_ssh, first_passing, is_host_alive};
use super::selection::Selection;
use crate::farm::agents::{ADMIT_TIMEOUT, Admission, AskError, Attempt};
use crate::farm::peers::claims::Claim;
use crate::farm::view::feed::FarmEvent;
use crate::farm::view::{Admitted, FarmView};
use crate::legacy_agents::{self, LegacyServer};
use crate::profiles::ProfileHost;
use crate::requests::selected::Selected;
use crate::requests::services::FarmServices;

/// Runs a selection to its end.
pub(super) async fn select(
    services: &FarmServices,
    facts: Facts<'_>,
) -> Result<Selected, NoServer> {
    let now = || Now {
        instant: Instant::now(),
        since_epoch: services.clock.since_epoch(),
    };
    let mut performer = Performer {
        services,
        applicant: facts.applicant,
        view: facts.view,
        legacy: facts.legacy,
        claim: None,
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
    view: &'a FarmView,
    legacy: &'a [LegacyServer<'a>],
    /// Other logins count this one for as long as this exists.
    claim: Option<Claim>,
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
            Effect::CountRefusal(reason) => requests.refused(reason),
            Effect::CountSecondDesktop => requests.second_desktop(),
            Effect::PlaceOnLegacy(server) => legacy_agents::record_placement(legacy_agents, server),
            Effect::LegacyTakeOver(node, notice) => {
                feed.history().legacy_session_changed(node, &notice);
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
                let is_open = |host| accepts_ssh(network, self.applicant.address_of(host));
                Answer::FindOpenHost(first_passing(&hosts, is_open).await)
            }
            Call::ExpectSession(host) => {
                self.expect_session(host).await;
                Answer::ExpectSession
            }
        }
    }

    async fn admit(
        &self,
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
        let time = match wait {
            AdmitTimeout::Usual => ADMIT_TIMEOUT,
            AdmitTimeout::WhileAlive(time) | AdmitTimeout::Fixed(time) => time,
        };
        let target = self.view.target_of(profile, server.host);
        tokio::select! {
            biased;
            answer = server.link.admit(user, (profile, target), attempt, proof, time) => answer,
            () = self.wait_until_lost(server, user), if matches!(wait, AdmitTimeout::WhileAlive(_)) => Err(AskError::TimedOut {
                node: server.view.node.clone(),
                limit: ADMIT_TIMEOUT,
            }),
        }
    }

    /// Waits until an agent is late, and returns only if its host accepts no connections either. The kernel of a busy host
    /// accepts them. The stream of a host that has just died still seems open.
    async fn wait_until_lost(&self, server: MeshServer<'_>, user: &Username) {
        sleep(ADMIT_TIMEOUT / 2).await;
        let probe = self.services.feed.network().probe(server.link.address());
        if let Ok(Ok(())) = timeout(ADMIT_TIMEOUT / 2, probe).await {
            let sessions = server.view.occupancy.get(user).sessions;
            if sessions
                .iter()
                .any(|session| self.applicant.can_resume(session))
            {
                info!(%user, node = %server.view.node, "waiting for the busy server with the user's session");
            }
            pending::<()>().await;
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
    }
}

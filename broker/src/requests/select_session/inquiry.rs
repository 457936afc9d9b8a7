//! The exchange with one server: admission, the takeover of a running session, and the offer for the client.

use std::mem;
use std::ops::ControlFlow::Continue;

use proto::notice::{Cause, Kind, Notice};
use proto::{NodeId, NodeState, SessionId, SessionRecord, SessionState};
use tracing::{debug, info, warn};

use super::action::{AdmitTimeout, Answer, Call, Effect, Flow, call};
use super::facts::{Applicant, Client, Facts, MeshServer, Server};
use super::presence::Reply;
use super::progress::Progress;
use crate::config::Offered;
use crate::farm::agents::{Admission, AskError, Attempt, Refusal, Verdict, describe_refusal};
use crate::farm::names::ServerAddress;
use crate::farm::view::feed::FarmEvent;
use crate::farm::view::{Admitted, NodeView, UserFault};
use crate::legacy_agents::LegacyServer;
use crate::requests::selected::{NewSession, Selected, SelectedAgent};

/// An exchange that is under way.
#[derive(Debug)]
pub(super) struct Inquiry<'a> {
    server: Server<'a>,
    question: Question,
    stage: Stage,
}

/// What a server is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Question {
    /// Only a session to resume.
    Session,
    /// A session, or the slot that is reserved for this profile. A limit allows no other one.
    ReservedSlot,
    /// A session, or a slot for a new one.
    Slot {
        /// See [`Attempt::forced`].
        forced: bool,
        /// No other server is left, so a busy one is worth waiting for.
        is_last_resort: bool,
    },
}

#[derive(Debug)]
enum Stage {
    Admission,
    /// A running session is suspended, and then the agent is asked again. This is its first answer.
    TakeOver(SessionId, Admission),
    /// A legacy agent has listed these sessions of the user, which counts as an admission.
    Listed(Vec<SessionRecord>),
    /// The server has accepted. The sessions on other servers may still be missing.
    Offer(Selected),
}

/// The result of an exchange.
#[derive(Debug)]
pub(super) enum Outcome {
    Accepted(Selected),
    /// With the reason and the state of the server.
    Refused(Refusal, NodeState),
    /// There is no valid answer, for this reason.
    Failed(&'static str),
}

impl Question {
    fn is_only_existing(self) -> bool {
        matches!(self, Self::Session | Self::ReservedSlot)
    }
}

impl<'a> Inquiry<'a> {
    pub(super) fn new(server: Server<'a>, question: Question) -> Self {
        Self {
            server,
            question,
            stage: Stage::Admission,
        }
    }

    /// For a legacy server that has listed the user's sessions only now.
    pub(super) fn with_listing(server: &'a LegacyServer<'a>, sessions: Vec<SessionRecord>) -> Self {
        Self {
            server: Server::Legacy(server),
            question: Question::Slot {
                forced: false,
                is_last_resort: true,
            },
            stage: Stage::Listed(sessions),
        }
    }

    pub(super) fn node(&self) -> &'a NodeId {
        self.server.node()
    }

    pub(super) fn advance(
        &mut self,
        facts: &Facts<'a>,
        progress: &mut Progress<'a>,
    ) -> Flow<'a, Outcome> {
        loop {
            self.stage = match (&mut self.stage, self.server) {
                (Stage::Offer(selected), server) => {
                    add_other_sessions(facts, progress, server.node(), selected)?;
                    return Continue(Outcome::Accepted(selected.clone()));
                }
                (_, Server::Mesh(server)) => {
                    let verdict = self.admit(facts, progress, server)?;
                    match verdict.map(|admission| self.judge(facts, progress, server, admission)) {
                        Ok(Outcome::Accepted(selected)) => Stage::Offer(selected),
                        Ok(other) => return Continue(other),
                        Err(error) => {
                            return Continue(note_failure(facts, progress, self.node(), &error));
                        }
                    }
                }
                (Stage::Listed(sessions), Server::Legacy(server)) => {
                    take_over_legacy(facts, progress, server, sessions)?;
                    if sessions.is_empty() && self.question != Question::Session {
                        progress.effects.push(Effect::PlaceOnLegacy(server));
                    }
                    Stage::Offer(offer(facts, self.server, mem::take(sessions)))
                }
                (_, Server::Legacy(server)) => match &server.sessions {
                    None => return Continue(Outcome::Failed("timed out")),
                    Some(_) if facts.seeks_alternative() => Stage::Listed(Vec::new()),
                    Some(_)
                        if progress
                            .presence
                            .has_replied(&server.node, Reply::NoSession) =>
                    {
                        Stage::Listed(Vec::new())
                    }
                    Some(sessions) => Stage::Listed(sessions.clone()),
                },
            };
        }
    }

    /// Returns the agent's last answer, with only those sessions that the client can resume. If the takeover of a session
    /// fails, it is offered all the same: x2goresume-session suspends it, too.
    fn admit(
        &mut self,
        facts: &Facts<'a>,
        progress: &mut Progress<'a>,
        server: MeshServer<'a>,
    ) -> Flow<'a, Result<Admission, AskError>> {
        let (user, node) = (facts.applicant.user, self.node());
        let attempt = Attempt {
            forced: matches!(self.question, Question::Slot { forced: true, .. }),
            only_new: facts.seeks_alternative(),
            only_existing: self.question.is_only_existing(),
        };
        let mut admission = match (progress.answer.take(), &self.stage) {
            (Some(Answer::Admit(Ok(admission))), _) => admission,
            (Some(Answer::Admit(Err(error))), Stage::TakeOver(session, first)) => {
                let error = runtime::chain_text(&error);
                warn!(%user, %session, %node, error, "the client gets an old state of its session");
                first.clone()
            }
            (Some(Answer::Admit(Err(error))), _) => return Continue(Err(error)),
            (Some(Answer::Suspend(result)), Stage::TakeOver(session, _)) => {
                match result.map_err(|error| runtime::chain_text(&error)) {
                    Ok(()) => info!(%user, %session, %node, "a running session is taken over"),
                    Err(error) => {
                        warn!(%user, %session, %node, error, "a running session could not be suspended");
                    }
                }
                // The user has already waited. The remaining steps get the usual time.
                progress.renew_deadline();
                return self.call_agent(progress, server, attempt);
            }
            _ => return self.call_agent(progress, server, attempt),
        };
        let Verdict::Resume(records) = &mut admission.verdict else {
            return Continue(Ok(admission));
        };
        records.retain(|record| suits_client(facts, server.view, record));
        let is_unrelated = |record: &SessionRecord| is_other_program(facts, server.view, record);
        records.sort_by_key(is_unrelated);
        if records.is_empty() && self.question == Question::Session {
            admission.verdict = Verdict::Refused(Refusal::NoSession);
        } else if records.is_empty() {
            // Only once: `AdmitCall::send` answers `only_new` without sessions, whatever the agent says.
            return self.call_agent(
                progress,
                server,
                Attempt {
                    only_new: true,
                    ..attempt
                },
            );
        } else if let (Stage::Admission, Some(session)) =
            (&self.stage, session_to_suspend(facts, progress, records))
            && !records.iter().all(is_unrelated)
        {
            self.stage = Stage::TakeOver(session.clone(), admission);
            return call(Call::Suspend(server, session));
        }
        Continue(Ok(admission))
    }

    /// A slow server with a desktop of the user gets the longest time, because the user would get a second one elsewhere.
    fn call_agent<T>(
        &self,
        progress: &mut Progress<'a>,
        server: MeshServer<'a>,
        attempt: Attempt,
    ) -> Flow<'a, T> {
        let NodeView {
            reachability,
            response_time,
            ..
        } = server.view;
        let is_last_resort = matches!(
            self.question,
            Question::Slot {
                is_last_resort: true,
                ..
            }
        );
        let wait = if progress.presence.is_desktop_in_view(self.node()) {
            AdmitTimeout::Longest
        } else if is_last_resort && reachability.is_streaming() {
            AdmitTimeout::WhileAlive(response_time.deadline().max(progress.time_left()))
        } else {
            // If a distant site has failed, its servers must not use up the time for all others.
            progress.extend_deadline(response_time.allowance());
            AdmitTimeout::Usual
        };
        call(Call::Admit(server, attempt, wait))
    }

    /// Draws the conclusions from an agent's answer, for this login and for the view.
    fn judge(
        &self,
        facts: &Facts<'a>,
        progress: &mut Progress<'a>,
        server: MeshServer<'a>,
        Admission { state, verdict }: Admission,
    ) -> Outcome {
        let Applicant { user, profile, .. } = facts.applicant;
        let node = &server.view.node;
        let admitted = (verdict == Verdict::Admitted).then(|| Admitted {
            user: user.clone(),
            profile: profile.id.clone(),
            node: node.clone(),
            revision: state.revision(),
        });
        // A login that wants only a session does not use the slot.
        let slot = admitted
            .clone()
            .filter(|_| self.question != Question::Session);
        progress.effects.extend(slot.map(Effect::TakeSlot));
        progress.report(FarmEvent::Answered {
            node: node.clone(),
            state: state.clone(),
            admitted,
        });
        let refused_since = server.view.refused_users.since(user, progress.now.instant);
        if verdict != Verdict::Refused(Refusal::NoAccount) {
            if refused_since.is_some() {
                progress.report(FarmEvent::UserServed(node.clone(), user.clone()));
            }
        } else if progress.presence.is_desktop_in_view(node) {
            progress.report(FarmEvent::UserRefused(
                node.clone(),
                user.clone(),
                UserFault::Account,
            ));
        }
        match verdict {
            Verdict::Admitted => Outcome::Accepted(offer(facts, self.server, Vec::new())),
            Verdict::Resume(records) if records.iter().any(|record| record.user != *user) => {
                warn!(%node, %user, "an agent offered another user's session; ignoring its answer");
                Outcome::Failed("invalid answer")
            }
            Verdict::Resume(records) => {
                let mut selected = offer(facts, self.server, records);
                if !state.readiness.is_ready() {
                    selected.new_session = NewSession::Refused;
                }
                Outcome::Accepted(selected)
            }
            Verdict::Refused(refusal @ Refusal::WrongNode) => {
                Outcome::Failed(describe_refusal(refusal))
            }
            Verdict::Refused(refusal) => {
                debug!(%user, %node, refusal = describe_refusal(refusal), "a server refused");
                let reply = match refusal {
                    Refusal::NoSession => Reply::NoSession,
                    Refusal::StartFailed if self.question.is_only_existing() => {
                        progress.presence.record(node, Reply::ReservationEnded);
                        Reply::NoSession
                    }
                    // A name service that is down knows no accounts.
                    Refusal::NotReady | Refusal::Leaving | Refusal::NoAccount => Reply::NotReady,
                    _ => Reply::Refused,
                };
                progress.presence.record(node, reply);
                if reply != Reply::NoSession {
                    progress
                        .effects
                        .push(Effect::CountRefusal(describe_refusal(refusal)));
                }
                Outcome::Refused(refusal, state)
            }
        }
    }
}

/// Draws the conclusions from a call without a verdict, for this login and for the view.
fn note_failure<'a>(
    facts: &Facts<'_>,
    progress: &mut Progress<'a>,
    node: &'a NodeId,
    error: &AskError,
) -> Outcome {
    let user = facts.applicant.user;
    warn!(%user, %node, error = runtime::chain_text(error), "asking a server failed; trying the next one");
    // This says nothing about the logins of other users, so the server does not become suspect.
    if error.is_denial() {
        progress.presence.record(node, Reply::Failed);
        progress.effects.push(Effect::CountRefusal("proof refused"));
        progress.report(FarmEvent::UserRefused(
            node.clone(),
            user.clone(),
            UserFault::Proof,
        ));
        return Outcome::Failed("refused the proof of the login");
    }
    let (reply, why) = match error {
        AskError::TimedOut { .. } => (Reply::TimedOut, "timed out"),
        AskError::Unreachable { .. } => (Reply::Failed, "unreachable"),
        AskError::Failed { .. } => (Reply::Failed, "answered with an error"),
        AskError::InvalidAnswer { .. } => (Reply::Failed, "invalid answer"),
    };
    progress.presence.record(node, reply);
    progress.effects.push(Effect::CountRefusal("no answer"));
    progress.report(FarmEvent::NoAnswer(node.clone()));
    Outcome::Failed(why)
}

/// Agents offer what X2Go Client could resume. The profile of a session also matters, which only the view knows.
fn suits_client(facts: &Facts<'_>, server: &NodeView, record: &SessionRecord) -> bool {
    let applicant = &facts.applicant;
    let mut sessions = server.occupancy.get(applicant.user).sessions.iter();
    applicant.can_resume(
        sessions
            .find(|session| session.id == record.id)
            .unwrap_or(&record.summary()),
    )
}

/// Returns whether a session is known to be of another profile, and of another kind or command. A user who opens an
/// application or another desktop keeps working in the first one.
fn is_other_program(facts: &Facts<'_>, server: &NodeView, record: &SessionRecord) -> bool {
    let Applicant {
        user,
        profile,
        profiles,
        ..
    } = facts.applicant;
    let mut sessions = server.occupancy.get(user).sessions.iter();
    let Some(session) = sessions.find(|session| session.id == record.id) else {
        return false;
    };
    let Some(other) = session.profile.as_ref().filter(|id| **id != profile.id) else {
        return false;
    };
    // The session's ID lacks the arguments of its command.
    session.is_rootless() != profile.kind().is_rootless()
        || profiles
            .get(other.as_str())
            .is_some_and(|other| !other.has_same_command(profile))
}

/// Suspends the best of these sessions if it runs, and replaces them with those that exist afterwards.
fn take_over_legacy<'a>(
    facts: &Facts<'a>,
    progress: &mut Progress<'a>,
    server: &'a LegacyServer<'a>,
    sessions: &mut Vec<SessionRecord>,
) -> Flow<'a, ()> {
    let (Some(session), Some(taken)) = (
        session_to_suspend(facts, progress, sessions),
        sessions.first(),
    ) else {
        return Continue(());
    };
    let Some(Answer::SuspendLegacy(listed)) = progress.answer.take() else {
        return call(Call::SuspendLegacy(server, session));
    };
    let (user, node) = (facts.applicant.user, &server.node);
    progress.renew_deadline();
    match listed {
        Ok(mut listed) => {
            let time = progress.now.since_epoch.as_secs();
            let notice = Notice::new(&taken.summary(), Kind::Suspended, Cause::TakeOver, time);
            progress.effects.push(Effect::LegacyTakeOver(node, notice));
            // With a shared database, an agent lists the sessions of all servers.
            listed.retain(|record| sessions.iter().any(|known| known.id == record.id));
            info!(%user, %session, %node, n_sessions = listed.len(), "a running session is taken over");
            *sessions = listed;
        }
        Err(error) => {
            let error = runtime::chain_text(&error);
            warn!(%user, %session, %node, error, "a running session could not be suspended");
        }
    }
    Continue(())
}

/// Returns the session to suspend: the best one, if it runs. None if the user is to choose, and for a browser, which
/// takes a session over only when its screen is ready.
fn session_to_suspend(
    facts: &Facts<'_>,
    progress: &Progress<'_>,
    records: &[SessionRecord],
) -> Option<SessionId> {
    let best = records.first().filter(|_| !facts.applicant.is_browser())?;
    if best.state != SessionState::Running || best.user != *facts.applicant.user {
        return None;
    }
    let has_several = || {
        let known = progress.presence.resumable(facts).into_iter();
        records.len() > 1
            || known
                .filter(|prior| facts.server(prior.node).is_some())
                .count()
                > 1
    };
    let user_chooses = offers_all(facts, progress) && has_several();
    (!user_chooses).then(|| best.id.clone())
}

/// Returns whether the client gets all sessions of the user instead of the best one.
fn offers_all(facts: &Facts<'_>, progress: &Progress<'_>) -> bool {
    let is_configured = facts.policy.offered == Offered::All;
    match facts.applicant.client {
        Client::Browser(_) => false,
        Client::Basic => is_configured,
        Client::Choosing => is_configured || has_second_desktop(facts, progress),
    }
}

/// Returns whether the user has desktops on two servers of the profile, and has started one of them with it. One would
/// stay hidden unless both are offered.
fn has_second_desktop(facts: &Facts<'_>, progress: &Progress<'_>) -> bool {
    let Applicant { user, profile, .. } = facts.applicant;
    let mut desktops: Vec<_> = facts
        .view
        .desktops_of(user, progress.now.since_epoch)
        .collect();
    desktops.retain(|(node, _)| facts.host_of(node).is_some());
    desktops.iter().any(|(node, session)| {
        session.profile.as_ref() == Some(&profile.id)
            && desktops.iter().any(|(other, _)| other != node)
    })
}

/// Returns the answer for the client, with these sessions of the server.
fn offer(facts: &Facts<'_>, server: Server<'_>, sessions: Vec<SessionRecord>) -> Selected {
    let applicant = &facts.applicant;
    let address = applicant.address_of(server.host());
    let browser = applicant
        .profile
        .browser
        .as_ref()
        .ok()
        .filter(|_| applicant.is_browser());
    Selected {
        resume: make_resumable(sessions, &address).collect(),
        agent: Some(match server {
            Server::Mesh(server) => SelectedAgent::Mesh(server.view.node.clone()),
            Server::Legacy(server) => SelectedAgent::Legacy(server.agent.clone()),
        }),
        browser: browser.cloned().map(Box::new),
        ..Selected::without_agent(address)
    }
}

/// Completes an offer with the user's sessions on the profile's other servers, or reduces it to the best session.
/// Servers with another port are omitted, because clients use the first server's port for all.
fn add_other_sessions<'a>(
    facts: &Facts<'a>,
    progress: &mut Progress<'a>,
    selected_node: &NodeId,
    selected: &mut Selected,
) -> Flow<'a, ()> {
    let applicant = &facts.applicant;
    let port = selected.server.port;
    let has_same_port = |host| applicant.address_of(host).port == port;
    let listed = match progress.answer.take() {
        Some(Answer::ListSessions(listed)) => listed,
        _ if selected.resume.is_empty() || !offers_all(facts, progress) => {
            selected.resume.truncate(1);
            return Continue(());
        }
        _ => {
            let mut nodes: Vec<_> = progress
                .presence
                .servers()
                .map(|(server, _)| &server.node)
                .collect();
            nodes.retain(|node| {
                *node != selected_node && progress.presence.is_desktop_in_view(node)
            });
            nodes.sort_by_key(|node| facts.mesh.position(node));
            let others = nodes
                .into_iter()
                .filter_map(|node| match facts.server(node)? {
                    Server::Mesh(server) => Some(server),
                    Server::Legacy(_) => None,
                });
            let others = others
                .take(MAX_OTHERS)
                .filter(|server| has_same_port(server.host));
            return call(Call::ListSessions(others.collect()));
        }
    };
    for server in facts.legacy {
        let has_ended = progress
            .presence
            .has_replied(&server.node, Reply::NoSession);
        if server.node != *selected_node && !has_ended && has_same_port(server.host) {
            let records = server.sessions.clone().unwrap_or_default();
            selected
                .resume
                .extend(make_resumable(records, &applicant.address_of(server.host)));
        }
    }
    for (server, answer) in listed {
        match answer {
            Ok(mut records) => {
                records.retain(|record| record.user == *applicant.user);
                selected
                    .resume
                    .extend(make_resumable(records, &applicant.address_of(server.host)));
            }
            Err(error) => {
                let error = runtime::chain_text(&error);
                warn!(user = %applicant.user, error, "the sessions on another server are not offered");
            }
        }
    }
    Continue(())
}

/// Changes the records of a server so that clients can resume these sessions.
fn make_resumable(
    records: Vec<SessionRecord>,
    server: &ServerAddress,
) -> impl Iterator<Item = SessionRecord> {
    records.into_iter().map(|record| SessionRecord {
        // X2Go Client connects to the server that the record names.
        server: server.host.clone(),
        // It only resumes suspended sessions; x2goresume-session also suspends a running one.
        state: SessionState::Suspended,
        tekictrl_and_tekidata_ports: None,
        ..record
    })
}

/// More servers than a user could choose from.
const MAX_OTHERS: usize = 8;

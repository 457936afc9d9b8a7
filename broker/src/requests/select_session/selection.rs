//! The steps of a selection, without I/O: from what is known and what was answered to the next action.

use std::mem;
use std::ops::ControlFlow::{Break, Continue};

use proto::Readiness;
use tokio::time::Instant;
use tracing::{info, warn};

use super::action::{Action, Answer, Call, Effect, Flow, NoServer, Now, call, or_refuse, refuse};
use super::facts::{Applicant, Client, Facts, Goal};
use super::guards::{Limits, LostDesktop, wait_for_desktop};
use super::inquiry::{Inquiry, Outcome, Question};
use super::presence::{Presence, Reply, UserPresence};
use super::progress::Progress;
use super::search::{PriorSearch, SlotSearch};
use crate::placement::Prior;
use crate::profiles::ProfileHost;
use crate::requests::selected::{NewSession, Selected};
use crate::requests::wanted_desktop::WantedDesktop;

/// One attempt to select a server, with one snapshot of the farm.
#[derive(Debug)]
pub(super) struct Selection<'a> {
    facts: Facts<'a>,
    progress: Progress<'a>,
    step: Step<'a>,
    limits: Limits<'a>,
    /// The desktops that a new session would leave behind.
    lost: Vec<LostDesktop<'a>>,
}

/// The steps, in their order. If a [`Client::Choosing`] gets a session to resume, a second round looks for a
/// [`Goal::Alternative`]: either only `CheckAlternative`, or from `CountSlots` to `Place`.
#[derive(Debug)]
enum Step<'a> {
    Resume(PriorSearch<'a>),
    WaitForDesktop(Instant),
    CountSlots,
    Compete,
    UseReservation {
        search: PriorSearch<'a>,
        /// Its servers that have not been silent before.
        responsive: Vec<Prior<'a>>,
    },
    WaitForReserved(Instant),
    CheckLimits,
    Place(Box<SlotSearch<'a>>),
    /// From here on, with the reason why no agent has accepted.
    AwaitLegacy(NoServer, Option<Inquiry<'a>>),
    FindHost(NoServer),
    HandOut(NoServer, &'a ProfileHost),
    /// The server with the session to resume would also take a new one, if the limits allow it.
    CheckAlternative(Box<Selected>),
}

impl<'a> Selection<'a> {
    pub(super) fn begin(facts: Facts<'a>, now: Now) -> Self {
        let progress = Progress::begin(&facts, now);
        let mut servers = progress.presence.resumable(&facts);
        let reserved = progress.presence.reserved();
        // Any of them may have become a session that its server could not report.
        if reserved.len() > 1 {
            servers.extend(reserved);
        }
        Self {
            facts,
            progress,
            step: Step::Resume(PriorSearch::new(servers, Question::Session)),
            limits: Limits::default(),
            lost: Vec::new(),
        }
    }

    /// Returns the next action, and the effects that come before it. `answer` is for the previous action.
    pub(super) fn next(
        &mut self,
        answer: Option<Answer<'a>>,
        now: Now,
    ) -> (Vec<Effect<'a>>, Action<'a>) {
        self.progress.answer = answer;
        self.progress.now = now;
        let action = loop {
            match (self.advance(), &self.facts.goal) {
                (Continue(step), _) => self.step = step,
                // Without an alternative, the user can still resume.
                (Break(Action::Refuse(_)), Goal::Alternative(resumed)) => {
                    break Action::Select(resumed.clone());
                }
                (Break(action), _) => break action,
            }
        };
        debug_assert!(self.progress.answer.is_none(), "no step took the answer");
        (mem::take(&mut self.progress.effects), action)
    }

    /// Takes the current step, and returns the following one.
    fn advance(&mut self) -> Flow<'a, Step<'a>> {
        let Self {
            facts,
            progress,
            step,
            limits,
            lost,
        } = self;
        let now = progress.now.instant;
        Continue(match step {
            Step::Resume(search) => match search.advance(facts, progress)? {
                Some(selected) => self.accept(selected)?,
                None => Step::WaitForDesktop(now),
            },
            // Before the reservations: one on another server would lead to a second desktop, too.
            Step::WaitForDesktop(asked_at) => {
                *lost = wait_for_desktop(facts, progress, *asked_at)?;
                if let Client::Browser(WantedDesktop::Only(session)) = facts.applicant.client {
                    return refuse(NoServer::because(format!("no server resumes {session}")));
                }
                Step::CountSlots
            }
            Step::CountSlots => {
                *limits = Limits::count(facts, progress)?;
                Step::Compete
            }
            Step::Compete => {
                limits.compete(facts, progress)?;
                progress.renew_deadline();
                or_refuse(plan_reservations(facts, progress, limits))?
            }
            Step::UseReservation { search, responsive } => {
                let found = search.advance(facts, progress)?;
                let has_fallen_silent = |prior: &Prior<'_>| progress.presence.is_silent(prior.node);
                match found {
                    Some(selected) => self.accept(selected)?,
                    // The user has a desktop to resume in any case.
                    None if facts.seeks_alternative() => Step::CheckLimits,
                    None if responsive.iter().any(has_fallen_silent) => Step::WaitForReserved(now),
                    None => Step::CheckLimits,
                }
            }
            // A reservation on a server that has just fallen silent may have become a desktop.
            Step::WaitForReserved(asked_at) => {
                wait_for_desktop(facts, progress, *asked_at)?;
                Step::CheckLimits
            }
            Step::CheckLimits => {
                or_refuse(limits.check_new(facts, progress))?;
                // A user who can resume does not wait longer for an alternative.
                if !facts.seeks_alternative() {
                    progress.renew_deadline();
                }
                Step::Place(Box::new(SlotSearch::new(facts, progress)))
            }
            Step::Place(search) => match search.advance(facts, progress)? {
                Ok(selected) => self.accept(selected)?,
                // A browser needs a key, and so an agent of the mesh.
                Err(none) if facts.applicant.is_browser() || facts.seeks_alternative() => {
                    return refuse(none);
                }
                Err(none) => Step::AwaitLegacy(none, None),
            },
            Step::AwaitLegacy(none, inquiry) => match await_legacy(facts, progress, inquiry)? {
                Some(selected) => self.accept(selected)?,
                None => Step::FindHost(none.clone()),
            },
            Step::FindHost(none) => match find_host_without_agent(facts, progress)? {
                Some(host) => Step::HandOut(none.clone(), host),
                None => return refuse(none.clone()),
            },
            Step::HandOut(none, host) => {
                let selected = hand_out(facts, progress, host, none)?;
                self.accept(selected)?
            }
            Step::CheckAlternative(selected) => {
                let limits = Limits::count(facts, progress)?;
                or_refuse(limits.check_new(facts, progress))?;
                return Break(Action::Select(selected.clone()));
            }
        })
    }

    /// Ends the selection with this server, unless the client also needs one for a new session.
    fn accept(&mut self, mut selected: Selected) -> Flow<'a, Step<'a>> {
        self.progress.effects.push(Effect::EndClaim);
        if let Goal::Alternative(resumed) = &self.facts.goal {
            let mut resumed = resumed.clone();
            resumed.new_session = match selected.agent {
                Some(agent) if selected.server != resumed.server => {
                    NewSession::On(selected.server, agent)
                }
                _ => NewSession::Here,
            };
            return Break(Action::Select(resumed));
        }
        self.report_second_desktop();
        if selected.resume.is_empty() || !matches!(self.facts.applicant.client, Client::Choosing) {
            return Break(Action::Select(Box::new(selected)));
        }
        let step = match selected.new_session {
            // The server is not asked to reserve a slot, since most users resume.
            NewSession::Here => Step::CheckAlternative(Box::new(selected.clone())),
            NewSession::On(..) | NewSession::Refused => Step::CountSlots,
        };
        selected.new_session = NewSession::Refused;
        self.facts.goal = Goal::Alternative(Box::new(selected));
        self.progress.presence = UserPresence::new(&self.facts);
        Continue(step)
    }

    /// Tells operators that the user now has a second desktop, and why.
    fn report_second_desktop(&mut self) {
        let user = self.facts.applicant.user;
        let effects = &mut self.progress.effects;
        for LostDesktop { node, why } in &self.lost {
            warn!(%user, %node, why, "a user gets a second desktop, since the first can't be resumed");
            let text = format!("got a second desktop: {node} has the first one, but {why}");
            effects.push(Effect::Explain {
                server: node.to_string(),
                text,
            });
        }
        if !self.lost.is_empty() {
            effects.push(Effect::CountSecondDesktop);
        }
    }
}

/// Returns the step that asks the servers with a reservation of the user, unless they have just failed to resume a
/// session. Fails if a limit forbids to use the reservation.
fn plan_reservations<'a>(
    facts: &Facts<'a>,
    progress: &Progress<'a>,
    limits: &Limits<'a>,
) -> Result<Step<'a>, NoServer> {
    let presence = &progress.presence;
    let mut servers = presence.reserved();
    servers.retain(|prior| {
        matches!(
            presence.on(prior.node),
            Presence::Reservation | Presence::PossibleDesktop
        ) && facts.server(prior.node).is_some()
    });
    let was_answered = |prior: &Prior<'_>| limits.was_answered(facts, prior.node);
    if servers.iter().any(was_answered) {
        servers.retain(was_answered);
    }
    if servers.is_empty() {
        return Ok(Step::CheckLimits);
    }
    limits.check_reserved(facts, progress.now)?;
    // The reservation may be for another profile.
    let question = if limits.has_room_in_profile(facts, progress.now) {
        Question::Slot {
            forced: false,
            is_last_resort: false,
        }
    } else {
        Question::ReservedSlot
    };
    let responsive = servers
        .iter()
        .copied()
        .filter(|prior| !presence.is_silent(prior.node))
        .collect();
    let search = PriorSearch::new(servers, question);
    Ok(Step::UseReservation { search, responsive })
}

/// Waits for the first of the legacy servers that did not answer in time.
fn await_legacy<'a>(
    facts: &Facts<'a>,
    progress: &mut Progress<'a>,
    inquiry: &mut Option<Inquiry<'a>>,
) -> Flow<'a, Option<Selected>> {
    let inquiry = match inquiry {
        Some(inquiry) => inquiry,
        None => match progress.answer.take() {
            Some(Answer::AwaitLegacy(Some((server, sessions)))) => {
                let node = &server.node;
                progress.explain(
                    facts,
                    node,
                    format!("on {node}, the first slow server that answered"),
                );
                inquiry.insert(Inquiry::with_listing(server, sessions))
            }
            None if facts.legacy.iter().any(|server| server.sessions.is_none()) => {
                return call(Call::AwaitLegacy);
            }
            _ => return Continue(None),
        },
    };
    Continue(match inquiry.advance(facts, progress)? {
        Outcome::Accepted(selected) => Some(selected),
        Outcome::Refused(..) | Outcome::Failed(_) => None,
    })
}

/// Returns a host although no agent answers: the only one of the profile, or one of several with silent legacy agents.
/// Its SSH port must be open, since a dead server is not handed out. This is not checked if the profile has only one
/// host, and that is outside the mesh: X2Go Client then shows a more specific error than the broker could.
fn find_host_without_agent<'a>(
    facts: &Facts<'a>,
    progress: &mut Progress<'a>,
) -> Flow<'a, Option<&'a ProfileHost>> {
    if let Some(Answer::FindOpenHost(host)) = progress.answer.take() {
        return Continue(host);
    }
    let presence = &progress.presence;
    let any_refuses = presence.has_any(Reply::NotReady)
        || presence.has_any(Reply::Refused)
        || facts
            .servers()
            .any(|server| server.state().readiness != Readiness::Ready);
    let Applicant { user, profile, .. } = facts.applicant;
    let is_outside = |host: &ProfileHost| facts.view.never_had_agent(host);
    let is_full = |host: &ProfileHost| {
        let server = facts
            .view
            .hosts()
            .resolve(host)
            .and_then(|node| facts.view.node(node));
        server.is_some_and(|server| {
            server.free_places() == Some(0) && server.occupancy.get(user).reservation.is_none()
        })
    };
    match &*profile.hosts {
        _ if any_refuses => Continue(None),
        [only] if is_outside(only) => Continue(Some(only)),
        [only] if is_full(only) || facts.view.is_revoked(only) => Continue(None),
        [only] => call(Call::FindOpenHost(vec![only])),
        hosts if !facts.legacy.is_empty() && hosts.iter().all(is_outside) => {
            let mut hosts: Vec<&ProfileHost> = hosts.iter().collect();
            facts
                .policy
                .key
                .sort_hosts(user, &mut hosts, |host| host.name.as_str());
            call(Call::FindOpenHost(hosts))
        }
        _ => Continue(None),
    }
}

/// Selects a host whose agent has not accepted, for the reason in `none`.
fn hand_out<'a>(
    facts: &Facts<'a>,
    progress: &mut Progress<'a>,
    host: &'a ProfileHost,
    none: &NoServer,
) -> Flow<'a, Selected> {
    let Some(Answer::ExpectSession) = progress.answer.take() else {
        return call(Call::ExpectSession(host));
    };
    let Applicant { user, profile, .. } = facts.applicant;
    let server = facts.applicant.address_of(host);
    info!(%user, profile = %profile.id, %server, why = none.why, "selected a host without its agent");
    progress.effects.push(Effect::Explain {
        server: server.host.clone(),
        text: format!("on {}, without its agent: {}", server.host, none.why),
    });
    Continue(Selected::without_agent(server))
}

//! The two promises that can keep a user from a new session: no second desktop, and no limit exceeded. They are invariants
//! 9 and 10 in docs/architecture.md.
//!
//! A selection comes here after it has asked all servers that may have a desktop. [`Presence`] says which of them still
//! may.

use std::collections::BTreeSet;
use std::ops::ControlFlow::Continue;

use proto::{NodeId, Session, Username};
use tokio::time::Instant;

use super::action::{Answer, Call, Cause, Flow, NoServer, Now, Probe, call, refuse};
use super::facts::{Applicant, Facts};
use super::presence::{Presence, Reply, Slots};
use super::progress::Progress;
use crate::access::names::is_same_in_any_case;
use crate::farm::peers::claims::{Competitors, Usage};
use crate::farm::view::{Admitted, FarmView, NodeView};

/// A desktop that the user does not get back.
#[derive(Debug)]
pub(super) struct LostDesktop<'a> {
    pub(super) node: &'a NodeId,
    pub(super) why: &'static str,
}

/// Makes the user wait while a server of the profile may have their desktop and its host may be alive, until
/// `other-server-after` or an operator ends that. Otherwise, returns the desktops that a new one leaves behind. By
/// `asked_at`, all of these servers that are not down have been asked, and none has accepted.
pub(super) fn wait_for_desktop<'a>(
    facts: &Facts<'a>,
    progress: &mut Progress<'a>,
    asked_at: Instant,
) -> Flow<'a, Vec<LostDesktop<'a>>> {
    let presence = &progress.presence;
    let may_have_desktop = |(server, _): &(&NodeView, _)| {
        matches!(
            presence.on(&server.node),
            Presence::Desktop | Presence::PossibleDesktop
        ) && facts.host_of(&server.node).is_some()
    };
    let silent: Vec<_> = presence
        .servers()
        .filter(may_have_desktop)
        .take(MAX_PROBED)
        .collect();
    let user = facts.applicant.user;
    let patience = facts.policy.other_server_after;
    let is_awaited = |server: &NodeView| facts.view.is_awaited(server, user, patience, asked_at);
    let awaited = silent
        .iter()
        .map(|(server, _)| *server)
        .filter(|server| is_awaited(server));
    if let Some(server) = find_alive(facts, progress, awaited.collect(), asked_at)?.first() {
        return refuse(NoServer::waiting_for(&server.node));
    }

    let with_session = silent
        .into_iter()
        .filter(|(_, here)| here.sessions.iter().any(Session::is_resumable));
    let unavailable = with_session.map(|(server, _)| LostDesktop {
        node: &server.node,
        why: if is_awaited(server) {
            "is down"
        } else if server.waiting.has_ended(asked_at) {
            "an operator has ended the wait for it"
        } else {
            "has not been available for too long"
        },
    });
    let nodes = progress.presence.servers().map(|(server, _)| &server.node);
    let withheld = nodes.filter(|node| progress.presence.on(node) == Presence::WithheldDesktop);
    let withheld = withheld.map(|node| LostDesktop {
        node,
        why: "refuses to resume it",
    });
    Continue(unavailable.chain(withheld).collect())
}

/// Returns those of these servers whose hosts may be alive: another member hears the agent, it has only just fallen
/// silent, or the host answers a probe.
fn find_alive<'a>(
    facts: &Facts<'a>,
    progress: &mut Progress<'a>,
    mut servers: Vec<&'a NodeView>,
    now: Instant,
) -> Flow<'a, Vec<&'a NodeView>> {
    // A server that was renamed reports its sessions under its new name.
    let is_renamed = |server: &NodeView| {
        let mut connected = facts
            .view
            .nodes()
            .filter(|other| other.reachability.is_streaming());
        !server.reachability.is_streaming()
            && connected.any(|other| other.address == server.address)
    };
    servers.retain(|server| !is_renamed(server));
    let needs_no_probe = |server: &NodeView| {
        server.reachability.is_heard() || server.may_return(facts.policy.other_server_after, now)
    };
    let unheard = servers
        .iter()
        .copied()
        .filter(|server| !needs_no_probe(server));
    let probe = |server: &'a NodeView| Probe {
        node: &server.node,
        agent: server.address,
        allowance: server.response_time.allowance(),
        sshd: facts
            .host_of(&server.node)
            .map(|host| facts.applicant.address_of(host)),
    };
    let probes: Vec<_> = unheard.map(probe).collect();
    let answering = match progress.answer.take() {
        Some(Answer::ProbeHosts(answering)) => answering,
        _ if probes.is_empty() => Vec::new(),
        _ => return call(Call::ProbeHosts(probes)),
    };
    servers.retain(|server| needs_no_probe(server) || answering.contains(&&server.node));
    Continue(servers)
}

/// What counts for the limits of the user and the profile, beside the profile's sessions in the view.
#[derive(Debug, Default)]
pub(super) struct Limits<'a> {
    /// What the user has. Empty if users have no limit.
    of_user: Vec<Slots<'a>>,
    /// The logins at all brokers that are under way and go first.
    ahead: Competitors,
}

impl<'a> Limits<'a> {
    /// Finds what the user has on live servers, and on servers that count as down although their hosts may be alive.
    pub(super) fn count(facts: &Facts<'a>, progress: &mut Progress<'a>) -> Flow<'a, Self> {
        if facts.policy.max_of_user.is_none() {
            return Continue(Self::default());
        }
        let now = progress.now.instant;
        let slots = progress.presence.taken_slots(facts);
        let mut of_user = Vec::from_iter(slots.filter(|it| !it.server.waiting.has_ended(now)));
        let down = of_user
            .iter()
            .map(|slots| slots.server)
            .filter(|server| !server.reachability.is_live());
        let alive = find_alive(facts, progress, down.take(MAX_PROBED).collect(), now)?;
        of_user.retain(|Slots { server, .. }| {
            server.reachability.is_live() || alive.iter().any(|other| other.node == server.node)
        });
        Continue(Self {
            of_user,
            ahead: Competitors::default(),
        })
    }

    /// Announces the login if a limit applies to it, and learns which other logins go first.
    pub(super) fn compete(
        &mut self,
        facts: &Facts<'a>,
        progress: &mut Progress<'a>,
    ) -> Flow<'a, ()> {
        let profile = facts.applicant.profile;
        match (
            progress.answer.take(),
            facts.policy.max_of_user,
            profile.max_sessions,
        ) {
            (Some(Answer::Compete(ahead)), ..) => self.ahead = ahead,
            (_, None, None) => {}
            // This limit is small, so it is always near.
            (_, Some(_), _) => return call(Call::Compete(None)),
            (_, None, Some(max)) => {
                let n_sessions = facts.view.n_sessions_of(&profile.id, progress.now.instant);
                return call(Call::Compete(Some(Usage { n_sessions, max })));
            }
        }
        Continue(())
    }

    /// Returns whether a login has been told of the user's reservation on this server. Other reservations are from
    /// requests that timed out, and their logins have moved on.
    pub(super) fn was_answered(&self, facts: &Facts<'_>, node: &NodeId) -> bool {
        let user = facts.applicant.user;
        let reservation = facts
            .view
            .node(node)
            .and_then(|server| server.occupancy.get(user).reservation);
        self.ahead.admitted.iter().any(|admitted| {
            admitted.user == *user
                && admitted.node == *node
                && reservation.is_some_and(|known| admitted.revision > known.after)
        })
    }

    /// Checks the use of a slot that is already reserved for the user. A request that has timed out can leave a
    /// reservation that never fitted into the limits.
    pub(super) fn check_reserved(&self, facts: &Facts<'_>, now: Now) -> Result<(), NoServer> {
        // Reservations on silent servers have probably become sessions.
        let is_silent = |server: &NodeView| !server.reachability.is_streaming();
        // Logins that only confirm a known reservation take no other slot.
        let is_other_slot = |admitted: &Admitted| {
            let mut known = self.of_user.iter();
            !known.any(|slots| slots.server.node == admitted.node && slots.has_reservation)
        };
        self.check_user(facts, now, is_silent, is_other_slot)?;
        self.check_profile(facts, now, 1)
    }

    /// Checks a new reservation.
    pub(super) fn check_new(
        &self,
        facts: &Facts<'_>,
        progress: &Progress<'_>,
    ) -> Result<(), NoServer> {
        let is_valid = |server: &NodeView| !progress.presence.has_refused(&server.node);
        let of_user = self.check_user(facts, progress.now, is_valid, |_| true);
        match of_user.and_then(|()| self.check_profile(facts, progress.now, 0)) {
            // The view still counts that reservation, and the next one will not.
            Err(none) if progress.presence.has_any(Reply::ReservationEnded) => Err(NoServer {
                cause: Cause::Contested,
                ..none
            }),
            checked => checked,
        }
    }

    /// Returns whether the limit of the profile allows a new reservation.
    pub(super) fn has_room_in_profile(&self, facts: &Facts<'_>, now: Now) -> bool {
        self.check_profile(facts, now, 0).is_ok()
    }

    /// Checks the limit of the profile. `n_own` of its slots in the view are for this login.
    fn check_profile(&self, facts: &Facts<'_>, now: Now, n_own: u32) -> Result<(), NoServer> {
        let id = &facts.applicant.profile.id;
        let Some(max) = facts.applicant.profile.max_sessions else {
            return Ok(());
        };
        let n_taken = facts
            .view
            .n_sessions_of(id, now.instant)
            .saturating_sub(n_own) as usize;
        let n_claims = self
            .ahead
            .claims
            .iter()
            .filter(|claim| claim.profile == *id)
            .count();
        let n_admitted = self.count_unreported(facts.view, |admitted| admitted.profile == *id);
        let why = || format!("the profile {id} has its maximum of {max} sessions");
        check(n_taken, n_claims + n_admitted, max, why)
    }

    /// Checks the limit of the user, with the reservations and admissions that the two functions select.
    fn check_user(
        &self,
        facts: &Facts<'_>,
        now: Now,
        counts_reservation: impl Fn(&NodeView) -> bool,
        counts_admission: impl Fn(&Admitted) -> bool,
    ) -> Result<(), NoServer> {
        let Applicant {
            user, has_account, ..
        } = facts.applicant;
        let Some(max) = facts.policy.max_of_user else {
            return Ok(());
        };
        let count_slots = |slots: &Slots<'_>, with_reservation: bool| {
            let sessions = slots.sessions.iter();
            let sessions =
                sessions.filter(|session| slots.server.can_resume(session, now.since_epoch));
            sessions.count() + usize::from(with_reservation && slots.has_reservation)
        };
        let own = self.of_user.iter();
        let mut n_taken: usize = own
            .map(|slots| count_slots(slots, counts_reservation(slots.server)))
            .sum();
        if !has_account {
            for spelling in facts.view.in_other_case(user) {
                let servers = facts.view.live_servers_with(spelling);
                n_taken += servers
                    .map(|(server, here)| count_slots(&Slots::new(server, here), true))
                    .sum::<usize>();
            }
        }
        let is_same = |other: &Username| {
            other == user || (!has_account && is_same_in_any_case(other.as_str(), user.as_str()))
        };
        let n_claims = self
            .ahead
            .claims
            .iter()
            .filter(|claim| is_same(&claim.user))
            .count();
        let n_admitted = self.count_unreported(facts.view, |admitted| {
            is_same(&admitted.user) && counts_admission(admitted)
        });
        let why = || format!("{user} has {n_taken} sessions, and max-sessions-per-user is {max}");
        check(n_taken, n_claims + n_admitted, max, why)
    }

    /// Returns the number of the selected admissions that the view does not count yet.
    fn count_unreported(&self, view: &FarmView, is_selected: impl Fn(&Admitted) -> bool) -> usize {
        let unreported = self
            .ahead
            .admitted
            .iter()
            .filter(|admitted| is_selected(admitted) && !view.counts(admitted));
        // A repeated request confirms the same reservation.
        let distinct: BTreeSet<_> = unreported
            .map(|admitted| (&admitted.user, &admitted.node))
            .collect();
        distinct.len()
    }
}

/// Logins under way may fail, or already be in the view. So they only delay another one.
fn check(
    n_taken: usize,
    n_under_way: usize,
    max: u32,
    why: impl FnOnce() -> String,
) -> Result<(), NoServer> {
    let max = max as usize;
    let (why, cause) = if n_taken >= max {
        (why(), Cause::Limit)
    } else if n_taken + n_under_way >= max {
        let why = format!("{}, with {n_under_way} logins under way", why());
        (why, Cause::Contested)
    } else {
        return Ok(());
    };
    Err(NoServer { why, cause })
}

/// Servers that one login probes. Users have sessions on fewer.
const MAX_PROBED: usize = 16;

//! Limits on the sessions of a user or a profile in the whole farm.
//!
//! Sessions and reservations in the view count, and so do the logins at all replicas that are under way and go first.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::{NodeId, Username};
use tokio::time::Instant;

use super::selection::{Cause, NoServer, Progress, Selection, UserLimit, UserSessions};
use super::silent_servers::add_without_agent;
use crate::access::names::is_same_in_any_case;
use crate::farm::peers::claims::{Claim, Competitors};
use crate::farm::view::{Admitted, FarmView, PlacedSession};
use crate::profiles::SessionProfile;

/// The place of a login among those that compete for the same limits. It must be kept until the agents have
/// answered.
#[derive(Debug, Default)]
pub(super) struct Turn {
    claim: Option<Claim>,
    ahead: Competitors,
    /// What counts for the limit of the user.
    of_user: UserSessions,
}

impl Turn {
    /// Announces a login, if a limit applies to it.
    pub(super) async fn take(selection: &Selection<'_>, progress: &Progress<'_>) -> Self {
        let Selection { view, profile, .. } = selection;
        let limit = match (selection.max_of_user, profile.max_sessions) {
            (None, None) => return Self::default(),
            (None, Some(max)) => Some((view.n_sessions_of(&profile.id, Instant::now()), max)),
            // This limit is small, so it is always near.
            (Some(_), _) => None,
        };
        let mut turn = Self::without_claim(selection, progress).await;
        let peers = &selection.services.peers;
        let (claim, ahead) = peers.claim(selection.user, &profile.id, limit).await;
        turn.claim = Some(claim);
        turn.ahead = ahead;
        turn
    }

    /// For a login that reserves nothing, and so competes with no other.
    pub(super) async fn without_claim(selection: &Selection<'_>, progress: &Progress<'_>) -> Self {
        let mut turn = Self::default();
        if selection.max_of_user.is_some() {
            turn.of_user = selection.of_user.clone();
            let sessions = &mut turn.of_user.sessions;
            sessions.retain(|placed| !progress.without_session.contains(&placed.node));
            // Boxed to keep this future small: few farms have this limit.
            Box::pin(add_without_agent(selection, &mut turn.of_user)).await;
        }
        turn
    }

    /// Returns whether a login has been told of the user's reservation on this server. Other reservations are from
    /// requests that timed out, and their logins have moved on.
    pub(super) fn was_answered(&self, selection: &Selection<'_>, node: &NodeId) -> bool {
        let Selection { view, user, .. } = *selection;
        let here = view
            .node(node)
            .and_then(|server| server.occupancy.of_user(user).reservation);
        let is_recent = |one: &Admitted| here.is_some_and(|it| one.revision > it.after);
        let mut admitted = self.ahead.admitted.iter();
        admitted.any(|one| one.user == *user && one.node == *node && is_recent(one))
    }

    /// Refuses a session in a place that is already reserved for the user. A request that has timed out can leave a
    /// reservation that never fitted into the limits.
    pub(super) fn check_reserved(&self, selection: &Selection<'_>) -> Result<(), NoServer> {
        // Those on silent servers have probably become sessions.
        let is_silent = |node: &NodeId| {
            selection
                .view
                .node(node)
                .is_some_and(|it| !it.reachability.is_streaming())
        };
        // Logins that only confirm a known reservation take no other place.
        let mut ahead = self.ahead.clone();
        let reservations = &self.of_user.reservations;
        ahead
            .admitted
            .retain(|one| !reservations.contains(&one.node));
        self.check_user(selection, is_silent, &ahead)?;
        check_profile(selection.view, selection.profile, &self.ahead, 1)
    }

    /// Refuses a new reservation if the profile has no place left.
    pub(super) fn check_profile(&self, selection: &Selection<'_>) -> Result<(), NoServer> {
        check_profile(selection.view, selection.profile, &self.ahead, 0)
    }

    /// Refuses a new reservation if the user or the profile has no place left.
    pub(super) fn check_new(
        &self,
        selection: &Selection<'_>,
        progress: &Progress<'_>,
    ) -> Result<(), NoServer> {
        self.check_user(
            selection,
            |node| !progress.refused.contains(node),
            &self.ahead,
        )?;
        self.check_profile(selection)
    }

    /// Checks the limit of the user, with the reservations on the servers that `counts` selects.
    fn check_user(
        &self,
        selection: &Selection<'_>,
        counts: impl Fn(&NodeId) -> bool,
        ahead: &Competitors,
    ) -> Result<(), NoServer> {
        let Some(limit) = selection.max_of_user else {
            return Ok(());
        };
        let mut of_user = self.of_user.clone();
        of_user.reservations.retain(counts);
        let now = selection.services.clock.since_epoch();
        check_user(selection.view, selection.user, &of_user, limit, ahead, now)
    }
}

fn check_user(
    view: &FarmView,
    user: &Username,
    of_user: &UserSessions,
    limit: UserLimit,
    ahead: &Competitors,
    now: Duration,
) -> Result<(), NoServer> {
    let mut n_of_user = n_counting(view, of_user, now);
    if !limit.has_account {
        for other in view.in_other_case(user) {
            n_of_user += n_counting(view, &UserSessions::collect(view, other), now);
        }
    }
    let is_same = |other: &Username| {
        other == user || (!limit.has_account && is_same_in_any_case(other.as_str(), user.as_str()))
    };
    let n_claims = ahead.claims.iter().filter(|one| is_same(&one.user)).count();
    let n_under_way = n_claims + n_uncounted(view, ahead, |one| is_same(&one.user));
    let max = limit.max;
    let why = || format!("{user} has {n_of_user} sessions, and max-sessions-per-user is {max}");
    check(n_of_user, n_under_way, max, why)
}

/// `n_own` of the places in the view are the user's.
fn check_profile(
    view: &FarmView,
    profile: &SessionProfile,
    ahead: &Competitors,
    n_own: u32,
) -> Result<(), NoServer> {
    let Some(max) = profile.max_sessions else {
        return Ok(());
    };
    let id = &profile.id;
    let n_sessions = view.n_sessions_of(id, Instant::now()).saturating_sub(n_own) as usize;
    let n_claims = ahead.claims.iter().filter(|one| one.profile == *id).count();
    let n_under_way = n_claims + n_uncounted(view, ahead, |one| one.profile == *id);
    let why = || format!("the profile {id} has its maximum of {max} sessions");
    check(n_sessions, n_under_way, max, why)
}

/// Logins under way may fail, or already be in the view. So they only delay another one.
fn check(
    n_in_view: usize,
    n_under_way: usize,
    max: u32,
    why: impl FnOnce() -> String,
) -> Result<(), NoServer> {
    let max = max as usize;
    let (why, cause) = if n_in_view >= max {
        (why(), Cause::Limit)
    } else if n_in_view + n_under_way >= max {
        let why = format!("{}, with {n_under_way} logins under way", why());
        (why, Cause::Contested)
    } else {
        return Ok(());
    };
    Err(NoServer { why, cause })
}

/// Returns the number of the wanted reservations that the view does not count yet.
fn n_uncounted(
    view: &FarmView,
    ahead: &Competitors,
    is_wanted: impl Fn(&Admitted) -> bool,
) -> usize {
    let wanted = ahead.admitted.iter().filter(|one| is_wanted(one));
    let uncounted = wanted.filter(|one| !view.counts(one));
    // A repeated request confirms the same reservation.
    let distinct: BTreeSet<_> = uncounted.map(|one| (&one.user, &one.node)).collect();
    distinct.len()
}

/// Returns how many of these sessions and reservations count for the limit of their user.
fn n_counting(view: &FarmView, of_user: &UserSessions, now: Duration) -> usize {
    let counts = |PlacedSession { node, session }: &&PlacedSession| {
        view.node(node)
            .is_some_and(|server| server.can_resume(session, now))
    };
    of_user.sessions.iter().filter(counts).count() + of_user.reservations.len()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use gossip::Members;
    use proto::{AtDeadline, Deadline, Drain, NodeState, Readiness, Session, SessionState};
    use tokio::time::Instant;

    use super::{Competitors, UserLimit, check_profile, check_user};
    use crate::farm::view::FarmView;
    use crate::farm::view::testing::{member, session, state, user, view_after, view_of};
    use crate::profiles::SessionProfiles;

    const NOW: Duration = Duration::from_secs(1000);

    /// Returns why a user gets no other session; an empty text if the user does.
    fn refusal(view: &FarmView, name: &str, max: u32, has_account: bool) -> String {
        let user = user(name);
        let limit = UserLimit { max, has_account };
        check_user(
            view,
            &user,
            &super::UserSessions::collect(view, &user),
            limit,
            &Competitors::default(),
            NOW,
        )
        .map_or_else(|none| none.why, |()| String::new())
    }

    #[test]
    fn sessions_on_all_servers_count_for_limits() {
        let members = ["s1", "s2"].map(|name| member(name, true));
        let on_s2 = vec![session("alice", "alice-51"), session("bob", "bob-50")];
        let all = vec![("s1", vec![session("alice", "alice-50")]), ("s2", on_s2)];
        let view = view_after(&[Members::from_iter(members)], all, Instant::now());
        let why = "alice has 2 sessions, and max-sessions-per-user is 2";
        for (name, max, has_account, expected) in [
            ("alice", 3, true, ""),
            ("alice", 2, true, why),
            ("bob", 2, true, ""),
            ("carol", 1, true, ""),
            // Only the servers have accounts, and do not distinguish capitals.
            ("Alice", 1, true, ""),
            (
                "Alice",
                2,
                false,
                "Alice has 2 sessions, and max-sessions-per-user is 2",
            ),
            ("Alice", 3, false, ""),
        ] {
            assert_eq!(
                refusal(&view, name, max, has_account),
                expected,
                "{name} {max}"
            );
        }

        let text = "[cad]\nhost=s1,s2\nbroker-max-sessions=0\n[farm]\nhost=s1,s2\n";
        let (profiles, problems) = SessionProfiles::parse("profiles", text).unwrap();
        assert!(problems.is_empty(), "{problems:?}");
        let check = |id| {
            check_profile(&view, profiles.get(id).unwrap(), &Competitors::default(), 0)
                .map_err(|none| none.why)
        };
        assert_eq!(check("farm"), Ok(()));
        let why = "the profile cad has its maximum of 0 sessions";
        assert_eq!(check("cad"), Err(why.to_owned()));
    }

    #[test]
    fn session_that_a_drain_has_suspended_does_not_count() {
        for (deadline, n_counting) in [(NOW.as_secs() - 1, 1), (NOW.as_secs() + 60, 2)] {
            let drain = Drain {
                deadline: Some(Deadline {
                    at: deadline,
                    action: AtDeadline::Suspend,
                }),
                ..Drain::default()
            };
            let drained = NodeState {
                readiness: Readiness::Draining(drain),
                ..state(1, 1, 0)
            };
            let members = Members::from_iter([member("s1", true)]);
            let suspended = Session {
                state: SessionState::Suspended,
                ..session("alice", "alice-50")
            };
            let sessions = vec![suspended, session("alice", "alice-51")];
            let all = vec![("s1", drained, sessions)];
            let view = view_of(&[members], all, Instant::now());
            assert_eq!(refusal(&view, "alice", n_counting + 1, true), "");
            assert_ne!(refusal(&view, "alice", n_counting, true), "");
        }
    }
}

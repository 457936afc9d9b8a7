//! Limits on the sessions of a user or a profile in the whole farm.

use std::time::Duration;

use proto::{Readiness, SessionState, Username};
use tokio::time::Instant;

use super::selection::{NoServer, Progress, Selection};
use super::silent_servers::sessions_without_agent;
use crate::farm::view::{FarmView, PlacedSession, UserSessions};
use crate::profiles::SessionProfile;

/// `max-sessions-per-user`, for one user.
#[derive(Clone, Copy, Debug)]
pub(super) struct UserLimit {
    pub(super) max: u32,
    /// Whether this host has an account with this name. If only the X2Go servers have one, they may spell it in
    /// another case than the user.
    pub(super) has_account: bool,
}

/// Refuses a new session if the user or the profile has its maximum number of sessions and
/// reservations on the servers of the farm. Logins within the same few milliseconds can exceed it.
pub(super) async fn check_limits(
    selection: &Selection<'_>,
    progress: &Progress<'_>,
    max_of_user: Option<UserLimit>,
) -> Result<(), NoServer> {
    let Selection {
        services,
        view,
        profile,
        user,
        ..
    } = selection;
    let mut of_user = selection.of_user.clone();
    of_user
        .reservations
        .retain(|node| !progress.refused.contains(node));
    let now = services.clock.since_epoch();
    if let Some(limit) = max_of_user {
        // Boxed to keep this future small: few farms have this limit.
        let without_agent = Box::pin(sessions_without_agent(selection)).await;
        of_user.sessions.extend(without_agent);
        check_user(view, user, &of_user, limit, now)?;
    }
    check_profile(view, profile)
}

fn check_user(
    view: &FarmView,
    user: &Username,
    of_user: &UserSessions,
    limit: UserLimit,
    now: Duration,
) -> Result<(), NoServer> {
    let mut n_of_user = n_counting(view, of_user, now);
    if !limit.has_account {
        for other in view.in_other_case(user) {
            n_of_user += n_counting(view, &view.of_user(other), now);
        }
    }
    let max = limit.max;
    if n_of_user < max as usize {
        return Ok(());
    }
    let why = format!("{user} has {n_of_user} sessions, and max-sessions-per-user is {max}");
    Err(NoServer::by_limit(why))
}

fn check_profile(view: &FarmView, profile: &SessionProfile) -> Result<(), NoServer> {
    let id = &profile.id;
    match profile.max_sessions {
        Some(max) if view.n_sessions_of(id, Instant::now()) >= max => {
            let why = format!("the profile {id} has its maximum of {max} sessions");
            Err(NoServer::by_limit(why))
        }
        _ => Ok(()),
    }
}

/// Returns how many of these sessions and reservations count for the limit of their user.
fn n_counting(view: &FarmView, of_user: &UserSessions, now: Duration) -> usize {
    let n_sessions = of_user
        .sessions
        .iter()
        .filter(|placed| placed.session.is_resumable() && !is_locked(view, placed, now))
        .count();
    n_sessions + of_user.reservations.len()
}

/// Returns whether a session was suspended by a drain whose deadline has passed. Its server refuses to resume
/// it, so the user needs another one.
fn is_locked(view: &FarmView, placed: &PlacedSession, now: Duration) -> bool {
    let readiness = view.node(&placed.node).map(|node| &node.state.readiness);
    let Some(Readiness::Draining(drain)) = readiness else {
        return false;
    };
    drain.is_closed(now) && placed.session.state == SessionState::Suspended
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use gossip::Members;
    use proto::{AtDeadline, Deadline, Drain, NodeState, Readiness, Session, SessionState};
    use tokio::time::Instant;

    use super::{UserLimit, check_profile, check_user};
    use crate::farm::view::FarmView;
    use crate::farm::view::testing::{member, session, state, user, view_after, view_of};
    use crate::profiles::SessionProfiles;

    const NOW: Duration = Duration::from_secs(1000);

    /// Returns why a user gets no other session; an empty text if the user does.
    fn refusal(view: &FarmView, name: &str, max: u32, has_account: bool) -> String {
        let user = user(name);
        let limit = UserLimit { max, has_account };
        check_user(view, &user, &view.of_user(&user), limit, NOW)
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
        let check = |id| check_profile(&view, profiles.get(id).unwrap()).map_err(|none| none.why);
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

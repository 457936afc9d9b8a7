//! Remarks beside the names of profiles, about notices that no desktop has shown, faults that stop a start, and maintenance.
//!
//! The protocol has no field for messages, and X2Go Client has room for a few words only. They are the broker's own,
//! so that no server can put a text into the answer.

use std::time::Duration;

use proto::notice::{Cause, Kind, Notice};
use proto::{Code, Username};

use super::list_sessions::Listed;
use crate::farm::maintenance::Closure;
use crate::farm::view::FarmView;
use crate::operator_service::text::span;

/// Gives each profile a remark about the most urgent notice for the user's sessions. `now` is in seconds since 1970.
pub(super) fn add_remarks(
    profiles: &mut [Listed<'_>],
    view: &FarmView,
    user: &Username,
    now: u64,
    with_take_overs: bool,
) {
    let mut unseen = Vec::new();
    for (server, _) in view.live_servers_with(user) {
        let is_unseen = |it: &&Notice| {
            it.user == *user && is_news(it, now, with_take_overs) && !it.session.is_xpra()
        };
        unseen.extend(
            server
                .notices
                .values()
                .filter(is_unseen)
                .map(|it| (&server.node, it)),
        );
    }
    unseen.sort_by_key(|(_, notice)| (notice.kind == Kind::Message, notice.time));
    for listed in profiles
        .iter_mut()
        .filter(|listed| listed.session.is_some())
    {
        let profile = listed.profile;
        let first = unseen.iter().find(|(node, notice)| {
            notice.profile.as_ref().is_none_or(|id| *id == profile.id)
                && view.servers_of(profile).position(node).is_some()
        });
        listed.remark = first.map(|(_, notice)| remark(notice, now));
    }
}

/// Says where the window is, and why the session is still there, if a profile's session is only kept for another one.
pub(super) fn add_handovers(profiles: &mut [Listed<'_>], view: &FarmView, user: &Username) {
    for placed in view.sessions_of(user) {
        if placed.session.has_dependents()
            && let Some(listed) = profiles
                .iter_mut()
                .find(|listed| placed.session.profile.as_ref() == Some(&listed.profile.id))
        {
            listed
                .remark
                .get_or_insert_with(|| "open in your other session; do not end".to_owned());
        }
    }
}

/// Gives the date of a maintenance of the session's server, or else of all servers, unless a profile has another remark.
pub(super) fn add_closures(profiles: &mut [Listed<'_>], view: &FarmView, now: Duration) {
    for listed in profiles.iter_mut().filter(|listed| listed.remark.is_none()) {
        let closure = match listed.session.as_ref().and_then(|it| view.node(&it.server)) {
            // A drain leaves the session to its user, until a deadline.
            Some(server) if server.reachability.is_live() && !server.is_closed(now) => {
                Closure::planned(server, now).filter(|it| !it.has_begun())
            }
            _ => Closure::of_profile(view, listed.profile, now),
        };
        listed.remark = closure.and_then(|closure| closure.remark());
    }
}

fn is_news(notice: &Notice, now: u64, with_take_overs: bool) -> bool {
    match notice.cause {
        Cause::TakeOver => with_take_overs && now.saturating_sub(notice.time) < TAKE_OVER_SECONDS,
        Cause::Idle => false,
        _ if notice.kind == Kind::Cancelled => false,
        _ => !notice.is_shown && !notice.is_outcome(),
    }
}

/// Names the fault that a server has found in the user's account or home, unless a profile has another remark.
pub(super) fn add_obstacles(profiles: &mut [Listed<'_>], view: &FarmView, user: &Username) {
    let found: Vec<_> = view
        .nodes()
        .filter(|server| server.reachability.is_streaming())
        .filter_map(|server| {
            Some((
                &server.node,
                Hint::for_cause(server.starts.obstacles.get(user)?)?,
            ))
        })
        .collect();
    if found.is_empty() {
        return;
    }
    for listed in profiles.iter_mut().filter(|listed| listed.remark.is_none()) {
        let servers = view.servers_of(listed.profile);
        let hints = Vec::from_iter(found.iter().filter(|(node, _)| match &listed.session {
            Some(session) => session.server == **node,
            None => servers.position(node).is_some(),
        }));
        let has_no_other_server = listed.session.is_some()
            || hints.len() >= listed.profile.hosts.len().min(ENOUGH_SERVERS);
        listed.remark = hints.iter().find_map(|(_, hint)| match hint {
            Hint::Anywhere(words) => Some((*words).to_owned()),
            Hint::OnAllServers(words) => has_no_other_server.then(|| (*words).to_owned()),
        });
    }
}

/// The words for a fault, and when users read them.
enum Hint {
    /// As soon as one server has found it.
    Anywhere(&'static str),
    /// Sites keep users from some servers on purpose, and brokers then select another one.
    OnAllServers(&'static str),
}

impl Hint {
    fn for_cause(cause: &Code) -> Option<Self> {
        Some(match cause {
            Code::HomeUnusable => Self::Anywhere("home full or unusable"),
            Code::AccountExpired => Self::Anywhere("account expired"),
            Code::UserFileWrong => Self::Anywhere("problem with your files"),
            Code::DatabaseRoleMissing => Self::Anywhere("account not set up"),
            Code::ProcessLimit => Self::Anywhere("too many processes"),
            Code::HomeNotMounted => Self::OnAllServers("home not available"),
            Code::AccountMissing => Self::OnAllServers("no account on the server"),
            Code::AccountUnsupported => Self::OnAllServers("account not supported"),
            Code::SshdRefuses | Code::SshdForbidsSessions => {
                Self::OnAllServers("login not allowed")
            }
            _ => return None,
        })
    }
}

fn remark(notice: &Notice, now: u64) -> String {
    let what = match (notice.kind, notice.cause) {
        (Kind::WillEnd, Cause::FullServer) => "may end",
        (Kind::WillEnd, _) => "ends",
        (Kind::WillSuspend, _) => "closes",
        (_, Cause::TakeOver) => return "continued elsewhere".to_owned(),
        _ => return "new message".to_owned(),
    };
    match notice.time.saturating_sub(now) {
        0..120 => format!("{what} soon"),
        left => format!("{what} in {}", span(left)),
    }
}

/// A login tries so many servers before it settles for one on which a check fails.
const ENOUGH_SERVERS: usize = 8;
/// X2Go Client asks for the list when its nxproxy has exited. That is usually at once, but nxproxy waits for 30 s if the
/// server's last message does not arrive.
const TAKE_OVER_SECONDS: u64 = 60;

#[cfg(test)]
mod tests {
    use proto::notice::{Cause, Kind, Notice};

    use super::is_news;
    use crate::farm::view::testing::session;

    #[test]
    fn take_over_is_news_until_a_slow_client_has_noticed_it() {
        let taken = session("alice", "alice-50");
        let notice = Notice::new(&taken, Kind::Suspended, Cause::TakeOver, 1000);
        for (age, expected) in [(0, true), (35, true), (300, false)] {
            assert_eq!(is_news(&notice, 1000 + age, true), expected, "{age}");
        }
    }
}

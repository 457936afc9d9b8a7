//! Remarks beside the names of profiles, about notices that no desktop has shown, and about faults that stop a start.
//!
//! The protocol has no field for messages, and X2Go Client has room for a few words only. They are the broker's own,
//! so that no server can put a text into the answer.

use proto::notice::{Cause, Kind, Notice};
use proto::{Code, Username};

use super::list_sessions::Listed;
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
            let is_news = match it.cause {
                Cause::TakeOver => {
                    with_take_overs && now.saturating_sub(it.time) < TAKE_OVER_SECONDS
                }
                Cause::Idle => false,
                _ => !it.is_shown && !it.is_outcome(),
            };
            it.user == *user && is_news && !it.session.is_xpra()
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

/// Names the fault that a server has found in the user's account or home, unless a profile has another remark.
pub(super) fn add_obstacles(profiles: &mut [Listed<'_>], view: &FarmView, user: &Username) {
    let found: Vec<_> = view
        .nodes()
        .filter(|server| server.reachability.is_streaming())
        .filter_map(|server| Some((&server.node, obstacle(server.starts.obstacles.get(user)?)?)))
        .collect();
    for listed in profiles.iter_mut().filter(|listed| listed.remark.is_none()) {
        let first = found.iter().find(|(node, _)| match &listed.session {
            Some(session) => session.server == **node,
            None => view.servers_of(listed.profile).position(node).is_some(),
        });
        listed.remark = first.map(|(_, words)| (*words).to_owned());
    }
}

fn obstacle(cause: &Code) -> Option<&'static str> {
    match cause {
        Code::HomeUnusable => Some("home full or unusable"),
        Code::AccountExpired => Some("account expired"),
        Code::UserFileWrong => Some("problem with your files"),
        Code::DatabaseRoleMissing => Some("account not set up"),
        _ => None,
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

/// X2Go Client asks for the list as soon as it has lost its session.
const TAKE_OVER_SECONDS: u64 = 30;

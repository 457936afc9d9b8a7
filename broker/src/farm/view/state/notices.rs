//! The notices of servers. Those about suspended and ended sessions also become events and audit records.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use proto::notice::{Cause, Kind, MAX_NOTICES, Notice};
use tokio::time::Instant;

use super::{FarmState, NodeView};
use crate::farm::view::event::{NoticeChanges, WatchUpdate};

impl FarmState {
    /// Takes the notices out of an update, before its sessions are applied. Returns whether it had any.
    pub(super) fn apply_notices(
        &mut self,
        server: &mut NodeView,
        update: &mut WatchUpdate,
        now: Instant,
    ) -> bool {
        let NoticeChanges {
            upserted,
            withdrawn,
        } = mem::take(&mut update.notices);
        if upserted.is_empty() {
            self.report_forgotten(server, update, now);
        }
        if upserted.is_empty() && withdrawn.is_empty() && !update.kind.is_snapshot() {
            return false;
        }
        let known = Arc::clone(&server.notices);
        let notices = Arc::make_mut(&mut server.notices);
        if update.kind.is_snapshot() {
            notices.clear();
        }
        for id in withdrawn {
            notices.remove(&id);
        }
        let running_for = self
            .view
            .started
            .map(|at| now.saturating_duration_since(at));
        let reported_since = self
            .history
            .now()
            .saturating_sub(running_for.unwrap_or_default() + BEFORE_START);
        for notice in upserted {
            let is_new = !known.contains_key(&notice.id)
                && (!update.kind.is_snapshot() || notice.time >= reported_since.as_secs());
            if is_new && notice.is_outcome() && self.record(&server.node).claim_ended_session(now) {
                self.outcomes.add_reported(&server.node, &notice);
            }
            if notices.len() < MAX_NOTICES || notices.contains_key(&notice.id) {
                notices.insert(notice.id, notice);
            }
        }
        true
    }

    /// Reports the sessions that an agent without notices has ended, because they were suspended for too long.
    fn report_forgotten(&mut self, server: &NodeView, update: &WatchUpdate, now: Instant) {
        for id in &update.changes.forgotten {
            if !self.record(&server.node).claim_ended_session(now) {
                return;
            }
            let mut sessions = server.occupancy.sessions();
            if let Some(session) = sessions.find(|session| session.id == *id) {
                let time = self.history.now().as_secs();
                let notice = Notice::new(session, Kind::Ended, Cause::Limit, time);
                self.outcomes.add_reported(&server.node, &notice);
            }
        }
    }
}

/// A broker also reports what happened this long before its start, since no broker may have run then.
const BEFORE_START: Duration = Duration::from_secs(60 * 60);

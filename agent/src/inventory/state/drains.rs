//! What the present drain, the planned one and a scheduled shutdown mean together.

use std::sync::Arc;

use proto::{AtDeadline, Deadline, Drain, PlannedDrain};

use super::{Now, State};

impl State {
    pub(super) fn present_drain(&self, now: Now) -> Option<&Drain> {
        let drain = self.drain.as_ref();
        drain.filter(|drain| !drain.has_ended(now.since_epoch))
    }

    pub(super) fn plan(&self, now: Now) -> Option<&Arc<PlannedDrain>> {
        let plan = self.plan.as_ref();
        plan.filter(|plan| !plan.drain.has_ended(now.since_epoch))
    }

    /// Returns the drain that is in effect.
    pub(super) fn current_drain(&self, now: Now) -> Option<Drain> {
        let begun = self
            .plan(now)
            .filter(|plan| plan.has_begun(now.since_epoch));
        match (self.present_drain(now), begun.map(|plan| &plan.drain)) {
            (Some(present), Some(planned)) => Some(present.combined_with(planned, now.since_epoch)),
            (present, planned) => present.or(planned).cloned(),
        }
    }

    /// Returns the drain or the shutdown of which users are warned: the one that affects their sessions first.
    pub(super) fn maintenance(&self, now: Now) -> Option<Drain> {
        let planned = self.plan(now).map(|plan| &plan.drain);
        let all = self.drain.iter().chain(planned);
        let ahead = all.filter(|drain| drain.due(now.since_epoch).is_none());
        let first = ahead.clone().min_by_key(|drain| {
            let at = drain.eviction().map_or(u64::MAX, |deadline| deadline.at);
            (at, drain.message.is_empty())
        });
        let first = first.cloned().map(|mut first| {
            // Users can't resume a session between its suspension and its end, so that is their last chance to save.
            let is_fatal = |later: Deadline| {
                later.action == AtDeadline::Terminate
                    && first.end().is_none_or(|end| end >= later.at)
            };
            if ahead.filter_map(Drain::eviction).any(is_fatal)
                && let Some(Deadline { at, .. }) = first.eviction()
            {
                let action = AtDeadline::Terminate;
                first.deadline = Some(Deadline { at, action });
            }
            first
        });
        match &self.shutdown {
            Some(shutdown) => Some(shutdown.combined_with(first)),
            None => first,
        }
    }
}

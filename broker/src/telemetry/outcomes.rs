//! Sessions that were suspended or have ended. Each goes into the audit log, the history and the metrics.

use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use proto::NodeId;
use proto::notice::{Cause, Notice};
use proto::operator::EventKind;
use runtime::{UnixTime, rfc3339};

use super::audit::{Audit, Field, Record};
use super::history::History;

/// Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Outcomes {
    pub(crate) history: History,
    audit: Audit,
    /// Counts crashed sessions.
    pub(crate) crashes: Counter,
}

impl Outcomes {
    pub(crate) fn new(history: History, audit: Audit) -> Self {
        Self {
            history,
            audit,
            crashes: Counter::default(),
        }
    }

    /// Adds a session that an agent has suspended, ended, or found crashed.
    pub(crate) fn add_reported(&self, node: &NodeId, notice: &Notice) {
        if notice.cause == Cause::Crash {
            self.crashes.inc();
        }
        self.add(node, notice, EventKind::Shared);
    }

    /// Adds a session that this broker has suspended through a legacy agent.
    pub(crate) fn add_own(&self, node: &NodeId, notice: &Notice) {
        self.add(node, notice, EventKind::Local);
    }

    fn add(&self, node: &NodeId, notice: &Notice, kind: EventKind) {
        let at = rfc3339(UnixTime::since_unix_epoch(Duration::from_secs(notice.time)));
        let record = Record::of_session()
            .with(Field::Account, notice.user.as_str())
            .with(Field::Server, node.as_str())
            .with(Field::Session, notice.session.as_str())
            .with(Field::Outcome, notice.kind.name())
            .with(Field::Cause, notice.cause.name())
            .with(Field::Why, notice.reason().as_str())
            .with(Field::At, at.as_str());
        self.audit.take(record);
        // The page for users adds its own event.
        if notice.cause != Cause::User {
            self.history.session_changed(node, notice, kind);
        }
    }
}

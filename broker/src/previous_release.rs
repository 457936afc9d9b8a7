//! What only brokers, pages and commands of 0.6.0 need. Delete this module, and the fields that it fills, when
//! [`runtime::OLDEST_MEMBER`] rises.

use proto::operator::{Event, EventKind};
use proto::{ProfileDemand, Resources};

/// Without it, `doctor` would make up problems from the states of servers.
pub(crate) const KNOWS_PROBLEMS: bool = true;

/// Without it, a page would take the stream for plain VNC.
pub(crate) const HAS_FRAMES: bool = true;

/// A page names a changed address only for an end with this flag.
pub(crate) const fn needs_login(is_login_next: bool) -> bool {
    is_login_next
}

/// A broker tells a resume from a new session by this flag.
pub(crate) fn is_resume(kind: EventKind) -> bool {
    kind == EventKind::Resume
}

/// Adds the kind to an event of a broker that sends only flags.
pub(crate) fn with_kind(mut event: Event) -> Event {
    if event.kind == 0 {
        event.set_kind(match (event.client.is_empty(), event.is_refusal) {
            (false, false) => EventKind::Login,
            (false, true) => EventKind::Denial,
            (true, true) => EventKind::Refusal,
            (true, false) if event.is_resume => EventKind::Resume,
            (true, false) if event.is_placement => EventKind::Placement,
            (true, false) => EventKind::Local,
        });
    }
    event
}

/// Returns the mean and the number of the users in the report of an agent that does not list them.
pub(crate) fn untagged_users(row: &ProfileDemand) -> Option<(Resources, u32)> {
    row.users
        .is_empty()
        .then_some((row.typical, row.measured_users))
}

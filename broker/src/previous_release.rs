//! What brokers, pages and commands of 0.6.0 must still receive, although this version reads none of it. Delete this module,
//! and the fields that it fills, when [`runtime::OLDEST_MEMBER`] rises.

/// Without it, `doctor` would make up problems from the states of servers.
pub(crate) const KNOWS_PROBLEMS: bool = true;

/// Without it, a page would take the stream for plain VNC.
pub(crate) const HAS_FRAMES: bool = true;

/// A page names a changed address only for an end with this flag.
pub(crate) const fn needs_login(is_login_next: bool) -> bool {
    is_login_next
}

//! Delivers the notices of the inventory to their users.
//!
//! [`desktops`] shows them in running sessions, [`program`] passes them to a program of the administrator, and
//! [`file`](mod@file) keeps them across restarts. Replicas get them with the sessions, and show them on the page for users and
//! in the list of profiles.

pub(crate) mod crashes;
pub mod desktops;
pub mod file;
pub mod program;

use proto::notice::Notice;
use proto::{NodeId, Text};

/// Returns the text for the user, with the date in the time zone of this server.
fn text_of(notice: &Notice, node: &NodeId) -> Text {
    notice.text(node.short(), languages::local_time(notice.time))
}

#[cfg(test)]
mod tests;

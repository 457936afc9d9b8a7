//! The command lines of the broker's programs, and what they share with the xpra gateway, `x2gobrokerctl`
//! and the companion tools.

mod broker;
pub mod check;
mod daemon;
pub mod detach;
mod new_refusals;
pub mod options;
pub mod privileges;
pub mod program;
pub mod sources;
pub mod ssh;
pub mod terminal;

use clap::CommandFactory as _;

pub use broker::broker;
pub use daemon::daemon;

/// Returns the command lines of all programs in this crate, for their man pages.
pub fn commands() -> [clap::Command; 3] {
    [
        broker::Broker::command(),
        daemon::Daemon::command(),
        ssh::Options::command(),
    ]
}

//! The one way in which our commands change a host as root.
//!
//! A command reads facts from a [`Host`], a function without I/O turns them into a [`Plan`], and the [`Executor`] applies or
//! prints that plan. The agent and the broker plan their own parts, in their own crates.

mod accounts;
mod change;
mod executor;
mod files;
mod host;
pub mod join;
mod journal;
mod membership;
mod plan;
pub mod retire;
mod spare;
pub mod sshd;
pub mod systemd;

pub use accounts::{GroupEntry, groups_of};
pub use change::{Change, Content, TokenSource};
pub use executor::{Executor, RunOptions};
pub use host::{
    AGENT_CONFIG, AGENT_PROGRAM, CA_PROGRAM, ChangeTime, FileFacts, Host, Owner, SETUP_PROGRAM,
};
pub use journal::{Journal, STATE_DIRECTORY};
pub use membership::{JoinFacts, JoinRequest, NEW_AGENT_CONFIG, NEW_SERVER, Tuning, plan_join};
pub use plan::{AgentPart, BrokerPart, OnFailure, Part, Plan, Transaction};
pub use spare::{SpareFacts, plan_spare};

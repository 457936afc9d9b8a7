//! Random faults from a seed, and the promises that must hold meanwhile.
//!
//! `tests/faults` applies a [`Schedule`] to a simulated network, and `tests/farm/faults.rs` to real programs in a lab.
//! Both record a [`History`], which [`check`] compares with the invariants of docs/architecture.md.

mod conditions;
mod doctor;
mod history;
mod invariants;
mod knowledge;
mod people;
mod schedule;
mod users;

pub use conditions::{Conditions, Fault, Packets};
pub use history::{Answer, Client, History, Login, Session, Status};
pub use invariants::{Summary, check};
pub use people::{Account, Manner, People};
pub use schedule::{Mix, Profile, Schedule, Shape, Step};
pub use users::{Habits, Visit};

/// Returns the number in an environment variable, or the default.
pub fn setting(name: &str, default: u64) -> u64 {
    let text = std::env::var(name).ok();
    text.and_then(|text| text.parse().ok()).unwrap_or(default)
}

//! Background tasks that end sessions when their time is up.
//!
//! [`evacuation`] suspends or terminates all sessions when the deadline of a drain has passed, and
//! [`drain_warnings`] announces that. [`forgotten`] ends sessions that were suspended for too long, and `idle`
//! suspends those that nobody uses. `applied` finds the limits of each session. `disconnected` notices suspensions that x2goserver misses.

pub(crate) mod applied;
pub(crate) mod disconnected;
pub mod drain_warnings;
pub mod evacuation;
pub mod forgotten;
pub(crate) mod idle;

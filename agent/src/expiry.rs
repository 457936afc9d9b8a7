//! Background tasks that end sessions when their time is up.
//!
//! [`evacuation`] suspends or terminates all sessions when the deadline of a drain has passed.
//! [`forgotten`] ends sessions that were suspended for too long.

pub mod evacuation;
pub mod forgotten;

//! Durations and local times as people write them. It is a crate of its own, so that the authservice does without jiff.

mod duration;
mod local_time;
mod weekly;

pub use duration::{parse_duration, parse_seconds};
pub use jiff::ZonedDateTime;
pub use local_time::{local_date_time, local_days, local_time, parse_day, parse_time};
pub use weekly::WeeklyPeriod;

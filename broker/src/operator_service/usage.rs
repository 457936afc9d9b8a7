//! The usage of the whole farm, for `x2gobrokerctl` and the operator page: what agents answer, and what an operator host
//! has saved of their earlier answers.

mod activity;
mod archive;
mod calls;
mod collector;
mod omissions;
mod query;
mod record;
#[cfg(test)]
mod tests;
mod times;

pub use archive::Archive;
pub(crate) use calls::TIMEOUT;
pub use calls::{Ask, Call};
pub use collector::Collector;
pub use omissions::Omissions;
pub use query::Query;

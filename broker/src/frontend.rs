//! The protocols through which clients use the broker.

pub mod form;
pub mod https;
pub mod json;
pub mod load_checker;
pub mod plain;
pub mod ssh;
pub mod status;
pub mod uccs;

#[cfg(test)]
pub(crate) mod golden;

//! Joining a farm: `x2gobroker-join TOKEN`, on the host that joins.

pub mod cli;
mod files;
mod request;
pub(crate) mod services;

pub(crate) use request::{one_connection, resolve, with_name};

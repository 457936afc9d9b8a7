//! The command lines of the programs in this crate, one module per program.

pub mod agentd;
pub mod authorized_keys;
pub mod list_sessions;
pub mod move_sessions;

//! The agent on each X2Go server. It reports sessions and load to the brokers and admits new
//! sessions.
//!
//! * [`inventory`] owns the state, and decides whether a user may start a session here. Its sources
//!   are [`host::load`] and the session database of x2goserver: SQLite (see [`SessionDatabase`]) or
//!   PostgreSQL (see [`PostgresDatabase`]).
//! * [`service`] has the interfaces for brokers, operators, xpra gateways and `x2golistsessions`.
//!   [`access`] checks callers and users.
//! * [`operations`] suspends and terminates sessions, and lists desktops. [`shim_client`] runs the
//!   setuid program that does it; the inventory confirms the result.
//! * [`expiry`] ends sessions after the deadline of a drain, or after a long suspension.
//! * [`keys`] installs and removes temporary SSH keys.
//! * [`host`] asks the operating system about this server.
//! * [`app`] starts and stops all of these, and [`cli`] has the command lines of all programs.
//!
//! Out of scope: decisions about other servers, and, for the agent itself, writing to x2goserver's
//! files.
//!
//! [`SessionDatabase`]: inventory::SessionDatabase
//! [`PostgresDatabase`]: inventory::PostgresDatabase

pub mod access;
pub mod app;
mod attempts;
mod check;
pub mod cli;
pub mod config;
mod escapes;
pub mod expiry;
pub mod host;
pub mod inventory;
pub mod keys;
pub mod notices;
pub mod operations;
mod provision;
pub mod queue;
mod rules;
pub mod service;
pub mod shim_client;
mod steps;
#[cfg(test)]
mod testing;
mod usage;

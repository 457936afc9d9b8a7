//! Tests of the installed setuid program.
//!
//! The program runs with its setuid bit in a mount namespace, with real accounts and files.
//!
//! Most tests need root.

mod callers;
mod contention;
mod dependencies;
mod hung_session;
mod installation;
mod key_files;
mod operands;
mod package;
mod performance;
mod process_state;
mod proto_rules;
mod sandbox;
mod slow_name_service;
mod sshd;
mod stopped_runs;
mod targets;
mod tasks;
mod temporary_keys;
mod test_agent;
mod xpra;

//! Access control: which members may call the agent, and for which users.
//!
//! [`authorise`] checks the certificate of the caller, [`login_proof`] that a user has logged in before a
//! broker acts for the user, and `accounts` that the user can log in here. [`listed_names`] looks up the
//! users and groups in the configuration.

pub(crate) mod accounts;
pub mod authorise;
pub mod listed_names;
pub mod login_proof;

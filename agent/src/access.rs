//! Access control: which members may call the agent, and for which users.
//!
//! [`authorise`] checks the certificate of the caller, and [`login_proof`] that a user has logged in before a
//! broker acts for the user. [`listed_names`] looks up the users and groups in the configuration.

pub mod authorise;
pub mod listed_names;
pub mod login_proof;

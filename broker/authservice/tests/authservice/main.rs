//! The integration tests of the authservice, in one program to save links.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod man;
mod pam;
mod sign_on;

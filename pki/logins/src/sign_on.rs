//! What the programs that take part in single sign-on share. None of this parses HTTP or tokens.

mod attempt;
pub mod helper;
mod settings;

pub use attempt::SignOnAttempt;
pub use settings::{ClaimLookup, SETTINGS_FILE, SignOnSettings};

//! Names of users and groups in lists, and whom they mean.
//!
//! People and groups are identities, not texts: the name service decides who is meant, in every spelling
//! that it accepts. Texts are compared only where this host has no account.

mod guess;
mod listed;
mod meaning;

pub use guess::means_everybody;
pub use listed::{Entry, Listed, ListedNames, Matching};
pub use meaning::{Guess, Identity, Meaning};
pub use proto::{has_normal_form, is_same_in_any_case, normal_form};

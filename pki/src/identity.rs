//! The identity of this member: its verified certificate, key and trusted roots.

mod member;
mod own;
mod publisher;
mod reload;

pub use member::{certificate_problem, open_member};
pub(crate) use own::load_renewable_identity;
pub use own::{Identity, load_identity, load_identity_as_root};
pub use publisher::{IdentityPublisher, IdentityWatch};
pub use reload::Reloader;

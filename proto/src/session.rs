//! Sessions: the public data, and the full record with its secrets.

mod id;
mod kind;
mod public;
mod record;
mod wire;

pub use id::{SessionId, SessionIdError};
pub use kind::{SessionKind, program_name};
pub use public::{Client, Session, SessionState};
pub use record::{RecordError, SessionRecord};

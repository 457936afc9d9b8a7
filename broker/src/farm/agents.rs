//! Calls of this replica to agents, and their deadlines. If one fails, the caller decides whether to try
//! again ([`crate::requests`]).

mod admit;
mod link;
mod operate;

pub use admit::{ADMIT_DEADLINE, Admission, Attempt, Verdict, text_of};
pub use link::{AgentLink, AskError};
pub use operate::{DESKTOPS_DEADLINE, SUSPEND_DEADLINE};
pub use proto::v1::refused::Reason as Refusal;

//! Calls of this broker to agents, and their deadlines. If one fails, the caller decides whether to try
//! again ([`crate::requests`]).

mod admit;
mod link;
mod operate;
mod turn;

pub use admit::{Admission, AdmitCall, Attempt, Verdict, describe_refusal};
pub use link::{AgentLink, AskError, LONGEST_TIMEOUT, is_unconfirmed};
pub(crate) use operate::CheckedLogin;
pub use operate::{DESKTOPS_TIMEOUT, SUSPEND_TIMEOUT};
pub use proto::v1::refused::Reason as Refusal;
pub(crate) use turn::{Part, Position, Purpose, Turn};

//! What the programs that take part in a login share: PAM stacks, single sign-on, the name service, shells, ended logins, and
//! the display for an xpra session.

mod displays;
pub mod ended_logins;
mod groups;
mod lookup_schedule;
mod name_service;
pub mod pam_stack;
mod shell;
pub mod sign_on;

pub use displays::free_display;
pub use groups::group_names;
pub use lookup_schedule::{Lookup, LookupPauses, LookupSchedule};
pub use name_service::{NameService, Outage};
pub use shell::runs_commands;

//! What the people who log in to the operator page may do. The page and the agents both decide by this.

use crate::SessionKind;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StaffRole {
    Operator,
    /// Can do nothing that loses work or changes the farm.
    HelpDesk,
}

/// Anything beyond looking at the farm, which each role may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    CheckLogin,
    SendMessage,
    Suspend,
    /// A resume can crash KDrive.
    SuspendKDrive,
    Terminate,
    Drain,
    ReadUsage,
}

impl StaffRole {
    /// The most powerful one first.
    pub const ALL: [Self; 2] = [Self::Operator, Self::HelpDesk];

    pub fn allows(self, permission: Permission) -> bool {
        use Permission::{CheckLogin, SendMessage, Suspend};
        self == Self::Operator || matches!(permission, CheckLogin | SendMessage | Suspend)
    }
}

impl Permission {
    /// A session of an unknown kind could be one of KDrive.
    pub fn to_suspend(kind: Option<SessionKind>) -> Self {
        match kind {
            Some(kind) if !kind.is_kdrive() => Self::Suspend,
            _ => Self::SuspendKDrive,
        }
    }
}

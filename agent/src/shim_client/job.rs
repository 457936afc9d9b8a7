//! Runs of the setuid program.

use std::fmt;
use std::sync::Arc;

use proto::{KeyFile, Username};

/// A change of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// `suspendsession`.
    Suspend,
    /// `terminatesession`.
    Terminate,
}

/// A line of a user's key file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyEdit {
    /// Owner of the file.
    pub user: Username,
    /// The complete line.
    pub line: Arc<str>,
    /// Name of the file.
    pub file: KeyFile,
}

/// One run of the program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Job {
    pub(super) kind: Kind,
    /// The user, the task, and its arguments.
    pub(super) operands: Vec<String>,
}

/// Runs of a user that are limited together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// All but the following.
    Task,
    /// A window with a message stays open for a minute, and must not prevent a login.
    Message,
    /// xpra can take more than a minute to start, and must not prevent a login.
    Start,
    /// Several clients can connect to the same session.
    Connection,
    /// A look at a folder can hang, and must not prevent a login.
    Probe,
}

impl Job {
    pub(super) fn new(kind: Kind, operands: &[&str]) -> Self {
        let operands = operands.iter().map(|operand| (*operand).to_owned());
        Self {
            kind,
            operands: operands.collect(),
        }
    }

    /// Returns the name of the user.
    pub(super) fn user(&self) -> Option<&String> {
        self.operands.first()
    }
}

impl Act {
    /// Returns the name of the program's task.
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Suspend => "suspendsession",
            Self::Terminate => "terminatesession",
        }
    }
}

impl fmt::Display for Act {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

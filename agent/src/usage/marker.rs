//! Marks what a history lacks. A marker is the name of an empty file, which even a full disk can store.

use std::fmt;

/// Times are seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Marker {
    /// When an agent has started without any earlier state.
    Begin(u64),
    /// Usage of this time may be missing.
    Gap { from: u64, until: u64 },
    /// The usage since this time is only in the memory of an agent process.
    Unsaved(u64),
}

impl Marker {
    pub(super) fn parse(name: &str) -> Option<Self> {
        Some(match Vec::from_iter(name.split('-'))[..] {
            ["begin", time] => Self::Begin(time.parse().ok()?),
            ["gap", from, until] => Self::Gap {
                from: from.parse().ok()?,
                until: until.parse().ok()?,
            },
            ["unsaved", time] => Self::Unsaved(time.parse().ok()?),
            _ => return None,
        })
    }
}

impl fmt::Display for Marker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Begin(time) => write!(f, "begin-{time}"),
            Self::Gap { from, until } => write!(f, "gap-{from}-{until}"),
            Self::Unsaved(time) => write!(f, "unsaved-{time}"),
        }
    }
}

//! What has become of the users whom a server admitted. Agents report it, and brokers compare the reports of all servers.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::code::Code;
use crate::profile::SessionProfileId;
use crate::user::Username;
use crate::v1;
pub use crate::v1::Elsewhere;

/// The latest starts of sessions on one server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartReport {
    /// The last failed start of each user, the latest one last.
    pub failed: Vec<FailedStart>,
    /// When a session of each profile last began that has lasted, in milliseconds since 1970.
    pub working: BTreeMap<SessionProfileId, u64>,
    /// The users who get no session because of their account or their home, each with the cause.
    pub obstacles: BTreeMap<Username, Code>,
}

/// A user whom a server admitted, but who got no session that lasted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedStart {
    pub user: Username,
    pub profile: Option<SessionProfileId>,
    /// When the session began, or the user was admitted, in milliseconds since 1970.
    pub time: u64,
    /// How many seconds the session lasted. None if there was none.
    pub lasted: Option<u32>,
    pub elsewhere: Elsewhere,
    /// Whether a login check fails for this user.
    pub has_known_cause: bool,
}

impl StartReport {
    /// Returns the failed starts that another report lacks.
    pub fn failed_since<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a FailedStart> {
        let is_new = |start: &&FailedStart| !other.failed.iter().any(|known| known.is_same(start));
        self.failed.iter().filter(is_new)
    }
}

impl FailedStart {
    /// Returns whether both are the same start, whatever is known about its cause.
    pub fn is_same(&self, other: &Self) -> bool {
        (&self.user, self.time, self.lasted) == (&other.user, other.time, other.lasted)
    }

    /// Returns None if the user is invalid.
    pub fn from_wire(wire: &v1::FailedStart) -> Option<Self> {
        Some(Self {
            user: Username::parse(&wire.user).ok()?,
            profile: SessionProfileId::parse(&wire.profile).ok(),
            time: wire.time,
            lasted: wire.lasted_seconds,
            elsewhere: wire.elsewhere(),
            has_known_cause: wire.has_known_cause,
        })
    }
}

impl Elsewhere {
    /// Combines two findings. None is ever withdrawn, so brokers with different views agree in the end.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Unknown, known) | (known, Self::Unknown) => known,
            _ if self == other => self,
            _ => Self::Both,
        }
    }
}

impl From<&FailedStart> for v1::FailedStart {
    fn from(start: &FailedStart) -> Self {
        let profile = start.profile.as_ref();
        Self {
            user: start.user.to_string(),
            lasted_seconds: start.lasted,
            is_revoked: false,
            profile: profile.map(ToString::to_string).unwrap_or_default(),
            time: start.time,
            elsewhere: start.elsewhere.into(),
            has_known_cause: start.has_known_cause,
        }
    }
}

impl From<&StartReport> for v1::StartReport {
    fn from(report: &StartReport) -> Self {
        let working = report
            .working
            .iter()
            .map(|(profile, time)| v1::WorkingProfile {
                profile: profile.to_string(),
                time: *time,
            });
        let obstacles = report.obstacles.iter().map(|(user, code)| v1::Obstacle {
            user: user.to_string(),
            code: code.to_string(),
        });
        Self {
            failed: report.failed.iter().map(Into::into).collect(),
            working: working.collect(),
            obstacles: obstacles.collect(),
        }
    }
}

/// Skips malformed entries, and those beyond the limits.
impl From<v1::StartReport> for StartReport {
    fn from(wire: v1::StartReport) -> Self {
        let failed = wire.failed.iter().take(MAX_FAILED_STARTS);
        let working = wire.working.iter().take(MAX_WORKING_PROFILES);
        let obstacles = wire.obstacles.iter().take(MAX_FAILED_STARTS);
        Self {
            failed: failed.filter_map(FailedStart::from_wire).collect(),
            working: working
                .filter_map(|entry| {
                    Some((SessionProfileId::parse(&entry.profile).ok()?, entry.time))
                })
                .collect(),
            obstacles: obstacles
                .filter_map(|entry| {
                    Some((
                        Username::parse(&entry.user).ok()?,
                        Code::from_wire(&entry.code),
                    ))
                })
                .collect(),
        }
    }
}

/// A desktop that is missing or crashes ends its session before this time.
pub const START_SETTLED: Duration = Duration::from_secs(15);
/// Users whose failed starts a server remembers. Each change of its inventory copies them.
pub const MAX_FAILED_STARTS: usize = 32;
/// More profiles than one server is in.
pub const MAX_WORKING_PROFILES: usize = 1000;

//! What has become of the users whom a server admitted. Agents report it, and brokers compare the reports of all servers.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::code::Code;
use crate::profile::SessionProfileId;
use crate::user::Username;
use crate::v1;
pub use crate::v1::{AttemptStage, Elsewhere};

/// The latest starts of sessions on one server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartReport {
    /// The last failed start of each user, the latest one last.
    pub failed: Vec<FailedStart>,
    /// When a session of each profile last began that has lasted, in milliseconds since 1970.
    pub working: BTreeMap<SessionProfileId, u64>,
    /// The users who get no session because of their account or their home, each with the cause.
    pub obstacles: BTreeMap<Username, Code>,
    /// The attempts that have no picture yet, and have not failed.
    pub under_way: BTreeMap<Username, AttemptStage>,
}

/// A user whom a server admitted, but who got no session that lasted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedStart {
    pub user: Username,
    pub profile: Option<SessionProfileId>,
    /// When the session began, or the user was admitted, in milliseconds since 1970.
    pub time: u64,
    /// How many seconds the session lasted, if it has ended right after its start.
    pub lasted: Option<u32>,
    pub elsewhere: Elsewhere,
    /// Whether a login check fails for this user.
    pub has_known_cause: bool,
    pub stage: AttemptStage,
    /// Whether the user was offered a session. Such a failure says nothing about new sessions.
    pub is_resume: bool,
}

impl AttemptStage {
    /// Returns what to append to the description of an attempt.
    pub fn remark(self) -> &'static str {
        match self {
            Self::Unspecified => "",
            Self::Sent => "; last stage: sent to the server",
            Self::LoggedIn => "; last stage: logged in over SSH",
            Self::Started => "; last stage: session started",
            Self::Connected => "; last stage: picture connected",
        }
    }

    /// Lists what lies between this stage and the next one.
    pub fn suspects(self) -> &'static str {
        match self {
            Self::Unspecified => {
                "the network, sshd's other settings, PAM's rules, login files, and x2goserver's installation"
            }
            Self::Sent => {
                "the server's name and host key at the client, the network, sshd's other settings, and PAM's rules"
            }
            Self::LoggedIn => {
                "PAM's rules for sessions, sshd's other settings such as ForceCommand, login files, ~/.x2go and \
                 ~/.Xauthority, and x2goserver's installation and settings"
            }
            Self::Started => {
                "nxproxy and the X server on the user's computer, sshd's other settings such as PermitOpen, a firewall on \
                 the server's loopback interface, and x2goserver's installation and settings"
            }
            Self::Connected => {
                "the program, login files, ~/.x2go, and x2goserver's installation and settings"
            }
        }
    }
}

impl StartReport {
    /// Returns whether the user's last session has had no client.
    pub fn lacks_picture(&self, user: &Username) -> bool {
        let failed = self.failure_of(user).map(|failed| &failed.stage);
        self.under_way.get(user).or(failed) == Some(&AttemptStage::Started)
    }

    pub fn failure_of(&self, user: &Username) -> Option<&FailedStart> {
        self.failed.iter().find(|start| start.user == *user)
    }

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

    /// Says what has happened, for operators.
    pub fn symptom(&self) -> String {
        match (self.lasted, self.stage) {
            (Some(seconds), _) => format!("the session ended after {seconds} s"),
            (None, AttemptStage::Started) => "no picture connected".to_owned(),
            (None, _) if self.is_resume => "no session was resumed".to_owned(),
            (None, _) => "no session was started".to_owned(),
        }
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
            stage: wire.stage(),
            is_resume: wire.is_resume,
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
            stage: start.stage.into(),
            is_resume: start.is_resume,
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
        let under_way = report.under_way.iter().map(|(user, stage)| v1::Attempt {
            user: user.to_string(),
            stage: (*stage).into(),
        });
        Self {
            under_way: under_way.take(MAX_UNDER_WAY).collect(),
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
        let under_way = wire.under_way.iter().take(MAX_UNDER_WAY);
        Self {
            under_way: under_way
                .filter_map(|entry| Some((Username::parse(&entry.user).ok()?, entry.stage())))
                .collect(),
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
/// More logins than one server takes in a minute.
const MAX_UNDER_WAY: usize = 1000;

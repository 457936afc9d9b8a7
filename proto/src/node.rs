//! The state of an X2Go server: name, load, sessions and readiness.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::demand::{demand_from_wire, demand_to_wire};
pub use crate::v1::{Counts, Load};
use crate::{
    Deadline, Demand, Drain, PlannedDrain, ProfileDemand, SessionProfileId, reason_line, v1,
};

/// The host name of a server: the output of `hostname`, as in session records.
///
/// Short or fully qualified, in lower case, at most 253 bytes. Labels consist of letters,
/// digits, `-` and `_`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct NodeId(Arc<str>);

/// A text that is not a valid host name, or its first 64 characters.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a host name{limits}", limits = if .0.len() > 63 { LIMITS } else { "" })]
pub struct NodeIdError(pub String);

impl NodeId {
    /// Parses a host name, converts it to lower case and removes a final dot.
    pub fn parse(text: &str) -> Result<Self, NodeIdError> {
        let name = text.trim_suffix('.');
        let label_is_good = |label: &str| {
            !label.is_empty()
                && label.len() <= 63
                && !label.starts_with('-')
                && !label.ends_with('-')
                && label
                    .bytes()
                    .all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
        };
        if name.len() > MAX_NAME_BYTES || !name.split('.').all(label_is_good) {
            return Err(NodeIdError(text.chars().take(64).collect()));
        }
        Ok(Self(name.to_ascii_lowercase().into()))
    }

    /// The name that each host has for itself.
    pub fn localhost() -> Self {
        Self("localhost".into())
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The first label, as printed by `hostname --short`.
    pub fn short(&self) -> &str {
        self.0.split('.').next().unwrap_or(&self.0)
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Identifies one run of an agent. Increases with each start, even if the clock was set back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Generation(pub u64);

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Version of an agent's state. Increases with each change within one generation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Version(pub u64);

/// How long an agent keeps a slot for a user whom it has admitted. A client starts its session well within this time.
pub const RESERVATION_LIFE: Duration = Duration::from_secs(60);

/// Identifies a state of a server. Later ones are greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Revision(pub Generation, pub Version);

impl NodeState {
    /// Returns what identifies this state.
    pub fn revision(&self) -> Revision {
        Revision(self.generation, self.version)
    }

    /// Changes the state as another reservation would.
    pub fn add_reservation(&mut self, profile: Option<&SessionProfileId>) {
        self.counts.reserved = self.counts.reserved.saturating_add(1);
        let Some(demand) = &mut self.demand else {
            return;
        };
        let mut rows = demand.to_vec();
        match rows.iter_mut().find(|row| row.profile.as_ref() == profile) {
            Some(row) => row.reserved = row.reserved.saturating_add(1),
            None => rows.push(ProfileDemand {
                profile: profile.cloned(),
                reserved: 1,
                ..ProfileDemand::default()
            }),
        }
        *demand = rows.into();
    }
}

impl From<Revision> for v1::Revision {
    fn from(Revision(generation, version): Revision) -> Self {
        Self {
            generation: generation.0,
            version: version.0,
        }
    }
}

impl From<v1::Revision> for Revision {
    fn from(wire: v1::Revision) -> Self {
        Self(Generation(wire.generation), Version(wire.version))
    }
}

impl Load {
    /// The frequency of the reference core, the unit of CPU demand.
    pub const REFERENCE_MHZ: f64 = 2400.0;

    /// Returns the capacity in reference cores. At least 0.1, so that callers can divide by it.
    pub fn capacity(&self) -> f64 {
        (f64::from(self.cores) * f64::from(self.mhz) / Self::REFERENCE_MHZ).max(0.1)
    }

    /// Returns whether all numbers are finite and not negative.
    fn is_valid(&self) -> bool {
        [self.load1, self.load5]
            .into_iter()
            .chain(self.predicted)
            .chain(self.pressure_cpu)
            .chain(self.pressure_memory)
            .chain(self.busy)
            .all(|number| number.is_finite() && number >= 0.0)
    }
}

/// Whether a server accepts new sessions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// The server accepts new sessions.
    Ready,
    /// An operator drained the server. Running sessions continue.
    Draining(Drain),
    /// The server has its maximum number of sessions. Existing ones can be resumed.
    Full,
    /// The agent has no reliable data at the moment.
    NotReady {
        /// The problem, for operators.
        reason: String,
    },
    /// The agent is stopping.
    Leaving,
}

impl Readiness {
    /// Returns whether the server accepts new sessions.
    pub fn is_ready(&self) -> bool {
        matches!(self, Self::Ready)
    }
}

impl fmt::Display for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ready => f.write_str("ready"),
            Self::Draining(drain) if drain.reason.is_empty() => f.write_str("draining"),
            Self::Draining(drain) => write!(f, "draining: {}", drain.reason),
            Self::Full => f.write_str("full"),
            Self::NotReady { reason } => write!(f, "not ready: {reason}"),
            Self::Leaving => f.write_str("leaving"),
        }
    }
}

/// The state of a server at one moment, as reported by its agent.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeState {
    /// The generation of the agent.
    pub generation: Generation,
    /// The version of this state. Comparable only within one generation.
    pub version: Version,
    /// Numbers of sessions and reservations.
    pub counts: Counts,
    /// Absent until the first measurement.
    pub load: Option<Load>,
    /// Absent until the first measurement.
    pub demand: Option<Demand>,
    /// Whether the server accepts new sessions.
    pub readiness: Readiness,
    /// The time of a scheduled shutdown or reboot, as Unix time. The server stays ready.
    pub shutdown_at: Option<u64>,
    /// When an operator has ordered the current drain, as Unix time. None if only a planned one holds.
    pub drained_at: Option<u64>,
    /// Stays until it has ended.
    pub planned: Option<Arc<PlannedDrain>>,
    /// Whether the planned drain begins within a day.
    pub closes_soon: bool,
}

/// A message with a missing or invalid field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the field {field} of {message} is missing or invalid")]
pub struct WireError {
    pub message: &'static str,
    pub field: &'static str,
}

impl WireError {
    pub(crate) fn new(message: &'static str, field: &'static str) -> Self {
        Self { message, field }
    }
}

impl PlannedDrain {
    /// Returns None if it is malformed.
    pub fn from_wire(wire: v1::PlannedDrain) -> Option<Self> {
        match wire.drain?.into() {
            Readiness::Draining(drain) => Some(Self {
                from: wire.from,
                drain,
            }),
            _ => None,
        }
    }
}

impl From<&PlannedDrain> for v1::PlannedDrain {
    fn from(plan: &PlannedDrain) -> Self {
        Self {
            from: plan.from,
            drain: Some(Readiness::Draining(plan.drain.clone()).into()),
        }
    }
}

impl From<Readiness> for v1::Readiness {
    fn from(readiness: Readiness) -> Self {
        use v1::readiness::State;
        let (state, drain) = match readiness {
            Readiness::Ready => (State::Ready, Drain::default()),
            Readiness::Draining(drain) => (State::Draining, drain),
            Readiness::Full => (State::Full, Drain::default()),
            Readiness::NotReady { reason } => (State::NotReady, Drain::new(&reason)),
            Readiness::Leaving => (State::Leaving, Drain::default()),
        };
        let (deadline_seconds, action) = Deadline::to_wire(drain.deadline);
        Self {
            state: state.into(),
            reason: drain.reason,
            deadline_seconds,
            at_deadline: action.into(),
            message: drain.message,
            by: drain.by,
            until: drain.until.unwrap_or(0),
        }
    }
}

/// A state of a later version counts as not ready, so that the server stays visible with its sessions.
impl From<v1::Readiness> for Readiness {
    fn from(wire: v1::Readiness) -> Self {
        use v1::readiness::State;
        let reason = reason_line(&wire.reason);
        match State::try_from(wire.state) {
            Ok(State::Ready) => Self::Ready,
            Ok(State::Draining) => Self::Draining(Drain {
                reason,
                deadline: deadline_of(wire.deadline_seconds, wire.at_deadline),
                by: reason_line(&wire.by),
                until: (wire.until > 0).then_some(wire.until),
                ..Drain::default()
                    .with_message(&wire.message)
                    .unwrap_or_default()
            }),
            Ok(State::Full) => Self::Full,
            Ok(State::NotReady) => Self::NotReady { reason },
            Ok(State::Leaving) => Self::Leaving,
            Ok(State::Unspecified) | Err(_) => Self::NotReady {
                reason: LATER_STATE.to_owned(),
            },
        }
    }
}

/// Returns the deadline of a drain. None if its action is one of a later version.
fn deadline_of(at: u64, action: i32) -> Option<Deadline> {
    let action = v1::AtDeadline::try_from(action).ok()?;
    (at > 0).then(|| Deadline {
        at,
        action: action.into(),
    })
}

impl From<NodeState> for v1::NodeState {
    fn from(state: NodeState) -> Self {
        Self {
            generation: state.generation.0,
            version: state.version.0,
            counts: Some(state.counts),
            load: state.load,
            demand: state.demand.as_ref().map(demand_to_wire),
            readiness: Some(state.readiness.into()),
            shutdown_at: state.shutdown_at,
            drained_at: state.drained_at,
            planned: state.planned.as_deref().map(Into::into),
            closes_soon: state.closes_soon,
        }
    }
}

impl TryFrom<v1::NodeState> for NodeState {
    type Error = WireError;

    fn try_from(wire: v1::NodeState) -> Result<Self, WireError> {
        let wrong = |field| WireError::new("NodeState", field);
        if wire.load.is_some_and(|load| !load.is_valid()) {
            return Err(wrong("load"));
        }
        let readiness = wire.readiness.ok_or_else(|| wrong("readiness"))?;
        Ok(Self {
            generation: Generation(wire.generation),
            version: Version(wire.version),
            counts: wire.counts.ok_or_else(|| wrong("counts"))?,
            load: wire.load,
            demand: wire.demand.as_ref().map(demand_from_wire),
            readiness: readiness.into(),
            shutdown_at: wire.shutdown_at,
            drained_at: wire.drained_at,
            planned: wire.planned.and_then(PlannedDrain::from_wire).map(Arc::new),
            closes_soon: wire.closes_soon,
        })
    }
}

pub const MAX_NAME_BYTES: usize = 253;
const LIMITS: &str = " of at most 253 characters, with at most 63 between two dots";
const LATER_STATE: &str = "its agent has a later version than this program; update this program";

#[cfg(test)]
mod tests {
    use super::{Counts, Generation, Load, NodeId, NodeState, Readiness, Version};
    use crate::{AtDeadline, Deadline, Drain, v1};

    #[test]
    fn host_names_are_converted_to_lower_case() {
        for (text, name) in [
            ("s1", "s1"),
            ("S1.Lab.Test.", "s1.lab.test"),
            ("x2go_7", "x2go_7"),
        ] {
            assert_eq!(NodeId::parse(text).unwrap().as_str(), name);
        }
        assert_eq!(NodeId::parse("s1.lab.test").unwrap().short(), "s1");
    }

    #[test]
    fn invalid_host_names_are_refused() {
        let long = "a".repeat(254);
        for text in [
            "", ".", "a..b", "-a", "a-", "a b", "s1/x", "ä", "a\n", &long,
        ] {
            assert!(NodeId::parse(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn node_state_round_trips_as_message() {
        let state = NodeState {
            demand: Some(
                [crate::ProfileDemand {
                    profile: crate::SessionProfileId::parse("cad").ok(),
                    reserved: 1,
                    young: 2,
                    young_use: crate::Resources::from_gb_and_cores(3.0, 4.0),
                    largest: crate::Resources::from_gb_and_cores(5.0, 6.0),
                    measured_users: 7,
                    typical: crate::Resources::from_gb_and_cores(8.0, 9.0),
                    users: vec![crate::MeasuredUser {
                        tag: 10,
                        need: crate::Resources::from_gb_and_cores(11.0, 12.0),
                    }],
                    stages: vec![crate::Stage {
                        sessions: 13,
                        grown_mb: 14,
                        measured_sessions: 15,
                        typical_mb: 16,
                    }],
                }]
                .into(),
            ),
            generation: Generation(7),
            version: Version(8),
            counts: Counts {
                active: 1,
                suspended: 2,
                recently_started: 3,
                reserved: 4,
                failed_starts: 5,
                unused_places: 6,
                unexplained_starts: 7,
            },
            load: Some(Load {
                cores: 4,
                mhz: 2900,
                predicted: Some(0.5),
                ..Load::default()
            }),
            readiness: Readiness::Draining(Drain {
                deadline: Some(Deadline {
                    at: 1_795_888_800,
                    action: AtDeadline::Suspend,
                }),
                ..Drain::new("new disks")
            }),
            shutdown_at: None,
            drained_at: None,
            planned: None,
            closes_soon: false,
        };
        let mut wire = v1::NodeState::from(state.clone());
        assert_eq!(NodeState::try_from(wire.clone()), Ok(state));

        // An action of a later version.
        wire.readiness.as_mut().unwrap().at_deadline = 7;
        let drain = Drain::new("new disks");
        let read = NodeState::try_from(wire.clone()).unwrap().readiness;
        assert_eq!(read, Readiness::Draining(drain));

        wire.readiness.as_mut().unwrap().state = 99;
        let read = NodeState::try_from(wire).unwrap();
        assert_eq!(read.counts.active, 1);
        assert!(!read.readiness.is_ready());
    }

    #[test]
    fn invalid_numbers_of_a_load_are_refused() {
        for load1 in [f64::NAN, f64::INFINITY, -1.0] {
            let load = Load {
                load1,
                ..Load::default()
            };
            let state = v1::NodeState {
                counts: Some(Counts::default()),
                load: Some(load),
                readiness: Some(Readiness::Ready.into()),
                ..v1::NodeState::default()
            };
            let error = NodeState::try_from(state).unwrap_err();
            assert_eq!(error.field, "load", "{load1}");
        }
    }
}

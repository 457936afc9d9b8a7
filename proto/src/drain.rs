//! Drains: an operator stops a server from accepting new sessions, optionally with a deadline.

use std::cmp::{Reverse, max_by_key};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::{controls_display, reason_line, v1};

/// A drain, as requested by an operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Drain {
    /// The reason given by the operator, in one line.
    pub reason: String,
    pub deadline: Option<Deadline>,
    /// When the server reopens by itself, as Unix time in seconds. See [`Self::end`].
    pub until: Option<u64>,
    /// What the users of the server are told, in one line; may be empty.
    pub message: String,
    /// Who has ordered it, according to the agent; may be empty.
    pub by: String,
}

/// The time limit of a drain, and the action that follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadline {
    /// Unix time in seconds.
    pub at: u64,
    /// The action at that time.
    pub action: AtDeadline,
}

/// Action at the deadline of a drain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AtDeadline {
    /// The drain ends: the server accepts new sessions again.
    #[default]
    Accept,
    /// Running sessions are suspended, and the server stays drained.
    Suspend,
    /// All sessions are terminated, also suspended ones, and the server stays drained.
    Terminate,
}

/// Why the times of a drain are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeadlineError {
    /// The deadline has passed.
    #[error("the deadline is not in the future")]
    Past,
    /// The deadline is too far ahead.
    #[error("the deadline is more than {} days ahead", MAX_AHEAD.as_secs() / DAY)]
    Far,
    #[error("the deadline comes before the drain begins")]
    BeforeBeginning,
    #[error("the beginning is not in the future")]
    BeginsEarly,
    #[error("the beginning is more than a year ahead")]
    BeginsLate,
    #[error("the end must come after the beginning and the deadline")]
    EndsEarly,
    #[error("the drain would last more than {} days", MAX_AHEAD.as_secs() / DAY)]
    EndsLate,
    #[error("the drain would end at its deadline already; give only the end")]
    EndsTwice,
}

/// Why a drain request is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DrainWireError {
    /// There is an action, but no deadline.
    #[error("the request has an action for the deadline, but no deadline")]
    NoDeadline,
    /// The action is one of a later version.
    #[error("this agent does not know the requested action at the deadline; update the agent")]
    Unknown,
    #[error("the message has a line break or another control character; write it in one line")]
    MessageLines,
    #[error(
        "the message has {0} bytes, but only {MAX_DRAIN_MESSAGE_BYTES} fit; characters outside ASCII take two to four"
    )]
    MessageLength(usize),
}

/// A text that is not an [`AtDeadline`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the action at a deadline must be accept, suspend or terminate")]
pub struct AtDeadlineError;

impl Drain {
    /// The reason of a server that leaves the farm. Operator hosts then save the rest of its usage.
    pub const LEAVING: &str = "leaving the farm";

    /// Returns a drain without a deadline.
    pub fn new(reason: &str) -> Self {
        Self {
            reason: reason_line(reason),
            ..Self::default()
        }
    }

    /// Sets the message for users, without surrounding spaces and invisible marks of direction.
    pub fn with_message(self, message: &str) -> Result<Self, DrainWireError> {
        let message = message.replace(|c: char| controls_display(c) && !c.is_control(), "");
        let message = message.trim().to_owned();
        if message.contains(char::is_control) {
            return Err(DrainWireError::MessageLines);
        }
        if message.len() > MAX_DRAIN_MESSAGE_BYTES {
            return Err(DrainWireError::MessageLength(message.len()));
        }
        Ok(Self { message, ..self })
    }

    /// Returns None if the drain lasts until an operator ends it.
    pub fn end(&self) -> Option<u64> {
        let accepting = self.deadline.filter(|it| it.action == AtDeadline::Accept);
        accepting.map(|deadline| deadline.at).or(self.until)
    }

    pub fn has_ended(&self, since_epoch: Duration) -> bool {
        self.end().is_some_and(|end| since_epoch.as_secs() >= end)
    }

    /// Returns the deadline if it suspends or terminates sessions.
    pub fn eviction(&self) -> Option<Deadline> {
        self.deadline.filter(|it| it.action != AtDeadline::Accept)
    }

    /// Checks the times of a drain that begins at this time since 1970.
    pub fn check(&self, beginning: Duration) -> Result<(), DeadlineError> {
        let deadline = self.deadline.map(|it| it.check(beginning)).transpose()?;
        let Some(until) = self.until.map(Duration::from_secs) else {
            return Ok(());
        };
        if deadline.is_some() && self.eviction().is_none() {
            return Err(DeadlineError::EndsTwice);
        }
        if until <= deadline.map_or(beginning, |it| Duration::from_secs(it.at)) {
            return Err(DeadlineError::EndsEarly);
        }
        if until > beginning + MAX_AHEAD + MAX_SKEW {
            return Err(DeadlineError::EndsLate);
        }
        Ok(())
    }

    /// Returns what two drains mean while both hold: the deadline that matters more now, and the later end.
    #[must_use]
    pub fn combined_with(&self, other: &Self, since_epoch: Duration) -> Self {
        let urgency = |drain: &&Self| {
            let due = drain.due(since_epoch);
            let at = drain.eviction().map(|deadline| Reverse(deadline.at));
            (due == Some(AtDeadline::Terminate), due.is_some(), at)
        };
        let chosen = max_by_key(self, other, urgency);
        Self {
            deadline: chosen.eviction(),
            until: self.end().zip(other.end()).map(|(a, b)| a.max(b)),
            ..chosen.clone()
        }
    }

    /// Returns the action if the deadline or the end has passed.
    pub fn due(&self, since_epoch: Duration) -> Option<AtDeadline> {
        if self.has_ended(since_epoch) {
            return Some(AtDeadline::Accept);
        }
        let deadline = self.deadline?;
        (since_epoch.as_secs() >= deadline.at).then_some(deadline.action)
    }

    /// Returns whether the server also refuses to resume sessions, because it is suspending or
    /// terminating them.
    pub fn is_closed(&self, since_epoch: Duration) -> bool {
        match self.due(since_epoch) {
            None | Some(AtDeadline::Accept) => false,
            Some(AtDeadline::Suspend | AtDeadline::Terminate) => true,
        }
    }

    /// Parses a request; none if it ends the drain. An unknown action is an error: a wrong guess
    /// could reopen a server that is about to be shut down.
    pub fn from_wire(wire: v1::SetDrainRequest) -> Result<Option<Self>, DrainWireError> {
        let v1::SetDrainRequest {
            drain,
            reason,
            deadline_seconds,
            at_deadline,
            proof: _,
            message,
            until,
        } = wire;
        if !drain {
            return Ok(None);
        }
        let action = v1::AtDeadline::try_from(at_deadline).or(Err(DrainWireError::Unknown))?;
        let deadline = match (deadline_seconds, action) {
            (0, v1::AtDeadline::Unspecified) => None,
            (0, _) => return Err(DrainWireError::NoDeadline),
            (at, action) => Some(Deadline {
                at,
                action: action.into(),
            }),
        };
        Ok(Some(Self {
            deadline,
            until: (until > 0).then_some(until),
            ..Self::new(&reason).with_message(&message)?
        }))
    }
}

impl Deadline {
    /// Checks the time of a deadline.
    pub fn check(self, since_epoch: Duration) -> Result<Self, DeadlineError> {
        let at = Duration::from_secs(self.at);
        if at <= since_epoch {
            return Err(DeadlineError::Past);
        }
        if at - since_epoch > MAX_AHEAD + MAX_SKEW {
            return Err(DeadlineError::Far);
        }
        Ok(self)
    }

    /// Converts a deadline to the fields of a message.
    pub fn to_wire(deadline: Option<Self>) -> (u64, v1::AtDeadline) {
        deadline.map_or((0, v1::AtDeadline::Unspecified), |deadline| {
            (deadline.at, deadline.action.into())
        })
    }
}

impl AtDeadline {
    /// All actions.
    pub const ALL: [Self; 3] = [Self::Accept, Self::Suspend, Self::Terminate];

    /// The name of the action, as in files and on the command line.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Accept => "accept",
            Self::Suspend => "suspend",
            Self::Terminate => "terminate",
        }
    }
}

impl FromStr for AtDeadline {
    type Err = AtDeadlineError;

    fn from_str(text: &str) -> Result<Self, AtDeadlineError> {
        Self::ALL
            .into_iter()
            .find(|action| action.as_str() == text)
            .ok_or(AtDeadlineError)
    }
}

impl fmt::Display for AtDeadline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl From<AtDeadline> for v1::AtDeadline {
    fn from(action: AtDeadline) -> Self {
        match action {
            AtDeadline::Accept => Self::Accept,
            AtDeadline::Suspend => Self::Suspend,
            AtDeadline::Terminate => Self::Terminate,
        }
    }
}

impl From<v1::AtDeadline> for AtDeadline {
    fn from(wire: v1::AtDeadline) -> Self {
        match wire {
            v1::AtDeadline::Unspecified | v1::AtDeadline::Accept => Self::Accept,
            v1::AtDeadline::Suspend => Self::Suspend,
            v1::AtDeadline::Terminate => Self::Terminate,
        }
    }
}

impl From<Drain> for v1::SetDrainRequest {
    fn from(drain: Drain) -> Self {
        let (deadline_seconds, action) = Deadline::to_wire(drain.deadline);
        Self {
            drain: true,
            reason: drain.reason,
            deadline_seconds,
            at_deadline: action.into(),
            proof: None,
            message: drain.message,
            until: drain.until.unwrap_or(0),
        }
    }
}

/// Leaves room for the sentence about the deadline in a notice.
pub const MAX_DRAIN_MESSAGE_BYTES: usize = 250;
const DAY: u64 = 24 * 3600;
/// Maximum time until a deadline. A longer one is probably a mistake.
const MAX_AHEAD: Duration = Duration::from_secs(30 * DAY);
/// Agents check the deadline, too, and their clocks can be slow.
const MAX_SKEW: Duration = Duration::from_secs(3600);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{AtDeadline, AtDeadlineError, Deadline, DeadlineError, Drain, DrainWireError};
    use crate::v1;

    fn drain(at: u64, action: AtDeadline) -> Drain {
        Drain {
            deadline: Some(Deadline { at, action }),
            ..Drain::new("new disks")
        }
    }

    #[test]
    fn message_is_trimmed_or_refused_with_the_cause() {
        let set = |text: &str| Drain::default().with_message(text).map(|it| it.message);
        assert_eq!(set("\u{200f} At 18:00\r\n").as_deref(), Ok("At 18:00"));
        assert_eq!(set("a\nb"), Err(DrainWireError::MessageLines));
        let too_long = DrainWireError::MessageLength(252);
        assert_eq!(set(&"я".repeat(126)), Err(too_long));
    }

    #[test]
    fn drains_round_trip_as_messages() {
        let timed = AtDeadline::ALL.map(|action| drain(1000, action));
        for drain in timed.into_iter().chain([Drain::new("new disks")]) {
            let wire = v1::SetDrainRequest::from(drain.clone());
            assert_eq!(Drain::from_wire(wire), Ok(Some(drain)));
        }
    }

    #[test]
    fn missing_fields_have_defaults_and_unknown_actions_are_refused() {
        let wire = |deadline_seconds, at_deadline| v1::SetDrainRequest {
            drain: true,
            reason: "new\ndisks".to_owned(),
            deadline_seconds,
            at_deadline,
            ..v1::SetDrainRequest::default()
        };
        let rows = [
            // From a program without support for deadlines.
            (wire(0, 0), Ok(Some(Drain::new("new disks")))),
            (wire(9, 0), Ok(Some(drain(9, AtDeadline::Accept)))),
            (wire(0, 2), Err(DrainWireError::NoDeadline)),
            (wire(9, 7), Err(DrainWireError::Unknown)),
        ];
        for (wire, expected) in rows {
            assert_eq!(Drain::from_wire(wire), expected);
        }
        let undrain = v1::SetDrainRequest::default();
        assert_eq!(Drain::from_wire(undrain), Ok(None));
    }

    #[test]
    fn action_is_due_only_after_the_deadline() {
        let at = Duration::from_millis;
        for action in AtDeadline::ALL {
            assert_eq!(drain(1000, action).due(at(999_999)), None);
            assert!(!drain(1000, action).is_closed(at(999_999)));
            assert_eq!(drain(1000, action).due(at(1_000_000)), Some(action));
            let closes = action != AtDeadline::Accept;
            assert_eq!(drain(1000, action).is_closed(at(1_000_000)), closes);
            assert_eq!(drain(1000, action).due(Duration::MAX), Some(action));
        }
        assert_eq!(Drain::new("").due(Duration::MAX), None);
        assert!(!Drain::new("").is_closed(Duration::MAX));
    }

    #[test]
    fn deadline_must_be_in_the_future_and_not_too_far_ahead() {
        let now = Duration::from_millis(5_000_500);
        let days = |days: u64| 5000 + days * 24 * 3600;
        let past = Some(DeadlineError::Past);
        let far = Some(DeadlineError::Far);
        for (at, expected) in [
            (0, past),
            (5000, past),
            (5001, None),
            (days(30), None),
            (days(31), far),
            (u64::MAX, far),
        ] {
            let action = AtDeadline::Suspend;
            let checked = Deadline { at, action }.check(now);
            assert_eq!(checked.err(), expected, "{at}");
        }
        assert_eq!(
            DeadlineError::Far.to_string(),
            "the deadline is more than 30 days ahead"
        );
    }

    #[test]
    fn names_of_actions_round_trip_and_others_are_refused() {
        for action in AtDeadline::ALL {
            assert_eq!(action.as_str().parse(), Ok(action));
        }
        assert_eq!("Suspend".parse::<AtDeadline>(), Err(AtDeadlineError));
    }
}

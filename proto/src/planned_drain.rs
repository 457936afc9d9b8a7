//! A drain that begins at a later time, and the orders that change the drains of a server.

use std::time::Duration;

use crate::{AtDeadline, Deadline, DeadlineError, Drain, v1};

/// A server has at most one, beside its present drain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedDrain {
    /// Unix time in seconds.
    pub from: u64,
    pub drain: Drain,
}

/// What an operator asks of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DrainOrder {
    Start(Drain),
    End,
    Plan(PlannedDrain),
    CancelPlan,
}

/// The call that carries a [`DrainOrder`]. Version 0.6.0 refuses the second one, so no plan begins early there.
#[derive(Debug)]
pub enum DrainCall {
    Set(v1::SetDrainRequest),
    Plan(v1::PlanDrainRequest),
}

impl PlannedDrain {
    pub fn has_begun(&self, now: Duration) -> bool {
        now.as_secs() >= self.from
    }

    /// Returns whether new sessions should go elsewhere.
    pub fn is_near(&self, now: Duration) -> bool {
        self.has_begun(now + LAST_DAY)
    }

    pub fn check(&self, now: Duration) -> Result<(), DeadlineError> {
        let from = Duration::from_secs(self.from);
        if from > now + MAX_AHEAD {
            return Err(DeadlineError::BeginsLate);
        }
        if self.drain.deadline.is_some_and(|it| it.at < self.from) {
            return Err(DeadlineError::BeforeBeginning);
        }
        if self.drain.end().is_some_and(|end| end <= self.from) {
            return Err(DeadlineError::EndsEarly);
        }
        // The deadline may be the beginning.
        self.drain
            .check(from.saturating_sub(Duration::from_secs(1)).max(now))
    }
}

impl DrainOrder {
    /// Checks the times of a drain, which begins at `from` or else at once.
    pub fn new(mut drain: Drain, from: Option<u64>, now: Duration) -> Result<Self, DeadlineError> {
        if let Some(from) = from {
            let plan = PlannedDrain { from, drain };
            if plan.has_begun(now) {
                return Err(DeadlineError::BeginsEarly);
            }
            plan.check(now)?;
            return Ok(Self::Plan(plan));
        }
        drain.check(now)?;
        // Every agent knows this form.
        if drain.deadline.is_none() {
            let action = AtDeadline::Accept;
            drain.deadline = drain.until.take().map(|at| Deadline { at, action });
        }
        Ok(Self::Start(drain))
    }

    /// `proof` is that of an operator on the page of a broker.
    pub fn into_call(self, proof: Option<v1::LoginProof>) -> DrainCall {
        let request = |drain: Option<Drain>| v1::SetDrainRequest {
            proof,
            ..drain.map(Into::into).unwrap_or_default()
        };
        let plan = |from, drain| {
            let drain = Some(drain);
            DrainCall::Plan(v1::PlanDrainRequest { from, drain })
        };
        match self {
            Self::Start(drain) => DrainCall::Set(request(Some(drain))),
            Self::End => DrainCall::Set(request(None)),
            Self::Plan(PlannedDrain { from, drain }) => plan(from, request(Some(drain))),
            Self::CancelPlan => plan(0, request(None)),
        }
    }
}

const LAST_DAY: Duration = Duration::from_hours(24);
/// A later date is probably a mistake.
const MAX_AHEAD: Duration = Duration::from_hours(366 * 24);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{AtDeadline, Deadline, DeadlineError, Drain, DrainOrder};

    #[test]
    fn times_must_follow_each_other() {
        use DeadlineError::{BeforeBeginning, BeginsEarly, BeginsLate, EndsEarly, EndsLate, Far};
        const DAY: u64 = 86_400;
        for (days, expected) in [
            ([Some(100), Some(100), Some(101)], None),
            ([Some(100), None, None], None),
            ([None, Some(11), Some(12)], None),
            ([Some(10), None, None], Some(BeginsEarly)),
            ([Some(400), None, None], Some(BeginsLate)),
            ([Some(100), Some(99), None], Some(BeforeBeginning)),
            ([Some(100), Some(140), None], Some(Far)),
            ([Some(100), None, Some(100)], Some(EndsEarly)),
            ([Some(100), Some(102), Some(101)], Some(EndsEarly)),
            ([Some(100), None, Some(140)], Some(EndsLate)),
            ([None, None, Some(9)], Some(EndsEarly)),
        ] {
            let [from, deadline, until] = days.map(|day: Option<u64>| Some(day? * DAY));
            let action = AtDeadline::Terminate;
            let drain = Drain {
                deadline: deadline.map(|at| Deadline { at, action }),
                until,
                ..Drain::default()
            };
            let order = DrainOrder::new(drain, from, Duration::from_secs(10 * DAY));
            assert_eq!(order.err(), expected, "{days:?}");
        }
    }
}

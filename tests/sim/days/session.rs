//! A simulated session, and what it needs over time.
//!
//! Memory is in 10^9 bytes, CPU in reference cores, and time in seconds.

use std::ops::Range;

use proto::{SessionProfileId, Username};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Profile {
    Desktop,
    Class,
    Heavy,
}

#[derive(Clone, Debug)]
pub(super) struct Session {
    pub(super) number: usize,
    pub(super) user: usize,
    pub(super) profile: Profile,
    pub(super) login_at: f64,
    /// When its user is connected. It ends with the last visit.
    pub(super) visits: Vec<Range<f64>>,
    pub(super) curve: Curve,
    /// What it would need when it is fully grown.
    pub(super) memory: f64,
    pub(super) cpu: f64,
    /// Some if it is suspended from the beginning, with the share of its memory that is in swap.
    pub(super) suspended: Option<f64>,
}

/// How a session grows from an idle desktop, over the time for which its user is connected.
#[derive(Clone, Copy, Debug)]
pub(super) enum Curve {
    /// At once, after this time.
    Step(f64),
    /// By the `early` part within ten minutes. Half of the rest is done after each `half_life`.
    Slowing { early: f64, half_life: f64 },
    /// At a constant rate, for this time.
    Steady(f64),
}

impl Session {
    pub(super) fn user(&self) -> Username {
        Username::parse(&format!("user{}", self.user)).unwrap()
    }

    pub(super) fn profile_id(&self) -> SessionProfileId {
        SessionProfileId::parse(&format!("{:?}", self.profile)).unwrap()
    }

    pub(super) fn end(&self) -> f64 {
        self.visits.last().unwrap().end
    }

    pub(super) fn is_running(&self, now: f64) -> bool {
        self.suspended.is_none() && self.visits.iter().any(|visit| visit.contains(&now))
    }

    /// Returns for how long its user has been connected.
    pub(super) fn connected(&self, now: f64) -> f64 {
        let part = |visit: &Range<f64>| (now.min(visit.end) - visit.start).max(0.0);
        self.visits.iter().map(part).sum()
    }

    /// Returns its memory and CPU demand.
    pub(super) fn need(&self, now: f64) -> (f64, f64) {
        let time = self.connected(now);
        let grown = match self.curve {
            Curve::Step(after) => f64::from(time >= after),
            Curve::Slowing { early, half_life } => {
                early * (time / 600.0).min(1.0) + (1.0 - early) * (1.0 - (-time / half_life).exp2())
            }
            Curve::Steady(during) => (time / during).min(1.0),
        };
        let cpu = match self.curve {
            _ if self.suspended.is_none() && !self.is_running(now) => 0.0,
            Curve::Step(after) if time < after => self.cpu.min(0.1),
            _ => self.cpu,
        };
        let idle = self.memory.min(0.5);
        (idle + grown * (self.memory - idle), cpu)
    }

    /// Returns the memory that it reaches before it ends.
    pub(super) fn size(&self) -> f64 {
        self.need(self.end()).0
    }
}

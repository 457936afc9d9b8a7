//! State of one server in the view of this replica.

use proto::{Load, NodeId, NodeState, Readiness};

/// A server on which a session can be placed.
#[derive(Clone, Copy, Debug)]
pub struct Server<'a> {
    pub node: &'a NodeId,
    /// The state that its agent last reported.
    pub state: &'a NodeState,
    /// Sessions that this replica placed on it within the last minute. None if it does not count them.
    pub placed: Option<u32>,
    /// Whether it timed out recently and no newer state has arrived since.
    pub suspect: bool,
}

impl Server<'_> {
    /// Returns why this server takes no new sessions, if it takes none.
    pub(super) fn exclusion(&self) -> Option<&'static str> {
        match self.state.readiness {
            Readiness::Draining { .. } => Some("draining"),
            Readiness::Full => Some("full"),
            Readiness::NotReady { .. } => Some("not ready"),
            Readiness::Leaving => Some("leaving"),
            Readiness::Ready if self.suspect => Some("suspect"),
            Readiness::Ready => None,
        }
    }

    /// Returns why a new session would not last long here.
    pub(super) fn closing(&self) -> Option<&'static str> {
        let shutdown = self.state.shutdown_at.map(|_| "shutdown scheduled");
        shutdown.or(self.state.closes_soon.then_some("drain planned"))
    }

    /// Like [`Self::exclusion`], and also excludes a server whose load is unknown.
    pub(super) fn exclusion_with_load(&self) -> Option<&'static str> {
        match self.exclusion() {
            None if self.state.load.is_none() => Some("load unknown"),
            exclusion => exclusion,
        }
    }

    /// Returns the capacity in reference cores of 2400 MHz, or 1 if it is unknown.
    pub(super) fn capacity(&self) -> f64 {
        self.state.load.as_ref().map_or(1.0, Load::capacity)
    }
}

#[cfg(test)]
mod tests {
    use proto::{Drain, Readiness};

    use crate::placement::testing::{Member, servers, sized};

    #[test]
    fn readiness_precedes_other_reasons_for_an_exclusion() {
        let not_ready = Readiness::NotReady {
            reason: "x".to_owned(),
        };
        let draining = Readiness::Draining(Drain::new("x"));
        for (readiness, suspect, has_load, expected) in [
            (Readiness::Ready, false, true, None),
            (Readiness::Ready, true, false, Some("suspect")),
            (Readiness::Ready, false, false, Some("load unknown")),
            (draining, true, true, Some("draining")),
            (not_ready, false, true, Some("not ready")),
            (Readiness::Full, false, true, Some("full")),
            (Readiness::Leaving, false, true, Some("leaving")),
        ] {
            let mut member = Member::new("s1", sized(4, 0.0));
            if !has_load {
                member.state.load = None;
            }
            member.state.readiness = readiness;
            member.suspect = suspect;
            assert_eq!(servers(&[member])[0].exclusion_with_load(), expected);
        }
    }
}

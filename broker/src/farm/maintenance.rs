//! What the drains of servers mean for the users of a profile.

use std::collections::HashSet;
use std::time::Duration;

use proto::{Drain, NodeId, Readiness, Text, text};

use super::view::{FarmView, NodeView};
use crate::profiles::{SessionProfile, SessionProfiles};

/// A time in which no new sessions start. Times are in seconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Closure {
    /// None if it has begun.
    from: Option<u64>,
    /// None if it lasts until an operator ends it.
    until: Option<u64>,
    message: String,
}

impl Closure {
    fn new(from: Option<u64>, drain: &Drain) -> Self {
        Self {
            from,
            until: drain.end(),
            message: drain.message.clone(),
        }
    }

    /// Returns the planned drain of a server, also while it is down for that.
    pub(crate) fn planned(server: &NodeView, now: Duration) -> Option<Self> {
        let plan = server.state.planned.as_ref();
        let plan = plan.filter(|plan| !plan.drain.has_ended(now))?;
        Some(Self::new(
            (!plan.has_begun(now)).then_some(plan.from),
            &plan.drain,
        ))
    }

    fn present(server: &NodeView, now: Duration) -> Option<Self> {
        match &server.state.readiness {
            Readiness::Draining(drain) if !drain.has_ended(now) => Some(Self::new(None, drain)),
            _ => Self::planned(server, now).filter(|plan| plan.from.is_none()),
        }
    }

    /// Returns the present or else the next time in which all servers of a profile are drained, if there is something to
    /// say about it.
    pub(crate) fn of_profile(
        view: &FarmView,
        profile: &SessionProfile,
        now: Duration,
    ) -> Option<Self> {
        let servers = view.servers_of(profile);
        let common = |of_server: fn(&NodeView, Duration) -> Option<Self>| {
            let mut common: Option<Self> = None;
            for server in servers.iter() {
                common = match (common, of_server(server, now)) {
                    (common, None) if !is_open(server, None, now) => common,
                    (_, None) => return None,
                    (None, own) => own,
                    (Some(common), Some(own)) => Some(common.overlap(own)?),
                };
            }
            common
        };
        let is_news = |it: &Self| it.until.is_some() || !it.message.is_empty();
        let closure = common(Self::present)
            .filter(is_news)
            .or_else(|| common(Self::planned));
        // Hosts without an agent still get users.
        closure.filter(|_| view.unknown_hosts(profile).is_empty())
    }

    fn overlap(self, other: Self) -> Option<Self> {
        let from = self.from.max(other.from);
        let until = self.until.into_iter().chain(other.until).min();
        let message = if self.message.is_empty() {
            other.message
        } else {
            self.message
        };
        until
            .is_none_or(|until| from < Some(until))
            .then_some(Self {
                from,
                until,
                message,
            })
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.from.is_none()
    }

    /// Returns a few words for X2Go Client. None of them comes from a server.
    pub(crate) fn remark(&self) -> Option<String> {
        let date = |at| {
            Some(
                times::local_date_time(at)?
                    .strftime("%-d %b %H:%M")
                    .to_string(),
            )
        };
        Some(match (self.from, self.until) {
            (Some(from), _) => format!("maintenance {}", date(from)?),
            (None, Some(until)) => format!("closed until {}", date(until)?),
            (None, None) => "closed for maintenance".to_owned(),
        })
    }

    /// Returns the sentences for a page.
    pub(crate) fn text(&self) -> Text {
        let text = match [self.from, self.until].map(|at| at.map(languages::local_time)) {
            [Some(from), Some(until)] => text!(
                "Maintenance is planned from {from} until {until}.",
                from,
                until
            ),
            [Some(from), None] => text!("Maintenance begins on {from}.", from),
            [None, Some(until)] => text!(
                "Because of maintenance, no new sessions start until {until}.",
                until
            ),
            [None, None] => text!("Because of maintenance, no new sessions start at the moment."),
        };
        text.then((!self.message.is_empty()).then(|| Text::from(self.message.as_str())))
    }
}

/// Returns whether a server takes sessions now, or will do so at a later time, as far as is known.
fn is_open(server: &NodeView, later: Option<u64>, now: Duration) -> bool {
    let is_on = |it: Closure| it.from <= later && it.until.is_none_or(|until| later < Some(until));
    let works = !matches!(
        server.state.readiness,
        Readiness::NotReady { .. } | Readiness::Leaving
    );
    let mut closures = Closure::present(server, now)
        .into_iter()
        .chain(Closure::planned(server, now));
    server.reachability.is_live() && works && !closures.any(is_on)
}

/// Returns the profiles that a drain of these servers leaves without any: at the time `from`, or else now.
pub(crate) fn closed_profiles(
    view: &FarmView,
    profiles: &SessionProfiles,
    drained: &[NodeId],
    from: Option<u64>,
    now: Duration,
) -> Vec<String> {
    let drained = HashSet::<&NodeId>::from_iter(drained);
    let is_closed = |profile: &&SessionProfile| {
        let servers = view.servers_of(profile);
        let is_drained = |server: &NodeView| drained.contains(&server.node);
        servers
            .iter()
            .all(|it| is_drained(it) || !is_open(it, from, now))
            && servers.iter().any(is_drained)
            && view.unknown_hosts(profile).is_empty()
    };
    let closed = profiles.iter().filter(is_closed);
    closed.map(|profile| profile.id.to_string()).collect()
}

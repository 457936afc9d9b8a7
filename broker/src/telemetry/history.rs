//! Recent logins, placements and changes of servers, for operators. They are only a cache: no decision depends on them.

mod attempt;
mod attempts;
mod file;
mod keeper;

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use proto::notice::{Kind, Notice};
use proto::operator::{Event, EventKind, EventsRequest};
use proto::{AttemptStage, FailedStart, NodeId, Username};
use runtime::{Clock, UnixTime, locked, rfc3339};
use serde::{Deserialize, Serialize};

use crate::access::names::{has_normal_form, normal_form};
use crate::previous_release;
use crate::telemetry::recent::{Entry, Item, Recent};
pub(crate) use attempt::{Access, Attempt};

/// Handle of the history. Cheap to clone.
#[derive(Clone, Debug)]
pub struct History {
    clock: Clock,
    lists: Arc<Mutex<Lists>>,
    /// Zero if nothing is stored.
    max_age: Duration,
}

/// Each list has its own limit, so guessed passwords displace no login, and logins no placement.
#[derive(Debug)]
struct Lists {
    events: Recent<Happening>,
    logins: Recent<Attempt>,
    refusals: Recent<Attempt>,
}

impl Default for Lists {
    fn default() -> Self {
        Self {
            events: Recent::new(MAX_EVENT_BYTES),
            logins: Recent::new(MAX_LOGIN_BYTES),
            refusals: Recent::new(MAX_REFUSAL_BYTES),
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Happening {
    user: String,
    node: String,
    text: String,
    kind: EventKind,
    /// Of a notice, which an agent reports again to a broker that has just started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    stage: Option<AttemptStage>,
}

impl Item for Happening {
    fn user(&self) -> &str {
        &self.user
    }

    fn site(&self) -> Option<IpAddr> {
        None
    }

    /// A server can report any number of users.
    fn subject(&self) -> &str {
        match self.kind {
            EventKind::Shared => &self.node,
            _ => &self.user,
        }
    }

    fn size(&self) -> usize {
        self.user.len()
            + self.node.len()
            + self.text.len()
            + self.id.as_ref().map_or(0, String::len)
    }
}

impl History {
    pub fn new(clock: Clock) -> Self {
        Self {
            clock,
            lists: Arc::default(),
            max_age: Duration::ZERO,
        }
    }

    /// Lets [`Self::keep`] store entries for this time.
    pub(crate) fn with_max_age(self, max_age: Duration) -> Self {
        Self { max_age, ..self }
    }

    pub(crate) fn max_age(&self) -> Duration {
        self.max_age
    }

    /// Returns the time since 1970.
    pub(crate) fn now(&self) -> Duration {
        self.clock.since_epoch()
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        locked(&self.lists).events.iter().len()
    }

    /// Adds a request for access.
    pub(crate) fn add_attempt(&self, attempt: Attempt) {
        locked(&self.lists).add_attempt(attempt, runtime::milliseconds(self.now()));
    }

    /// Returns the last logins and refusals of a user.
    pub(crate) fn attempts_of(&self, user: &str, account: Option<&str>, limit: u32) -> Vec<Event> {
        locked(&self.lists).attempts_of(user, account, limit)
    }

    /// Adds a login, or another request of a user.
    pub fn login(&self, user: &Username, server: &str, why: String) {
        self.add(user.as_str(), server, why, EventKind::Local);
    }

    /// Adds why a user was sent to this server.
    pub(crate) fn placed(&self, user: &Username, server: &str, why: String) {
        self.add(user.as_str(), server, why, EventKind::Placement);
    }

    /// Like [`Self::placed`], for a server with a session to resume.
    pub(crate) fn offered_resume(&self, user: &Username, server: &str, why: String) {
        self.add(user.as_str(), server, why, EventKind::Resume);
    }

    /// Adds why a user got no server.
    pub(crate) fn refused(&self, user: &Username, why: String) {
        self.add(user.as_str(), "", why, EventKind::Refusal);
    }

    /// Adds why a browser got no desktop on a server.
    pub(crate) fn browser_failed(
        &self,
        user: &Username,
        node: &NodeId,
        stage: AttemptStage,
        why: &str,
    ) {
        let text = format!(
            "got no desktop in a browser on {node}: {why}{}",
            stage.remark()
        );
        self.push(Happening {
            stage: Some(stage),
            ..Happening::new(user.as_str(), node.as_str(), text, EventKind::Refusal)
        });
    }

    /// Adds what an agent reports of a user who was sent to its server.
    pub(crate) fn start_failed(&self, node: &NodeId, start: &FailedStart) {
        let FailedStart { user, stage, .. } = start;
        let mut text = format!("on {node}: {}{}", start.symptom(), stage.remark());
        if *stage != AttemptStage::Unspecified {
            text += &format!("; look at {}", stage.suspects());
        }
        let kind = match start.lasted {
            Some(_) => EventKind::Refusal,
            None => EventKind::MissedStart,
        };
        self.push(Happening {
            stage: Some(*stage),
            ..Happening::new(user.as_str(), node.as_str(), text, kind)
        });
    }

    /// Corrects [`Self::start_failed`], if that is the last event of the user on this server.
    pub(crate) fn started_late(&self, user: &Username, node: &NodeId) {
        if self.last_kind(user, node, Duration::MAX) == Some(EventKind::MissedStart) {
            let text = format!("on {node}: the session has started after all");
            self.login(user, node.as_str(), text);
        }
    }

    /// Returns whether the user's last event on this server is the offer of a session, within this time.
    pub(crate) fn was_offered(&self, user: &Username, node: &NodeId, within: Duration) -> bool {
        self.last_kind(user, node, within) == Some(EventKind::Resume)
    }

    fn last_kind(&self, user: &Username, node: &NodeId, within: Duration) -> Option<EventKind> {
        let earliest = runtime::milliseconds(self.now().saturating_sub(within));
        let lists = locked(&self.lists);
        let recent = lists.events.iter().rev();
        let mut recent = recent.take_while(|entry| entry.time >= earliest);
        // A takeover reports its suspension at about the time of the offer.
        let last = recent.find(|Entry { item, .. }| {
            item.user == user.as_str() && item.node == node.as_str() && item.id.is_none()
        });
        last.map(|entry| entry.item.kind)
    }

    /// Like [`Self::login`], for a user who gets a server to view a desktop.
    pub(crate) fn viewing(&self, user: &Username, node: &NodeId) {
        let text = format!("on {node}, which has a desktop to view");
        self.add(user.as_str(), node.as_str(), text, EventKind::Viewing);
    }

    /// Adds that the time for a search was over after this server.
    pub(crate) fn searched_up_to(&self, user: &Username, node: &NodeId) {
        let text =
            format!("found no shared desktop up to {node}; the next login searches on from there");
        self.add(user.as_str(), node.as_str(), text, EventKind::Viewing);
    }

    /// Adds a change of a server, such as `stopped`.
    pub fn server_changed(&self, node: &NodeId, change: String) {
        self.add("", node.as_str(), change, EventKind::Shared);
    }

    /// Adds a session that was suspended or has ended, unless it is known.
    pub(super) fn session_changed(&self, node: &NodeId, notice: &Notice, kind: EventKind) {
        let at = rfc3339(UnixTime::since_unix_epoch(Duration::from_secs(notice.time)));
        let reason = notice.reason();
        let what = match notice.kind {
            Kind::Ended => "lost a session",
            _ => "had a session suspended",
        };
        let is_late = self.now().as_secs().saturating_sub(notice.time) > LATE.as_secs();
        let when = if is_late {
            format!(" at {at}")
        } else {
            String::new()
        };
        let text = format!("{what} on {node}{when}: {reason}");
        let id = Some(format!(
            "{} {} {}",
            notice.session,
            notice.kind.name(),
            notice.time
        ));
        let earliest = notice
            .time
            .saturating_sub(LATE.as_secs())
            .saturating_mul(1000);
        let lists = locked(&self.lists);
        let mut since = lists
            .events
            .iter()
            .rev()
            .take_while(|it| it.time >= earliest);
        let is_known = since.any(|entry| entry.item.id == id);
        drop(lists);
        if !is_known {
            let happening = Happening::new(notice.user.as_str(), node.as_str(), text, kind);
            self.push(Happening { id, ..happening });
        }
    }

    fn add(&self, user: &str, node: &str, text: String, kind: EventKind) {
        self.push(Happening::new(user, node, text, kind));
    }

    fn push(&self, happening: Happening) {
        let now = runtime::milliseconds(self.clock.since_epoch());
        let mut lists = locked(&self.lists);
        let last_time = lists.events.iter().next_back().map_or(0, |last| last.time);
        // Different for each event, because operators ask for the events after the last one they saw.
        lists
            .events
            .push(happening, now.max(last_time.saturating_add(1)));
    }

    /// Returns the last events that fulfil the conditions, the oldest first.
    pub(crate) fn find(&self, wanted: &EventsRequest) -> Vec<Event> {
        let user = normal_form(&wanted.user);
        let is_wanted = |Entry { item, .. }: &&Entry<Happening>| {
            (user.is_empty() || has_normal_form(&item.user, &user))
                && (wanted.node.is_empty() || item.node == wanted.node)
                && (item.kind != EventKind::Shared || !wanted.only_logins)
        };
        let limit = match wanted.limit {
            // Not set.
            0 => MAX_ANSWER,
            limit => MAX_ANSWER.min(limit as usize),
        };
        let lists = locked(&self.lists);
        let mut found: Vec<Event> = lists
            .events
            .iter()
            .rev()
            .take_while(|entry| entry.time > wanted.after)
            .filter(is_wanted)
            .take(limit)
            .map(|entry| entry.item.event(entry.time))
            .collect();
        found.reverse();
        found
    }
}

impl Happening {
    fn new(user: &str, node: &str, text: String, kind: EventKind) -> Self {
        Self {
            user: user.to_owned(),
            node: node.to_owned(),
            text,
            kind,
            id: None,
            stage: None,
        }
    }

    fn event(&self, time: u64) -> Event {
        Event {
            user: self.user.clone(),
            node: self.node.clone(),
            text: self.text.clone(),
            stage: self.stage.unwrap_or_default().into(),
            ..event_of(self.kind, time)
        }
    }
}

/// Returns an event with the flags that follow from its kind.
fn event_of(kind: EventKind, time: u64) -> Event {
    use EventKind::{Denial, MissedStart, Placement, Refusal, Resume};
    Event {
        time,
        kind: kind.into(),
        is_refusal: matches!(kind, Denial | Refusal | MissedStart),
        is_placement: matches!(kind, Placement | Resume),
        is_resume: previous_release::is_resume(kind),
        ..Event::default()
    }
}

/// About 30,000 events, 18,000 logins and 10,000 refusals.
const MAX_EVENT_BYTES: usize = 14 << 20;
const MAX_LOGIN_BYTES: usize = 4 << 20;
const MAX_REFUSAL_BYTES: usize = 3 << 20;

/// An event that is added later than this names its time. Longer than clocks may differ.
const LATE: Duration = Duration::from_secs(120);

/// Events in one answer.
const MAX_ANSWER: usize = 1000;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::notice::Cause;
    use proto::operator::EventsRequest;
    use runtime::{Clock, UnixTime};

    use super::{EventKind, History, Kind, Notice};
    use crate::farm::view::testing::{node, session, user};

    #[test]
    fn newest_events_that_fulfil_all_conditions_are_found() {
        let now = UnixTime::since_unix_epoch(Duration::from_secs(1000));
        let history = History::new(Clock::manual(now).0);
        history.login(&user("alice"), "s1", "best of 3".to_owned());
        history.server_changed(&node("s1"), "down".to_owned());
        history.login(&user("bob"), "", "no server is known".to_owned());
        let ended = Notice::new(&session("dora", "dora-50"), Kind::Ended, Cause::Limit, 1000);
        history.session_changed(&node("s2"), &ended, EventKind::Shared);
        for (after, user, node, only_logins, limit, expected) in [
            (
                0,
                "",
                "",
                false,
                0,
                &[1_000_000, 1_000_001, 1_000_002, 1_000_003][..],
            ),
            (1_000_002, "", "", false, 0, &[1_000_003]),
            (0, "dora", "", false, 0, &[1_000_003]),
            (0, "bob", "", false, 0, &[1_000_002]),
            (0, "Bob", "", false, 0, &[1_000_002]),
            (0, "carol", "", false, 0, &[]),
            (0, "", "s1", false, 0, &[1_000_000, 1_000_001]),
            (0, "", "", true, 0, &[1_000_000, 1_000_002]),
            (0, "", "", false, 1, &[1_000_003]),
        ] {
            let wanted = EventsRequest {
                after,
                user: user.to_owned(),
                node: node.to_owned(),
                only_logins,
                limit,
            };
            let found = history.find(&wanted).into_iter();
            let times: Vec<u64> = found.map(|event| event.time).collect();
            assert_eq!(times, expected, "{wanted:?}");
        }
    }

    #[test]
    fn late_session_corrects_only_a_missed_start() {
        use crate::farm::view::testing::{node, user};
        let history = History::new(Clock::system());
        history.login(
            &user("bob"),
            "s1",
            "on s1: no session was started".to_owned(),
        );
        let missed = proto::FailedStart {
            lasted: None,
            stage: proto::AttemptStage::Unspecified,
            ..crate::farm::view::testing::failed_start("alice", "farm")
        };
        history.start_failed(&node("s1"), &missed);
        for (name, server, n_events) in [
            ("bob", "s1", 2),
            ("alice", "s2", 2),
            ("alice", "s1", 3),
            ("alice", "s1", 3),
        ] {
            history.started_late(&user(name), &node(server));
            assert_eq!(history.len(), n_events, "{name} {server}");
        }
    }
}

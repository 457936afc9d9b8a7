//! What has been recorded about each session, and the records that a change needs. All times are seconds since 1970.

use std::collections::BTreeMap;

use proto::{Session, SessionId, SessionState};
use serde::{Deserialize, Serialize};

use super::history::Period;
use crate::inventory::KnownKinds;

/// The sessions whose start has been recorded, but not their end.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Ledger {
    /// When the session database was last read.
    read_at: Option<u64>,
    sessions: BTreeMap<String, Entry>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Entry {
    user: String,
    profile: Option<String>,
    started: u64,
    /// None while it is suspended.
    running_since: Option<u64>,
    /// The time of its last change, as the session database has it.
    last_used: u64,
    seen_at: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Event {
    Start,
    Suspend,
    Resume,
    End,
}

#[derive(Debug)]
pub(super) struct Record {
    pub(super) event: Event,
    pub(super) time: u64,
    pub(super) session: String,
    pub(super) user: String,
    pub(super) profile: Option<String>,
    /// The running time that this event ends.
    pub(super) running_seconds: u64,
    /// The time since the start.
    pub(super) age_seconds: u64,
    /// Whether it happened while the agent could not see it.
    pub(super) is_estimate: bool,
}

impl Record {
    /// Returns the period that this event ends.
    pub(super) fn period(&self, now: u64) -> Option<Period> {
        (self.running_seconds > 0).then(|| Period {
            session: self.session.clone(),
            user: self.user.clone(),
            profile: self.profile.clone(),
            start: self.time.saturating_sub(self.running_seconds),
            end: self.time,
            noticed: now,
        })
    }
}

/// The time between two looks at a session.
#[derive(Clone, Copy)]
struct Gap {
    from: u64,
    now: u64,
}

impl Gap {
    fn is_long(self) -> bool {
        self.now.saturating_sub(self.from) > LONG_GAP
    }

    /// Returns when a change has happened. Users can forge the `hint`, so it counts only within the gap.
    fn time(self, hint: u64) -> u64 {
        if self.is_long() {
            hint.clamp(self.from, self.now)
        } else {
            self.now
        }
    }
}

impl Ledger {
    /// A damaged file is like an empty one.
    pub(super) fn parse(text: &str) -> Self {
        serde_json::from_str(text).unwrap_or_default()
    }

    pub(super) fn to_text(&self) -> String {
        // Can't fail: the fields are texts and numbers.
        serde_json::to_string(self).unwrap_or_default() + "\n"
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Returns when the session database was last read.
    pub(super) fn read_at(&self) -> u64 {
        self.read_at.unwrap_or_default()
    }

    /// Returns the periods that have not ended.
    pub(super) fn running(&self) -> Vec<Period> {
        let period = |(id, entry): (&String, &Entry)| {
            Some(Period {
                start: entry.running_since?,
                end: entry.seen_at,
                noticed: entry.seen_at,
                session: id.clone(),
                user: entry.user.clone(),
                profile: entry.profile.clone(),
            })
        };
        self.sessions.iter().filter_map(period).collect()
    }

    /// Compares the current sessions with the recorded ones, as far as their kinds are known.
    pub(super) fn apply(
        &mut self,
        current: &BTreeMap<SessionId, Session>,
        known: KnownKinds,
        now: u64,
    ) -> Vec<Record> {
        let mut records = Vec::new();
        self.sessions.retain(|id, entry| {
            let has_ended = SessionId::parse(id)
                .map_or(true, |id| known.include(&id) && !current.contains_key(&id));
            if has_ended {
                records.push(entry.record(id, Event::End, entry.gap(now), 0));
            }
            !has_ended
        });
        // A shadow session only shows another one, and can be forged in the name of any user.
        let is_own = |session: &&Session| session.is_resumable() || session.id.is_xpra();
        for session in current.values().filter(is_own) {
            if known.include(&session.id) {
                // At the first reading, sessions can have any age.
                let looked_at = self.read_at.unwrap_or(if known.x2go { 0 } else { now });
                self.see(
                    session,
                    Gap {
                        from: looked_at,
                        now,
                    },
                    &mut records,
                );
            }
        }
        if known.x2go {
            self.read_at = Some(now);
        }
        records
    }

    /// `unread` is the time since the last reading.
    fn see(&mut self, session: &Session, unread: Gap, records: &mut Vec<Record>) {
        let now = unread.now;
        let id = session.id.as_str();
        let is_running = session.state == SessionState::Running;
        let is_new = !self.sessions.contains_key(id);
        let entry = self.sessions.entry(id.to_owned()).or_insert_with(|| Entry {
            user: session.user.to_string(),
            last_used: session.last_used,
            seen_at: unread.from,
            ..Entry::default()
        });
        if let Some(profile) = &session.profile {
            entry.profile = Some(profile.to_string());
        }
        let gap = entry.gap(now);
        if is_new {
            records.push(entry.record(id, Event::Start, gap, session.started().unwrap_or(now)));
        }
        let changed_at = session.last_used.max(entry.started);
        let events: &[_] = match (entry.running_since.is_some(), is_running) {
            (true, false) => &[(Event::Suspend, changed_at)],
            (false, true) => &[(Event::Resume, changed_at)],
            _ if !gap.is_long() || session.last_used == entry.last_used => &[],
            // It has changed twice. Only the second change has left its time, so the running time is a minimum.
            (true, true) => &[(Event::Suspend, 0), (Event::Resume, changed_at)],
            (false, false) => &[(Event::Resume, changed_at), (Event::Suspend, changed_at)],
        };
        for (event, hint) in events {
            records.push(entry.record(id, *event, gap, *hint));
        }
        entry.last_used = session.last_used;
        entry.seen_at = now;
    }
}

impl Entry {
    fn gap(&self, now: u64) -> Gap {
        let from = self.seen_at.min(now);
        Gap { from, now }
    }

    /// Applies an event that has happened within a gap, probably at the time `hint`.
    fn record(&mut self, session: &str, event: Event, gap: Gap, hint: u64) -> Record {
        let time = gap.time(hint);
        if event == Event::Start {
            self.started = time;
        }
        let ran_since = self.running_since.take();
        if [Event::Start, Event::Resume].contains(&event) {
            self.running_since = Some(time);
        }
        Record {
            event,
            time,
            session: session.to_owned(),
            user: self.user.clone(),
            profile: self.profile.clone(),
            running_seconds: ran_since.map_or(0, |since| time.saturating_sub(since)),
            age_seconds: time.saturating_sub(self.started),
            is_estimate: gap.is_long(),
        }
    }
}

/// More seconds than between two looks of a running agent.
const LONG_GAP: u64 = 10;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proto::{Session, SessionId, SessionProfileId, SessionState, Username};

    use super::{KnownKinds, Ledger};

    const ALL: KnownKinds = KnownKinds {
        x2go: true,
        xpra: true,
    };
    const EPOCH: u64 = 1_800_000_000;

    /// Returns a session that has started at 100. `state` is its letter and the time of its last change, or empty.
    fn sessions(state: &str) -> BTreeMap<SessionId, Session> {
        let Some((letter, changed)) = state.split_at_checked(1) else {
            return BTreeMap::new();
        };
        let session = Session {
            id: SessionId::parse(&format!("ann-50-{}_stDMATE_dp24", EPOCH + 100)).unwrap(),
            user: Username::parse("ann").unwrap(),
            state: match letter {
                "R" => SessionState::Running,
                _ => SessionState::Suspended,
            },
            last_used: EPOCH + changed.parse::<u64>().unwrap(),
            profile: Some(SessionProfileId::parse("farm").unwrap()),
            client: proto::Client::default(),
            limits: proto::policy::Limits::default(),
        };
        [(session.id.clone(), session)].into()
    }

    /// Each look is by a new agent process, at `TIME:STATE`.
    fn records(looks: &str) -> String {
        let (mut file, mut lines) = (String::new(), Vec::new());
        for look in looks.split(' ') {
            let (time, state) = look.split_once(':').unwrap();
            let mut ledger = Ledger::parse(&file);
            let now = EPOCH + time.parse::<u64>().unwrap();
            assert!(
                ledger
                    .apply(&BTreeMap::new(), KnownKinds::default(), now)
                    .is_empty()
            );
            for record in ledger.apply(&sessions(state), ALL, now) {
                assert_eq!(
                    (&*record.user, record.profile.as_deref()),
                    ("ann", Some("farm"))
                );
                let mark = if record.is_estimate { "~" } else { "" };
                let event = record.event;
                let time = record.time - EPOCH;
                lines.push(format!(
                    "{event:?} {mark}{time} ran {}",
                    record.running_seconds
                ));
            }
            file = ledger.to_text();
        }
        lines.join(", ")
    }

    #[test]
    fn released_ledger_is_read_whole() {
        for released in [
            include_str!("../../../tests/data/released/d12844eb/agent-state/usage"),
            include_str!("../../../tests/data/released/46f98cf0/agent-state/usage"),
            include_str!("../../../tests/data/released/1fef7a42/agent-state/usage"),
        ] {
            assert_eq!(Ledger::parse(released).to_text(), released);
        }
    }

    #[test]
    fn each_change_is_recorded_once_also_while_no_agent_runs() {
        for (looks, expected) in [
            (
                "99: 101:R100 104:S104 105:S104 107:R107 112:",
                "Start 101 ran 0, Suspend 104 ran 3, Resume 107 ran 0, End 112 ran 5",
            ),
            ("99: 101:R100 900:R100", "Start 101 ran 0"),
            (
                "99: 101:R100 109:R100 900:",
                "Start 101 ran 0, End ~109 ran 8",
            ),
            (
                "99: 101:R100 900:S500 902:",
                "Start 101 ran 0, Suspend ~500 ran 399, End 902 ran 0",
            ),
            ("50: 900:S500", "Start ~100 ran 0, Suspend ~500 ran 400"),
            (
                "99: 101:R100 900:R500",
                "Start 101 ran 0, Suspend ~101 ran 0, Resume ~500 ran 0",
            ),
            // A session from before the first record, forged times, and a clock that was set back.
            ("900:S500", "Start ~100 ran 0, Suspend ~500 ran 400"),
            (
                "99: 101:R100 900:S5000",
                "Start 101 ran 0, Suspend ~900 ran 799",
            ),
            ("99: 101:R100 900:S1", "Start 101 ran 0, Suspend ~101 ran 0"),
            ("99: 101:R100 50:", "Start 101 ran 0, End 50 ran 0"),
        ] {
            assert_eq!(records(looks), expected, "{looks}");
        }
    }
}

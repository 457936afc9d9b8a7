//! Combines the answers of agents with what this host has saved. Times are seconds since 1970.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use anyhow::{Result, anyhow};
use pki::RemovedServer;
use proto::operator::Server;
use proto::v1::{UsageGap, UsageRequest, UsageResponse};
use runtime::DAY;

use super::activity::Activity;
use super::archive::{self, Archive, WEEK, first_kept};
use super::calls::{Ask, ask_all};
use super::omissions::Omissions;
use super::record::{Presence, Record, is_leaving};
use super::times::{Span, Times};
use crate::operator_service::server_state::ServerState;

/// Serves one report, or one run of the timer.
#[derive(Debug)]
pub struct Collector {
    /// The error is a sentence for a report with gaps.
    archive: Result<Archive, String>,
    records: BTreeMap<String, Record>,
    /// What the CA says. It also knows servers from before the first record.
    removed: Vec<RemovedServer>,
    now: u64,
    /// The servers whose answers could not be saved, with the reasons.
    unsaved: BTreeMap<String, String>,
}

/// What an answer says about one name of its server.
struct Part {
    name: String,
    record: Record,
    activity: Activity,
}

impl Collector {
    /// Uses and extends the saved usage in this directory, if this account may. Blocks.
    pub fn saving(dir: &Path, removed: Vec<RemovedServer>, now: u64) -> Result<Self> {
        let archive = Archive::open(dir)
            .map_err(|error| format!("This host's saved usage was not used: {error:#}"));
        Ok(Self {
            archive,
            ..Self::without_saved_usage(dir, removed, now)?
        })
    }

    /// Only learns from this directory which servers there were. Blocks.
    pub fn without_saved_usage(dir: &Path, removed: Vec<RemovedServer>, now: u64) -> Result<Self> {
        Ok(Self {
            archive: Err(ONLY_FOR_ROOT.to_owned()),
            records: archive::records(dir)?,
            removed,
            now,
            unsaved: BTreeMap::new(),
        })
    }

    /// Returns the names of all servers that this host has heard of, each with its last labels if they are known.
    pub fn known_servers(&self) -> BTreeMap<&str, Option<&str>> {
        let removed = self.removed.iter().map(|it| (it.node.as_str(), None));
        let saved = self.records.iter();
        let saved = saved.map(|(name, record)| (&**name, Some(&*record.labels)));
        removed.chain(saved).collect()
    }

    /// Removes the usage that is too old. Blocks.
    pub fn expire(&mut self) -> Result<()> {
        let archive = self.archive.as_ref().map_err(|why| anyhow!("{why}"))?;
        archive.expire(&mut self.records, self.now)
    }

    /// Saves the usage of the servers that are due. `listed` has all that the brokers list. Returns why live servers have
    /// given no answer. Blocks between the answers.
    pub async fn save(
        mut self,
        listed: &[Server],
        ask: Ask<'_>,
    ) -> Result<BTreeMap<String, String>> {
        let due = listed.iter().filter(|server| self.is_due(server));
        let mut calls =
            Vec::from_iter(due.map(|it| (it, self.request_for(&it.node, [self.now; 2]))));
        calls.sort_by_key(|(server, _)| !is_leaving(server));
        let mut leaving = Vec::new();
        let missing = ask_all(calls, ask, |server, request, answer| {
            self.take(server, request, answer, |_, _| ());
            leaving.extend(is_leaving(server).then(|| server.clone()));
        })
        .await;
        let receipts = leaving.iter().filter_map(|server| {
            let record = self.records.get(&server.node)?;
            let receipt = UsageRequest {
                from: self.now,
                until: self.now,
                proof: None,
                saved_until: Some(record.until),
            };
            (!self.unsaved.contains_key(&server.node)).then_some((server, receipt))
        });
        let _repeated_next_time = ask_all(receipts.collect(), ask, |_, _, _| ()).await;
        self.note_presence(listed, &missing)?;
        match self.unsaved.pop_first() {
            Some((_, why)) => Err(anyhow!(why)),
            None => Ok(missing),
        }
    }

    /// Passes the usage of the selected names in this time to `add`, in pieces. `listed` has all servers that the brokers
    /// list. With saved usage, it also saves the answers, and blocks between them.
    pub async fn report(
        mut self,
        listed: &[Server],
        is_selected: impl Fn(&str) -> bool,
        time: Range<u64>,
        ask: Ask<'_>,
        mut add: impl FnMut(&str, UsageResponse),
    ) -> Omissions {
        let time = [time.start, time.end.min(self.now)];
        let selected = listed.iter().filter(|server| is_selected(&server.node));
        let calls = Vec::from_iter(selected.map(|it| (it, self.request_for(&it.node, time))));
        let mut add = |name: &str, activity: Activity| {
            if is_selected(name) {
                add(name, activity.to_answer(time));
            }
        };
        let mut missing = ask_all(calls, ask, |server, request, answer| {
            self.take(server, request, answer, &mut add);
        })
        .await;
        if let Ok(archive) = &self.archive {
            for (name, record) in &mut self.records {
                if is_selected(name) && !self.unsaved.contains_key(name) {
                    archive.read(name, record, time, |week| add(name, week));
                }
            }
        }
        let listed = BTreeMap::from_iter(listed.iter().map(|server| (&*server.node, server)));
        missing.retain(|name, _| {
            let known = self.records.get(name).zip(listed.get(&**name));
            !known
                .is_some_and(|(record, server)| time[1] <= record.until || record.has_left(server))
        });
        let mut omissions = self.omissions(&listed, time, missing);
        omissions.gaps.retain(|name, _| is_selected(name));
        omissions.begins.retain(|name, _| is_selected(name));
        omissions
    }

    fn omissions(
        mut self,
        listed: &BTreeMap<&str, &Server>,
        [from, until]: Span,
        missing: BTreeMap<String, String>,
    ) -> Omissions {
        let mut gaps = BTreeMap::<String, Times>::new();
        let mut begins = BTreeMap::new();
        for (name, record) in &mut self.records {
            if self.archive.is_err() && missing.contains_key(name) {
                continue;
            }
            if self.archive.is_err() && !self.unsaved.contains_key(name) {
                record.complete = Times::default();
            }
            let end = if listed.contains_key(&**name) {
                record.until
            } else {
                record.end().unwrap_or(until)
            };
            let found = record.gaps([from, until.min(end)]);
            gaps.insert(name.clone(), found.into());
            begins.extend((record.begin > from).then(|| (name.clone(), record.begin)));
        }
        let first_asked = self.records.values().map(|record| record.first_asked).min();
        for removed in &self.removed {
            // Of a host that was revoked while this one was saving, a record tells whether it was a server.
            let was_server = removed.was_server || first_asked.is_none_or(|it| removed.time < it);
            let record = self.records.get(removed.node.as_str());
            if was_server && record.is_none_or(|record| removed.time <= record.begin) {
                let times = gaps.entry(removed.node.to_string()).or_default();
                times.add([[from, until.min(removed.time)]]);
            }
        }
        let gaps = gaps.into_iter().filter_map(|(name, times)| {
            let spans = times.within([from, until]);
            let gaps = Vec::from_iter(spans.map(|[from, until]| UsageGap { from, until }));
            (!gaps.is_empty()).then_some((name, gaps))
        });
        Omissions {
            missing,
            gaps: gaps.collect(),
            begins,
            obstacle: self.archive.err().or(self.unsaved.into_values().next()),
        }
    }

    /// Notes which servers have gone, and which are back although they give no answer.
    fn note_presence(
        &mut self,
        listed: &[Server],
        missing: &BTreeMap<String, String>,
    ) -> Result<()> {
        let archive = self.archive.as_ref().map_err(|why| anyhow!("{why}"))?;
        let listed = BTreeMap::from_iter(listed.iter().map(|server| (&server.node, server)));
        for (name, record) in &mut self.records {
            match (record.end(), listed.get(name)) {
                (None, None) => record.presence = Presence::Unlisted(self.now),
                (Some(end), Some(server))
                    if missing.contains_key(name) && !record.has_left(server) =>
                {
                    record.complete.add([[end, server.since]]);
                    record.presence = Presence::Member;
                }
                _ => continue,
            }
            archive.store(name, record)?;
        }
        Ok(())
    }

    fn is_due(&self, server: &Server) -> bool {
        let is_current = self.records.get(&server.node).is_some_and(|record| {
            record.presence == Presence::Member
                && record.running == server.running
                && server.since <= record.last_asked
                && record.last_asked.abs_diff(self.now) < SAVE_EVERY
        });
        ServerState::of(server).is_live() && (is_leaving(server) || !is_current)
    }

    /// Returns from when on a server is asked. Once a day, that is its whole history, which mends whatever differs.
    fn next_from(&self, name: &str) -> u64 {
        let first = first_kept(self.now);
        let record = self.records.get(name);
        let record = record.filter(|record| first_kept(record.last_asked) == first);
        let from = record.map_or(0, |record| record.until.saturating_sub(DAY.as_secs()));
        self.start_of_week(from)
    }

    fn request_for(&self, name: &str, [from, until]: Span) -> UsageRequest {
        let [from, until] = match self.archive {
            Ok(_) => [self.next_from(name).min(self.start_of_week(from)), self.now],
            Err(_) => [from, until],
        };
        UsageRequest {
            from,
            until,
            proof: None,
            saved_until: self.archive.is_ok().then_some(0),
        }
    }

    /// A request that began anywhere else would cut the saved periods into ever more pieces.
    fn start_of_week(&self, time: u64) -> u64 {
        (time / WEEK * WEEK).max(first_kept(self.now))
    }

    /// Saves an answer. What can't be saved goes to `otherwise`, and is then all that is known of its name.
    fn take(
        &mut self,
        server: &Server,
        request: &UsageRequest,
        answer: UsageResponse,
        mut otherwise: impl FnMut(&str, Activity),
    ) {
        for part in self.parts(server, request, answer) {
            let known = self.records.remove(&part.name);
            let record = match self.store(&part, known.clone()) {
                Ok(record) => record,
                Err(why) => {
                    let is_first = self.unsaved.insert(part.name.clone(), why).is_none();
                    otherwise(&part.name, part.activity);
                    let until = part.record.until;
                    let merged = known.into_iter().fold(part.record, |news, mut known| {
                        if is_first {
                            known.complete = Times::default();
                        }
                        known.merge(news)
                    });
                    Record { until, ..merged }
                }
            };
            self.records.insert(part.name, record);
        }
    }

    fn store(&self, part: &Part, known: Option<Record>) -> Result<Record, String> {
        let archive = self.archive.as_ref()?;
        if let Some(why) = self.unsaved.get(&part.name) {
            return Err(why.clone());
        }
        // A new agent guesses the past of the sessions that it finds. Its predecessor has seen that.
        let predecessor = known.as_ref().filter(|it| it.begin < part.record.begin);
        let from = predecessor.map_or(0, |it| it.until.min(part.record.begin));
        let weeks = part.activity.within([from, u64::MAX]).split(WEEK);
        archive
            .add(&part.name, known, part.record.clone(), weeks)
            .map_err(|error| format!("The usage of {} can't be saved: {error:#}", part.name))
    }

    /// Divides an answer among the names that its server has had, so that a new name does not count the past again.
    fn parts(&self, server: &Server, request: &UsageRequest, answer: UsageResponse) -> Vec<Part> {
        let &UsageRequest { from, until, .. } = request;
        let within = |time: u64| time.min(until).max(from);
        let activity = Activity::of_answer(answer.series, from);
        let gaps = Vec::from_iter(answer.gaps.iter().map(|gap| [gap.from, gap.until]));
        let complete = Times::from(gaps).inverse();
        let mut start = from;
        let mut begin = within(answer.begin.unwrap_or(from));
        let mut part = |name: &str, end: u64, told_until: u64, presence| {
            let record = Record {
                begin,
                until: told_until.max(begin),
                complete: Vec::from_iter(complete.within([begin, told_until])).into(),
                presence,
                first_asked: self.now,
                last_asked: self.now,
                running: server.running,
                labels: server.labels.clone(),
            };
            let activity = activity.within([start, end]);
            (start, begin) = (start.max(end), begin.max(end));
            Part {
                name: name.to_owned(),
                record,
                activity,
            }
        };
        let mut parts = Vec::new();
        for former in answer.former_names.iter().filter(|it| it.until > from) {
            let mut removed = self.removed.iter().map(|it| it.node.as_str());
            // Otherwise, an agent could fill the disk with names.
            if self.records.contains_key(&former.name) || removed.any(|it| it == former.name) {
                let end = within(former.until);
                parts.push(part(&former.name, end, end, Presence::Left));
            }
        }
        let known = self.records.get(&server.node);
        let presence = if is_leaving(server) || known.is_some_and(|it| it.has_left(server)) {
            Presence::Left
        } else {
            Presence::Member
        };
        // Version 0.6.0 does not tell.
        let told_until = within(answer.complete_until.unwrap_or(until));
        parts.push(part(&server.node, until, told_until, presence));
        parts
    }
}

/// In seconds. A server is also asked when its state, or its number of running sessions, has changed.
const SAVE_EVERY: u64 = 600;
const ONLY_FOR_ROOT: &str =
    "As root on an operator host, x2gobrokerctl usage also counts the usage that is saved there";

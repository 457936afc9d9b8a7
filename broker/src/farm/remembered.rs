//! The servers that this broker remembers across its restarts, in a file of the state directory.
//!
//! Otherwise, a broker that starts while it can't reach any other member would mistake these servers for
//! hosts without an agent, and send users there without asking.
//!
//! The file has a JSON object in each line, the first one with the version of the format, and the day on which another
//! broker was last seen. Lines and fields of later versions are ignored.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use gossip::{MAX_SERVERS, Member, Members};
use pki::Role;
use proto::{Advert, Generation, HostNames, Labels, NodeId};
use runtime::files::{PRIVATE, read_optional_up_to, write_file};
use runtime::{Clock, chain_text};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::view::FarmView;
use super::view::feed::{FeedHandle, RememberedServer};

/// The file of remembered servers.
#[derive(Debug)]
pub(crate) struct RememberedServers {
    path: PathBuf,
    clock: Clock,
    /// The lines in the file, by server.
    saved: BTreeMap<NodeId, Line>,
    head: Head,
}

/// The first line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Head {
    version: u32,
    /// The day on which another broker was last seen, as the number of days since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    peer_seen: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Line {
    node: String,
    /// Where its agent listens.
    agent: SocketAddr,
    /// Names and addresses, separated by spaces.
    #[serde(default)]
    names: String,
    #[serde(default)]
    labels: String,
    /// The day on which it was last seen, as the number of days since 1970.
    seen: u64,
    /// Whether its agent has announced its stop, so that it is not reported as a failure.
    #[serde(default)]
    stopped: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    drained: bool,
}

impl RememberedServers {
    /// Reads the file. Blocks briefly.
    pub(crate) fn load(state_directory: &Path, clock: Clock) -> Self {
        let path = state_directory.join("servers");
        let text = read_optional_up_to(&path, MAX_FILE_BYTES).unwrap_or_else(|error| {
            warn!(
                error = chain_text(&error),
                "the servers of the last run are unknown"
            );
            String::new()
        });
        let first = text.lines().next().unwrap_or_default();
        let head = serde_json::from_str::<Head>(first).ok();
        Self {
            head: Head {
                version: VERSION,
                peer_seen: head.and_then(|head| head.peer_seen),
            },
            saved: parse(&text),
            path,
            clock,
        }
    }

    /// Returns the servers in the file that were seen within the last week, or are revoked.
    pub(crate) fn servers(
        &self,
        revoked: &BTreeMap<NodeId, Option<IpAddr>>,
    ) -> Vec<RememberedServer> {
        let today = today(&self.clock);
        self.saved
            .iter()
            .map(|(node, line)| RememberedServer {
                member: Arc::new(line.member(node)),
                silent_for: DAY.saturating_mul(
                    u32::try_from(today.saturating_sub(line.seen)).unwrap_or(u32::MAX),
                ),
                is_stopped: line.stopped,
                was_drained: line.drained,
            })
            .filter(|it| it.silent_for < REMEMBERED_FOR || revoked.contains_key(&it.member.node))
            .collect()
    }

    /// Returns whether this broker has never known another member.
    pub(crate) fn is_empty(&self) -> bool {
        self.saved.is_empty() && self.head.peer_seen.is_none()
    }

    /// Returns what is left of a week since another broker was last seen.
    pub(crate) fn peers_remembered_for(&self) -> Duration {
        let seen = Duration::from_secs(
            self.head
                .peer_seen
                .unwrap_or(0)
                .saturating_mul(DAY.as_secs()),
        );
        REMEMBERED_FOR.saturating_sub(self.clock.since_epoch().saturating_sub(seen))
    }

    /// Saves the servers that the broker knows, until `stop`.
    pub(crate) async fn keep(
        mut self,
        feed: FeedHandle,
        members: watch::Receiver<Arc<Members>>,
        stop: CancellationToken,
    ) {
        let mut is_last = false;
        while !is_last {
            is_last = stop.run_until_cancelled(sleep(CHECK_EVERY)).await.is_none();
            let current = self.current(&feed.view());
            let mut head = self.head;
            // This broker is one of them.
            if members.borrow().live(Role::Broker).count() > 1 {
                head.peer_seen = Some(today(&self.clock));
            }
            if current == self.saved && head == self.head {
                continue;
            }
            let text = to_text(head, &current);
            // If writing fails, it is not tried again until something changes.
            self.head = head;
            self.saved = current;
            let path = self.path.clone();
            let writing = tokio::task::spawn_blocking(move || write_file(&path, text, PRIVATE));
            if let Ok(Err(error)) = writing.await {
                warn!(
                    error = chain_text(&error),
                    "the servers can't be saved for the next start"
                );
            }
        }
    }

    fn current(&self, view: &FarmView) -> BTreeMap<NodeId, Line> {
        let today = today(&self.clock);
        // After a restart, only these lines tell by which addresses profiles name a revoked server.
        let revoked = view
            .revoked()
            .filter_map(|node| self.saved.get_key_value(node));
        let mut lines =
            BTreeMap::from_iter(revoked.map(|(node, line)| (node.clone(), line.clone())));
        for server in view.nodes().take(MAX_SERVERS) {
            let member = &server.member;
            let seen = match self.saved.get(&server.node) {
                Some(saved) if !server.reachability.is_live() => saved.seen,
                _ => today,
            };
            let line = Line {
                node: server.node.to_string(),
                agent: server.address,
                names: member.advert.names.to_value(),
                labels: member.advert.labels.to_string(),
                seen,
                stopped: server.is_stopped(),
                drained: server.was_drained,
            };
            lines.insert(server.node.clone(), line);
        }
        lines
    }
}

impl Line {
    fn member(&self, node: &NodeId) -> Member {
        Member {
            node: node.clone(),
            role: Role::Agent,
            generation: Generation::default(),
            address: self.agent,
            live: false,
            certificate_end: None,
            advert: Advert {
                names: HostNames::from_value(&self.names),
                software: String::new(),
                labels: Labels::parse(&self.labels).unwrap_or_default(),
            },
        }
    }
}

fn parse(text: &str) -> BTreeMap<NodeId, Line> {
    text.lines()
        .filter_map(|line| serde_json::from_str::<Line>(line).ok())
        .filter_map(|line| Some((NodeId::parse(&line.node).ok()?, line)))
        .take(MAX_SERVERS)
        .collect()
}

fn to_text(head: Head, lines: &BTreeMap<NodeId, Line>) -> String {
    // Can't fail: the fields are texts and numbers.
    let mut text = serde_json::to_string(&head).unwrap_or_default() + "\n";
    for line in lines.values() {
        text += &serde_json::to_string(line).unwrap_or_default();
        text += "\n";
    }
    text
}

/// Returns the number of days since 1970. With seconds instead, each check would write the file.
fn today(clock: &Clock) -> u64 {
    clock.since_epoch().as_secs() / DAY.as_secs()
}

const VERSION: u32 = 1;

const DAY: Duration = Duration::from_secs(24 * 3600);

/// As long as the view shows servers that are down. Later, the host may have got another task.
pub(crate) const REMEMBERED_FOR: Duration = Duration::from_secs(7 * 24 * 3600);

/// A new server must not be forgotten if the broker is killed. Most checks write nothing.
const CHECK_EVERY: Duration = Duration::from_secs(10);

/// A line has about 200 bytes, and more with many names and labels.
const MAX_FILE_BYTES: usize = MAX_SERVERS * 4096;

#[cfg(test)]
mod tests {
    use gossip::Members;
    use proto::{NodeState, Readiness};
    use runtime::{Clock, UnixTime};
    use tokio::time::Instant;

    use super::{DAY, RememberedServers, parse, to_text};
    use crate::farm::view::testing::{member, node, state, view_of};

    #[test]
    fn servers_are_remembered_for_a_week_after_they_were_seen() {
        let folder = tempfile::tempdir().unwrap();
        let (clock, manual) = Clock::manual(UnixTime::since_unix_epoch(DAY * 20_000));
        let mut remembered = RememberedServers::load(folder.path(), clock.clone());
        assert_eq!(remembered.servers(&[].into()), []);
        let gossip = [true, false]
            .map(|is_live| Members::from_iter([member("s1", true), member("s2", is_live)]));
        let leaving = NodeState {
            readiness: Readiness::Leaving,
            ..state(1, 1, 0)
        };
        let reports = vec![("s1", state(1, 1, 0), vec![]), ("s2", leaving, vec![])];
        let view = view_of(&gossip, reports, Instant::now());
        remembered.saved = remembered.current(&view);
        remembered.head.peer_seen = Some(20_000);
        let text = to_text(remembered.head, &remembered.saved);
        assert_eq!(parse(&text), remembered.saved);
        std::fs::write(folder.path().join("servers"), text).unwrap();
        let both = &[false, true][..];
        for (days, expected) in [(0, both), (6, both), (1, &[])] {
            manual.advance(DAY * days);
            let loaded = RememberedServers::load(folder.path(), clock.clone());
            assert_eq!(loaded.peers_remembered_for().is_zero(), expected.is_empty());
            let servers = loaded.servers(&[].into());
            let are_stopped: Vec<bool> = servers.iter().map(|server| server.is_stopped).collect();
            assert_eq!(are_stopped, expected, "after {days} more days");
        }
    }

    #[test]
    fn released_file_is_read() {
        let text = include_str!("../../../tests/data/released/94f91527/broker-state/servers");
        let s1 = &parse(text)[&node("s1")];
        assert_eq!(s1.agent.to_string(), "10.86.0.101:7464");
        assert_eq!(
            (&*s1.names, &*s1.labels, s1.seen),
            ("s1 10.86.0.101", "gpu=yes rack=b", 20_813)
        );
        let text = include_str!("../../../tests/data/released/5f1e0168/broker-state/servers");
        let found = Vec::from_iter(parse(text).into_keys());
        assert_eq!(found, ["s1", "s2", "s3"].map(node));
        let text = include_str!("../../../tests/data/released/d12844eb/broker-state/servers");
        assert_eq!(parse(text)[&node("s1")].names, "s1 10.88.0.101");
        let text = include_str!("../../../tests/data/released/5d7334f9/broker-state/servers");
        assert_eq!(parse(text)[&node("s1")].names, "s1 10.92.0.101");
        let text = include_str!("../../../tests/data/released/46f98cf0/broker-state/servers");
        assert_eq!(
            Vec::from_iter(parse(text).into_keys()),
            ["broker1", "s1"].map(node)
        );
        let text = include_str!("../../../tests/data/released/1fef7a42/broker-state/servers");
        let is_drained = Vec::from_iter(parse(text).into_values().map(|server| server.drained));
        assert_eq!(is_drained, [true, false]);
    }

    #[test]
    fn lines_and_fields_of_later_versions_are_ignored() {
        let text = "{\"version\":2}\nnonsense\n\
            {\"node\":\"s1\",\"agent\":\"10.0.0.1:7464\",\"seen\":20000,\"rack\":\"b\"}\n\
            {\"node\":\"s/1\",\"agent\":\"10.0.0.1:7464\",\"seen\":20000}\n\
            {\"node\":\"s2\"}\n";
        let found: Vec<_> = parse(text).into_keys().collect();
        assert_eq!(found, [node("s1")]);
    }

    #[test]
    fn unreadable_file_is_like_a_missing_one() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("servers")).unwrap();
        let remembered = RememberedServers::load(folder.path(), Clock::system());
        assert_eq!(remembered.servers(&[].into()), []);
    }

    #[test]
    fn largest_farm_is_remembered_whole() {
        let folder = tempfile::tempdir().unwrap();
        let clock = Clock::system();
        let remembered = RememberedServers::load(folder.path(), clock.clone());
        let line = |number| {
            let name = format!("s{number}");
            let line = super::Line {
                drained: false,
                node: name.clone(),
                agent: "10.0.0.1:7464".parse().unwrap(),
                names: String::new(),
                labels: format!("rack={}", "x".repeat(300)),
                seen: super::today(&clock),
                stopped: false,
            };
            (node(&name), line)
        };
        let lines = (0..=gossip::MAX_SERVERS).map(line).collect();
        std::fs::write(&remembered.path, to_text(remembered.head, &lines)).unwrap();
        let servers = RememberedServers::load(folder.path(), clock).servers(&[].into());
        assert_eq!(servers.len(), gossip::MAX_SERVERS);
    }
}

//! The servers on the first page: a table for a few, and for many a picture, in which they are grouped by a label.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use proto::operator::Server;

use crate::operator_service::ServerState;

/// How much attention a server needs, the most first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Condition {
    Failed,
    NearLimit,
    OutOfService,
    Busy,
    InUse,
    Idle,
}

impl Condition {
    pub(super) const ALL: [Self; 6] = [
        Self::Failed,
        Self::NearLimit,
        Self::OutOfService,
        Self::Busy,
        Self::InUse,
        Self::Idle,
    ];

    pub(super) fn of(server: &Server) -> Self {
        match ServerState::of(server) {
            ServerState::Down | ServerState::NotReady => Self::Failed,
            ServerState::Full => Self::NearLimit,
            ServerState::Ready => Self::of_load(load(server)),
            _ => Self::OutOfService,
        }
    }

    pub(super) fn of_load(percent: u32) -> Self {
        match percent {
            0..25 => Self::Idle,
            25..65 => Self::InUse,
            65..85 => Self::Busy,
            _ => Self::NearLimit,
        }
    }

    /// Its CSS class, and its word in the filter.
    pub(super) fn id(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::NearLimit => "near-limit",
            Self::OutOfService => "out-of-service",
            Self::Busy => "busy",
            Self::InUse => "in-use",
            Self::Idle => "idle",
        }
    }

    pub(super) fn words(self) -> &'static str {
        match self {
            Self::Failed => "down or not ready",
            Self::NearLimit => "near the limit",
            Self::OutOfService => "drained or stopped",
            Self::Busy => "busy",
            Self::InUse => "in use",
            Self::Idle => "idle",
        }
    }

    fn needs_attention(self) -> bool {
        self <= Self::OutOfService
    }
}

/// What the operator has asked for.
#[derive(Debug, Default)]
pub(super) struct Choice {
    /// Words that must all apply to a server.
    pub(super) filter: String,
    /// The key of the label by which the picture is grouped; empty for the best one.
    pub(super) label: String,
}

#[derive(Debug)]
pub(super) struct FarmMap<'a> {
    /// Whether the farm is too large for one table.
    pub(super) is_large: bool,
    /// Empty if the table has all servers that pass the filter.
    pub(super) groups: Vec<Group<'a>>,
    pub(super) label: &'a str,
    /// The keys by which the servers can be grouped.
    pub(super) labels: Vec<&'a str>,
    pub(super) rows: Vec<&'a Server>,
    /// The servers that belong into the table, and have no room there.
    pub(super) n_omitted: usize,
}

/// The servers with one value of a label.
#[derive(Debug)]
pub(super) struct Group<'a> {
    /// Such as `rack=b`; empty for the servers without the label.
    pub(super) label: &'a str,
    pub(super) servers: Vec<&'a Server>,
}

impl<'a> FarmMap<'a> {
    pub(super) fn new(servers: &'a [Server], choice: &Choice) -> Self {
        let labels = keys_for_groups(servers);
        let chosen = labels.iter().find(|key| **key == choice.label);
        let label = chosen.or(labels.first()).copied().unwrap_or_default();
        let filter = choice
            .filter
            .to_lowercase()
            .replace("not ready", "not-ready");
        let words = Vec::from_iter(filter.split_whitespace());
        let passes = |server: &&Server| words.iter().all(|word| applies(word, server));
        let mut rows = Vec::from_iter(servers.iter().filter(passes));
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        let mut max_rows = MAX_FILTERED_ROWS;
        if words.is_empty() && servers.len() > MAX_ROWS {
            for server in servers {
                let mut own = server.labels.split(' ');
                let own = own.find(|it| it.split_once('=').is_some_and(|(key, _)| key == label));
                // Shorter values first, so that rack 10 follows rack 9.
                let order = own.map_or((usize::MAX, ""), |it| (it.len(), it));
                groups.entry(order).or_default().push(server);
            }
            rows.retain(|server| Condition::of(server).needs_attention());
            max_rows = MAX_ROWS;
        }
        if !groups.is_empty() || rows.len() > max_rows {
            rows.sort_by_key(|server| {
                let is_up = !matches!(ServerState::of(server), ServerState::Down);
                (
                    Condition::of(server),
                    is_up,
                    Reverse(is_up.then(|| load(server))),
                )
            });
        }
        let n_omitted = rows.len().saturating_sub(max_rows);
        rows.truncate(max_rows);
        let groups = groups.into_iter();
        Self {
            is_large: servers.len() > MAX_ROWS,
            groups: Vec::from_iter(groups.map(|((_, label), servers)| Group { label, servers })),
            label,
            labels,
            rows,
            n_omitted,
        }
    }
}

impl Group<'_> {
    /// Such as `40 servers, 2 near the limit`.
    pub(super) fn summary(&self) -> String {
        let n_servers = self.servers.len();
        let mut text = format!(
            "{n_servers} server{}",
            if n_servers == 1 { "" } else { "s" }
        );
        for condition in Condition::ALL.into_iter().filter(|it| it.needs_attention()) {
            let count = count(self.servers.iter().copied(), condition);
            if count > 0 {
                text += &format!(", {count} {}", condition.words());
            }
        }
        text
    }
}

pub(super) fn count<'a>(
    servers: impl IntoIterator<Item = &'a Server>,
    condition: Condition,
) -> usize {
    let servers = servers.into_iter();
    servers
        .filter(|server| Condition::of(server) == condition)
        .count()
}

/// In percent.
pub(super) fn load(server: &Server) -> u32 {
    server.cpu_percent.max(server.memory_percent).unwrap_or(0)
}

fn applies(word: &str, server: &Server) -> bool {
    let labels = server.labels.to_lowercase();
    let mut labels = labels.split(' ');
    server.node.to_lowercase().contains(word)
        || labels.any(|label| label == word || label.split('=').any(|part| part == word))
        || server.state.replace(' ', "-") == word
        || server.version == word
        || Condition::of(server).id() == word
}

/// Returns the keys that give a readable number of groups. Those of the most servers come first, then those with most groups.
fn keys_for_groups(servers: &[Server]) -> Vec<&str> {
    let mut by_key = BTreeMap::<_, (usize, BTreeSet<_>)>::new();
    let labels = servers.iter().flat_map(|server| server.labels.split(' '));
    for (key, value) in labels.filter_map(|label| label.split_once('=')) {
        let (n_servers, values) = by_key.entry(key).or_default();
        *n_servers += 1;
        values.insert(value);
    }
    let mut keys = Vec::from_iter(by_key);
    keys.retain(|(_, (_, values))| values.len() <= MAX_GROUPS);
    // In tenths, so that a few servers without the label make no difference.
    let rank = |(n_servers, values): &(usize, BTreeSet<&str>)| {
        let tenths = (n_servers * 10).div_ceil(servers.len());
        (values.len() > 1, tenths, values.len())
    };
    keys.sort_by_key(|(_, usage)| Reverse(rank(usage)));
    keys.into_iter()
        .map(|(key, _)| key)
        .take(MAX_KEYS)
        .collect()
}

/// About one screen.
const MAX_ROWS: usize = 24;
const MAX_FILTERED_ROWS: usize = 200;
const MAX_GROUPS: usize = 50;
const MAX_KEYS: usize = 20;

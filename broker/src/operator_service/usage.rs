//! Asks all agents for their usage, for `x2gobrokerctl` and the operator page.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use proto::operator::Server;
use proto::usage::describe_gaps;
use proto::v1::{UsageGap, UsageResponse};
use runtime::local_time;
use tokio::time::{Instant, timeout_at};

use super::server_state::ServerState;
use crate::farm::names::first_names;

/// What a report lacks, by server.
#[derive(Debug)]
pub struct Omissions {
    /// Why a server has given no answer.
    pub missing: BTreeMap<String, String>,
    pub gaps: BTreeMap<String, Vec<UsageGap>>,
    /// When a history begins, if that is later than the report. An agent can't tell a new server from a reinstalled one.
    pub begins: BTreeMap<String, u64>,
}

/// Passes each answer to `add`, so that only a few are in memory.
pub async fn collect<F: Future<Output = Result<UsageResponse, String>>>(
    servers: Vec<Server>,
    ask: impl Fn(Server) -> F,
    mut add: impl FnMut(&str, UsageResponse),
) -> Omissions {
    let (live, others): (Vec<_>, Vec<_>) = servers
        .into_iter()
        .partition(|server| ServerState::of(server).is_live());
    let mut missing =
        BTreeMap::from_iter(others.into_iter().map(|server| (server.node, server.state)));
    let mut gaps = BTreeMap::new();
    let mut begins = BTreeMap::new();
    let end = Instant::now() + TOTAL_TIMEOUT;
    let calls = stream::iter(live).map(|server| {
        let (node, answer) = (
            server.node.clone(),
            timeout_at(end.min(Instant::now() + TIMEOUT), ask(server)),
        );
        async move {
            (
                node,
                answer
                    .await
                    .unwrap_or_else(|_elapsed| Err("no answer".to_owned())),
            )
        }
    });
    let mut answers = calls.buffer_unordered(AT_ONCE);
    while let Some((node, answer)) = answers.next().await {
        match answer {
            Ok(answer) if answer.is_plausible() => {
                if !answer.gaps.is_empty() {
                    gaps.insert(node.clone(), answer.gaps.clone());
                }
                begins.extend(answer.begin.map(|time| (node.clone(), time)));
                add(&node, answer);
            }
            Ok(_) => drop(missing.insert(node, "its answer is too large".to_owned())),
            Err(why) => drop(missing.insert(node, why)),
        }
    }
    Omissions {
        missing,
        gaps,
        begins,
    }
}

impl Omissions {
    /// Names the servers whose usage is missing, or has gaps.
    pub fn problem(&self) -> Option<String> {
        let missing = self.missing.first_key_value().map(|(first, why)| {
            format!(
                "The usage of {} is missing ({first}: {why})",
                names(&self.missing)
            )
        });
        let gaps = self.gaps.first_key_value().map(|(first, gaps)| {
            let times = describe_gaps(gaps, local_time);
            format!(
                "The usage of {} is incomplete ({first}: {times})",
                names(&self.gaps)
            )
        });
        missing
            .into_iter()
            .chain(gaps)
            .reduce(|first, second| format!("{first}. {second}"))
    }

    /// Names the servers whose history begins late.
    pub fn note(&self) -> Option<String> {
        let (newest, time) = self.begins.iter().max_by_key(|(_, time)| **time)?;
        Some(format!(
            "The history of {} begins later than this report ({newest}: {}); if a server was reinstalled, its earlier \
             usage is missing",
            names(&self.begins),
            local_time(*time)
        ))
    }
}

fn names<T>(by_server: &BTreeMap<String, T>) -> String {
    first_names(by_server.keys().map(String::as_str))
}

const TOTAL_TIMEOUT: Duration = Duration::from_secs(90);
const AT_ONCE: usize = 32;
/// An agent reads a full history within a second or two.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);

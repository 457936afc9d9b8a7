//! Asks all agents for their usage, for `x2gobrokerctl` and the operator page.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use proto::operator::Server;
use proto::v1::UsageResponse;
use tokio::time::{Instant, timeout_at};

use super::server_state::ServerState;
use crate::farm::names::first_names;

/// Passes each answer to `add`, so that only a few are in memory. Returns the servers that gave none, with the reasons.
pub async fn collect<F: Future<Output = Result<UsageResponse, String>>>(
    servers: Vec<Server>,
    ask: impl Fn(Server) -> F,
    mut add: impl FnMut(&str, UsageResponse),
) -> BTreeMap<String, String> {
    let (live, others): (Vec<_>, Vec<_>) = servers
        .into_iter()
        .partition(|server| ServerState::of(server).is_live());
    let mut missing =
        BTreeMap::from_iter(others.into_iter().map(|server| (server.node, server.state)));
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
            Ok(answer) if answer.is_plausible() => add(&node, answer),
            Ok(_) => drop(missing.insert(node, "its answer is too large".to_owned())),
            Err(why) => drop(missing.insert(node, why)),
        }
    }
    missing
}

/// Names the servers that [`collect`] has returned, if there are any.
pub fn describe_missing(missing: &BTreeMap<String, String>) -> Option<String> {
    let (first, why) = missing.first_key_value()?;
    let names = first_names(missing.keys().map(String::as_str));
    Some(format!("The usage of {names} is missing ({first}: {why})"))
}

const TOTAL_TIMEOUT: Duration = Duration::from_secs(90);
const AT_ONCE: usize = 32;
/// An agent reads a full history within a second or two.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);

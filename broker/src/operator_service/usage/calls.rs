//! Asks many agents for their usage.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use proto::operator::Server;
use proto::v1::{UsageRequest, UsageResponse};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::operator_service::server_state::ServerState;

/// The answer of an agent on its way. An error is a text for operators.
pub type Call = BoxFuture<'static, Result<UsageResponse, String>>;
/// Sends a request to the agent of a server.
pub type Ask<'a> = &'a (dyn Fn(&Server, UsageRequest) -> Call + Sync);

/// Passes each answer to `take`, so that only a few are in memory. Returns why the other servers have given none.
pub(super) async fn ask_all(
    calls: Vec<(&Server, UsageRequest)>,
    ask: Ask<'_>,
    mut take: impl FnMut(&Server, &UsageRequest, UsageResponse),
) -> BTreeMap<String, String> {
    let (live, others): (Vec<_>, Vec<_>) = calls
        .into_iter()
        .partition(|(server, _)| ServerState::of(server).is_live());
    let mut missing = BTreeMap::new();
    for (server, _) in others {
        missing.insert(server.node.clone(), server.state.clone());
    }
    let end = Instant::now() + TOTAL_TIMEOUT;
    let mut waiting = live.into_iter();
    // Tasks go on while `take` waits for the disk.
    let mut tasks = JoinSet::new();
    loop {
        for (server, request) in waiting.by_ref().take(AT_ONCE - tasks.len()) {
            let deadline = end.min(Instant::now() + TIMEOUT);
            let answer = timeout_at(deadline, ask(server, request.clone()));
            let server = server.clone();
            missing.insert(server.node.clone(), "no answer".to_owned());
            tasks.spawn(async move { Some((server, request, answer.await.ok()?)) });
        }
        match tasks.join_next().await {
            None => return missing,
            Some(Ok(Some((server, request, Ok(answer))))) if answer.is_plausible() => {
                missing.remove(&server.node);
                take(&server, &request, answer);
            }
            Some(Ok(Some((server, _, answer)))) => {
                let why = answer.err();
                let why = why.unwrap_or_else(|| "its answer is too large".to_owned());
                missing.insert(server.node, why);
            }
            Some(Ok(None) | Err(_)) => {}
        }
    }
}

const TOTAL_TIMEOUT: Duration = Duration::from_secs(90);
const AT_ONCE: usize = 32;
/// An agent reads a full history within a second or two.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);

//! Placement: asks servers for a new session, the best one first.

use proto::Readiness;
use tokio::time::Instant;
use tracing::debug;

use super::ask::{ServerAnswer, Wanted, ask};
use super::selection::{NoServer, Progress, Selection};
use crate::farm::agents::{Attempt, Refusal, text_of};
use crate::farm::view::NodeView;
use crate::farm::view::feed::FarmEvent;
use crate::placement::{Ask, Placement, Server};
use crate::requests::selected::Selected;

/// Selects a server for a new session.
pub(super) async fn place<'a>(
    selection: &Selection<'a>,
    progress: &mut Progress<'a>,
) -> Result<Selected, NoServer> {
    let user = selection.user;
    let mut placed = place_among(selection, progress, Suspects::Excluded).await;
    if let Err(none) = &placed
        && has_unasked_suspects(selection, progress)
    {
        debug!(%user, why = none.why, "retrying servers that timed out recently");
        placed = place_among(selection, progress, Suspects::Included).await;
    }
    // Last resort: a slow login is better than none.
    if placed.is_err() && !progress.late.is_empty() {
        debug!(%user, "waiting for servers that may only be slow");
        progress
            .unresponsive
            .retain(|node| !progress.late.contains(node));
        progress.is_patient = true;
        // The first failure tells more about each server.
        return place_among(selection, progress, Suspects::Included)
            .await
            .or(placed);
    }
    placed
}

/// Whether a server refused this session, or refuses all new sessions.
pub(super) fn any_server_refused(selection: &Selection<'_>, progress: &Progress<'_>) -> bool {
    let refuses_all = |node: &NodeView| node.state.readiness != Readiness::Ready;
    !progress.refused.is_empty() || selection.live_servers().any(refuses_all)
}

fn has_unasked_suspects(selection: &Selection<'_>, progress: &Progress<'_>) -> bool {
    selection
        .live_servers()
        .any(|node| node.reachability.is_suspect() && !progress.unresponsive.contains(&node.node))
}

async fn place_among<'a>(
    selection: &Selection<'a>,
    progress: &mut Progress<'a>,
    suspects: Suspects,
) -> Result<Selected, NoServer> {
    let is_avoided =
        |node: &NodeView| matches!(suspects, Suspects::Excluded) && node.reachability.is_suspect();
    let server_at = |idx| {
        selection.live_host(idx).map(|(_, node)| Server {
            node: &node.node,
            state: &node.state,
            placed: node.link.is_some().then_some(node.placed),
            suspect: is_avoided(node) || progress.unresponsive.contains(&node.node),
        })
    };
    let Selection { services, user, .. } = *selection;
    let averages = selection.view.averages();
    let mut placement =
        Placement::begin(user, selection.n_hosts(), server_at, averages, services.key);
    while let Some(Ask { server_idx, forced }) = placement.step() {
        let Some((host, node)) = selection.live_host(server_idx) else {
            break;
        };
        if Instant::now() >= progress.deadline {
            return Err(NoServer::because("the servers answer too slowly"));
        }
        let attempt = Attempt {
            forced,
            ..selection.attempt()
        };
        match ask(selection, progress, host, node, attempt, Wanted::Place).await {
            ServerAnswer::Accepted(selected) => {
                placement.admitted();
                for node in placement.over_share().cloned() {
                    services.feed.report(FarmEvent::OverShare(node));
                }
                selection.log(&node.node, placement.to_string());
                return Ok(selected);
            }
            ServerAnswer::Refused(refusal, state) => {
                let text = text_of(refusal);
                debug!(%user, node = %node.node, refusal = text, "a server refused");
                match refusal {
                    Refusal::NoAccount => placement.failed(text),
                    Refusal::WouldFail => placement.would_fail(&state),
                    Refusal::StartFailed => placement.start_failed_before(&state),
                    _ => placement.refused(&state),
                }
            }
            ServerAnswer::Failed(why) => placement.failed(why),
        }
    }
    Err(NoServer::because(placement.to_string()))
}

/// Whether servers that timed out recently are asked.
#[derive(Clone, Copy)]
enum Suspects {
    Excluded,
    Included,
}

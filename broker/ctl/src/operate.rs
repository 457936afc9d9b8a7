//! `x2gobrokerctl suspend` and `terminate`.

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use pki::IdentityWatch;
use proto::operator::Session;
use proto::v1::{SuspendRequest, TerminateRequest};
use serde_json::json;

use crate::agent::{Agent, order};
use crate::members::DEADLINE;
use crate::output::Answer;

#[derive(Clone, Debug, Args)]
pub(crate) struct Target {
    /// Session ID, as shown by `sessions` and by x2golistsessions.
    #[arg(value_name = "SESSION")]
    pub(crate) session: String,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Act {
    Suspend,
    Terminate,
}

/// Returns the agent of the server with a session. `found` has the sessions with this ID.
pub(crate) fn agent_of(found: &[Session], id: &str, identity: &IdentityWatch) -> Result<Agent> {
    let session = match found {
        [] => bail!("no server has the session {id}; `x2gobrokerctl sessions` lists all"),
        [session] => session,
        _ => bail!("several servers have the session {id}; set --node SERVER"),
    };
    let node = &session.node;
    ensure!(
        !session.server_down,
        "{node} is down, and the session {id} with it"
    );
    Agent::new(node, session.agent.parse()?, identity)
}

/// Suspends or terminates a session, and returns its new state.
pub(crate) async fn ask(mut agent: Agent, act: Act, target: &Target) -> Result<Answer> {
    let id = &target.session;
    // The requests below also need the user of the session.
    let found = tokio::time::timeout(DEADLINE, agent.status())
        .await
        .with_context(|| format!("{} does not answer, so no order was sent", agent.node))??
        .sessions
        .into_iter()
        .find(|known| known.id == *id)
        .with_context(|| format!("{} has no session {id}", agent.node))?;
    let Agent { node, mut client } = agent;
    let state = match act {
        Act::Suspend => {
            let request = SuspendRequest {
                node: node.clone(),
                user: found.user,
                session_id: found.id,
                ..SuspendRequest::default()
            };
            order(DEADLINE, client.suspend(request)).await?;
            "suspended"
        }
        Act::Terminate => {
            let request = TerminateRequest {
                node: node.clone(),
                user: found.user,
                session_id: found.id,
                proof: None,
                // Says that `proof` is that of an operator. Here, the certificate suffices.
                by_operator: false,
            };
            order(DEADLINE, client.terminate(request)).await?;
            "terminated"
        }
    };
    Ok(Answer {
        error: None,
        text: format!("{id} is {state}\n"),
        json: json!({"server": node, "session": id, "state": state}),
    })
}

//! `x2gobrokerctl end-logins`.

use anyhow::{Result, ensure};
use broker::operator_service::events::ANSWER_TIMEOUT;
use proto::BrokerUser;
use proto::operator::{EndLoginsRequest, Replica};
use serde_json::json;
use tokio::time::timeout;
use tonic::Code;

use crate::agent::explain;
use crate::farm::{Replicas, Selection};
use crate::output::render;

/// Tells each replica that is up. Fails if one of them does not confirm it.
pub(crate) async fn run(replicas: &Replicas, user: &BrokerUser, json: bool) -> Result<String> {
    let known = replicas.status(&Selection::default()).await?.replicas;
    let (up, down): (Vec<_>, Vec<_>) = known.into_iter().partition(|replica| replica.live);
    let mut done = Vec::new();
    let mut failures = Vec::new();
    let mut has_account = false;
    for Replica { node, address, .. } in up {
        let request = EndLoginsRequest {
            user: user.to_string(),
        };
        let mut replica = replicas.clients.at(address.parse()?);
        match timeout(ANSWER_TIMEOUT, replica.end_logins(request)).await {
            Ok(Ok(answer)) => {
                has_account |= answer.get_ref().has_account;
                done.push(node);
            }
            Ok(Err(status)) if status.code() == Code::Unimplemented => {
                failures.push(format!("{node} is too old for this; update it"));
            }
            Ok(Err(status)) => failures.push(format!("{node}: {}", explain(status))),
            Err(_elapsed) => failures.push(format!("{node} did not answer")),
        }
    }
    let failures = failures.join("; ");
    ensure!(
        failures.is_empty(),
        "logins of {user} may still be valid: {failures}"
    );
    let down: Vec<String> = down.into_iter().map(|replica| replica.node).collect();
    let answer =
        json!({"user": user.as_str(), "replicas": done, "down": down, "has_account": has_account});
    render(json, &answer, |_| {
        let mut text = format!("The logins of {user} have ended at {}\n", done.join(", "));
        if !down.is_empty() {
            text += &format!(
                "Not reached, and told by these later: {}\n",
                down.join(", ")
            );
        }
        if !has_account {
            text += &format!("The brokers know no account {user}; check the spelling\n");
        }
        text
    })
}

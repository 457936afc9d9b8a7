//! `x2gobrokerctl end-logins`.

use anyhow::{Result, ensure};
use broker::operator_service::events::ANSWER_TIMEOUT;
use futures_util::future::join_all;
use pki::IdentityWatch;
use proto::operator::{EndLoginsRequest, Replica, Session, SessionsRequest};
use proto::v1::SuspendRequest;
use proto::{BrokerUser, SessionId, SessionKind, Username};
use serde_json::json;
use tokio::time::timeout;

use crate::agent::{Agent, explain};
use crate::farm::{Replicas, Selection};
use crate::output::render;

/// What has become of the user's running sessions.
#[derive(Default)]
struct Suspensions {
    suspended: Vec<String>,
    /// Those that a suspension could end.
    running: Vec<String>,
    /// Those on servers that are down.
    unreachable: Vec<String>,
    failures: Vec<String>,
}

/// Tells each replica that is up, and then suspends the user's sessions. Fails if a replica or a server that is up does
/// not confirm it.
pub(crate) async fn run(
    replicas: &Replicas,
    identity: &IdentityWatch,
    user: &BrokerUser,
    json: bool,
) -> Result<String> {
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
            Ok(Err(status)) => failures.push(format!("{node}: {}", explain(status))),
            Err(_elapsed) => failures.push(format!("{node} did not answer")),
        }
    }
    if !failures.is_empty() {
        failures = vec![format!(
            "logins of {user} may still be valid: {}",
            failures.join("; ")
        )];
    }
    let sessions = suspend_sessions(replicas, identity, user).await;
    failures.extend(sessions.failures);
    ensure!(failures.is_empty(), "{}", failures.join("; "));
    let down: Vec<String> = down.into_iter().map(|replica| replica.node).collect();
    let answer = json!({
        "user": user.as_str(), "replicas": done, "down": down, "has_account": has_account,
        "suspended": sessions.suspended, "running": sessions.running, "unreachable": sessions.unreachable,
    });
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
        for id in &sessions.suspended {
            text += &format!("{id} is suspended\n");
        }
        for id in &sessions.running {
            text += &format!(
                "{id} stays connected, because it can't be suspended safely; to end it: x2gobrokerctl terminate {id}\n"
            );
        }
        for id in &sessions.unreachable {
            text += &format!(
                "{id} may still be connected; repeat this command when its server is back\n"
            );
        }
        text
    })
}

async fn suspend_sessions(
    replicas: &Replicas,
    identity: &IdentityWatch,
    user: &BrokerUser,
) -> Suspensions {
    let mut result = Suspensions::default();
    let request = SessionsRequest {
        user: user.to_string(),
        ..SessionsRequest::default()
    };
    let sessions = replicas.sessions(request).await.unwrap_or_else(|error| {
        result
            .failures
            .push(format!("the sessions of {user} are unknown: {error:#}"));
        Vec::new()
    });
    let mut calls = Vec::new();
    for session in sessions
        .into_iter()
        .filter(|session| session.state == "running")
    {
        if session.server_down {
            result.unreachable.push(session.id);
        } else if survives_suspension(&session.id, &session.user) {
            calls.push(async move { (suspend(&session, identity).await, session.id) });
        } else {
            result.running.push(session.id);
        }
    }
    for (answer, id) in join_all(calls).await {
        match answer {
            Ok(()) => result.suspended.push(id),
            Err(error) => result
                .failures
                .push(format!("{id} may still be connected: {error:#}")),
        }
    }
    result
}

/// KDrive can crash when it is resumed. A shadow session and one of xpra have no suspended state.
fn survives_suspension(id: &str, user: &str) -> bool {
    let (Ok(id), Ok(user)) = (SessionId::parse(id), Username::parse(user)) else {
        return false;
    };
    matches!(
        id.kind(&user),
        Some(SessionKind::Desktop | SessionKind::Rootless | SessionKind::Published)
    )
}

async fn suspend(session: &Session, identity: &IdentityWatch) -> Result<()> {
    let Agent { node, mut client } = Agent::new(&session.node, session.agent.parse()?, identity)?;
    let request = SuspendRequest {
        node,
        user: session.user.clone(),
        session_id: session.id.clone(),
        ..SuspendRequest::default()
    };
    client.suspend(request).await.map_err(explain)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::survives_suspension;

    #[test]
    fn only_sessions_that_can_be_resumed_are_suspended() {
        for (id, expected) in [
            ("ann-50-1798099256_stDMATE_dp24", true),
            ("ann-50-1798099256_stRpluma_dp24", true),
            ("ann-50-1798099256_stRPUBLISHED_dp24", true),
            ("ann-50-1798099256_stKMATE_dp24", false),
            ("ann-50-1798099256_stApluma_dp24", false),
            ("ann-50-1798099256_stS1XSHADbobXSHADPP51_dp24", false),
            ("xpra:50:ann", false),
        ] {
            assert_eq!(survives_suspension(id, "ann"), expected, "{id}");
        }
    }
}

//! Temporary keys on servers with a legacy agent (x2gobroker 0.0.4.3).
//!
//! A legacy agent only adds a line to the authorized keys. So this broker removes the line when
//! its lifetime ends, as 0.0.4.3 does, retries on failure, and removes all remaining keys at
//! shutdown. If the broker is killed or the server stays unreachable, the key remains. Mesh agents
//! remove expired keys themselves.

use std::sync::Arc;
use std::time::Duration;

use proto::{KeyGrant, KeyOutcome, PublicKey, Username};
use tokio::sync::oneshot;
use tracing::{debug, error};

use super::agent::LegacyAgent;
use super::agents::LegacyAgents;
use super::call::Call;
use super::caller::CallError;

/// Installs a key, and removes it when its lifetime ends.
pub(crate) async fn install_key(
    agents: &LegacyAgents,
    agent: &LegacyAgent,
    user: &Username,
    grant: KeyGrant,
) -> KeyOutcome {
    let Ok(permit) = Arc::clone(&agents.shared.keys).try_acquire_owned() else {
        return KeyOutcome::Refused;
    };
    let Ok(line) = line(&grant.key) else {
        return KeyOutcome::Refused;
    };
    let add = Call::AddKey(user.clone(), line.clone(), grant.file.clone());
    let remove = Call::RemoveKey(user.clone(), line, grant.file);
    if add.checked_operands().is_err() {
        return KeyOutcome::Refused;
    }
    let (outcome_sender, outcome_receiver) = oneshot::channel();
    let tasks = &agents.shared.tasks;
    let agents = agents.clone();
    let agent = agent.clone();
    let user = user.clone();
    // The task continues if the caller goes away, so that the key is always removed.
    tasks.spawn(async move {
        let outcome = match agents.call(&agent, add, ADD_TIMEOUT).await {
            Ok(_) => KeyOutcome::Installed,
            Err(CallError::Refused { .. }) => KeyOutcome::Refused,
            Err(_logged) => KeyOutcome::Failed,
        };
        let login_waits = outcome_sender.send(outcome).is_ok();
        let remove_after = match outcome {
            KeyOutcome::Installed if login_waits => grant.life,
            // The call may still run, and could add the line after an earlier removal.
            KeyOutcome::Failed => ADD_TIMEOUT,
            _ => Duration::ZERO,
        };
        let stopping = agents.shared.stopping.cancelled();
        let _ = tokio::time::timeout(remove_after, stopping).await;
        // Also if the call failed: the agent may have added the line all the same.
        if !remove_key(&agents, &agent, &remove).await {
            error!(%agent, %user, "can't remove a key from a legacy server; remove it there by hand");
        }
        drop(permit);
    });
    outcome_receiver.await.unwrap_or(KeyOutcome::Failed)
}

/// Removes a key, with several attempts. Returns whether it is removed.
async fn remove_key(agents: &LegacyAgents, agent: &LegacyAgent, remove: &Call) -> bool {
    for _ in 0..MAX_ATTEMPTS {
        if agents
            .call(agent, remove.clone(), REMOVE_TIMEOUT)
            .await
            .is_ok()
        {
            debug!(%agent, "removed a key from a legacy server");
            return true;
        }
        if agents.shared.stopping.is_cancelled() {
            break;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    false
}

/// Returns the key with the restrictions that the original gives to temporary keys, except `no-pty`:
/// X2Go Client checks its login on a pty.
fn line(key: &PublicKey) -> Result<PublicKey, proto::PublicKeyError> {
    PublicKey::parse(&format!(
        "no-X11-forwarding,no-user-rc {}",
        key.without_options()
    ))
}

/// A login waits for this call.
const ADD_TIMEOUT: Duration = Duration::from_secs(4);

/// No login waits for this call.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(8);
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// About two minutes. If the server is unreachable for longer, the key stays there.
const MAX_ATTEMPTS: u32 = 8;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::{KeyFile, KeyGrant, KeyOutcome, PublicKey, Username};

    use super::install_key;
    use crate::legacy_agents::LegacyAgents;
    use crate::legacy_agents::agent::testing::{agent, program};

    const KEY: &str =
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIII";

    #[tokio::test]
    async fn key_is_installed_with_restrictions_and_removed_when_the_broker_stops() {
        let (folder, command) =
            program("cd \"$(dirname \"$0\")\"; echo \"$2 $3\" >>calls; echo OK");
        let agents = LegacyAgents::new("/none".into());
        let agent = agent(command);
        let user = Username::parse("alice").unwrap();
        let grant = |file: &str| KeyGrant {
            key: PublicKey::parse(&format!("no-pty {KEY}")).unwrap(),
            client: None,
            file: KeyFile::parse(file).unwrap(),
            life: Duration::from_secs(600),
        };
        let refused = install_key(&agents, &agent, &user, grant("%h/$(id)"));
        assert_eq!(refused.await, KeyOutcome::Refused);
        let installed = install_key(&agents, &agent, &user, grant("%h/keys"));
        assert_eq!(installed.await, KeyOutcome::Installed);
        agents.shared.stopping.cancel();
        agents.shared.tasks.close();
        agents.shared.tasks.wait().await;
        let calls = std::fs::read_to_string(folder.path().join("calls")).unwrap();
        let line = format!("no-X11-forwarding,no-user-rc {KEY}");
        assert_eq!(calls, format!("addauthkey {line}\ndelauthkey {line}\n"));
    }
}

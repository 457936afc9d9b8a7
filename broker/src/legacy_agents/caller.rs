//! Calls of the legacy agent (x2gobroker 0.0.4.3), on this host or through SSH.

use std::time::Duration;

use runtime::program::{self, Output, ProgramError};
use tokio::io::AsyncReadExt;
use tokio::process::Child;
use tokio::time::timeout;
use tracing::{debug, info, warn};

use super::agent::{LegacyAgent, SshLogin, Transport};
use super::call::{Call, OperandError};
use super::connection::AgentConnection;
use super::ssh;
use crate::farm::routes::Route;

/// Why a call to a legacy agent failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// An argument contains a shell metacharacter.
    #[error(transparent)]
    Operand(#[from] OperandError),
    /// There are too many concurrent calls.
    #[error("too many concurrent calls to legacy agents")]
    Busy,
    /// The agent, or ssh, could not be run to its end.
    #[error(transparent)]
    Program(#[from] ProgramError),
    /// The SSH server is unreachable, rejects the broker, or has an unknown host key. The reason
    /// is in the log.
    #[error("ssh can't connect")]
    NoConnection,
    /// The agent answered without `OK`.
    #[error("the agent reported an error: {message}")]
    Refused {
        /// Standard error of the agent.
        message: String,
    },
}

/// Runs a call to its end. The limit applies to connecting, and again to the agent.
pub(super) async fn call(
    connection: &AgentConnection,
    agent: &LegacyAgent,
    call: &Call,
    limit: Duration,
) -> Result<String, CallError> {
    let command = match &agent.transport {
        Transport::Local => {
            let mut command = program::isolated(&*agent.command);
            command.args(call.checked_operands()?);
            command
        }
        Transport::Ssh(login) => {
            let text = call.remote(&agent.command)?;
            timeout(limit, connect(connection, login))
                .await
                .unwrap_or(Err(ProgramError::Timeout(limit).into()))?;
            let route = login.routes.at(connection.state().route);
            ssh::call(login, route, connection.socket(), text)
        }
    };
    let output = program::run_isolated(command, &[], limit).await?;
    parse(connection, agent, call, output)
}

/// Returns the output of the agent if the call succeeded.
fn parse(
    connection: &AgentConnection,
    agent: &LegacyAgent,
    call: &Call,
    output: Output,
) -> Result<String, CallError> {
    let stdout = String::from_utf8_lossy_owned(output.stdout);
    // The legacy agent prints OK even if it could not write the key file.
    let lacks_key = matches!(call, Call::AddKey(..)) && !output.stderr.is_empty();
    if stdout.starts_with("OK") && output.status.success() && !lacks_key {
        return Ok(stdout);
    }
    // ssh(1) exits with 255 if it can't connect, but an agent can exit with 255, too.
    let is_ssh = matches!(agent.transport, Transport::Ssh(_));
    if is_ssh && output.status.code() == Some(255) && !connection.is_connected() {
        return Err(CallError::NoConnection);
    }
    Err(CallError::Refused {
        message: output.stderr,
    })
}

/// Opens the shared SSH connection if it is not open yet.
async fn connect(connection: &AgentConnection, login: &SshLogin) -> Result<(), CallError> {
    let _turn = connection.connecting.acquire().await;
    if connection.is_connected() {
        return Ok(());
    }
    // Kills an ssh whose socket is gone.
    connection.state().master = None;
    let first = connection.state().route;
    // A route that does not work is only worth a warning if no other one does.
    let mut messages = Vec::new();
    for position in (first..).take(login.routes.iter().count()) {
        // If this route hangs until the call is cancelled, the next call begins with another one.
        connection.state().route = position + 1;
        let route = login.routes.at(position);
        let (master, text) = open(connection, login, route).await?;
        if master.is_some() {
            debug!(node = %route, "connected to a legacy server");
            log_messages(connection, route, &text);
            let mut state = connection.state();
            state.master = master;
            state.route = position;
            return Ok(());
        }
        messages.push((route, text));
    }
    for (route, text) in messages {
        log_messages(connection, route, &text);
    }
    Err(CallError::NoConnection)
}

/// Returns the ssh that holds a new connection, if it could log in. Also returns its messages.
async fn open(
    connection: &AgentConnection,
    login: &SshLogin,
    route: &Route,
) -> Result<(Option<Child>, Vec<u8>), ProgramError> {
    // The file is on a tmpfs, so this does not block noticeably.
    let _ = std::fs::remove_file(connection.socket());
    let mut master = ssh::master(login, route, connection.socket())
        .spawn()
        .map_err(ProgramError::Start)?;
    let stderr = master.stderr.take();
    let mut messages = stderr.map(|stderr| stderr.take(MAX_MESSAGE_BYTES));
    let mut text = Vec::with_capacity(1024);
    let mut interval = tokio::time::interval(SOCKET_CHECK_INTERVAL);
    loop {
        // ssh creates the socket after it has logged in, and gives no other signal.
        let is_open = connection.socket().exists();
        let has_ended = master.try_wait().map_err(ProgramError::Pipe)?.is_some();
        // After the checks, so that the last messages are read too.
        if let Some(messages) = &mut messages {
            // Without new messages, the read ends only when ssh does.
            let _ = timeout(SOCKET_CHECK_INTERVAL, messages.read_buf(&mut text)).await;
        }
        if is_open || has_ended {
            return Ok((is_open.then_some(master), text));
        }
        interval.tick().await;
    }
}

/// Learns from the answer to a call whether logins skip the agent from now on. Logs changes and errors.
pub(super) fn record(
    connection: &AgentConnection,
    agent: &LegacyAgent,
    call: &Call,
    answer: &Result<String, CallError>,
) {
    use CallError::{Busy, NoConnection, Operand, Program, Refused};
    let error = answer.as_ref().err();
    let is_silent = match error {
        None | Some(Refused { .. } | Program(ProgramError::OutputTooLarge)) => false,
        // Perhaps only the home of this user hangs. The next poll tells more.
        Some(Program(ProgramError::Timeout(_))) if call.user().is_some() => {
            let mut state = connection.state();
            state.polled_at = None;
            // Otherwise, each poll would hang as well, and be repeated at once.
            if state.known_user.as_ref() == call.user() {
                state.known_user = None;
            }
            return;
        }
        Some(Program(_) | NoConnection) => true,
        Some(Operand(_) | Busy) => return,
    };
    let was_silent = std::mem::replace(&mut connection.state().is_silent, is_silent);
    let error = error.map(|error| runtime::chain_text(error));
    if is_silent {
        if !was_silent {
            warn!(%agent, error, "legacy agent does not answer; skipping it until it does");
        }
    } else if was_silent {
        info!(%agent, "legacy agent answers again");
    } else if let Some(error) = error
        && connection.messages.record(error.clone()).is_some()
    {
        info!(%agent, error, "a legacy agent refused a call");
    }
}

fn log_messages(connection: &AgentConnection, route: &Route, text: &[u8]) {
    for message in String::from_utf8_lossy(text).lines() {
        if connection.messages.record(message.to_owned()).is_some() {
            warn!(node = %route, "ssh: {message}");
        }
    }
}

/// An SSH login takes about 100 ms.
const SOCKET_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// Enough for the reason of a failure. A server can make ssh write any number of messages, so the
/// rest is not logged.
const MAX_MESSAGE_BYTES: u64 = 1 << 10;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::Username;
    use runtime::program::ProgramError;

    use crate::legacy_agents::agent::testing::{agent, program};
    use crate::legacy_agents::{Call, CallError, LegacyAgent, LegacyAgents};

    async fn list(agents: &LegacyAgents, agent: &LegacyAgent, user: &str) -> Result<(), CallError> {
        let call = Call::ListSessions(Username::parse(user).unwrap());
        let listed = agents.call(agent, call, Duration::from_millis(500));
        listed.await.map(drop)
    }

    #[tokio::test]
    async fn hanging_home_affects_only_its_user() {
        let (_folder, command) = program("[ \"$1\" = hung ] && exec sleep 60; echo OK");
        let agents = LegacyAgents::new("/none".into());
        let agent = agent(command);
        agents.connection(&agent).state().known_user = Username::parse("hung").ok();
        let listed = list(&agents, &agent, "hung").await;
        assert!(matches!(
            listed,
            Err(CallError::Program(ProgramError::Timeout(_)))
        ));
        assert!(!agents.connection(&agent).state().is_silent);
        assert_eq!(agents.connection(&agent).state().known_user, None);
        agents.call(&agent, Call::Ping, LONG).await.unwrap();
        assert!(!agents.connection(&agent).state().is_silent);
    }

    #[tokio::test]
    async fn hanging_home_leaves_calls_for_other_users() {
        let (_folder, command) = program("[ \"$1\" = hung ] && exec sleep 60; echo OK");
        let agents = LegacyAgents::new("/none".into());
        let mut calls = tokio::task::JoinSet::new();
        for n in 0..400 {
            // Ten calls to each of forty agents, which have the same program.
            let agent = agent("/".repeat(n / 10) + &command);
            let agents = agents.clone();
            let call = Call::ListSessions(Username::parse("hung").unwrap());
            calls.spawn(async move { agents.call(&agent, call, LONG).await });
        }
        let refused = calls.join_next().await.unwrap().unwrap();
        assert!(matches!(refused, Err(CallError::Busy)), "{refused:?}");
        let call = Call::ListSessions(Username::parse("alice").unwrap());
        agents.call(&agent(command), call, LONG).await.unwrap();
    }

    #[tokio::test]
    async fn agent_is_skipped_until_it_answers() {
        let (folder, command) = program("echo OK");
        let agents = LegacyAgents::new("/none".into());
        let agent = agent(command);
        let is_silent = || agents.connection(&agent).state().is_silent;
        let program = folder.path().join("agent");
        let away = folder.path().join("away");
        std::fs::rename(&program, &away).unwrap();
        assert!(list(&agents, &agent, "alice").await.is_err() && is_silent());
        std::fs::rename(&away, &program).unwrap();
        agents.call(&agent, Call::Ping, LONG).await.unwrap();
        assert!(!is_silent());
    }

    #[tokio::test]
    async fn hanging_agent_does_not_block_others() {
        let (_hung, hanging) = program("exec sleep 60");
        let (_well, working) = program("echo OK");
        let agents = LegacyAgents::new("/none".into());
        let mut calls = tokio::task::JoinSet::new();
        for _ in 0..200 {
            let agents = agents.clone();
            let agent = agent(hanging.clone());
            calls.spawn(async move { agents.call(&agent, Call::Ping, LONG).await });
        }
        // Most calls get no permit.
        let refused = calls.join_next().await.unwrap().unwrap();
        assert!(matches!(refused, Err(CallError::Busy)), "{refused:?}");
        agents
            .call(&agent(working), Call::Ping, LONG)
            .await
            .unwrap();
    }

    const LONG: Duration = Duration::from_secs(60);
}

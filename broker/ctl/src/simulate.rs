//! `x2gobrokerctl simulate`.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use proto::operator::{SimulateRequest, SimulateResponse};
use runtime::Clock;

use crate::farm::{Client, Replicas};
use crate::output::{render, table};
use crate::report::{self, SessionsOptions};
use crate::when;

#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    /// Simulate the loss of these X2Go servers: a comma-separated list of names or addresses.
    #[arg(long, value_name = "SERVER", value_delimiter = ',')]
    without: Vec<String>,

    /// Number of logins to simulate, at most 1000 [default: the number of running sessions on the
    /// lost servers].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    logins: Option<u32>,

    /// List the sessions that would be terminated if suspended_session_limit in
    /// x2gobroker-agentd.toml(5) had this value, for example 14d. Such sessions are terminated
    /// after the suspended_session_notice grace period unless their users resume them. The group
    /// and profile limits in suspended_session_limits are ignored.
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = when::duration,
        conflicts_with_all = ["without", "logins"]
    )]
    suspended_session_limit: Option<Duration>,
}

pub(crate) async fn simulate(replicas: &Replicas, options: &Options, json: bool) -> Result<String> {
    if let Some(limit) = options.suspended_session_limit {
        return ended_by(limit, replicas, json).await;
    }
    let request = SimulateRequest {
        without: options.without.clone(),
        logins: options.logins,
    };
    let answer = replicas
        .ask(async |mut replica: Client| replica.simulate(request.clone()).await)
        .await?;
    render(json, &answer, |answer| text(&options.without, answer))
}

/// Lists the sessions that have been suspended for longer than a limit.
async fn ended_by(limit: Duration, replicas: &Replicas, json: bool) -> Result<String> {
    let options = SessionsOptions::suspended_for(limit);
    let now = Clock::system().since_epoch();
    let mut sessions = options.select(replicas.sessions(options.request()).await?, now);
    // A server that is down can't end its sessions.
    sessions.retain(|session| !session.server_down);
    render(json, &sessions, |sessions| report::sessions(sessions, now))
}

fn text(without: &[String], answer: &SimulateResponse) -> String {
    let SimulateResponse {
        servers,
        lost_running,
        lost_suspended,
        refused,
        lost_profiles,
        without_room,
    } = answer;
    let mut text = String::new();
    if !without.is_empty() {
        let without = without.join(", ");
        text += &format!(
            "without {without}: {lost_running} running and {lost_suspended} suspended sessions lost\n"
        );
    }
    let rows = servers.iter().map(|server| {
        [
            server.node.clone(),
            server.running.to_string(),
            server.logins.to_string(),
        ]
    });
    text += &table(["SERVER", "RUNNING", "NEW LOGINS"], rows);
    if !lost_profiles.is_empty() {
        text += &format!("profiles without a server: {}\n", lost_profiles.join(", "));
    }
    if *without_room > 0 {
        text += &format!(
            "{without_room} of the logins would get a server that lacks memory or cores\n"
        );
    }
    if *refused > 0 {
        text += &format!("{refused} of the logins would find no server\n");
    }
    text
}

//! `x2gobrokerctl check-login`.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use broker::cli::terminal::print;
use broker::operator_service::{conclusion, step_rows, stopping_broker};
use clap::Args;
use proto::BrokerUser;
use proto::operator::CheckLoginRequest;
use runtime::{Clock, milliseconds};

use crate::farm::{Client, Replicas};
use crate::output::{render, table};

#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    /// Login name of the user.
    #[arg(value_parser = BrokerUser::parse)]
    user: BrokerUser,
    /// Check only this session profile. The ID is the name of the profile's section.
    #[arg(long, value_name = "ID")]
    profile: Option<String>,
    /// Client address to assume. Without this option, acl-clients-allow and acl-clients-deny are
    /// not checked.
    #[arg(long, value_name = "ADDRESS")]
    client: Option<IpAddr>,
    /// Also list the server steps that passed.
    #[arg(long)]
    all: bool,
}

/// Prints the steps. Fails if no login would work, for the exit code.
pub(crate) async fn run(replicas: &Replicas, options: &Options, json: bool) -> Result<String> {
    let identity = replicas.clients.identity.borrow().clone();
    let request = CheckLoginRequest {
        proof: Some(identity.sign_check(milliseconds(Clock::system().since_epoch()))?),
        only_here: false,
        user: options.user.to_string(),
        client: options.client.map_or_else(String::new, |it| it.to_string()),
        profile: options.profile.clone().unwrap_or_default(),
    };
    let call = async |mut replica: Client| replica.check_login(request.clone()).await;
    let check = replicas.ask_within(TIMEOUT, call).await?;
    print(&render(json, &check, |check| {
        let rows = step_rows(check, options.all).into_iter().map(|row| {
            let result = row.result;
            [
                row.place,
                result.step.name().to_owned(),
                result.outcome.name().to_owned(),
                result.to_string(),
            ]
        });
        let steps = table(["WHERE", "STEP", "RESULT", "DETAILS"], rows);
        format!("{steps}\n{}\n", conclusion(check))
    })?)?;
    ensure!(
        stopping_broker(&check).is_none(),
        "logins would fail at some brokers"
    );
    ensure!(check.would_work, "no login would work");
    Ok(String::new())
}

/// A replica waits for PAM and for the agents.
const TIMEOUT: Duration = Duration::from_secs(18);

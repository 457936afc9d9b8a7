//! `x2gobrokerctl check-login`.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use broker::cli::terminal::print;
use broker::operator_service::{LoginReport, StepRow, stopping_broker};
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
    /// Check only the session profile with this ID or name.
    #[arg(long, value_name = "ID")]
    profile: Option<String>,
    /// Client address to assume. Without this option, the verdicts use the address of the user's last attempt,
    /// whereas the exit status and --json ignore acl-clients-allow and acl-clients-deny.
    #[arg(long, value_name = "ADDRESS")]
    client: Option<IpAddr>,
    /// Kind of client to assume; ssh is X2Go Client with an ssh:// URL for the broker [default: as in the user's last attempt, or x2goclient].
    #[arg(long, value_name = "KIND", value_parser = ["x2goclient", "ssh", "browser"])]
    client_kind: Option<String>,
    /// Also list the steps of profiles and servers that passed.
    #[arg(long)]
    all: bool,
}

/// Prints the steps. Fails if no login would work, for the exit code.
pub(crate) async fn run(replicas: &Replicas, options: &Options, json: bool) -> Result<String> {
    let identity = replicas.clients.identity.borrow().clone();
    let request = CheckLoginRequest {
        proof: Some(identity.sign_check(milliseconds(Clock::system().since_epoch()))?),
        only_here: false,
        client_kind: options.client_kind.clone().unwrap_or_default(),
        uses_last_attempt: !json,
        user: options.user.to_string(),
        client: options.client.map_or_else(String::new, |it| it.to_string()),
        profile: options.profile.clone().unwrap_or_default(),
    };
    let call = async |mut replica: Client| replica.check_login(request.clone()).await;
    let mut check = replicas.ask_within(TIMEOUT, call).await?;
    print(&render(json, &check, |check| {
        text(LoginReport::new(check), options)
    })?)?;
    // Anybody can make an attempt in the user's name, which must not change what scripts see.
    if !check.would_work && check.last_attempt.is_some() {
        let request = CheckLoginRequest {
            uses_last_attempt: false,
            ..request
        };
        let call = async |mut replica: Client| replica.check_login(request.clone()).await;
        check = replicas.ask_within(TIMEOUT, call).await?;
    }
    ensure!(
        stopping_broker(&check).is_none(),
        "logins would fail at some brokers"
    );
    ensure!(check.would_work, "no login would work");
    Ok(String::new())
}

fn text(report: LoginReport, options: &Options) -> String {
    let LoginReport {
        headline,
        assumption,
        unchecked,
        broker_steps: mut steps,
        profiles,
    } = report;
    let verdicts = profiles.iter().map(|found| {
        [&found.name, &found.id, found.verdict.name(), &found.reason].map(str::to_owned)
    });
    let verdicts = table(["PROFILE", "ID", "VERDICT", "REASON"], verdicts);
    let of_profiles = profiles.into_iter().flat_map(|found| found.steps);
    steps.extend(of_profiles.filter(|row| options.all || !row.result.has_passed()));
    steps.sort_by_key(StepRow::urgency);
    let steps = steps.into_iter().map(|StepRow { place, result }| {
        [
            place,
            result.step.name().to_owned(),
            result.outcome.name().to_owned(),
            result.to_string(),
        ]
    });
    let steps = table(["WHERE", "STEP", "RESULT", "DETAILS"], steps);
    format!("{headline}\n{assumption}\n{unchecked}\n\n{verdicts}\n{steps}")
}

/// A replica waits for the last attempt, for PAM, and for the agents, which may run the user's login.
const TIMEOUT: Duration = Duration::from_secs(28);

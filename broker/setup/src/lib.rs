//! `x2gobroker-setup`: makes this host the first broker of a farm, or a further one, and keeps the brokers equal.
//!
//! Each action reads facts, plans, and lets [`provision`] apply the plan. A second run completes an interrupted one.

mod accounts;
mod backup;
mod bundle;
mod certified;
mod copy;
mod delivery;
mod edit;
mod export;
mod factors;
mod facts;
mod first_broker;
mod further_broker;
mod history;
mod host_keys;
mod https;
mod known_hosts;
mod mode;
mod options;
mod output;
mod permissions;
mod policy;
mod push;
mod push_key;
mod retire;
mod saved_usage;
mod serving;
mod sign_on;
mod signature;
mod source;
mod ssh;
mod sshd_rules;
#[cfg(test)]
mod testing;

use std::process::ExitCode;

use anyhow::{Result, ensure};
use broker::cli::program::end_tool;
use broker::cli::terminal::print;
use broker::config::OwnPart;
use clap::{CommandFactory as _, Parser as _};
use provision::{BrokerPart, Executor, Host, Plan};
use runtime::{AgentAccount, process};

use accounts::AccountFacts;
use bundle::Bundle;
use delivery::Delivery;
use https::{CERTIFICATE, HttpsFiles};
use options::{Action, Setup};
use output::{PROGRAM, warn_of_exposure};
use retire::RetireFacts;
use saved_usage::ReceivedUsage;
use signature::RemovedBroker;

/// Returns the command line, for the man page.
pub fn command() -> clap::Command {
    Setup::command()
}

pub fn setup() -> ExitCode {
    let options = Setup::parse();
    let done = process::block_on(Box::pin(run(&options)));
    let is_removed = done.as_ref().is_err_and(anyhow::Error::is::<RemovedBroker>);
    let exit_code = end_tool(PROGRAM, done.map(|()| ExitCode::SUCCESS));
    // Only for the programs that would try another login.
    match options.action() {
        Action::Receive | Action::SendCertificate(_) if is_removed => delivery::REMOVED.into(),
        _ => exit_code,
    }
}

async fn run(options: &Setup) -> Result<()> {
    let run = options.run_options();
    let host = &run.host();
    ensure!(host.is_privileged(), "run this as root");
    match options.action() {
        Action::SetUp => set_up(host, options).await,
        Action::CopyFrom(source) => Box::pin(further_broker::run(options, source)).await,
        Action::Export => export::run(host, options).await,
        Action::Push => Box::pin(push::run(host, options)).await,
        Action::Receive => Box::pin(receive(host, options)).await,
        Action::SendCertificate(broker) => push::send_certificate(host, broker, options).await,
        Action::AcceptHostKeys => {
            let executor = Executor::new(PROGRAM, run).await?;
            executor.finish(known_hosts::plan_acceptance(host)?).await
        }
        Action::ListBrokers => print(&String::from_iter(
            ssh::other_brokers(host)
                .await?
                .into_values()
                .map(|line| line + "\n"),
        )),
        Action::SignOn(sign_on) => sign_on.run().await,
        Action::SwitchAccount(to) => {
            let executor = Executor::new(PROGRAM, run).await?;
            executor.finish(plan_account(host, to).await?).await
        }
        Action::SaveSshdRules => sshd_rules::save(host).await,
        Action::SignPolicy => policy::sign(host),
        Action::PublishRevisions => {
            history::publish(run).await;
            Ok(())
        }
        Action::WithdrawExposedKey => {
            let executor = Executor::new(PROGRAM, run).await?;
            executor
                .finish(HttpsFiles::read(host).await?.plan_withdrawal())
                .await?;
            warn_of_exposure(host, CERTIFICATE.as_ref());
            Ok(())
        }
        Action::PrintPlan(part) => {
            print(&(serde_json::to_string(&plan_part(host, part).await?)? + "\n"))
        }
    }
}

async fn set_up(host: &Host, options: &Setup) -> Result<()> {
    if options.unless_own
        && facts::configuration(host)?
            .own_parts
            .contains(&OwnPart::Certificate)
    {
        return Ok(());
    }
    first_broker::run(options).await
}

async fn receive(host: &Host, options: &Setup) -> Result<()> {
    match delivery::receive(host).await? {
        None => Ok(()),
        Some(Delivery::Files {
            bundle,
            options: push,
        }) => {
            further_broker::install(
                &options.for_push(push),
                "-",
                Bundle::parse(&bundle)?,
                ReceivedUsage::default(),
            )
            .await
        }
        Some(Delivery::Certificate { pem, unless_own }) => {
            let file = first_broker::file_in_memory(host, pem.as_bytes())?;
            set_up(host, &options.for_certificate(file.path(), unless_own)).await
        }
    }
}

async fn plan_account(host: &Host, to: AgentAccount) -> Result<Plan> {
    let facts = AccountFacts::read(host).await?;
    if to == AgentAccount::Own {
        accounts::check_separable(host).await?;
    }
    Ok(accounts::plan(&facts, to))
}

/// Plans the broker's part of a command, once the earlier steps are done.
async fn plan_part(host: &Host, part: BrokerPart) -> Result<Plan> {
    Ok(match part {
        BrokerPart::AddAgent => {
            plan_account(host, AgentAccount::Own)
                .await
                .unwrap_or_else(|obstacle| {
                    let mut plan = Plan::default();
                    plan.warn(obstacle);
                    plan
                })
        }
        BrokerPart::Retire => retire::plan(RetireFacts::read(host).await?),
    })
}

//! `x2gobrokerctl`: shows the farm, drains servers, and suspends or terminates sessions.
//!
//! Replicas answer most questions about the farm, such as where a session runs. Drains, messages and changes
//! of sessions go to the agents. All requests use the certificate of the operator.

mod agent;
mod check_login;
mod desktops;
mod doctor;
mod drain;
mod end_logins;
mod events;
mod farm;
mod members;
mod message;
mod operate;
mod output;
mod report;
mod server;
mod simulate;
mod when;

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use broker::cli::program::{block_on, end_tool};
use broker::cli::terminal::print;
use broker::telemetry::log::Log;
use clap::{CommandFactory as _, Parser, Subcommand};
use clap_complete::Shell;
use pki::IdentityWatch;
use proto::BrokerUser;
use proto::operator::SessionsRequest;
use serde_json::json;

use farm::Selection;
use members::{DEADLINE, MemberOptions, NODE_OR_SERVERS};
use operate::Act;
use output::{PROGRAM, ask_all, render};
use runtime::Clock;

/// Shows the farm, drains X2Go servers, and suspends or terminates sessions.
#[derive(Debug, Parser)]
#[command(name = PROGRAM, version = runtime::version(), next_help_heading = "Options of all commands")]
pub struct Ctl {
    #[command(flatten)]
    members: MemberOptions,

    /// Print JSON. Events are one object per line.
    #[arg(long, global = true)]
    json: bool,

    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show what is wrong in the farm and on this host, and say what to do. Run it as root.
    ///
    /// All members check themselves every minute, and report problems that last for half a minute; what keeps users
    /// from logging in, within half a minute. With the
    /// certificate of an operator, this command shows them, and members that can't be reached. It also checks
    /// this host at once: services that do not run; on a broker host, the same as x2gobroker check-config and
    /// the connections to the other replicas; on an X2Go server, the same as x2gobroker-agentd --check.
    ///
    /// Exit codes: 0 no problems; 1 at least one problem; 2 wrong options.
    Doctor,
    /// Follow the steps of a login for one user, without a password, and show where it would stop.
    ///
    /// A replica checks the account, PAM's account step and the ACL of each session profile. The agent of each server
    /// in these profiles checks the other steps, see STEPS OF A LOGIN in x2gobroker-agentd.toml(5). Hook scripts do not run,
    /// and limits on sessions are not checked. The command uses the main broker, not the brokers of `[brokers]`.
    ///
    /// Exit codes: 0 no step stops the login on at least one server; 1 otherwise; 2 wrong options.
    CheckLogin(check_login::Options),
    /// Show the servers and replicas of the farm, or with --node one server in detail.
    Status(Selection),
    /// List sessions, also the last known ones of servers that are down.
    Sessions(report::SessionsOptions),
    /// Show where a user's sessions are, and why: the last logins with the reasons for each server.
    ///
    /// Replicas remember logins until they are restarted. The audit log has older ones.
    Explain(events::ExplainOptions),
    /// Show recent logins, and changes of servers.
    Events(events::Options),
    /// Compute where logins would go, for example without a server, or which sessions a limit would end.
    /// Changes nothing.
    ///
    /// Logins are those to profiles that all servers can serve.
    Simulate(simulate::Options),
    /// List the desktops that a user may view or control: their own, and those that other users
    /// share with them.
    Desktops(desktops::Options),
    /// Accept no new sessions on these servers. Existing sessions continue.
    ///
    /// The drain lasts until `undrain` or until its deadline, also across restarts of the agent.
    /// It replaces an earlier drain, including its deadline.
    Drain(drain::Options),
    /// Accept new sessions again.
    Undrain(Selection),
    /// Remove a retired server from the lists of all replicas: from `status`, `doctor`, metrics and alerts.
    ///
    /// It must be down, and returns if its agent is started again. Its certificate stays valid until it expires or
    /// is revoked, see x2gobroker-ca(8).
    Forget {
        /// The name or address of the server.
        server: String,
    },
    /// End all logins of a user at all brokers: their AUTHIDs, and their cookies of both pages.
    ///
    /// The user can log in again with the password, which X2Go Client does by itself. So lock the account first.
    /// Sessions and connections to them continue; see `sessions --user` and `terminate`. A replica that is down
    /// learns it from the others when it starts.
    EndLogins {
        /// The name with which the user logs in.
        #[arg(value_parser = BrokerUser::parse)]
        user: BrokerUser,
    },
    /// Show a message in the running sessions of X2Go servers.
    ///
    /// While a session exists, for up to a day, it is also on the page for users. Suspended sessions show it when they
    /// are resumed. See NOTICES in x2gobroker-agentd.toml(5).
    Message(message::Options),
    /// Suspend a session, and wait until it is suspended.
    Suspend(operate::Target),
    /// Terminate a session, and wait until it has ended.
    Terminate(operate::Target),
    /// Print the completion script of a shell. The package installs the one for bash.
    Completion {
        /// The shell.
        shell: Shell,
    },
}

pub fn ctl() -> ExitCode {
    let ctl = Ctl::parse();
    let _log = Log::start("error");
    end_tool(PROGRAM, run(&ctl).map(|()| ExitCode::SUCCESS))
}

/// Returns the state of one X2Go server. `identity` is the directory of the certificate.
pub async fn state_of(identity: &Path, node: &str) -> Result<String> {
    let members = MemberOptions::of_node(identity, node);
    let mut agent = members.one_agent(&members.load_identity()?, node)?;
    server::describe(&agent.status().await?)
}

fn run(ctl: &Ctl) -> Result<()> {
    if let Command::Completion { shell } = ctl.command {
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut Ctl::command(), PROGRAM, &mut script);
        return print(&String::from_utf8(script)?);
    }
    if let Command::Doctor = ctl.command {
        return doctor::run(&ctl.members, ctl.json);
    }
    let identity = ctl.members.load_identity()?;
    block_on(async {
        if let Command::Events(options) = &ctl.command
            && options.follow
        {
            return events::follow(&ctl.members.replicas(&identity)?, options, ctl.json).await;
        }
        let text = tokio::time::timeout(DEADLINE, ctl.answer(&identity))
            .await
            .with_context(|| format!("there was no answer within {DEADLINE:?}"))??;
        print(&text)?;
        if let Command::Drain(options) = &ctl.command
            && options.wait
        {
            let agents = ctl.members.agents(&identity, &options.servers).await?;
            drain::wait_until_empty(agents, ctl.json).await?;
        }
        Ok(())
    })?
}

impl Ctl {
    /// Returns the output of a command that asks the farm once.
    async fn answer(&self, identity: &IdentityWatch) -> Result<String> {
        let now = Clock::system().since_epoch();
        let json = self.json;
        let members = &self.members;
        match &self.command {
            Command::Status(servers) => match &members.node {
                Some(node) => {
                    ensure!(
                        !json,
                        "--json needs the answer of a replica, without --node"
                    );
                    ensure!(servers.is_empty(), NODE_OR_SERVERS);
                    let mut agent = members.one_agent(identity, node)?;
                    server::describe(&agent.status().await?)
                }
                None => {
                    let farm = members.replicas(identity)?.farm_status(servers).await?;
                    render(json, &farm, |farm| report::status(farm, now))
                }
            },
            Command::Sessions(options) => {
                let found = members
                    .replicas(identity)?
                    .sessions(options.request())
                    .await?;
                render(json, &options.select(found, now), |found| {
                    report::sessions(found, now)
                })
            }
            Command::CheckLogin(options) => {
                check_login::run(&members.replicas(identity)?, options, json).await
            }
            Command::Explain(options) => {
                events::explain(&members.replicas(identity)?, options, json).await
            }
            Command::Events(options) => {
                events::recent(&members.replicas(identity)?, options, json).await
            }
            Command::Simulate(options) => {
                simulate::simulate(&members.replicas(identity)?, options, json).await
            }
            Command::Desktops(options) => {
                let agents = members.agents(identity, &options.servers).await?;
                ask_all(json, agents, |agent| desktops::list(agent, options.clone())).await
            }
            Command::Drain(options) => {
                let new_drain = options.drain(now)?;
                let agents = members.agents(identity, &options.servers).await?;
                ask_all(json, agents, |agent| {
                    drain::set(agent, Some(new_drain.clone()))
                })
                .await
            }
            Command::Undrain(servers) => {
                let agents = members.agents(identity, servers).await?;
                ask_all(json, agents, |agent| drain::set(agent, None)).await
            }
            Command::Forget { server } => {
                let replicas = members.replicas(identity)?.forget(server).await?;
                let forgotten = json!({"server": server, "replicas": replicas});
                render(json, &forgotten, |_| {
                    format!("{server} is no longer listed by {}\n", replicas.join(", "))
                })
            }
            Command::EndLogins { user } => {
                end_logins::run(&members.replicas(identity)?, user, json).await
            }
            Command::Message(options) => {
                let agents = members.agents(identity, &options.servers).await?;
                ask_all(json, agents, |agent| message::show(agent, options.clone())).await
            }
            Command::Suspend(target) => self.act(identity, Act::Suspend, target).await,
            Command::Terminate(target) => self.act(identity, Act::Terminate, target).await,
            // `run` handles these.
            Command::Completion { .. } | Command::Doctor => Ok(String::new()),
        }
    }

    /// Suspends or terminates a session.
    async fn act(
        &self,
        identity: &IdentityWatch,
        act: Act,
        target: &operate::Target,
    ) -> Result<String> {
        let members = &self.members;
        let agent = match &members.node {
            Some(node) => members.one_agent(identity, node)?,
            None => {
                let request = SessionsRequest {
                    id: target.session.clone(),
                    ..SessionsRequest::default()
                };
                let found = members.replicas(identity)?.sessions(request).await?;
                operate::agent_of(&found, &target.session, identity)?
            }
        };
        let done = operate::ask(agent, act, target).await?;
        render(self.json, &done, |done| done.text.clone())
    }
}

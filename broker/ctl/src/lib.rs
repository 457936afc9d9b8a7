//! `x2gobrokerctl`: shows the farm, drains servers, and suspends or terminates sessions.
//!
//! Replicas answer most questions about the farm, such as where a session runs. Drains, messages and changes
//! of sessions go to the agents. All requests use the certificate of the operator. Commands that change a host hand over
//! to the program for that job.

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
mod sudo;
mod tasks;
mod usage;
mod when;

use std::env;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use broker::cli::program::{block_on, end_tool};
use broker::cli::terminal::print;
use broker::operator_service::ServerState;
use broker::telemetry::log::Log;
use clap::error::ErrorKind;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use clap_complete::Shell;
use pki::IdentityWatch;
use proto::BrokerUser;
use proto::operator::SessionsRequest;
use serde_json::json;

use agent::Agent;
use farm::Selection;
use members::{DEADLINE, MemberOptions, NODE_OR_SERVERS};
use operate::Act;
use output::{AGENT_TIMEOUT, PROGRAM, ask_all, render};
use runtime::Clock;

const RULES_TIMEOUT: Duration = Duration::from_secs(2);

/// Inspect and control an X2Go farm.
///
/// x2gobrokerctl shows the state of servers, brokers and sessions, diagnoses problems, drains
/// servers, and suspends or terminates sessions. Run it as root on a host that has joined the farm
/// with the operator role.
///
/// The commands from `check-config` on act on the host where you run them, and need no operator
/// role. Each hands over to another program; see COMMANDS FOR THIS HOST.
#[derive(Debug, Parser)]
#[command(name = PROGRAM, version = runtime::version(), next_help_heading = "Global options")]
struct Ctl {
    #[command(flatten)]
    members: MemberOptions,

    /// Print JSON output (not for `status --node`). Events are printed as one object per line.
    #[arg(long, global = true)]
    json: bool,

    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Report problems in the farm and on this host, and suggest fixes.
    ///
    /// Brokers and agents run most of their checks once a minute and report problems that persist
    /// for 30 seconds. Agents report server-wide failures of login steps within 30 seconds. With an
    /// operator certificate, this command lists the reported problems and any unreachable members.
    ///
    /// It also checks the local host directly and reports services that are not running. On a
    /// broker host, it runs the checks of `x2gobrokerctl check-config` and tests the connections to
    /// the other brokers. On an X2Go server, it runs the checks of `x2gobroker-agentd --check`. Run
    /// it as root.
    ///
    /// The exit status is 0 if there are no problems, 1 if there is at least one, and 2 if the
    /// command line is invalid.
    Doctor(doctor::Options),
    /// Trace a user's login, without a password, and show where it would fail.
    ///
    /// Each broker checks the account, PAM account management and the ACL of each session profile. The
    /// agents on the servers in those profiles check the remaining steps; see STEPS OF A LOGIN in
    /// x2gobroker-agentd.toml(5). Hook scripts are not run, and the only session limit checked is a
    /// server's max_sessions. The check uses the main broker configuration, not the additional
    /// brokers in `[brokers]`.
    ///
    /// If the user's last attempt gave no session, the server of that attempt also runs the user's
    /// login files, unless you use --json.
    ///
    /// The exit status is 0 if there is a server on which no step fails, 1 if there is none or a broker
    /// refuses the user, and 2 if the command line is invalid.
    CheckLogin(check_login::Options),
    /// Show the servers and brokers of the farm and the room for each profile, or one server in detail with --node.
    ///
    /// For a single server, it also shows the limits in force.
    Status(Selection),
    /// List sessions, including the last known sessions of servers that are down.
    ///
    /// MEMORY and CPU are what the session's user takes on that server: memory with swap
    /// and without cached files, and the share of one core during the last seconds.
    Sessions(report::SessionsOptions),
    /// Show a user's sessions, recent logins and refusals, and explain each server selection.
    ///
    /// Each broker keeps its last 20,000 events, 10,000 logins and 10,000 refusals until it restarts.
    /// For older ones, and for names without an account on the broker, see the audit log.
    Explain(events::ExplainOptions),
    /// Show recent logins and server state changes.
    Events(events::Options),
    /// Show for how many hours sessions were running, the most that ran at once, and the number of users.
    ///
    /// This covers all servers unless you select some, and includes sessions that are still running.
    /// It also covers servers that are gone, as far as this host has saved their usage; see USAGE HISTORY.
    /// Days begin at midnight in this host's time zone, and are kept for 400 days.
    /// If any usage is missing, the command prints the rest, names the server, and exits with 1.
    Usage(usage::Options),
    /// Simulate session placement, the loss of a server, or a limit on suspended sessions.
    ///
    /// This command changes nothing. The simulated logins use the profiles of the lost sessions. Without such
    /// sessions, they can use all servers, and need as much as an average session.
    Simulate(simulate::Options),
    /// List the desktops that a user may view or control: the user's own and those shared by other
    /// users.
    Desktops(desktops::Options),
    /// Stop accepting new sessions on the selected servers.
    ///
    /// Existing sessions keep running, unless you set --then. A drain lasts until `undrain` or --until,
    /// and survives restarts. A new drain replaces the previous one.
    ///
    /// With --from, the drain is only planned. Users see the date at once, and during the last day, new
    /// sessions prefer other servers. Each server has one plan, which `drain` and `undrain` leave alone;
    /// `undrain --planned` cancels or ends it.
    Drain(drain::Options),
    /// Accept new sessions on the selected servers again.
    ///
    /// This leaves a planned drain as it is, even one that has begun; see --planned.
    Undrain(drain::UndrainOptions),
    /// Give users new desktops elsewhere, instead of letting them wait for a server.
    ///
    /// Users whose desktop is on a server that can't resume it are asked to try again, for as long
    /// as its host is alive. `doctor` names them. After this command, they get a second desktop,
    /// and the first no longer counts for max-sessions-per-user. With shared home directories, two
    /// desktops can corrupt a user's settings, so repair the server instead if you can.
    ///
    /// The command holds until the server works again, and for at most a day. A broker forgets it
    /// when it restarts.
    StopWaiting {
        /// Name or address of the server.
        server: String,
    },
    /// Remove a retired server from all running brokers.
    ///
    /// The server no longer appears in `status`, `doctor`, metrics or alerts, although `doctor`
    /// reports session profiles that still name it. It must be down, and it reappears if its agent
    /// is started again. Its certificate remains valid until it expires or is revoked; see
    /// x2gobroker-ca(8).
    Forget {
        /// Name or address of the server.
        server: String,
    },
    /// Log a user out of all brokers.
    ///
    /// This invalidates the user's AUTHIDs and the login cookies for the user page and the operator
    /// page, and removes the user's temporary keys. Brokers refuse further requests over the user's
    /// open SSH connections. A broker or an agent that is down learns of the
    /// logout from the other brokers when it starts.
    ///
    /// Lock the account first: otherwise the user can log in again with the password, and X2Go
    /// Client does so automatically. The user's running sessions are suspended, so no work is lost.
    /// Sessions of xpra, shadow sessions, and KDrive in X2Go Client can't be suspended safely. They stay
    /// connected, and the output names them; see `terminate`.
    EndLogins {
        /// Login name of the user.
        #[arg(value_parser = BrokerUser::parse)]
        user: BrokerUser,
    },
    /// Display a message in the running sessions on the selected servers.
    ///
    /// Suspended sessions display the message on resume. The message also appears on the user
    /// page for as long as the session exists, up to one day. xpra and shadow sessions do not
    /// display it. See NOTICES in x2gobroker-agentd.toml(5).
    Message(message::Options),
    /// Suspend an X2Go session and wait until it is suspended.
    Suspend(operate::Target),
    /// Terminate a session and wait until it has ended.
    Terminate(operate::Target),
    /// Print a shell completion script. The package installs the script for bash.
    Completion {
        /// Shell to generate the script for.
        shell: Shell,
    },
}

/// Returns the command line, also for the man page.
pub fn command() -> clap::Command {
    let mut command = Ctl::command().override_help(include_str!("help.txt"));
    // This copies the global options to the subcommands. Those that hand over must not get them.
    command.build();
    command.subcommands(tasks::all().into_iter().map(|task| {
        let name = format!("{PROGRAM} {}", task.command.get_name());
        task.command.bin_name(name)
    }))
}

pub fn ctl() -> ExitCode {
    let words = Vec::from_iter(env::args_os().skip(1));
    let matches = command().get_matches();
    let name = matches.subcommand_name().unwrap_or_default();
    let mut tasks = tasks::all().into_iter();
    if let Some(task) = tasks.find(|task| task.command.get_name() == name) {
        let Some((_, typed)) = words.split_first().filter(|(first, _)| *first == name) else {
            let text = format!("{name} acts on this host, and takes no option before its name\n");
            clap::Error::raw(ErrorKind::ArgumentConflict, text).exit();
        };
        return end_tool(PROGRAM, task.hand_over(typed).map(|never| match never {}));
    }
    let ctl = Ctl::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let _log = Log::start("error");
    end_tool(PROGRAM, run(&ctl).map(|()| ExitCode::SUCCESS))
}

fn run(ctl: &Ctl) -> Result<()> {
    if let Command::Completion { shell } = ctl.command {
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut command(), PROGRAM, &mut script);
        return print(&String::from_utf8(script)?);
    }
    if let Command::Doctor(options) = &ctl.command {
        return doctor::run(&ctl.members, options, ctl.json);
    }
    let identity = ctl.members.load_identity()?;
    block_on(async {
        if let Command::Events(options) = &ctl.command
            && options.follow
        {
            return events::follow(&ctl.members.replicas(&identity)?, options, ctl.json).await;
        }
        if let Command::Usage(options) = &ctl.command {
            let replicas = ctl.members.replicas(&identity)?;
            return usage::run(&replicas, &ctl.members.identity, options, ctl.json).await;
        }
        let limit = match ctl.command {
            // These make two calls that can be slow.
            Command::CheckLogin(_) | Command::Suspend(_) | Command::Terminate(_) => DEADLINE * 3,
            _ => DEADLINE,
        };
        let text = tokio::time::timeout(limit, ctl.answer(&identity))
            .await
            .with_context(|| format!("there was no answer within {limit:?}"))??;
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
                    ensure!(!json, "--json needs the answer of a broker, without --node");
                    ensure!(servers.is_empty(), NODE_OR_SERVERS);
                    let mut agent = members.one_agent(identity, node)?;
                    server::describe(&agent.status().await?)
                }
                None => {
                    let farm = members.replicas(identity)?.farm_status(servers).await?;
                    let mut text = render(json, &farm, |farm| report::status(farm, now))?;
                    if let ([one], [_], false) = (&*farm.servers, &*servers.servers, json)
                        && ServerState::of(one).is_live()
                    {
                        let mut agent = Agent::new(&one.node, one.agent.parse()?, identity)?;
                        text += &match tokio::time::timeout(RULES_TIMEOUT, agent.status()).await {
                            Ok(Ok(status)) => format!("\n{}", server::rules(&status)),
                            _ => "\nIts limits are not known, because its agent does not answer.\n"
                                .to_owned(),
                        };
                    }
                    Ok(text)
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
                ask_all(json, agents, async |agent| {
                    let listing =
                        tokio::time::timeout(AGENT_TIMEOUT, desktops::list(agent, options.clone()));
                    listing
                        .await
                        .ok()
                        .with_context(|| format!("no answer within {AGENT_TIMEOUT:?}"))?
                })
                .await
            }
            Command::Drain(options) => {
                drain::run(
                    members,
                    identity,
                    &options.servers,
                    options.order(now)?,
                    json,
                )
                .await
            }
            Command::Undrain(options) => {
                drain::run(members, identity, &options.servers, options.order(), json).await
            }
            Command::StopWaiting { server } => {
                let replicas = members.replicas(identity)?.stop_waiting(server).await?;
                let told = json!({"server": server, "replicas": replicas});
                render(json, &told, |_| {
                    let replicas = replicas.join(", ");
                    format!("users no longer wait for {server} at {replicas}\n")
                })
            }
            Command::Forget { server } => {
                let replicas = members.replicas(identity)?.forget(server).await?;
                let forgotten = json!({"server": server, "replicas": replicas});
                render(json, &forgotten, |_| {
                    format!("{server} is no longer listed by {}\n", replicas.join(", "))
                })
            }
            Command::EndLogins { user } => {
                end_logins::run(&members.replicas(identity)?, identity, user, json).await
            }
            Command::Message(options) => {
                let servers = options.selection(members, identity).await?;
                let agents = members.agents(identity, &servers).await?;
                ask_all(json, agents, |agent| message::show(agent, options.clone())).await
            }
            Command::Suspend(target) => self.act(identity, Act::Suspend, target).await,
            Command::Terminate(target) => self.act(identity, Act::Terminate, target).await,
            // `run` handles these.
            Command::Completion { .. } | Command::Doctor(_) | Command::Usage(_) => {
                Ok(String::new())
            }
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

//! `x2gobroker-testagent`: runs one task of an agent and prints the result.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use broker::cli::options::SourceOptions;
use broker::cli::privileges;
use broker::cli::program::{block_on, end_tool, parse};
use broker::cli::sources::configuration;
use broker::cli::terminal::print;
use broker::config::Config;
use broker::farm::routes::Route;
use broker::legacy_agents::{Call, LegacyAgent, LegacyAgents};
use broker::profiles::HostKeyPolicy;
use broker::telemetry::log::Log;
use clap::{Parser, ValueEnum};
use proto::{KeyFile, PublicKey, SessionId, Username};

/// Run a test task on an X2Go server.
///
/// Runs one task through the setuid helper, x2gobroker-agent(8), or through the legacy agent of
/// x2gobroker 0.0.4.3, and prints the response. With --host, it connects to the server over SSH
/// using the broker's key; otherwise the task runs locally. Run it as root or x2gobroker on a
/// broker host.
///
/// For servers that run x2gobroker-agentd(8), use x2gobrokerctl(8) instead.
#[derive(Debug, Parser)]
#[command(name = PROGRAM, version = runtime::version(), after_help = AFTER_HELP)]
pub(crate) struct TestAgent {
    #[command(flatten)]
    sources: SourceOptions,

    /// List the tasks that the server supports.
    #[arg(long)]
    list_tasks: bool,

    /// Task to run.
    #[arg(
        short,
        long,
        value_name = "TASK",
        ignore_case = true,
        default_value = "ping"
    )]
    task: Task,

    /// User to run the task for.
    #[arg(short, long, alias = "username", value_name = "USER", value_parser = Username::parse)]
    user: Option<Username>,

    /// X2Go server to connect to. LOCAL means this host.
    #[arg(short = 'H', long, value_name = "HOST", default_value = LOCAL)]
    host: String,

    /// SSH port of the server.
    #[arg(short, long, value_name = "PORT", default_value_t = 22)]
    port: u16,

    /// Accept and store the server's host key if it is unknown.
    #[arg(short = 'A', long)]
    add_to_known_hosts: bool,

    /// Session to suspend or terminate.
    #[arg(long, value_name = "SESSION", value_parser = SessionId::parse)]
    session_id: Option<SessionId>,

    /// Public key to add or remove, as a single line.
    #[arg(long, value_name = "KEY", value_parser = PublicKey::parse)]
    pubkey: Option<PublicKey>,

    /// Enable debug logging.
    #[arg(short, long)]
    debug: bool,
}

/// The tasks of x2gobroker-agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "lower")]
enum Task {
    Ping,
    AvailableTasks,
    CheckLoad,
    ListSessions,
    FindBusyServers,
    GetServers,
    SuspendSession,
    TerminateSession,
    AddAuthKey,
    DelAuthKey,
}

pub fn testagent() -> ExitCode {
    let options: TestAgent = parse();
    let _log = Log::start(if options.debug { "debug" } else { "error" });
    end_tool(PROGRAM, run(&options).map(|()| ExitCode::SUCCESS))
}

fn run(options: &TestAgent) -> Result<()> {
    let config = configuration(&options.sources)?;
    if privileges::is_root() {
        privileges::drop_to(&config.process.user, &config.process.group)?;
    }
    let task = if options.list_tasks {
        Task::AvailableTasks
    } else {
        options.task
    };
    print(&ask(options, &config, call(options, task)?)?)
}

fn ask(options: &TestAgent, config: &Config, call: Call) -> Result<String> {
    let legacy_config = &config.inifile.legacy_agents;
    let agent = match options.host.as_str() {
        LOCAL => LegacyAgent::local(legacy_config),
        host => {
            // Otherwise ssh could mistake the host for an option.
            let is_valid =
                proto::NodeId::parse(host).is_ok() || host.parse::<std::net::IpAddr>().is_ok();
            ensure!(
                is_valid,
                "--host: {host:?} is neither a host name nor an IP address"
            );
            let route = Route {
                host: host.to_owned(),
                port: options.port,
            };
            let policy = if options.add_to_known_hosts {
                HostKeyPolicy::AutoAdd
            } else {
                legacy_config.host_key_policy
            };
            LegacyAgent::over_ssh(route.into(), policy, legacy_config)
        }
    };
    // The directory for the control sockets of ssh.
    let name = format!("x2gobroker-testagent-{}", std::process::id());
    let directory = std::env::temp_dir().join(name);
    let needs_known_key = options.host != LOCAL && !options.add_to_known_hosts;
    let answer = block_on(async {
        let agents = LegacyAgents::new(directory.clone());
        agents
            .prepare()
            .context("the directory for the connection can't be created")?;
        agents.call(&agent, call, DEADLINE).await.with_context(|| {
            if needs_known_key {
                format!(
                    "{agent} did not answer (if its host key is unknown, use --add-to-known-hosts \
                     once)"
                )
            } else {
                format!("{agent} did not answer")
            }
        })
    })?;
    // It may not exist.
    let _ = std::fs::remove_dir_all(&directory);
    answer
}

/// Creates the call for a task from the options that it needs.
fn call(options: &TestAgent, task: Task) -> Result<Call> {
    let user = || options.user.clone().context("this task needs --user");
    let session = || {
        let id = options.session_id.clone();
        id.context("this task needs --session-id")
    };
    let key = || options.pubkey.clone().context("this task needs --pubkey");
    Ok(match task {
        Task::Ping => Call::Ping,
        Task::AvailableTasks => Call::AvailableTasks,
        Task::CheckLoad => Call::CheckLoad,
        Task::ListSessions => Call::ListSessions(user()?),
        Task::FindBusyServers => Call::FindBusyServers(user()?),
        Task::GetServers => Call::GetServers(user()?),
        Task::SuspendSession => Call::Suspend(user()?, session()?),
        Task::TerminateSession => Call::Terminate(user()?, session()?),
        Task::AddAuthKey => Call::AddKey(user()?, key()?, KeyFile::default()),
        Task::DelAuthKey => Call::RemoveKey(user()?, key()?, KeyFile::default()),
    })
}

const PROGRAM: &str = "x2gobroker-testagent";

/// The name of this host in `--host`, as in x2gobroker 0.0.4.3.
const LOCAL: &str = "LOCAL";

/// Timeout of a task. Terminating a session takes up to ten seconds on a busy server.
const DEADLINE: Duration = Duration::from_secs(30);

const AFTER_HELP: &str = "\
Exit codes:
  0  The task was run.
  1  The server refused the task or did not respond, the configuration is invalid,
     or the task needs another option.
  2  The command line is invalid.";

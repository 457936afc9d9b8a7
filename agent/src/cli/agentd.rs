//! Command line of `x2gobroker-agentd`.

use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use ::provision::{AGENT_CONFIG, AgentPart, Executor, Plan, RunOptions};
use anyhow::{Context as _, ensure};
use clap::{ArgGroup, Parser};
use proto::{Code, Findings, KeyFile, Problem};
use runtime::{Clock, process};
use tokio::runtime::{Builder, Runtime};

use crate::app::App;
use crate::check::{self, Server};
use crate::config::{Config, ConfigError, HostDefaults, RawConfig};
use crate::provision::tuning::{self, TuningFacts};
use crate::provision::{self, PROGRAM, PackageEvent};
use crate::shim_client::{self, ShimClient};

/// X2Go session broker agent.
///
/// The agent runs on every X2Go server in a farm. It reports the server's sessions and load to the
/// brokers, and admits new sessions.
#[derive(Debug, Parser)]
#[command(name = PROGRAM, version = runtime::version())]
#[command(group = ArgGroup::new("change").conflicts_with_all(["check", "show_config", "run_task"]))]
#[command(group = ArgGroup::new("preview").arg("dry_run").requires("change"))]
pub struct Cli {
    /// Configuration file.
    #[arg(
        long,
        value_name = "FILE",
        default_value = AGENT_CONFIG
    )]
    config: PathBuf,
    /// Check the configuration and the agent's prerequisites on this server: certificate, session
    /// database, setuid helper and broker connections. When run as root, most checks use the
    /// privileges of the account that owns the certificate. Exits with status 1 if there is a
    /// problem.
    #[arg(long)]
    check: bool,
    /// With --check, check only the configuration file, for example on a different host.
    #[arg(long, requires = "check")]
    files_only: bool,
    /// With --check, print the problems and notes as JSON, in the format of `x2gobrokerctl doctor
    /// --fields`.
    #[arg(long, requires = "check")]
    json: bool,
    /// With --check: repeat it, for tests that look for false alarms
    #[arg(long, hide = true, value_name = "N", default_value_t = 1)]
    times: u32,
    /// Configure sshd to accept temporary keys, and exit. Writes
    /// /etc/ssh/sshd_config.d/01-x2gobroker.conf if necessary; existing keys remain valid. If sshd
    /// rejects the new configuration, or does not answer after the reload, the previous files are
    /// restored and the command fails. With OpenSSH 9.8 or later, also writes
    /// 01-x2gobroker-brokers.conf, which adds the brokers to your `PerSourcePenaltyExemptList`.
    #[arg(long, group = "change")]
    set_up_sshd: bool,
    /// With --set-up-sshd, make sshd also read temporary keys from this file. Use the value of
    /// default-authorized-keys or broker-authorized-keys on your brokers. Can be repeated. Later runs
    /// keep the file, until you delete 01-x2gobroker.conf.
    #[arg(long, value_name = "FILE", requires = "set_up_sshd", value_parser = key_file)]
    key_file: Vec<KeyFile>,
    /// Set keys = "command" and configure sshd for it, unless the configuration has this key, sshd has
    /// another key command, or SELinux is enforcing. A server's first join does the same.
    #[arg(long, group = "change")]
    prefer_key_command: bool,
    /// Adapt the sshd drop-ins to the current sshd settings and brokers, save the settings for the agent, and
    /// exit. Used by x2gobroker-sshd-settings.service after each change.
    #[arg(long, group = "change")]
    follow_sshd: bool,
    /// Prepare x2goserver for simultaneous starts, and exit. This adds a line to /etc/x2go/x2goagent.options, with which
    /// starts take turns, do not collide, and are faster for X2Go Client. If /etc/x2go/x2goserver.conf has the default agent-startup-time, it raises that to 60 seconds, and
    /// restarts x2gocleansessions. Sessions continue. --leave undoes both changes.
    #[arg(long, group = "change")]
    tune_x2goserver: bool,
    /// Take this server out of the farm, and exit: drain it, wait until it has no running or
    /// suspended session, save its usage, have its certificate revoked, disable the agent, and undo the changes to sshd and
    /// x2goserver. Other roles of the host stay; see x2gobroker-retire(8). Brokers then forget the
    /// server. Join tokens stay valid. If the command is interrupted or the export fails, the server stays
    /// drained. On a server that has left, it exports the usage again.
    #[arg(long, group = "change")]
    leave: bool,
    /// With --leave, warn the users, and terminate the sessions that remain after this time, such
    /// as 90s, 30m or 2h [default: wait for all sessions].
    #[arg(long, value_name = "DURATION", requires = "leave", value_parser = duration)]
    deadline: Option<Duration>,
    /// Print the effective configuration, including defaults that do not depend on the host, and
    /// exit.
    #[arg(long, conflicts_with = "check")]
    show_config: bool,
    /// Run user tasks in separate systemd units, one for each connection to this socket.
    #[arg(long, value_name = "SOCKET")]
    task_socket: Option<PathBuf>,
    /// Run a single task, with the connection on standard input. Used by x2gobroker-task@.service.
    #[arg(long, conflicts_with_all = ["check", "show_config", "task_socket"])]
    run_task: bool,
    /// Print the agent's part of another program's plan, as JSON.
    #[arg(long, hide = true, group = "change")]
    plan: Option<AgentPart>,
    /// Undo or restore the changes to sshd and x2goserver, for the package scripts.
    #[arg(long, hide = true, group = "change")]
    package: Option<PackageEvent>,
    #[command(flatten)]
    run: RunOptions,
}

/// What the flags ask for.
#[derive(Clone, Copy)]
enum Action {
    Serve,
    RunTask,
    Check,
    ShowConfig,
    SetUpSshd,
    PreferKeyCommand,
    FollowSshd,
    Tune,
    Leave,
    Package(PackageEvent),
    PrintPlan(AgentPart),
}

/// Runs the program. The exit code is 0 after SIGTERM or SIGINT, and 1 after an error, which
/// is printed to standard error.
pub fn main() -> ExitCode {
    let cli = Cli::parse();
    process::start_log("info");
    process::finish(PROGRAM, run(&cli).map(|()| String::new()))
}

impl Cli {
    fn action(&self) -> Action {
        match *self {
            Self { run_task: true, .. } => Action::RunTask,
            Self {
                show_config: true, ..
            } => Action::ShowConfig,
            Self {
                set_up_sshd: true, ..
            } => Action::SetUpSshd,
            Self {
                prefer_key_command: true,
                ..
            } => Action::PreferKeyCommand,
            Self {
                follow_sshd: true, ..
            } => Action::FollowSshd,
            Self {
                tune_x2goserver: true,
                ..
            } => Action::Tune,
            Self { leave: true, .. } => Action::Leave,
            Self {
                plan: Some(part), ..
            } => Action::PrintPlan(part),
            Self {
                package: Some(event),
                ..
            } => Action::Package(event),
            Self { check: true, .. } => Action::Check,
            _ => Action::Serve,
        }
    }
}

fn run(cli: &Cli) -> anyhow::Result<()> {
    let host = &cli.run.host();
    let file = &cli.config;
    match cli.action() {
        Action::Serve => serve(cli),
        Action::RunTask => run_task(&task_program(file)),
        Action::Check if cli.json => {
            print_json(&check(cli).unwrap_or_else(|error| unchecked(&error)))
        }
        Action::Check => print_text(&check(cli)?),
        Action::ShowConfig => {
            let (raw, _warnings) = RawConfig::read(&host.path(file))?;
            let text = toml::to_string(&raw).context("the configuration can't be written")?;
            Ok(io::stdout().write_all(text.as_bytes())?)
        }
        Action::SetUpSshd => change_host(cli, provision::plan_sshd(host, file, &cli.key_file)),
        Action::PreferKeyCommand => change_host(cli, provision::plan_key_command(host, file)),
        Action::Tune => change_host(cli, async { tuning::plan(&TuningFacts::read(host).await?) }),
        Action::FollowSshd => process::block_on(provision::follow_sshd(&cli.run, file)),
        Action::Leave => process::block_on(provision::leave(
            &cli.run,
            file,
            read_config(cli)?.0,
            cli.deadline,
        )),
        Action::Package(event) => {
            process::block_on(provision::handle_package_event(&cli.run, file, event))
        }
        Action::PrintPlan(part) => {
            let plan = process::block_on(provision::plan_part(host, file, part))?;
            Ok(writeln!(io::stdout(), "{}", serde_json::to_string(&plan)?)?)
        }
    }
}

fn serve(cli: &Cli) -> anyhow::Result<()> {
    let (config, warnings) = read_config(cli)?;
    let path = cli.run.host().path(&cli.config);
    with_runtime(|runtime| {
        runtime.block_on(process::run_in_runtime(async move |stop| {
            let app = App::build(path, config, warnings, Clock::system()).await?;
            app.run(stop).await
        }))
    })?
}

fn change_host(
    cli: &Cli,
    planning: impl Future<Output = anyhow::Result<Plan>>,
) -> anyhow::Result<()> {
    process::block_on(async {
        let executor = Executor::new(PROGRAM, &cli.run).await?;
        executor.finish(planning.await?).await
    })
}

fn key_file(text: &str) -> Result<KeyFile, String> {
    match KeyFile::objection_of_sshd(text) {
        Some(objection) => Err(objection.to_owned()),
        None => KeyFile::parse(text).map_err(|error| error.to_string()),
    }
}

fn duration(text: &str) -> Result<Duration, String> {
    times::parse_duration(text)
        .ok_or_else(|| format!("{text:?} is not a duration such as 90s, 30m or 2h"))
}

/// Returns the configuration and its warnings.
fn read_config(cli: &Cli) -> anyhow::Result<(Config, Vec<Problem>)> {
    let (raw, warnings) = RawConfig::read(&cli.run.host().path(&cli.config))?;
    let mut host = HostDefaults::of_this_host();
    if cli.files_only {
        // The file may be for another host, which has x2goserver.
        host.session_database.get_or_insert_default();
    }
    host.node = gossip::name_since_boot(&raw.identity, &raw.state_directory).or(host.node);
    let mut config = raw
        .check(host)
        .with_context(|| cli.config.display().to_string())?;
    config.task_socket.clone_from(&cli.task_socket);
    Ok((config, warnings))
}

fn with_runtime<T>(work: impl FnOnce(&Runtime) -> T) -> anyhow::Result<T> {
    let mut threads = Builder::new_multi_thread();
    threads
        .worker_threads(WORKERS)
        .max_blocking_threads(BLOCKING);
    // Don't wait for blocked calls to a disk or directory service.
    process::with_runtime(&mut threads, Duration::ZERO, work).context("can't start the runtime")
}

/// Checks the configuration and this server.
fn check(cli: &Cli) -> anyhow::Result<Findings> {
    let (config, mut problems) = read_config(cli)?;
    let node = config.node.clone();
    let mut notes = Vec::new();
    if !cli.files_only {
        with_runtime(|runtime| {
            let shim = ShimClient::new(&config.file.agent_program);
            let runtime = runtime.handle().clone();
            let server = Server::new(config, Clock::system(), shim, None, runtime);
            problems.extend(check::on_request(&server, cli.times));
            notes = check::notes(&server.config);
        })?;
    }
    // The farm knows this server by that name, which may differ from the host name.
    for problem in &mut problems {
        problem.host = node.to_string();
    }
    Ok(Findings { problems, notes })
}

/// Returns the error that has prevented all checks as the only problem.
fn unchecked(error: &anyhow::Error) -> Findings {
    let code = if error.is::<ConfigError>() {
        Code::SettingWrong
    } else {
        Code::AgentUnknown
    };
    Findings {
        problems: vec![Problem::new(
            code,
            crate::config::one_line(&format!("{error:#}")),
        )],
        notes: Vec::new(),
    }
}

/// Prints the notes, and fails with the problems, if there are any.
fn print_text(Findings { problems, notes }: &Findings) -> anyhow::Result<()> {
    for note in notes {
        writeln!(io::stdout(), "note: {note}")?;
    }
    let lines: Vec<String> = problems.iter().map(Problem::to_string).collect();
    ensure!(lines.is_empty(), lines.join("\n"));
    Ok(())
}

/// Prints everything, and fails if there is a problem.
fn print_json(findings: &Findings) -> anyhow::Result<()> {
    writeln!(io::stdout(), "{}", serde_json::to_string_pretty(findings)?)?;
    let n_problems = findings.problems.len();
    ensure!(n_problems == 0, "{n_problems} problem(s)");
    Ok(())
}

/// Returns the setuid program. It comes from the configuration file, which only root can change, and not
/// from the request for the task. A mistake in the file that the running agent has not read yet must not
/// stop its tasks.
fn task_program(config: &Path) -> PathBuf {
    match RawConfig::read(config) {
        Ok((raw, _warnings)) => raw.agent_program,
        Err(error) => {
            let error = runtime::chain_text(&error);
            tracing::warn!(error, "the task uses only the line with agent_program");
            program_in_line(config).unwrap_or_else(|| RawConfig::default().agent_program)
        }
    }
}

/// Returns `agent_program` of a file in which other lines are wrong.
fn program_in_line(config: &Path) -> Option<PathBuf> {
    let bytes = std::fs::read(config).ok()?;
    String::from_utf8_lossy(&bytes).lines().find_map(|line| {
        let setting: toml::Table = line.parse().ok()?;
        Some(setting.get("agent_program")?.as_str()?.into())
    })
}

fn run_task(program: &Path) -> anyhow::Result<()> {
    let connection = io::stdin()
        .as_fd()
        .try_clone_to_owned()
        .context("can't use standard input")?;
    let running = shim_client::run_task(program, connection);
    process::block_on(async { running.await.context("can't run the task") })
}

/// Few, since the processors are for the users of the server.
const WORKERS: usize = 2;
/// One thread polls the session database; the others read load, certificates and files, and ask the name
/// service. Seven can wait for a name service that hangs, two for a disk, and one for a process in `/proc`.
const BLOCKING: usize = 14;

//! `x2gobrokerctl doctor`: shows what is wrong in the farm and on this host, and what to do.

use std::path::Path;
use std::process::{Command, Output};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use broker::cli::check;
use broker::cli::options::SourceOptions;
use broker::cli::program::block_on;
use broker::cli::sources::{host_name, origin};
use broker::cli::terminal::print;
use broker::operator_service::ServerState;
use broker::operator_service::text::{by_hosts, without_consequences};
use gossip::SeedCheck;
use proto::operator::{Replica, Server};
use proto::{Code, Problem, Subject};
use tokio::time::{Instant, sleep, timeout};

use crate::farm::{FarmStatus, Selection};
use crate::members::{DEADLINE, MemberOptions};
use crate::output::render;

/// Prints a line for each problem, which says what to do. Fails if there is one, for the exit code.
pub(crate) fn run(options: &MemberOptions, json: bool) -> Result<()> {
    let origin = origin(&SourceOptions::default(), None, false)?;
    let is_broker = Path::new(DAEMON).exists();
    let is_server = Path::new(AGENT).exists();
    let mut problems = stopped_services();
    let mut notes = String::new();
    if !is_broker && !is_server && problems.is_empty() {
        // Only the farm is left to check. Fail if there is no certificate for that.
        options.load_identity()?;
    }
    if is_broker {
        let mut found = check::problems(&origin, Path::new(check::DEFAULT_FILES), false)?;
        found.retain(|problem| !problem.is_note());
        problems.extend(found);
    }
    if is_server {
        // This crate does not contain the agent.
        match run_program(AGENT, &["--check"]) {
            Ok(checked) => {
                notes += &String::from_utf8_lossy(&checked.stdout);
                problems.extend(agent_problems(&checked));
            }
            Err(error) => problems.push(Problem::new(Code::AgentUnknown, format!("{error:#}"))),
        }
    }
    // x2gobroker.conf names the brokers. Hosts of operators may have it, too.
    let seeds = origin.read().ok().map(|(config, _)| {
        let identity = if is_broker {
            config.mesh.identity
        } else {
            options.identity.clone()
        };
        let seeds = config.mesh.seeds.iter().map(ToString::to_string).collect();
        SeedCheck::new(seeds, identity, runtime::Clock::system())
    });
    let mut replicas = Vec::new();
    block_on(async {
        if let Some(seeds) = seeds {
            problems.extend(seeds.run().await);
        }
        let checked = timeout(DEADLINE, farm_problems(options))
            .await
            .context("the replicas did not answer in time")
            .flatten();
        match checked {
            Ok((found, known)) => {
                problems.extend(found);
                replicas = known;
            }
            Err(error) if !options.identity.exists() => {
                notes += &format!(
                    "The farm was not checked: {error:#}\n\
                     That is optional: one host with such a certificate can check the whole farm.\n"
                );
            }
            Err(error) => {
                let text = format!("the farm can't be checked: {error:#}");
                problems.push(Problem::new(Code::FarmUnknown, text));
            }
        }
    })?;
    let this_host = host_name()?;
    for problem in &mut problems {
        if problem.host.is_empty() {
            problem.host.clone_from(&this_host);
        }
    }
    let problems = without_consequences(problems, &replicas);
    // Merges duplicates: the programs of this host report its problems to the farm, too.
    let lines: Vec<String> = by_hosts(&problems)
        .into_iter()
        .map(|(hosts, problem)| format!("{hosts}: {problem}"))
        .collect();
    let text = render(json, &lines, |lines| {
        if lines.is_empty() {
            notes + "No problems found.\n"
        } else {
            lines.join("\n") + "\n" + &notes
        }
    })?;
    print(&text)?;
    ensure!(lines.is_empty(), "{} problem(s)", lines.len());
    Ok(())
}

/// Returns a problem for each service of this host that is enabled, but does not run.
fn stopped_services() -> Vec<Problem> {
    if !Path::new("/run/systemd/system").exists() {
        return Vec::new();
    }
    let enabled = match systemctl(&[
        "list-unit-files",
        "--state=enabled",
        "--no-legend",
        "x2gobroker-*.service",
    ]) {
        Ok(enabled) => enabled,
        Err(error) => return vec![Problem::new(Code::ServicesUnknown, format!("{error:#}"))],
    };
    let mut problems = Vec::new();
    for unit in enabled.lines().filter_map(|line| line.split(' ').next()) {
        let Some(problem) = stopped_unit(unit) else {
            continue;
        };
        problems.push(problem);
        // This socket is not enabled: systemd starts it for the agent, and stops the agent with it.
        if unit == "x2gobroker-agentd.service" {
            problems.extend(stopped_unit("x2gobroker-task.socket"));
        }
    }
    problems
}

fn stopped_unit(unit: &str) -> Option<Problem> {
    let state = systemctl(&["is-active", unit]).unwrap_or_default();
    let state = state.trim();
    if state == "active" {
        return None;
    }
    let text = format!("{unit} does not run ({state}); for the reason, see: journalctl -eu {unit}");
    let problem = Problem::new(Code::ServiceDown, text).about(Subject::Unit(unit.to_owned()));
    Some(problem.with_remedy(format!("run: systemctl restart {unit}")))
}

/// Returns what systemctl prints.
fn systemctl(arguments: &[&str]) -> Result<String> {
    let done = run_program("systemctl", arguments)?;
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}

#[expect(
    clippy::disallowed_methods,
    reason = "an operator waits for the answers of these programs"
)]
fn run_program(program: &str, arguments: &[&str]) -> Result<Output> {
    let mut command = Command::new(program);
    command.args(arguments);
    let (sender, result) = mpsc::channel();
    thread::spawn(move || sender.send(command.output()));
    result
        .recv_timeout(PROGRAM_LIMIT)
        .with_context(|| format!("{program} does not end; a disk or the name service may hang"))?
        .with_context(|| format!("{program} can't be started"))
}

/// Returns what the agent of this X2Go server has found.
fn agent_problems(checked: &Output) -> Vec<Problem> {
    if checked.status.success() {
        return Vec::new();
    }
    String::from_utf8_lossy(&checked.stderr)
        .trim_end()
        .trim_start_matches("x2gobroker-agentd: ")
        // Indented lines belong to the one before.
        .replace("\n  ", "; ")
        .lines()
        .map(|line| Problem::new(Code::AgentUnknown, line))
        .collect()
}

/// Returns what the replicas know, and which of them do not answer. Also returns the replicas.
async fn farm_problems(options: &MemberOptions) -> Result<(Vec<Problem>, Vec<Replica>)> {
    let replicas = options.replicas(&options.load_identity()?)?;
    let begun = Instant::now();
    let mut status = replicas.farm_status(&Selection::default()).await?;
    // A replica that was just restarted does not answer until it knows the farm.
    while !silent_replicas(&status).is_empty() && begun.elapsed() < RESTART {
        sleep(PAUSE).await;
        status = replicas.farm_status(&Selection::default()).await?;
    }
    let mut problems = silent_replicas(&status);
    if !status.knows_problems {
        problems.extend(status.servers.iter().filter_map(server_problem));
    }
    problems.extend(status.problems);
    let replicas = status.replicas.into_iter().map(|status| status.replica);
    Ok((problems, replicas.collect()))
}

/// Returns the problem of a server, as far as replicas of the first version tell it.
fn server_problem(server: &Server) -> Option<Problem> {
    let Server {
        node,
        state,
        reason,
        ..
    } = server;
    if matches!(
        ServerState::of(server),
        ServerState::Ready | ServerState::Draining | ServerState::Full
    ) {
        return None;
    }
    let text = match reason.as_str() {
        "" => format!("this server is {state}"),
        reason => format!("this server is {state}: {reason}"),
    };
    let remedy = format!("run x2gobrokerctl doctor on {node}");
    let problem = Problem::new(Code::ServerNotReady, text).with_remedy(remedy);
    Some(problem.on_host(node))
}

fn silent_replicas(status: &FarmStatus) -> Vec<Problem> {
    let replicas = status.replicas.iter();
    let silent = replicas.filter(|status| status.servers_seen.is_none());
    silent
        .map(|status| {
            let problem = Problem::new(Code::ReplicaSilent, "this replica does not answer");
            let node = &status.replica.node;
            problem
                .with_remedy(format!("run x2gobrokerctl doctor on {node}"))
                .on_host(node)
        })
        .collect()
}

const PROGRAM_LIMIT: Duration = Duration::from_secs(60);

/// Longer than a replica needs to start, and shorter than [`DEADLINE`].
const RESTART: Duration = Duration::from_secs(12);
const PAUSE: Duration = Duration::from_secs(1);

/// The daemon in the package of broker hosts.
const DAEMON: &str = "/usr/sbin/x2gobroker-daemon";

/// The agent in the package of X2Go servers.
const AGENT: &str = "/usr/sbin/x2gobroker-agentd";

#[cfg(test)]
mod tests {
    use proto::operator::Server;

    use super::server_problem;

    #[test]
    fn servers_that_older_replicas_report_as_down_are_problems() {
        for (state, reason, expected) in [
            ("ready", "", None),
            ("draining", "new disks", None),
            ("full", "", None),
            ("down", "", Some("this server is down")),
            (
                "not ready",
                "no session database",
                Some("this server is not ready: no session database"),
            ),
        ] {
            let server = Server {
                state: state.to_owned(),
                reason: reason.to_owned(),
                ..Server::default()
            };
            let text = server_problem(&server).map(|problem| problem.text);
            assert_eq!(text.as_deref(), expected);
        }
    }
}

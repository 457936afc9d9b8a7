//! `x2gobrokerctl doctor`: shows what is wrong in the farm and on this host, and what to do.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use broker::cli::check;
use broker::cli::options::SourceOptions;
use broker::cli::program::block_on;
use broker::cli::sources::{host_name, origin};
use broker::cli::terminal::print;
use broker::operator_service::summary;
use broker::operator_service::text::{by_hosts, each_host, without_consequences};
use clap::Args;
use gossip::SeedCheck;
use pki::{LEAF_CERTIFICATE, ROOTS, Role, member_directory};
use proto::operator::{CompareFilesRequest, Replica};
use proto::{Code, Findings, Problem, Subject};
use provision::Host;
use provision::systemd::{self, AGENT_UNIT, UnitState};
use runtime::AgentAccount;
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use crate::farm::{Client, FarmStatus, Selection};
use crate::members::{DEADLINE, MemberOptions};
use crate::output::render;

#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    /// Print one JSON object, with the host, code, severity, text and remedy of each problem as
    /// separate fields. --json alone prints a list of the lines.
    #[arg(long)]
    fields: bool,
    /// Print a line for each problem of each host, even if many hosts share it.
    #[arg(long)]
    all: bool,
}

/// Prints each problem, and what to do. Fails if there is one, for the exit code.
pub(crate) fn run(members: &MemberOptions, options: &Options, json: bool) -> Result<()> {
    let findings = examine(members)?;
    let listed = match (options.all, json) {
        (true, _) => each_host(&findings.problems),
        (false, true) => by_hosts(&findings.problems),
        (false, false) => summary(&findings.problems),
    };
    let lines: Vec<String> = listed
        .into_iter()
        .map(|(hosts, problem)| format!("{hosts}: {problem}"))
        .collect();
    let text = if options.fields {
        serde_json::to_string_pretty(&findings)? + "\n"
    } else {
        render(json, &lines, |lines| format_text(lines, &findings.notes))?
    };
    print(&text)?;
    let hint = if lines.len() < findings.problems.len() {
        "; --all lists each host"
    } else {
        ""
    };
    ensure!(lines.is_empty(), "{} problem(s){hint}", lines.len());
    Ok(())
}

fn format_text(lines: &[String], notes: &[String]) -> String {
    let notes: String = notes.iter().map(|note| format!("{note}\n")).collect();
    if lines.is_empty() {
        notes + "No problems found.\n"
    } else {
        lines.join("\n") + "\n" + &notes
    }
}

/// Checks this host, and asks the brokers about the farm.
fn examine(members: &MemberOptions) -> Result<Findings> {
    let origin = origin(&SourceOptions::default(), None, false)?;
    let is_broker = Path::new(DAEMON).exists();
    let config = origin.read().ok().map(|(config, _)| config);
    let host = Host::local();
    let has_left = block_on(has_left_as_server(&host))?;
    let is_server = Path::new(AGENT).exists() && !has_left;
    let mut problems = block_on(stopped_services(&host))?
        .unwrap_or_else(|error| vec![Problem::new(Code::ServicesUnknown, format!("{error:#}"))]);
    let mut notes = Vec::new();
    if has_left {
        notes.push(
            "note: this host has left the farm as an X2Go server, so its agent is not checked"
                .to_owned(),
        );
    } else if !is_broker && !is_server && problems.is_empty() {
        // Only the farm is left to check. Fail if there is no certificate for that.
        members.load_identity()?;
    }
    if is_broker {
        let mut found =
            check::files_and_host(&origin, Path::new(check::DEFAULT_FILES), false)?.problems;
        found.retain(|problem| !problem.is_note());
        problems.extend(found);
        let https = config
            .as_ref()
            .and_then(|config| config.http.https.as_ref());
        let chain = https.and_then(|https| pki::https_chain_problem(&https.certificate));
        notes.extend(
            chain
                .filter(Problem::is_note)
                .map(|note| format!("note: {note}")),
        );
    }
    problems.extend(pki::root_key_problems(&members.identity, host.root()));
    if is_broker && is_server && AgentAccount::of_this_host() == AgentAccount::Shared {
        notes.push(SHARED_ACCOUNT.to_owned());
    }
    if is_server {
        match check_agent() {
            Ok(found) => {
                problems.extend(found.problems);
                notes.extend(found.notes.iter().map(|note| format!("note: {note}")));
            }
            Err(error) => problems.push(Problem::new(Code::AgentUnknown, format!("{error:#}"))),
        }
    }
    // x2gobroker.conf names the brokers. Hosts of operators may have it, too.
    let mesh = config.map(|config| config.mesh);
    let (this_host, identity) = match &mesh {
        Some(mesh) if is_broker => (mesh.node.to_string(), &mesh.identity),
        _ => (host_name()?, &members.identity),
    };
    let mut replicas = Vec::new();
    block_on(async {
        if let Some(mesh) = &mesh {
            let seeds = mesh.seeds.iter().map(ToString::to_string).collect();
            let seeds = SeedCheck::new(seeds, identity.clone(), runtime::Clock::system());
            problems.extend(seeds.run().await);
        }
        let checked = timeout(DEADLINE, farm_problems(members))
            .await
            .context("the brokers did not answer in time")
            .flatten();
        match checked {
            Ok((found, known)) => {
                problems.extend(found.problems);
                notes.extend(found.notes);
                replicas = known;
            }
            Err(error) if !members.identity.exists() => notes.push(format!(
                "The farm was not checked: {error:#}\n\
                 That is optional: one host with such a certificate can check the whole farm."
            )),
            Err(error) => {
                let text = format!("the farm can't be checked: {error:#}");
                problems.push(Problem::new(Code::FarmUnknown, text));
            }
        }
    })?;
    for problem in &mut problems {
        if problem.host.is_empty() {
            problem.host.clone_from(&this_host);
        }
    }
    let problems = without_consequences(without_duplicates(&problems), &replicas);
    Ok(Findings { problems, notes })
}

/// `x2gobroker-agentd --leave` disables the agent, and removes its certificate, but not the roots.
async fn has_left_as_server(host: &Host) -> bool {
    let identity = member_directory(Role::Agent);
    identity.join(ROOTS).exists()
        && !identity.join(LEAF_CERTIFICATE).exists()
        && UnitState::read(host, AGENT_UNIT)
            .await
            .is_ok_and(|unit| unit.is_disabled())
}

/// Keeps the first report of each problem. The programs of this host also report its problems to the farm, with
/// older details, and agents with a general remedy.
fn without_duplicates(problems: &[Problem]) -> Vec<Problem> {
    let mut seen = BTreeSet::new();
    let mut unique = Vec::new();
    for problem in problems {
        // A file, and even a line, can have several mistakes.
        let is_mistake = problem.line.is_some() || problem.code == Code::SettingWrong;
        let text = is_mistake.then_some(&problem.text);
        if seen.insert((problem.place(), problem.severity, text)) {
            unique.push(problem.clone());
        }
    }
    unique
}

/// Returns a problem for each service of this host that is enabled, but does not run.
async fn stopped_services(host: &Host) -> Result<Vec<Problem>> {
    let mut problems = Vec::new();
    for unit in systemd::enabled_services(host).await? {
        let Some(problem) = stopped_unit(host, &unit).await? else {
            continue;
        };
        problems.push(problem);
        // This socket is not enabled: systemd starts it for the agent, and stops the agent with it.
        if unit == AGENT_UNIT {
            problems.extend(stopped_unit(host, "x2gobroker-task.socket").await?);
        }
    }
    Ok(problems)
}

async fn stopped_unit(host: &Host, unit: &str) -> Result<Option<Problem>> {
    let found = UnitState::read(host, unit).await?;
    let state = found.active_state();
    let text = format!("{unit} does not run ({state}); for the reason, see: journalctl -eu {unit}");
    let problem = Problem::new(Code::ServiceDown, text).about(Subject::Unit(unit.to_owned()));
    Ok((!found.is_active()).then(|| problem.with_remedy(format!("run: systemctl restart {unit}"))))
}

#[expect(
    clippy::disallowed_methods,
    reason = "the agent needs the operator's environment, and runs with a deadline"
)]
fn run_agent(arguments: &[&str]) -> Result<Output> {
    let mut command = Command::new(AGENT);
    command.args(arguments).stdin(Stdio::null());
    run_program(command, PROGRAM_TIMEOUT)
}

/// Kills the program after `limit`. Does not wait for its end then, which a hanging disk can delay for ever.
fn run_program(mut command: Command, limit: Duration) -> Result<Output> {
    let program = command.as_std().get_program().display().to_string();
    block_on(async { timeout(limit, command.kill_on_drop(true).output()).await })?
        .with_context(|| format!("{program} does not end; a disk or the name service may hang"))?
        .with_context(|| format!("{program} can't be started"))
}

/// Runs the checks of the agent of this X2Go server, which this crate does not contain.
fn check_agent() -> Result<Findings> {
    let checked = run_agent(&["--check", "--json"])?;
    serde_json::from_slice(&checked.stdout)
        .with_context(|| format!("{AGENT} --check has failed: {}", one_line(&checked.stderr)))
}

fn one_line(output: &[u8]) -> String {
    let text = String::from_utf8_lossy(output);
    Vec::from_iter(text.lines().map(str::trim)).join("; ")
}

/// Returns what the replicas know, and which of them do not answer. Also returns the replicas.
async fn farm_problems(options: &MemberOptions) -> Result<(Findings, Vec<Replica>)> {
    let replicas = options.replicas(&options.load_identity()?)?;
    let begun = Instant::now();
    let mut status = replicas.farm_status(&Selection::default()).await?;
    // A replica that was just restarted does not answer until it knows the farm.
    while !silent_replicas(&status).is_empty() && begun.elapsed() < RESTART {
        sleep(PAUSE).await;
        status = replicas.farm_status(&Selection::default()).await?;
    }
    let mut problems = silent_replicas(&status);
    let (of_servers, found): (Vec<_>, Vec<_>) =
        status.problems.into_iter().partition(Problem::is_note);
    problems.extend(found);
    let lacks_spare = status.replicas.len() > 1 && status.n_without_spare == status.replicas.len();
    let mut notes = Vec::from_iter(lacks_spare.then(|| NO_SPARE.to_owned()));
    notes.extend(
        summary(&of_servers)
            .into_iter()
            .map(|(hosts, note)| format!("note: {hosts}: {note}")),
    );
    let comparing = replicas
        .ask(async |mut replica: Client| replica.compare_files(CompareFilesRequest {}).await);
    let time_left = DEADLINE.saturating_sub(begun.elapsed() + PAUSE);
    // Silent brokers leave it to the warnings that the status gets later.
    if let Ok(Ok(compared)) = timeout(COMPARISON_TIMEOUT.min(time_left), comparing).await {
        let current = compared.problems.into_iter().map(Problem::from);
        // The status can have ones that the last push has solved.
        problems.retain(|old| !matches!(old.code, Code::PushMissed | Code::FailoverMissing));
        problems.extend(current);
        let printable = compared.notes.iter().map(|note| runtime::printable(note));
        notes.extend(printable.map(|note| format!("note: {note}")));
    }
    let replicas = status.replicas.into_iter().map(|status| status.replica);
    Ok((Findings { problems, notes }, replicas.collect()))
}

fn silent_replicas(status: &FarmStatus) -> Vec<Problem> {
    let replicas = status.replicas.iter();
    let silent = replicas.filter(|status| status.servers_seen.is_none());
    silent
        .map(|status| {
            let problem = Problem::new(Code::ReplicaSilent, "this broker does not answer");
            let node = &status.replica.node;
            problem
                .with_remedy(format!("run x2gobrokerctl doctor on {node}"))
                .on_host(node)
        })
        .collect()
}

const NO_SPARE: &str = "note: no broker has a spare CA, so the farm depends on the host of the CA; on another broker, \
    install x2gobroker-ca, and use x2gobroker-setup --from CA-HOST --spare-ca";
const SHARED_ACCOUNT: &str = "note: the broker and the agent of this host share an account, so a flaw in the broker \
    would reach all local users; run: x2gobroker-setup --separate-accounts";

const COMPARISON_TIMEOUT: Duration = Duration::from_secs(4);
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(60);

/// Longer than a replica needs to start, and shorter than [`DEADLINE`].
const RESTART: Duration = Duration::from_secs(12);
const PAUSE: Duration = Duration::from_secs(1);

/// The daemon in the package of broker hosts.
const DAEMON: &str = "/usr/sbin/x2gobroker-daemon";

/// The agent in the package of X2Go servers.
const AGENT: &str = "/usr/sbin/x2gobroker-agentd";

#[cfg(test)]
mod tests {
    use std::io;
    use std::time::Duration;

    use proto::{Code, Problem};

    use super::{run_program, without_duplicates};

    #[test]
    fn program_that_misses_its_deadline_is_killed() {
        // The pipe ends when the shell does.
        let (reader, writer) = io::pipe().unwrap();
        let mut shell = runtime::program::isolated("sh");
        shell.kill_on_drop(false).stdin(writer);
        shell.args(["-c", "sleep 10 <&-; echo survived >&0"]);
        let error = run_program(shell, Duration::from_millis(1)).unwrap_err();
        assert!(error.to_string().starts_with("sh does not end"), "{error}");
        assert_eq!(io::read_to_string(reader).unwrap(), "");
    }

    #[test]
    fn problem_that_the_farm_also_reports_keeps_its_local_details() {
        let disk = |text, host| Problem::new(Code::DiskFull, text).on_host(host);
        let local = disk("now", "s1").with_remedy("see: df /var");
        let mistake = |text| Problem::wrong_setting("a.conf", text).on_host("s1");
        let reported = [
            local.clone(),
            mistake("first"),
            disk("a minute ago", "s1"),
            disk("now", "s2"),
            mistake("first"),
            mistake("second"),
        ];
        let expected = [
            local,
            mistake("first"),
            disk("now", "s2"),
            mistake("second"),
        ];
        assert_eq!(without_duplicates(&reported), expected);
    }
}

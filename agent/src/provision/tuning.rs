//! The two changes to x2goserver's settings with which starts succeed on a busy server.
//!
//! A line in `x2goagent.options` makes x2gostartagent read `deploy/x2goserver/tuning`, which chooses displays and ports,
//! and paces the starts. That line also turns on the shortcuts for X2Go Client.
//!
//! x2gocleansessions removes the record of a start that takes over ten seconds. In 4.1.0.6, that time is a setting.
//! Symptom: X2Go Client shows a desktop that is missing from x2golistsessions, and that can never be resumed.

use std::fs;

use anyhow::{Context as _, Result};
use provision::systemd::{UnitAction, UnitState};
use provision::{Change, FileFacts, Host, Journal, OnFailure, Plan, Transaction};

pub(crate) struct TuningFacts {
    agent_options: Option<FileFacts>,
    server_settings: Option<FileFacts>,
    /// Sessions are not part of this unit.
    cleaner: Option<&'static str>,
    needs_restart: bool,
}

impl TuningFacts {
    pub(crate) async fn read(host: &Host) -> Result<Self> {
        let mut cleaner = None;
        // The name depends on the distribution.
        for unit in ["x2goserver.service", "x2gocleansessions.service"] {
            if cleaner.is_none() && UnitState::read(host, unit).await?.is_loaded() {
                cleaner = Some(unit);
            }
        }
        Ok(Self {
            agent_options: host.file(AGENT_OPTIONS)?,
            server_settings: host.file(SERVER_SETTINGS)?,
            cleaner,
            needs_restart: Journal::read(host)?.is_unfinished(RESTART_CLEANER),
        })
    }
}

pub(crate) fn plan(facts: &TuningFacts) -> Result<Plan> {
    let options = facts
        .agent_options
        .as_ref()
        .with_context(|| format!("{AGENT_OPTIONS} is missing"))?;
    let settings = facts
        .server_settings
        .as_ref()
        .with_context(|| format!("{SERVER_SETTINGS} is missing"))?;
    let mut plan = Plan::default();
    plan.apply(
        edit(options, add_line),
        format!("Added a line to {AGENT_OPTIONS}, so that sessions start sooner, and simultaneous starts succeed\n"),
    );
    match edit(settings, raise_startup_time) {
        Some(raise) => plan.apply(
            [Change::begin(RESTART_CLEANER), raise],
            format!("Set {RAISED_TIME} in {SERVER_SETTINGS}, so that x2goserver does not forget slow starts\n"),
        ),
        None if facts.needs_restart => {}
        None => return Ok(plan),
    }
    let advice = "Restart x2gocleansessions to apply this";
    match facts.cleaner {
        Some(unit) => plan.add(Transaction {
            changes: vec![Change::units(UnitAction::TryRestart, &[unit])],
            on_failure: OnFailure::ContinueWith(advice.to_owned()),
            ..Transaction::default()
        }),
        None => plan.say(format!("{advice}\n")),
    }
    plan.apply([Change::finish(RESTART_CLEANER)], "");
    Ok(plan)
}

pub(super) fn undo(facts: &TuningFacts) -> Vec<Change> {
    let options = facts
        .agent_options
        .iter()
        .filter_map(|file| edit(file, remove_line));
    let settings = facts
        .server_settings
        .iter()
        .filter_map(|file| edit(file, restore_startup_time));
    options.chain(settings).collect()
}

/// Returns advice for a server on which many starts at once would fail.
pub(crate) fn notes() -> Vec<String> {
    let settings = |path| {
        let text = without_blanks(&fs::read(path).ok()?);
        Some(Vec::from_iter(
            text.lines()
                .filter(|line| !line.starts_with('#'))
                .map(str::to_owned),
        ))
    };
    let mut notes = Vec::new();
    if settings(AGENT_OPTIONS).is_some_and(|lines| !lines.iter().any(|line| line.contains(TUNING)))
    {
        notes.push("X2Go Client could start sooner, and simultaneous starts can fail; run: x2gobrokerctl tune-x2goserver".to_owned());
    }
    if settings(SERVER_SETTINGS).is_some_and(|lines| lines.iter().any(|line| line == DEFAULT_TIME))
    {
        notes.push(format!(
            "x2goserver forgets starts that take over 10 s, as on a busy server; to set {RAISED_TIME}, run: \
             x2gobrokerctl tune-x2goserver"
        ));
    }
    notes
}

/// The line is the first, so that the operator's own values override it.
fn add_line(lines: &mut Lines) {
    remove_line(lines);
    lines.insert(0, format!("[ ! -r {TUNING} ] || . {TUNING} {ADDED}").into());
}

fn remove_line(lines: &mut Lines) {
    lines.retain(|line| !line.trim_ascii_end().ends_with(ADDED.as_bytes()));
}

/// The mark gets a line of its own, because x2goserver would take it for a part of the value.
fn raise_startup_time(lines: &mut Lines) {
    let is_default = |line: &Vec<u8>| without_blanks(line) == DEFAULT_TIME;
    if let Some(index) = lines.iter().position(is_default) {
        lines.splice(index..=index, [RAISED.into(), RAISED_TIME.into()]);
        lines.dedup_by(|line, previous| line == previous && line == RAISED.as_bytes());
    }
}

/// Keeps a value that the operator has chosen since.
fn restore_startup_time(lines: &mut Lines) {
    if let Some(index) = lines.iter().position(|line| line == RAISED.as_bytes()) {
        lines.remove(index);
        if let Some(line) = lines.get_mut(index)
            && line == RAISED_TIME.as_bytes()
        {
            *line = DEFAULT_TIME.into();
        }
    }
}

fn edit(file: &FileFacts, change: fn(&mut Lines)) -> Option<Change> {
    Change::edit(file, rewrite(&file.content, change))
}

fn rewrite(content: &[u8], change: fn(&mut Lines)) -> Vec<u8> {
    let mut lines = content
        .split(|byte| *byte == b'\n')
        .map(Vec::from)
        .collect();
    change(&mut lines);
    lines.join(&b'\n')
}

fn without_blanks(text: &[u8]) -> String {
    String::from_utf8_lossy(text).replace([' ', '\t', '\r', '"'], "")
}

/// Comments need not be UTF-8.
type Lines = Vec<Vec<u8>>;

const AGENT_OPTIONS: &str = "/etc/x2go/x2goagent.options";
const SERVER_SETTINGS: &str = "/etc/x2go/x2goserver.conf";
const TUNING: &str = "/usr/lib/x2gobroker/tuning";
const ADDED: &str = "# Added by x2gobroker-agentd --tune-x2goserver";
const RAISED: &str = "# Raised by x2gobroker-agentd --tune-x2goserver";
const DEFAULT_TIME: &str = "agent-startup-time=10";
const RAISED_TIME: &str = "agent-startup-time=60";
/// The task in the journal.
const RESTART_CLEANER: &str = "restart-cleaner";

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Stdio;
    use std::time::Duration;

    use super::{
        RAISED, SERVER_SETTINGS, TUNING, add_line, raise_startup_time, remove_line,
        restore_startup_time, rewrite,
    };

    #[test]
    fn released_line_is_replaced() {
        for line in [
            &include_bytes!("../../../tests/data/released/5d7334f9/tuning-line.txt")[..],
            include_bytes!("../../../tests/data/released/46f98cf0/tuning-line.txt"),
        ] {
            assert_eq!(rewrite(line, add_line), rewrite(b"", add_line));
            assert_eq!(rewrite(line, remove_line), b"");
        }
    }

    #[test]
    fn only_the_default_startup_time_is_raised_and_only_ours_is_restored() {
        let changed =
            |text: &str, change| String::from_utf8(rewrite(text.as_bytes(), change)).unwrap();
        let packaged = "[a]\nagent-startup-time=10\n\n[b]";
        let raised = format!("[a]\n{RAISED}\nagent-startup-time=60\n\n[b]");
        for text in [
            packaged,
            &packaged.replace('=', " = "),
            &raised,
            &raised.replace("60", "10"),
        ] {
            assert_eq!(changed(text, raise_startup_time), raised);
        }
        assert_eq!(changed(&raised, restore_startup_time), packaged);
        assert_eq!(
            changed(&raised.replace("60", "90"), restore_startup_time),
            packaged.replace("10", "90")
        );
        for own in [
            "agent-startup-time=100\n",
            "agent-startup-time=60\n",
            "#agent-startup-time=10\n",
        ] {
            assert_eq!(changed(own, raise_startup_time), own);
            assert_eq!(changed(own, restore_startup_time), own);
        }
    }

    #[tokio::test]
    async fn choices_of_the_operator_stay_and_removal_restores_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let [settings, tuning] =
            ["settings", "tuning"].map(|name| folder.path().join(name).display().to_string());
        let packaged = include_str!("../../../deploy/x2goserver/tuning");
        fs::write(
            &tuning,
            packaged
                .replace(SERVER_SETTINGS, &settings)
                .replace("/etc/x2go/x2gosql/sql", &settings),
        )
        .unwrap();
        let display = 50 + u64::from(nix::unistd::getuid().as_raw()) * 7 % 900;
        for (own, setting, file, display, ports) in [
            (
                &b"# f\xfcr alle"[..],
                "#port_randomization=host-based",
                tuning.as_str(),
                display,
                30_000..32_700,
            ),
            (b"", "backend=postgres", &tuning, display, 15_000..32_700),
            (
                b"",
                "port_randomization=\"host-based\"",
                &tuning,
                display,
                2..3,
            ),
            (b"X2GO_PORT=3\nSSH_PORT=4\n", "", &tuning, 3, 4..5),
            (b"", "", "/nonexistent", 1, 2..3),
        ] {
            fs::write(&settings, setting).unwrap();
            let tuned = rewrite(own, add_line);
            assert_eq!(rewrite(&tuned, add_line), tuned);
            assert_eq!(rewrite(&tuned, remove_line), own);
            let text = String::from_utf8_lossy(&tuned).replace(TUNING, file);
            let script = format!(
                "RANDOM=1; for _ in {{1..40}}; do X2GO_PORT=1 SSH_PORT=2; {text}\n[ $X2GO_PORT = {display} ]; echo $SSH_PORT; done"
            );
            let output = runtime::program::run(
                "bash",
                &["-ec", &script],
                Stdio::null(),
                Duration::from_secs(240),
            )
            .await;
            let mut found: Vec<usize> = output
                .unwrap()
                .lines()
                .map(|port| port.parse().unwrap())
                .collect();
            found.sort_unstable();
            assert!(
                found.iter().all(|port| ports.contains(port)),
                "{setting}: {found:?}"
            );
            assert!(
                found[39] - found[0] >= ports.len() / 2,
                "{setting}: {found:?}"
            );
        }
    }
}

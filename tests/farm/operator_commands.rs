//! The commands of operators, in a farm with real sessions. Their output is in `operator_commands.txt`;
//! with `UPDATE_EXPECT=1`, the test writes it.

use std::path::PathBuf;
use std::time::Duration;

use tests::lab::{ClientRelease, HostName, Lab, SERVICE};
use tests::wait::{Progress, wait_for};

use crate::mesh::{OPERATOR, program};
use crate::site::LabSite;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn operators_see_and_control_a_farm_with_real_sessions() {
    let site = LabSite::open(&[]);
    let mut commands = Transcript::new(&site.lab);
    let follow = format!("{X2GOBROKERCTL}; x2gobrokerctl events --follow --user alice");
    let follow = ["sh", "-c", &follow, &program("x2gobrokerctl"), OPERATOR];
    let mut events = site
        .lab
        .start(OPERATOR_HOST, SERVICE, "events", &follow)
        .unwrap();

    // Only s1 is left for alice.
    commands.order("x2gobrokerctl drain --label rack=b --reason 'new disks'");
    let (desktop, session) = site.start_session(OPERATOR_HOST, "alice", "Farm");
    commands.ask("x2gobrokerctl status");
    commands.ask("x2gobrokerctl sessions --server s1");
    commands.ask("x2gobrokerctl sessions --user alice");
    commands.ask("x2gobrokerctl explain alice");
    commands.ask("x2gobrokerctl explain alice --at 2000-01-01");
    commands.order("x2gobrokerctl undrain s2");
    commands.ask("x2gobrokerctl simulate --without s1 | grep -v 'lacks memory or cores'");
    commands.order("x2gobrokerctl message --label rack=a 'Update at 20:00'");
    // The lines before the last one depend on when the command looks at the server.
    commands.order("x2gobrokerctl drain s1 --deadline 3s --then suspend --wait | tail -n 1");
    commands.ask("x2gobrokerctl sessions --idle 0s");

    // Resuming the session would suspend it again, so the next login starts a new one on another
    // server, and later logins resume that one.
    site.lab.use_client(ClientRelease::Debian13).unwrap();
    let (elsewhere, new) = site.start_session(OPERATOR_HOST, "alice", "Farm");
    let call = site.caller.select(HostName::broker(2), "alice", "farm");
    let answer = call.answer.unwrap().text;
    assert!(answer.contains(&new.id), "{answer}");
    events.wait_for_log(&["broker2: alice on s2"]).unwrap();
    commands.ask("x2gobrokerctl explain alice");
    commands.order(&format!("x2gobrokerctl suspend {}", new.id));
    commands.order(&format!("x2gobrokerctl terminate {}", new.id));
    commands.order("x2gobrokerctl drain s1 --deadline 10s --then terminate");
    commands.ask("x2gobrokerctl sessions");
    commands.order("x2gobrokerctl undrain s1 s3");
    commands.order("x2gobrokerctl drain s9");
    commands.check();
    drop((desktop, elsewhere));
    for act in ["suspendsession", "terminatesession"] {
        let done = ["INFO", "done at the deadline", act, session.id.as_str()];
        let done = site.agent(session.server).log_lines(&done);
        assert_eq!(done.len(), 1, "{act}");
    }
}

/// Commands with their output.
struct Transcript<'a> {
    lab: &'a Lab,
    expected: String,
    text: String,
}

impl<'a> Transcript<'a> {
    fn new(lab: &'a Lab) -> Self {
        Self {
            lab,
            expected: std::fs::read_to_string(expected_file()).unwrap_or_default(),
            text: String::new(),
        }
    }

    fn order(&mut self, command: &str) {
        self.text += &self.output(command);
    }

    /// Repeats a command until its output is the expected one. Replicas learn of changes after a moment.
    fn ask(&mut self, command: &str) {
        let mut output = String::new();
        let _differs = wait_for(ANSWER_TIMEOUT, || {
            output = self.output(command);
            let rest = self.expected.get(self.text.len()..);
            let is_expected = rest.is_some_and(|rest| rest.starts_with(&output));
            Progress::when(is_expected, String::new)
        });
        self.text += &output;
    }

    /// Returns a command with its output.
    fn output(&self, command: &str) -> String {
        let output = run(self.lab, command);
        let lines = output.lines().map(|line| masked(line) + "\n");
        format!("$ {}\n{}\n", masked(command), lines.collect::<String>())
    }

    fn check(self) {
        if std::env::var_os("UPDATE_EXPECT").is_some() {
            std::fs::write(expected_file(), &self.text).unwrap();
        } else {
            assert!(self.text == self.expected, "the output was:\n{}", self.text);
        }
    }
}

/// Runs a command on the first broker host. Returns its output and errors.
pub(crate) fn run(lab: &Lab, command: &str) -> String {
    let script = format!("{X2GOBROKERCTL}; {command} 2>&1 || :");
    let run = ["sh", "-c", &script, &program("x2gobrokerctl"), OPERATOR];
    lab.exec(OPERATOR_HOST, SERVICE, &run).unwrap()
}

/// Replaces what differs between runs: times, IDs, versions and loads, and so the widths of columns.
pub(crate) fn masked(line: &str) -> String {
    let line = match line.split_once(": load ") {
        Some((before, load)) => {
            let (_, after) = load.split_once(')').unwrap_or_default();
            format!("{before}: LOAD{after}")
        }
        None => line.to_owned(),
    };
    // The room on the servers depends on this machine.
    let mut line = line
        .replace(" (short of cores)", "")
        .replace(" (short of memory)", "");
    if line.contains(" cores") {
        let is_figure = |word: &str| word.trim_end_matches(';').parse::<f64>().is_ok();
        let words = line
            .split(' ')
            .map(|word| if is_figure(word) { "N" } else { word });
        line = Vec::from_iter(words).join(" ");
    }
    let columns = line.split("  ").map(str::trim);
    let columns = columns.filter(|column| !column.is_empty()).map(|column| {
        let words: Vec<&str> = column.split(' ').collect();
        let units = words.iter().skip(1).chain([&""]);
        let units = units.map(|unit| unit.trim_end_matches(','));
        let masked = words.iter().zip(units).map(|(word, unit)| match *word {
            "second" | "seconds" | "minutes" => "seconds",
            "second," | "seconds," | "minutes," => "seconds,",
            _ if matches!(unit, "%" | "MB" | "second" | "seconds" | "minutes") => "N",
            _ if *word == runtime::version() => "V",
            _ if word.starts_with("(20") => "(DATE",
            _ if unit == "UTC)" => "TIME",
            _ if word.starts_with("alice-") => "SESSION",
            _ if word.starts_with("20") && word.ends_with('Z') => "TIME",
            _ if word.starts_with("20") && word.ends_with("Z,") => "TIME,",
            _ => word,
        });
        masked.collect::<Vec<_>>().join(" ")
    });
    columns.collect::<Vec<_>>().join("  ")
}

fn expected_file() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("farm/operator_commands.txt")
}

/// Defines the command in a shell whose first arguments are the program and the operator's certificate.
const X2GOBROKERCTL: &str =
    r#"ctl=$0 id=$1; x2gobrokerctl() { "$ctl" --identity "$id" --replica broker1 "$@"; }"#;
const OPERATOR_HOST: HostName = HostName::broker(1);
/// Gossip and streams need a second, and the end of a session some more. Longer on a busy machine.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

//! What is wrong with a host, a file or a member, and what to do.

use std::fmt;
use std::path::Path;

use crate::code::{Code, Severity};
use crate::reason::controls_display;
use crate::{remedies, v1};

/// A fault that an operator should repair. In JSON, it has the fields of its message on the wire.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(from = "v1::Problem", into = "v1::Problem")]
pub struct Problem {
    pub code: Code,
    pub severity: Severity,
    /// The host to repair. Empty until a board or the receiver fills in where the problem was found.
    pub host: String,
    /// Empty if no file is wrong.
    pub file: String,
    pub line: Option<u32>,
    pub section: Option<String>,
    pub key: Option<String>,
    /// Only for problems without a file and a key.
    pub subject: Option<Subject>,
    /// One sentence without a full stop.
    pub text: String,
    /// Often a command. Empty if the text says what to do.
    pub remedy: String,
    /// Unix time; 0 if unknown.
    pub since: u64,
    /// Tells different faults with the same code and place apart.
    pub cause: String,
    /// When logins will fail, as Unix time; 0 if there is no such time.
    pub deadline: u64,
}

/// What a problem is about, other than a setting. On the wire, it is the key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// A seed that can't be reached, as `HOST:PORT`.
    Seed(String),
    /// A systemd unit.
    Unit(String),
}

/// The results of the checks of a host, as `x2gobroker-agentd --check --json` and `x2gobrokerctl doctor --fields`
/// print them.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Findings {
    pub problems: Vec<Problem>,
    /// What an operator should know, but need not change.
    pub notes: Vec<String>,
}

impl Problem {
    /// Creates a problem with the severity and the remedy of its code.
    pub fn new(code: Code, text: impl Into<String>) -> Self {
        Self {
            severity: code.severity(),
            remedy: code.initial_remedy().to_owned(),
            code,
            host: String::new(),
            file: String::new(),
            line: None,
            section: None,
            key: None,
            subject: None,
            text: text.into(),
            since: 0,
            cause: String::new(),
            deadline: 0,
        }
    }

    /// Creates an error about the settings in a file.
    pub fn wrong_setting(file: &(impl AsRef<Path> + ?Sized), text: impl Into<String>) -> Self {
        Self::new(Code::SettingWrong, text).in_file(file)
    }

    #[must_use]
    pub fn in_file(self, file: &(impl AsRef<Path> + ?Sized)) -> Self {
        Self {
            file: file.as_ref().display().to_string(),
            ..self
        }
    }

    #[must_use]
    pub fn about(self, subject: Subject) -> Self {
        Self {
            subject: Some(subject),
            ..self
        }
    }

    /// Hosts share a line in a summary only if their problems have the same cause.
    #[must_use]
    pub fn with_cause(self, cause: impl Into<String>) -> Self {
        Self {
            cause: cause.into(),
            ..self
        }
    }

    /// Lowers the severity to a warning.
    #[must_use]
    pub fn as_warning(self) -> Self {
        Self {
            severity: Severity::Warning,
            ..self
        }
    }

    /// Replaces the code, and with it the severity and the remedy. Keeps the place and the text.
    #[must_use]
    pub fn with_code(self, code: Code) -> Self {
        Self {
            severity: code.severity(),
            remedy: code.initial_remedy().to_owned(),
            code,
            ..self
        }
    }

    /// Replaces the remedy of the code with a specific one: "run: systemctl restart x2gobroker-agentd".
    #[must_use]
    pub fn with_remedy(self, remedy: impl Into<String>) -> Self {
        Self {
            remedy: remedy.into(),
            ..self
        }
    }

    /// Names the host to repair. Without it, that is the host where the problem was found.
    #[must_use]
    pub fn on_host(self, host: &str) -> Self {
        Self {
            host: host.to_owned(),
            ..self
        }
    }

    /// Returns whether something does not work because of this problem.
    pub fn is_error(&self) -> bool {
        self.severity == Severity::Error
    }

    /// Returns whether this is only a note, which needs no action.
    pub fn is_note(&self) -> bool {
        !self.is_error()
            && matches!(
                self.code,
                Code::LimitOverridden
                    | Code::SettingIgnored
                    | Code::SettingRisky
                    | Code::ProgramOnlyInBrowsers
            )
    }

    /// Returns whether this can be the reason why brokers avoid a server.
    pub fn stops_logins(&self) -> bool {
        self.is_error() && self.code.stops_logins()
    }

    /// Returns whether both are the same problem, perhaps found at different times. The text can contain
    /// details that change, except for problems in a line of a file.
    pub fn is_same(&self, other: &Self) -> bool {
        self.place() == other.place() && (self.line.is_none() || self.text == other.text)
    }

    /// Returns the fields that identify a problem. Lists of problems are sorted by them.
    pub fn place(&self) -> impl Ord + '_ {
        (&self.host, self.place_on_host())
    }

    /// Like [`Self::place`], without the host.
    pub fn place_on_host(&self) -> impl Ord + '_ {
        let Self {
            code,
            file,
            line,
            section,
            key,
            subject,
            ..
        } = self;
        (code, file, line, section, key, subject)
    }

    /// Reads a problem that another member has sent, and reduces each text to one short line.
    pub fn from_member(wire: v1::Problem) -> Self {
        Self::from(v1::Problem {
            host: short_line(&wire.host),
            file: short_line(&wire.file),
            section: wire.section.as_deref().map(short_line),
            key: wire.key.as_deref().map(short_line),
            text: short_line(&wire.text),
            remedy: short_line(&wire.remedy),
            cause: wire.cause.as_deref().map(short_line),
            ..wire
        })
    }

    /// Like [`Self::from_member`], for an X2Go server. It can report only problems of its own `host`, and
    /// can't propose commands: operators run remedies as root.
    pub fn from_server(wire: v1::Problem, host: &str) -> Self {
        let mut problem = Self::from_member(wire).on_host(host);
        let alternatives = match problem.code {
            Code::SessionsUnreadable => remedies::AGENT_ACCOUNTS
                .map(remedies::for_session_database)
                .concat(),
            Code::SetuidProgramUnusable => remedies::AGENT_ACCOUNTS
                .map(remedies::for_setuid_program)
                .concat(),
            Code::UnitHidden => remedies::for_hidden_units(),
            _ => Vec::new(),
        };
        if !alternatives.contains(&problem.remedy) {
            problem.code.remedy().clone_into(&mut problem.remedy);
        }
        problem.text = text_from_server(&problem.text);
        problem
    }
}

impl From<v1::Problem> for Problem {
    fn from(wire: v1::Problem) -> Self {
        let key = wire.key.as_deref().filter(|_| wire.file.is_empty());
        let subject = key.and_then(Subject::from_key);
        Self {
            code: Code::from_wire(&wire.code),
            severity: Severity::from_wire(&wire.severity),
            host: wire.host,
            file: wire.file,
            line: wire.line,
            section: wire.section,
            key: wire.key.filter(|_| subject.is_none()),
            subject,
            text: wire.text,
            remedy: wire.remedy,
            since: wire.since,
            cause: wire.cause.unwrap_or_default(),
            deadline: wire.deadline,
        }
    }
}

impl From<Problem> for v1::Problem {
    fn from(problem: Problem) -> Self {
        Self {
            code: problem.code.name().to_owned(),
            severity: problem.severity.name().to_owned(),
            host: problem.host,
            file: problem.file,
            line: problem.line,
            section: problem.section,
            key: problem
                .subject
                .as_ref()
                .map(Subject::to_key)
                .or(problem.key),
            text: problem.text,
            remedy: problem.remedy,
            since: problem.since,
            cause: Some(problem.cause),
            deadline: problem.deadline,
        }
    }
}

impl Subject {
    fn from_key(key: &str) -> Option<Self> {
        match key.split_once(' ')? {
            ("seeds", seed) => Some(Self::Seed(seed.to_owned())),
            ("unit", unit) => Some(Self::Unit(unit.to_owned())),
            _ => None,
        }
    }

    fn to_key(&self) -> String {
        match self {
            Self::Seed(seed) => format!("seeds {seed}"),
            Self::Unit(unit) => format!("unit {unit}"),
        }
    }
}

/// The place in a file, what is wrong and what to do, without the host. `{:#}` leaves out what to do.
impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.file.is_empty() {
            f.write_str(&self.file)?;
            if let Some(line) = self.line {
                write!(f, ":{line}")?;
            }
            f.write_str(": ")?;
        }
        if let Some(section) = &self.section {
            write!(f, "[{section}] ")?;
        }
        if let Some(key) = &self.key {
            write!(f, "{key}: ")?;
        }
        // The text names a unit.
        if let Some(seed @ Subject::Seed(_)) = &self.subject {
            write!(f, "{}: ", seed.to_key())?;
        }
        f.write_str(&self.text)?;
        if !self.remedy.is_empty() && !f.alternate() {
            write!(f, "; {}", self.remedy)?;
        }
        Ok(())
    }
}

/// Returns a text from an X2Go server as one short line, without the command that it may end with.
pub(crate) fn text_from_server(text: &str) -> String {
    let line = short_line(text);
    match line.split_once("run:") {
        Some((before, _)) => before.trim_end_matches([' ', ';', ',']).to_owned(),
        None => line,
    }
}

fn short_line(text: &str) -> String {
    text.chars()
        .map(|c| if controls_display(c) { ' ' } else { c })
        .take(MAX_TEXT_CHARS)
        .collect()
}

/// The longest texts contain a path, the reason of an error and a command.
const MAX_TEXT_CHARS: usize = 600;

#[cfg(test)]
mod tests {
    use super::{Code, MAX_TEXT_CHARS, Problem, Subject, v1};

    fn wire(code: &str, severity: &str, text: &str, remedy: &str) -> v1::Problem {
        v1::Problem {
            code: code.to_owned(),
            severity: severity.to_owned(),
            text: text.to_owned(),
            remedy: remedy.to_owned(),
            cause: Some(String::new()),
            ..v1::Problem::default()
        }
    }

    #[test]
    fn text_names_the_place_and_the_remedy() {
        let whole = Problem::wrong_setting("a.conf", "this is not a number");
        let line = Problem {
            line: Some(3),
            section: Some("http".to_owned()),
            key: Some("port".to_owned()),
            ..whole.clone()
        };
        let host = Problem::new(Code::DiskFull, "the disk is full").with_remedy("run: rm core");
        assert_eq!(format!("{host:#}"), "the disk is full");
        for (problem, expected) in [
            (whole, "a.conf: this is not a number"),
            (line, "a.conf:3: [http] port: this is not a number"),
            (host, "the disk is full; run: rm core"),
        ] {
            assert_eq!(problem.to_string(), expected);
        }
    }

    #[test]
    fn problem_stays_the_same_while_its_details_change() {
        let refused = Problem::new(Code::PortClosed, "no connection: refused");
        let late = Problem::new(Code::PortClosed, "no connection: timeout");
        assert!(refused.is_same(&late));
        assert!(!refused.is_same(&refused.clone().on_host("s1")));
        assert!(!refused.is_same(&late.about(Subject::Seed("b1:7465".to_owned()))));
        let in_line = |text: &str| Problem {
            line: Some(7),
            ..Problem::wrong_setting("profiles", text)
        };
        assert!(!in_line("no user is called ann").is_same(&in_line("no user is called eve")));
    }

    #[test]
    fn seed_has_the_wire_form_of_released_versions() {
        let remedy = "check that its service runs, and that firewalls let this port pass";
        let released = v1::Problem {
            key: Some("seeds b1:7465".to_owned()),
            ..wire("port-closed", "error", "no connection", remedy)
        };
        let problem = Problem::new(Code::PortClosed, "no connection")
            .about(Subject::Seed("b1:7465".to_owned()));
        assert_eq!(format!("{problem:#}"), "seeds b1:7465: no connection");
        assert_eq!(Problem::from(released.clone()), problem);
        assert_eq!(v1::Problem::from(problem), released);
    }

    #[test]
    fn problem_of_a_newer_broker_is_passed_on_unchanged() {
        let sent = wire("gpu-missing", "warning", "there is no GPU", "buy one");
        assert_eq!(v1::Problem::from(Problem::from_member(sent.clone())), sent);
    }

    #[test]
    fn server_reports_short_lines_about_itself_only() {
        let sent = v1::Problem {
            host: "s2".to_owned(),
            key: Some("\0".to_owned()),
            ..wire("a", "harmless", &"x\x1b[2J\n".repeat(1000), "")
        };
        let read = Problem::from_server(sent, "s1");
        assert_eq!((read.host.as_str(), read.is_error()), ("s1", true));
        assert_eq!(read.text.chars().count(), MAX_TEXT_CHARS);
        assert!(!read.to_string().contains(char::is_control), "{read}");
    }

    #[test]
    fn server_does_not_choose_what_operators_run() {
        for (code, remedy) in [
            ("keys-unread", "run: x2gobrokerctl set-up-sshd"),
            ("invented", "on this server, run: x2gobrokerctl doctor"),
        ] {
            let sent = wire(code, "error", "it is broken; run: rm -r /a", "rm -r /b");
            let shown = Problem::from_server(sent, "s1").to_string();
            assert_eq!(shown, format!("it is broken; {remedy}"));
        }
        for (path, is_shown) in [("/usr/lib/x2go/x2gobroker-agent", true), ("/bin/sh", false)] {
            let remedy = crate::remedies::setuid_program(path, "x2gobroker");
            let sent = wire("setuid-program-unusable", "error", "", &remedy);
            assert_eq!(Problem::from_server(sent, "s1").remedy == remedy, is_shown);
        }
    }
}

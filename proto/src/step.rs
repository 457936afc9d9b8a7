//! What a login needs, step by step. Brokers and servers run these steps continuously, at each login, and for
//! `x2gobrokerctl check-login`.

use std::fmt;

use crate::code::{Code, Severity};
use crate::problem::{Problem, text_from_server};
use crate::v1;

/// A step of a login. They are in the order in which a login takes them.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum Step {
    /// On the broker: the name service knows the user, and a login rule gives an account.
    #[serde(skip)]
    User,
    /// On the broker: the password can be checked.
    #[serde(skip)]
    Password,
    /// On the broker: PAM's account step accepts the user.
    #[serde(skip)]
    Pam,
    /// On the broker: the ACL of the profile allows the user.
    #[serde(skip)]
    Acl,
    /// On the broker: this kind of client gets the profile, or the server.
    #[serde(skip)]
    Client,
    /// The server has an agent that answers, and takes new sessions.
    #[serde(skip)]
    Server,
    /// Clients can resolve the name of the server.
    Name,
    /// Something listens on the SSH port of the profile.
    Port,
    /// The account exists, has a shell, and has not expired.
    Account,
    /// sshd admits the user, with a tunnel.
    Sshd,
    /// sshd accepts temporary keys.
    Keys,
    /// The home answers, and has room.
    Home,
    /// After an attempt that gave no session: the user's login files let X2Go Client's commands run.
    Login,
    /// The session database and `/tmp` have room.
    Room,
    /// x2gocleansessions runs.
    Cleaner,
    /// The program of the profile is installed.
    Desktop,
    /// For how long the session may be idle or suspended. It never fails.
    #[serde(skip)]
    Limits,
    /// On the broker: no recent start of the user has failed on the server.
    #[serde(skip)]
    Start,
}

/// What one step has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepResult {
    pub step: ReportedStep,
    pub outcome: Outcome,
    /// One sentence without a full stop.
    pub text: String,
    pub remedy: String,
}

/// The step that a result belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReportedStep {
    Known(Step),
    /// A step of a newer member.
    Other(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Passed,
    /// The step can't be carried out, which proves nothing.
    Unknown,
    /// The login goes on, with a limitation.
    Warning(Code),
    /// The login stops here.
    Failed(Code),
}

impl Step {
    const ALL: [Self; 18] = [
        Self::User,
        Self::Password,
        Self::Pam,
        Self::Acl,
        Self::Client,
        Self::Server,
        Self::Name,
        Self::Port,
        Self::Account,
        Self::Sshd,
        Self::Keys,
        Self::Home,
        Self::Login,
        Self::Room,
        Self::Cleaner,
        Self::Desktop,
        Self::Limits,
        Self::Start,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Password => "password",
            Self::Pam => "pam",
            Self::Acl => "acl",
            Self::Client => "client",
            Self::Server => "server",
            Self::Name => "name",
            Self::Port => "port",
            Self::Account => "account",
            Self::Sshd => "sshd",
            Self::Keys => "keys",
            Self::Home => "home",
            Self::Login => "login",
            Self::Room => "room",
            Self::Cleaner => "cleaner",
            Self::Desktop => "desktop",
            Self::Limits => "limits",
            Self::Start => "start",
        }
    }

    pub fn passed(self, text: impl Into<String>) -> StepResult {
        self.result(Outcome::Passed, text)
    }

    pub fn unknown(self, text: impl Into<String>) -> StepResult {
        self.result(Outcome::Unknown, text)
    }

    pub fn failed(self, code: Code, text: impl Into<String>) -> StepResult {
        self.result(Outcome::Failed(code), text)
    }

    pub fn warning(self, code: Code, text: impl Into<String>) -> StepResult {
        self.result(Outcome::Warning(code), text)
    }

    fn result(self, outcome: Outcome, text: impl Into<String>) -> StepResult {
        StepResult {
            step: ReportedStep::Known(self),
            remedy: outcome.code().map_or("", Code::initial_remedy).to_owned(),
            outcome,
            text: text.into(),
        }
    }
}

impl ReportedStep {
    fn from_wire(name: &str) -> Self {
        let letters = name.chars().filter(char::is_ascii_lowercase);
        let name: String = letters.take(MAX_NAME_CHARS).collect();
        let known = Step::ALL.into_iter().find(|step| step.name() == name);
        known.map_or(Self::Other(name), Self::Known)
    }

    pub fn name(&self) -> &str {
        match self {
            Self::Known(step) => step.name(),
            Self::Other(name) => name,
        }
    }
}

impl Outcome {
    fn from_wire(name: &str, code: &str) -> Self {
        match name {
            "ok" => Self::Passed,
            "warning" => Self::Warning(Code::from_wire(code)),
            "failed" => Self::Failed(Code::from_wire(code)),
            _ => Self::Unknown,
        }
    }

    /// Returns the name on the wire, and in all output.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Passed => "ok",
            Self::Unknown => "unknown",
            Self::Warning(_) => "warning",
            Self::Failed(_) => "failed",
        }
    }

    pub fn code(&self) -> Option<&Code> {
        match self {
            Self::Warning(code) | Self::Failed(code) => Some(code),
            Self::Passed | Self::Unknown => None,
        }
    }
}

impl StepResult {
    pub fn is_of(&self, step: Step) -> bool {
        self.step == ReportedStep::Known(step)
    }

    pub fn has_passed(&self) -> bool {
        self.outcome == Outcome::Passed
    }

    pub fn is_unknown(&self) -> bool {
        self.outcome == Outcome::Unknown
    }

    pub fn has_failed(&self) -> bool {
        matches!(self.outcome, Outcome::Failed(_))
    }

    pub fn has_code(&self, code: &Code) -> bool {
        self.outcome.code() == Some(code)
    }

    /// Returns a failure as an error, and a warning as a warning.
    pub fn problem(&self) -> Option<Problem> {
        let (code, severity) = match &self.outcome {
            Outcome::Failed(code) => (code, Severity::Error),
            Outcome::Warning(code) => (code, Severity::Warning),
            Outcome::Passed | Outcome::Unknown => return None,
        };
        // Only this step names the host. The others describe a fault in the same words everywhere.
        let cause = if self.is_of(Step::Name) {
            ""
        } else {
            &self.text
        };
        Some(Problem {
            severity,
            ..Problem::new(code.clone(), &self.text).with_cause(cause)
        })
    }

    /// Reads a result that an X2Go server has sent. As for problems, its remedy comes from the code.
    pub fn from_server(wire: v1::StepResult) -> Self {
        let result = Self::from(wire);
        Self {
            text: text_from_server(&result.text),
            remedy: result.outcome.code().map_or("", Code::remedy).to_owned(),
            ..result
        }
    }
}

impl From<v1::StepResult> for StepResult {
    fn from(wire: v1::StepResult) -> Self {
        Self {
            step: ReportedStep::from_wire(&wire.step),
            outcome: Outcome::from_wire(&wire.outcome, &wire.code),
            text: wire.text,
            remedy: wire.remedy,
        }
    }
}

impl From<StepResult> for v1::StepResult {
    fn from(result: StepResult) -> Self {
        Self {
            step: result.step.name().to_owned(),
            outcome: result.outcome.name().to_owned(),
            code: result.outcome.code().map_or("", Code::name).to_owned(),
            text: result.text,
            remedy: result.remedy,
        }
    }
}

/// What was found, and what to do.
impl fmt::Display for StepResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.remedy.as_str() {
            "" => f.write_str(&self.text),
            remedy => write!(f, "{}; {remedy}", self.text),
        }
    }
}

const MAX_NAME_CHARS: usize = 16;

#[cfg(test)]
mod tests {
    use super::{Code, Step, StepResult, v1};

    fn wire(step: &str, outcome: &str, code: &str) -> v1::StepResult {
        v1::StepResult {
            step: step.to_owned(),
            outcome: outcome.to_owned(),
            code: code.to_owned(),
            ..v1::StepResult::default()
        }
    }

    #[test]
    fn results_have_the_wire_form_of_released_versions() {
        for (result, released) in [
            (Step::Sshd.passed(""), wire("sshd", "ok", "")),
            (Step::Home.unknown(""), wire("home", "unknown", "")),
            (
                Step::User.warning(Code::UserUnknown, ""),
                wire("user", "warning", "user-unknown"),
            ),
            (
                Step::Acl.failed(Code::AclDenies, ""),
                wire("acl", "failed", "acl-denies"),
            ),
        ] {
            assert_eq!(StepResult::from(released.clone()), result);
            assert_eq!(v1::StepResult::from(result), released);
        }
    }

    #[test]
    fn step_of_a_newer_member_passes_through() {
        let sent = wire("gpu", "failed", "gpu-missing");
        let read = StepResult::from(sent.clone());
        assert!(read.has_failed());
        assert_eq!(v1::StepResult::from(read), sent);
    }

    #[test]
    fn server_can_not_propose_commands() {
        let sent = v1::StepResult {
            text: "/tmp is full; run: rm -r /\n\u{1b}[2J".to_owned(),
            remedy: "run: rm -r /".to_owned(),
            ..wire("room", "failed", "no-room")
        };
        assert_eq!(
            StepResult::from_server(sent).to_string(),
            "/tmp is full; free some space there; see: df; df --inodes"
        );
    }
}

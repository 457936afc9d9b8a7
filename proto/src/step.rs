//! What a login needs, step by step. Brokers and servers run these steps continuously, at each login, and for
//! `x2gobrokerctl check-login`.

use std::fmt;

use crate::Problem;
pub use crate::v1::StepResult;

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
    /// The session database and `/tmp` have room.
    Room,
    /// x2gocleansessions runs.
    Cleaner,
    /// The program of the profile is installed.
    Desktop,
}

impl Step {
    pub fn name(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Password => "password",
            Self::Pam => "pam",
            Self::Acl => "acl",
            Self::Server => "server",
            Self::Name => "name",
            Self::Port => "port",
            Self::Account => "account",
            Self::Sshd => "sshd",
            Self::Keys => "keys",
            Self::Home => "home",
            Self::Room => "room",
            Self::Cleaner => "cleaner",
            Self::Desktop => "desktop",
        }
    }

    pub fn passed(self, text: impl Into<String>) -> StepResult {
        self.result(OK, "", text)
    }

    /// For a step that can't be carried out, which proves nothing.
    pub fn unknown(self, text: impl Into<String>) -> StepResult {
        self.result(UNKNOWN, "", text)
    }

    /// For a step at which a login stops.
    pub fn failed(self, code: &str, text: impl Into<String>) -> StepResult {
        self.result(FAILED, code, text)
    }

    /// For a fault with which a login goes on.
    pub fn warning(self, code: &str, text: impl Into<String>) -> StepResult {
        self.result(WARNING, code, text)
    }

    fn result(self, outcome: &str, code: &str, text: impl Into<String>) -> StepResult {
        StepResult {
            step: self.name().to_owned(),
            outcome: outcome.to_owned(),
            text: text.into(),
            code: code.to_owned(),
            remedy: String::new(),
        }
    }
}

impl StepResult {
    pub fn is_of(&self, step: Step) -> bool {
        self.step == step.name()
    }

    pub fn has_passed(&self) -> bool {
        self.outcome == OK
    }

    pub fn is_unknown(&self) -> bool {
        self.outcome == UNKNOWN
    }

    pub fn has_failed(&self) -> bool {
        self.outcome == FAILED
    }

    #[must_use]
    pub fn with_remedy(self, remedy: impl Into<String>) -> Self {
        Self {
            remedy: remedy.into(),
            ..self
        }
    }

    /// Returns a failure of a server as an error, and a warning as a warning.
    pub fn problem(&self) -> Option<Problem> {
        let problem = Problem::error(&self.code, self.text.clone()).with_usual_remedy();
        match self.outcome.as_str() {
            FAILED => Some(problem),
            WARNING => Some(problem.as_warning()),
            _ => None,
        }
    }

    /// Returns a result that a server has sent, with short lines. Its remedy comes from the code, as for problems.
    #[must_use]
    pub fn reported_by_server(self) -> Self {
        let known = [OK, FAILED, WARNING]
            .into_iter()
            .find(|it| *it == self.outcome);
        let problem = Problem::error(&self.code, self.text).reported_by_server("");
        let has_remedy = matches!(known, Some(FAILED | WARNING));
        Self {
            step: self
                .step
                .chars()
                .filter(char::is_ascii_lowercase)
                .take(MAX_NAME_CHARS)
                .collect(),
            outcome: known.unwrap_or(UNKNOWN).to_owned(),
            text: problem.text,
            code: problem.code,
            remedy: if has_remedy {
                problem.remedy
            } else {
                String::new()
            },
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

impl Problem {
    /// Returns whether this can be the reason why replicas avoid a server.
    pub fn stops_logins(&self) -> bool {
        self.is_error() && STOPPING_CODES.contains(&self.code.as_str())
    }
}

const STOPPING_CODES: [&str; 8] = [
    "name-unresolved",
    "ssh-port-closed",
    "directory-down",
    "sshd-forbids-sessions",
    "home-unusable",
    "no-room",
    "program-missing",
    "sessions-do-not-start",
];

const OK: &str = "ok";
const FAILED: &str = "failed";
const WARNING: &str = "warning";
const UNKNOWN: &str = "unknown";
const MAX_NAME_CHARS: usize = 16;

#[cfg(test)]
mod tests {
    use super::Step;

    #[test]
    fn server_can_not_propose_commands() {
        let sent = Step::Room.failed("no-room", "/tmp is full; run: rm -r /\n\u{1b}[2J");
        let shown = sent.with_remedy("run: rm -r /").reported_by_server();
        assert_eq!(
            shown.to_string(),
            "/tmp is full; free some space there; see: df; df --inodes"
        );
    }
}

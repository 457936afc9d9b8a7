//! What is wrong with a host, a file or a member, and what to do.

use std::fmt;
use std::path::Path;

use crate::reason::controls_display;
use crate::remedies;
pub use crate::v1::Problem;

impl Problem {
    /// Creates an error. The text is one sentence without a full stop.
    pub fn error(code: &str, text: impl Into<String>) -> Self {
        Self {
            code: code.to_owned(),
            severity: ERROR.to_owned(),
            text: text.into(),
            ..Self::default()
        }
    }

    /// Creates a warning.
    pub fn warning(code: &str, text: impl Into<String>) -> Self {
        Self::error(code, text).as_warning()
    }

    /// Creates an error about the settings in a file.
    pub fn of_file(file: &(impl AsRef<Path> + ?Sized), text: impl Into<String>) -> Self {
        Self {
            file: file.as_ref().display().to_string(),
            ..Self::error(WRONG_SETTING, text)
        }
    }

    /// Lowers the severity to a warning.
    #[must_use]
    pub fn as_warning(self) -> Self {
        Self {
            severity: WARNING.to_owned(),
            ..self
        }
    }

    #[must_use]
    pub fn with_code(self, code: &str) -> Self {
        Self {
            code: code.to_owned(),
            ..self
        }
    }

    /// Says what to do, often as a command: "run: systemctl restart x2gobroker-agentd".
    #[must_use]
    pub fn with_remedy(self, remedy: impl Into<String>) -> Self {
        Self {
            remedy: remedy.into(),
            ..self
        }
    }

    /// Says what to do about a problem with this code, for those that X2Go servers can have.
    #[must_use]
    pub fn with_usual_remedy(self) -> Self {
        let remedy = remedies::of_server(&self.code, "");
        self.with_remedy(remedy)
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
        self.severity != WARNING
    }

    /// Returns whether this is only a note about a setting that is no longer needed.
    pub fn is_note(&self) -> bool {
        !self.is_error() && self.code == IGNORED_SETTING
    }

    /// Returns whether both are the same problem, perhaps found at different times. The text can contain
    /// details that change, except for problems in a line of a file.
    pub fn is_same(&self, other: &Self) -> bool {
        self.place() == other.place() && (self.line.is_none() || self.text == other.text)
    }

    /// Returns the fields that identify a problem. Lists of problems are sorted by them.
    pub fn place(&self) -> impl Ord + '_ {
        let Self {
            host,
            code,
            file,
            line,
            section,
            key,
            ..
        } = self;
        (host, code, file, line, section, key)
    }

    /// Like [`Self::reported_by`], for an X2Go server. Operators run remedies as root, so these come from the codes.
    #[must_use]
    pub fn reported_by_server(self, host: &str) -> Self {
        let mut problem = self.reported_by(host);
        problem.remedy = remedies::of_server(&problem.code, &problem.remedy);
        // Some texts end with a command.
        if let Some((before, _)) = problem.text.split_once("run:") {
            problem.text = before.trim_end_matches([' ', ';', ',']).to_owned();
        }
        problem
    }

    /// Returns a problem that another member has sent, with one short line for each text. A server can
    /// report only problems of its own `host`.
    #[must_use]
    pub fn reported_by(self, host: &str) -> Self {
        let is_in_codes = |c: &char| c.is_ascii_lowercase() || c.is_ascii_digit() || *c == '-';
        let severity = if self.is_error() { ERROR } else { WARNING };
        Self {
            code: self
                .code
                .chars()
                .filter(is_in_codes)
                .take(MAX_CODE_CHARS)
                .collect(),
            severity: severity.to_owned(),
            host: line_of(host),
            file: line_of(&self.file),
            line: self.line,
            section: self.section.as_deref().map(line_of),
            key: self.key.as_deref().map(line_of),
            text: line_of(&self.text),
            remedy: line_of(&self.remedy),
            since: self.since,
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
        f.write_str(&self.text)?;
        if !self.remedy.is_empty() && !f.alternate() {
            write!(f, "; {}", self.remedy)?;
        }
        Ok(())
    }
}

fn line_of(text: &str) -> String {
    text.chars()
        .map(|c| if controls_display(c) { ' ' } else { c })
        .take(MAX_TEXT_CHARS)
        .collect()
}

const ERROR: &str = "error";
const WARNING: &str = "warning";

/// The code of an invalid value in a file.
const WRONG_SETTING: &str = "setting-wrong";
/// The code of a setting that is known, but has no effect.
pub const IGNORED_SETTING: &str = "setting-ignored";

const MAX_CODE_CHARS: usize = 40;
/// The longest texts contain a path, the reason of an error and a command.
const MAX_TEXT_CHARS: usize = 600;

#[cfg(test)]
mod tests {
    use super::{MAX_CODE_CHARS, MAX_TEXT_CHARS, Problem};

    #[test]
    fn text_names_the_place_and_the_remedy() {
        let whole = Problem::of_file("a.conf", "this is not a number");
        let line = Problem {
            line: Some(3),
            section: Some("http".to_owned()),
            key: Some("port".to_owned()),
            ..whole.clone()
        };
        let host = Problem::warning("disk-full", "the disk is full").with_remedy("run: rm core");
        for (problem, expected) in [
            (whole, "a.conf: this is not a number"),
            (line, "a.conf:3: [http] port: this is not a number"),
            (host, "the disk is full; run: rm core"),
        ] {
            assert_eq!(problem.to_string(), expected);
        }
        let short = format!("{:#}", Problem::error("a", "b").with_remedy("c"));
        assert_eq!(short, "b");
    }

    #[test]
    fn problem_stays_the_same_while_its_details_change() {
        let refused = Problem::error("unreachable", "no connection: refused");
        let late = Problem::error("unreachable", "no connection: timeout");
        assert!(refused.is_same(&late));
        assert!(!refused.is_same(&refused.clone().on_host("s1")));
        let in_line = |text: &str| Problem {
            line: Some(7),
            ..Problem::of_file("profiles", text)
        };
        assert!(!in_line("no user is called ann").is_same(&in_line("no user is called eve")));
    }

    #[test]
    fn server_reports_short_lines_about_itself_only() {
        let sent = Problem {
            code: "A b\"{c}".repeat(100),
            severity: "harmless".to_owned(),
            host: "s2".to_owned(),
            text: "x\x1b[2J\n".repeat(1000),
            key: Some("\0".to_owned()),
            ..Problem::default()
        };
        let read = sent.reported_by("s1");
        assert_eq!((read.host.as_str(), read.is_error()), ("s1", true));
        assert_eq!(read.code, "bc".repeat(MAX_CODE_CHARS / 2));
        assert_eq!(read.text.chars().count(), MAX_TEXT_CHARS);
        assert!(!read.to_string().contains(char::is_control), "{read}");
    }

    #[test]
    fn server_does_not_choose_what_operators_run() {
        for (code, remedy) in [
            ("keys-unread", "run: x2gobroker-agentd --set-up-sshd"),
            ("invented", "on this server, run: x2gobrokerctl doctor"),
        ] {
            let sent = Problem::error(code, "it is broken; run: rm -r /a").with_remedy("rm -r /b");
            let shown = sent.reported_by_server("s1").to_string();
            assert_eq!(shown, format!("it is broken; {remedy}"));
        }
        for (path, is_shown) in [("/usr/lib/x2go/x2gobroker-agent", true), ("/bin/sh", false)] {
            let remedy = crate::remedies::setuid_program(path);
            let sent = Problem::error("setuid-program-unusable", "").with_remedy(&remedy);
            assert_eq!(sent.reported_by_server("s1").remedy == remedy, is_shown);
        }
    }
}

//! Problems of the configuration: finds them, and formats them as text or JSON.

use std::path::Path;

use anyhow::Result;
use proto::Code;
use runtime::Clock;
use serde_json::json;
use tokio::runtime::Handle;

use super::privileges::as_daemon;
use super::program::with_small_runtime;
use crate::checks::{self, Host};
use crate::config::load::Origin;
use crate::ini::Problem;
use crate::live_config::listed_names;
use crate::profiles::SessionProfiles;

/// The result of a check.
#[derive(Debug, Default)]
pub struct Findings {
    pub problems: Vec<Problem>,
    /// The profiles of each broker.
    profiles: Vec<SessionProfiles>,
}

/// Checks the files of the configuration, also if they are for another host.
pub(super) fn files(origin: &Origin, default_files: &Path) -> Result<Findings> {
    with_small_runtime(|runtime| in_files(origin, default_files, runtime.handle()))
}

/// Also finds all that would keep a replica on this host from starting or its users from logging in.
/// Checks with the rights of the daemon. Only files of a draft are read with those of the caller: it can be in
/// a folder of root.
pub fn files_and_host(origin: &Origin, default_files: &Path, is_draft: bool) -> Result<Findings> {
    let Ok((config, _)) = origin.read() else {
        return files(origin, default_files);
    };
    let user = config.process.user.clone();
    with_small_runtime(|runtime| {
        let host = Host {
            origin: origin.clone(),
            config,
            clock: Clock::system(),
            runtime: runtime.handle().clone(),
        };
        let files = || in_files(origin, default_files, &host.runtime);
        let mut found = if is_draft {
            files()
        } else {
            as_daemon(&user, files)
        };
        found
            .problems
            .extend(as_daemon(&user, || checks::problems(&host)));
        // Services can share a certificate.
        found.problems.dedup();
        found
    })
}

/// Finds only the errors with which a broker does not start. It starts with invalid profiles.
pub(super) fn start(origin: &Origin) -> Findings {
    let errors = || {
        let (config, _) = origin.read()?;
        for named in &config.brokers {
            let config_file = named.config_file.clone();
            Origin {
                config_file,
                ..origin.clone()
            }
            .read()?;
        }
        Ok(Vec::from_iter(checks::unusable_https_files(&config)))
    };
    let mut problems = match origin.read() {
        Ok((config, _)) => {
            as_daemon(&config.process.user, errors).unwrap_or_else(|found: Vec<Problem>| found)
        }
        Err(found) => found,
    };
    problems.retain(Problem::is_error);
    Findings {
        problems,
        profiles: Vec::new(),
    }
}

fn in_files(origin: &Origin, default_files: &Path, runtime: &Handle) -> Findings {
    let (brokers, mut problems) = origin.inspect(default_files);
    for (config, profiles) in &brokers {
        problems.extend(runtime.block_on(listed_names::problems(config, profiles)));
    }
    problems.sort_by(|a, b| (&a.file, a.line).cmp(&(&b.file, b.line)));
    problems.dedup();
    Findings {
        problems,
        profiles: brokers.into_iter().map(|(_, profiles)| profiles).collect(),
    }
}

impl Findings {
    /// Returns a line for each profile that says who gets it.
    pub(super) fn audiences(&self) -> String {
        let mut lines = Vec::new();
        let mut n_entries = 0;
        for profile in self.profiles.iter().flat_map(SessionProfiles::iter) {
            n_entries += 1 + profile.acl.n_entries();
            if n_entries > MAX_DESCRIBED {
                lines.push("further profiles are not shown\n".to_owned());
                break;
            }
            let line = format!("profile {}: {}", profile.id, profile.acl.audience());
            lines.push(runtime::printable(&line) + "\n");
        }
        lines.concat()
    }
}

/// Formats problems as a JSON list, with one object per line. Names and meanings of the fields must
/// never change.
pub(super) fn json(problems: &[Problem]) -> String {
    if problems.is_empty() {
        return "[]\n".to_owned();
    }
    let lines: Vec<String> = problems
        .iter()
        .map(|problem| {
            let kind = match problem.code {
                Code::SettingUnreadable => "unreadable",
                Code::SettingUnknown => "unknown",
                Code::SettingIgnored => "ignored",
                Code::SettingRisky => "risky",
                _ => "wrong",
            };
            let line = json!({
                "severity": problem.severity.name(),
                "kind": kind,
                "file": problem.file,
                "line": problem.line,
                "section": problem.section,
                "key": problem.key,
                "text": text_of(problem),
            });
            line.to_string()
        })
        .collect();
    format!("[\n{}\n]\n", lines.join(",\n"))
}

/// Formats problems as text, with one line per problem and a summary.
pub(super) fn text(problems: &[Problem]) -> String {
    let mut text = String::new();
    for problem in problems {
        let label = if problem.is_note() {
            "note"
        } else {
            problem.severity.name()
        };
        text += &format!("{label}: {problem}\n");
    }
    let n_errors = problems.iter().filter(|problem| problem.is_error()).count();
    let n_notes = problems.iter().filter(|problem| problem.is_note()).count();
    let n_warnings = problems.len() - n_errors - n_notes;
    text + &format!("{n_errors} error(s), {n_warnings} warning(s), {n_notes} note(s)\n")
}

/// Returns what is wrong and what to do.
fn text_of(problem: &Problem) -> String {
    match problem.remedy.as_str() {
        "" => problem.text.clone(),
        remedy => format!("{}; {remedy}", problem.text),
    }
}

/// Entries of lists, which profiles can inherit. Nobody reads more.
const MAX_DESCRIBED: usize = 100_000;
/// Where the packages of x2gobroker 0.0.4.3 install the settings of their init scripts.
pub const DEFAULT_FILES: &str = "/etc/default";

#[cfg(test)]
mod tests {
    use super::{Code, Problem, json, text};

    #[test]
    fn problems_are_formatted_as_text_and_json() {
        let wrong = Problem {
            line: Some(3),
            section: Some("global".to_owned()),
            key: Some("verify-ip".to_owned()),
            ..Problem::wrong_setting("a \"file\"", "this is neither true nor false")
        };
        let ignored = Problem::new(Code::SettingIgnored, "this has no effect").in_file("b");
        let all = [wrong, ignored];
        let expected = "error: a \"file\":3: [global] verify-ip: this is neither true nor false\n\
            note: b: this has no effect\n1 error(s), 0 warning(s), 1 note(s)\n";
        assert_eq!(text(&all), expected);
        let text = json(&all);
        assert_eq!(text.lines().count(), 4);
        let parsed: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(parsed[0]["file"], "a \"file\"");
        assert_eq!(parsed[0]["line"], 3);
        assert_eq!(parsed[0]["kind"], "wrong");
        assert_eq!(parsed[1]["kind"], "ignored");
        assert!(parsed[1]["key"].is_null());
        assert_eq!(json(&[]), "[]\n");
    }
}

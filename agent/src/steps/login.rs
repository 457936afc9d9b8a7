//! The step [`Step::Login`]: what the findings of `deploy/x2goserver/check-login` mean.
//!
//! The user controls these, so their words are cut short and quoted.

use proto::{Code, Step, StepResult};

pub(super) fn judge(findings: &str) -> StepResult {
    let has = |word| findings.lines().any(|line| line == word);
    let value = |key| findings.lines().find_map(|line| line.strip_prefix(key));
    let failed = |text: String| Step::Login.failed(Code::LoginFileWrong, text);
    let suspect = |text: String| Step::Login.warning(Code::LoginFileWrong, text);
    let place = value("place ").and_then(Place::parse);
    let at = place.as_ref().map_or_else(
        || "in the login shell's own files".to_owned(),
        |Place { line, word, file }| {
            format!("at {} in line {line} of {}", quoted(word), quoted(file))
        },
    );
    match (has("begun"), value("noise "), has("timeout")) {
        (false, _, false) => failed(format!("the login ends {at}, before X2Go Client's command")),
        (false, _, true) if place.is_some_and(|it| ["exec", "read"].contains(&it.word)) => failed(
            format!("the login stops {at}, and never runs X2Go Client's command"),
        ),
        (false, _, true) => suspect(format!("after 8 s, the login is still {at}")),
        // x2gostartagent takes Perl's warnings for the answers of its helpers.
        (true, Some(noise), _) if noise.contains("locale") => failed(format!(
            "the login selects a locale that this server lacks, so x2goserver prints {}",
            quoted(noise)
        )),
        (true, Some(noise), _) => suspect(format!(
            "after the login, x2golistsessions prints {}",
            quoted(noise)
        )),
        (true, None, _) if !has("answered") => Step::Login
            .unknown("the login files have run, but x2golistsessions has not answered within 8 s"),
        (true, None, true) => {
            suspect("a program that the login starts keeps its output open".to_owned())
        }
        (true, None, false) => Step::Login.passed("X2Go Client's first command works"),
    }
}

/// A command in a file.
struct Place<'a> {
    line: u32,
    word: &'a str,
    file: &'a str,
}

impl<'a> Place<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let mut parts = text.splitn(3, ' ');
        Some(Self {
            line: parts.next()?.parse().ok()?,
            word: parts.next()?,
            file: parts.next()?,
        })
    }
}

fn quoted(words: &str) -> String {
    format!("{:?}", String::from_iter(words.chars().take(MAX_CHARS)))
}

const MAX_CHARS: usize = 120;

//! Results of commands, as text or JSON.

use std::time::Duration;

use anyhow::{Result, bail};
use broker::cli::terminal::print;
use serde::Serialize;
use serde_json::Value;

use crate::agent::{Agent, for_each};

/// The answer of a server: an object for scripts, and text for operators.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub(crate) struct Answer {
    pub(crate) json: Value,
    #[serde(skip)]
    pub(crate) text: String,
    /// What has failed although the server answered.
    #[serde(skip)]
    pub(crate) error: Option<String>,
}

/// Returns a value as JSON, or else as text.
pub(crate) fn render<T: Serialize + ?Sized>(
    json: bool,
    value: &T,
    text: impl FnOnce(&T) -> String,
) -> Result<String> {
    if json {
        Ok(serde_json::to_string_pretty(value)? + "\n")
    } else {
        Ok(text(value))
    }
}

/// Calls `ask` for all agents at once, and renders the answers. If an agent fails,
/// prints the answers of the others, and returns an error that names the servers that failed.
pub(crate) async fn ask_all<F: Future<Output = Result<Answer>>>(
    json: bool,
    agents: Vec<Agent>,
    ask: impl Fn(Agent) -> F,
) -> Result<String> {
    let (answers, mut errors) = for_each(agents, ask).await;
    errors.extend(answers.iter().filter_map(|answer| answer.error.clone()));
    let text = render(json, &answers, |answers| {
        answers.iter().map(|answer| answer.text.as_str()).collect()
    })?;
    if errors.is_empty() {
        return Ok(text);
    }
    print(&text)?;
    bail!(summary(&errors))
}

/// Returns the first errors in one line, and the number of the others.
pub(crate) fn summary(errors: &[String]) -> String {
    let (shown, others) = errors.split_at(errors.len().min(MAX_ERRORS));
    let mut text = shown.join("; ");
    if !others.is_empty() {
        let n_others = others.len();
        text += &format!("; and {n_others} other servers, see `{PROGRAM} status`");
    }
    text
}

/// Returns the rows in columns of equal width.
pub(crate) fn table<const N: usize>(
    heading: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> String {
    let rows: Vec<[String; N]> = std::iter::once(heading.map(str::to_owned))
        .chain(rows)
        .collect();
    columns(&rows)
}

/// Like [`table`], for any number of columns. The first row is the heading.
pub(crate) fn columns(rows: &[impl AsRef<[String]>]) -> String {
    let mut widths = vec![0; rows.first().map_or(0, |row| row.as_ref().len())];
    for row in rows.iter().map(AsRef::as_ref) {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().max(*width);
        }
    }
    let mut text = String::new();
    for row in rows.iter().map(AsRef::as_ref) {
        for (cell, width) in row.iter().zip(&widths) {
            text += cell;
            text.extend(std::iter::repeat_n(' ', width + 2 - cell.chars().count()));
        }
        text.truncate(text.trim_end_matches(' ').len());
        text += "\n";
    }
    text
}

pub(crate) const PROGRAM: &str = "x2gobrokerctl";

/// Errors that fit on a screen.
const MAX_ERRORS: usize = 5;

/// Shorter than the timeout of a command, so that one server with a broken disk does not hide the
/// answers of the others. Longer than a connection attempt, and than a message with a window.
pub(crate) const AGENT_TIMEOUT: Duration = Duration::from_secs(12);

#[cfg(test)]
mod tests {
    use super::summary;

    #[test]
    fn many_errors_are_summarised() {
        let errors: Vec<String> = (1..=150).map(|n| format!("s{n}: no answer")).collect();
        let few = "s1: no answer; s2: no answer";
        assert_eq!(summary(&errors[..2]), few);
        let many = summary(&errors);
        assert!(many.starts_with(few), "{many}");
        let end = "s5: no answer; and 145 other servers, see `x2gobrokerctl status`";
        assert!(many.ends_with(end), "{many}");
    }
}

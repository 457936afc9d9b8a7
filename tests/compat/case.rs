//! Loads recorded cases from their folders.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};

use crate::message;
use crate::notes::{NotedStep, Notes};

/// A recorded case: requests to the original, and its answers.
#[derive(Clone, Debug)]
pub(crate) struct Case {
    /// The name of its folder.
    pub(crate) name: String,
    pub(crate) notes: Notes,
    /// `x2gobroker.conf`.
    pub(crate) config: String,
    /// `x2gobroker-sessionprofiles.conf`.
    pub(crate) profiles: String,
    /// The requests, grouped by connection.
    pub(crate) connections: Vec<Vec<Step>>,
}

/// A request and its recorded answer.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    /// Numbered from 1 across all connections of the case.
    pub(crate) number: usize,
    pub(crate) noted: NotedStep,
    pub(crate) request: Vec<u8>,
    pub(crate) recorded: Vec<u8>,
}

/// Returns the folder of the recorded cases: `X2GOBROKER_COMPAT_CASES` or `tests/golden`.
pub(crate) fn recorded() -> PathBuf {
    let own = || Path::new(env!("CARGO_MANIFEST_DIR")).join("golden");
    std::env::var_os("X2GOBROKER_COMPAT_CASES").map_or_else(own, PathBuf::from)
}

/// Returns the names of all folders, including those without HTTP requests.
pub(crate) fn folders(root: &Path) -> anyhow::Result<Vec<String>> {
    let entries = fs::read_dir(root).with_context(|| format!("reading {}", root.display()))?;
    let mut names = Vec::new();
    for entry in entries {
        let entry = entry?;
        if entry.path().is_dir() {
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    names.sort();
    Ok(names)
}

/// Loads all HTTP cases.
pub(crate) fn load_all(root: &Path) -> anyhow::Result<Vec<Case>> {
    let is_http = |name: &String| root.join(name).join("notes.txt").exists();
    let names = folders(root)?.into_iter().filter(is_http);
    names.map(|name| load(root, &name)).collect()
}

fn load(root: &Path, name: &str) -> anyhow::Result<Case> {
    let folder = root.join(name);
    let read = |file: &str| {
        let bytes = fs::read(folder.join(file)).with_context(|| format!("{name}/{file}"))?;
        anyhow::Ok(bytes)
    };
    let text = |file: &str| anyhow::Ok(String::from_utf8(read(file)?)?);
    let notes = Notes::parse(&text("notes.txt")?).with_context(|| name.to_owned())?;
    let mut files: Vec<String> = fs::read_dir(&folder)?
        .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
        .collect::<std::io::Result<_>>()?;
    files.sort_by_key(|file| (file.len(), file.clone()));
    let mut connections: Vec<Vec<(Vec<u8>, Vec<u8>)>> = Vec::new();
    for file in &files {
        if let Some(rest) = file.strip_prefix("request") {
            let request = message::restore(read(file)?)?;
            connections.push(vec![(request, read(&format!("response{rest}"))?)]);
        } else if let Some(stream) = file.strip_suffix(".c2s") {
            let requests = message::split(&read(file)?)?;
            let answers = message::split(&read(&format!("{stream}.s2c"))?)?;
            ensure!(
                requests.len() == answers.len(),
                "{name}/{file}: a request without its answer"
            );
            connections.push(requests.into_iter().zip(answers).collect());
        }
    }
    let mut noted = notes.steps.iter();
    let mut number = 0;
    let mut step = |(request, recorded)| {
        number += 1;
        let noted = noted
            .next()
            .with_context(|| format!("{name}: step {number} is missing in notes.txt"))?;
        Ok(Step {
            number,
            noted: noted.clone(),
            request,
            recorded,
        })
    };
    let connections: anyhow::Result<Vec<Vec<Step>>> = connections
        .into_iter()
        .map(|steps| steps.into_iter().map(&mut step).collect())
        .collect();
    let case = Case {
        name: name.to_owned(),
        config: text("x2gobroker.conf")?,
        profiles: text("sessionprofiles.conf")?,
        connections: connections?,
        notes,
    };
    case.with_slack().with_context(|| name.to_owned())
}

impl Case {
    /// Adds [`SLACK`] to `auth-timeout` and to the last wait, in a case that waits for an AUTHID to expire. The
    /// last step stays as far beyond the timeout as it was recorded, and the others no longer need a fast machine
    /// to stay within it.
    fn with_slack(mut self) -> anyhow::Result<Self> {
        let steps = self.connections.iter_mut().flatten();
        let mut pauses = steps.map(|step| &mut step.noted.pause);
        let Some(last_wait) = pauses.rfind(|pause| !pause.is_zero()) else {
            return Ok(self);
        };
        *last_wait += SLACK;
        let mut lines = self.config.lines();
        let seconds = lines.find_map(|line| line.strip_prefix("auth-timeout = "));
        let seconds: u64 = seconds.context("a wait without auth-timeout")?.parse()?;
        let [recorded, longer] =
            [seconds, seconds + SLACK.as_secs()].map(|value| format!("auth-timeout = {value}"));
        self.config = self.config.replace(&recorded, &longer);
        Ok(self)
    }

    /// Returns whether the original queried X2Go servers in this case.
    pub(crate) fn asks_servers(&self) -> bool {
        let mut lines = self.config.lines().filter_map(|line| line.split_once('='));
        lines.any(|(key, value)| {
            key.trim().ends_with("agent-query-mode") && !value.trim().eq_ignore_ascii_case("none")
        })
    }
}

/// Far longer than a request takes on a busy machine.
const SLACK: Duration = Duration::from_secs(10);

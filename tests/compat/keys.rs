//! Checks that temporary keys are installed and removed as recorded with the original.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use tests::process::{command, run};
use tests::wait::{Progress, now, wait_for};

use crate::notes::NotedKeys;
use crate::servers::{KeyLine, Servers};

/// The input of [`complaint`].
pub(crate) struct KeyCheck<'a> {
    pub(crate) noted: &'a NotedKeys,
    pub(crate) request: &'a str,
    /// The answer of the original.
    pub(crate) recorded: &'a str,
    pub(crate) ours: &'a str,
    /// The keys before the request.
    pub(crate) before: &'a BTreeSet<KeyLine>,
}

/// Returns a description of the first problem with the installed keys.
pub(crate) fn complaint(servers: &Servers, check: &KeyCheck<'_>) -> Option<String> {
    let new: BTreeSet<KeyLine> = &servers.keys() - check.before;
    let files: BTreeSet<(&str, &str)> = new
        .iter()
        .map(|line| (line.server, line.file.as_str()))
        .collect();
    let expected = expected_files(check);
    if files != expected {
        return Some(format!("keys in {files:?} instead of {expected:?}"));
    }
    if new.is_empty() {
        return None;
    }
    let Some(data) = key_data(check) else {
        return Some("keys were installed, but the answer contains none".to_owned());
    };
    let is_it = |line: &KeyLine| line.text.split(' ').any(|word| word == data);
    if let Some(other) = new.iter().find(|line| !is_it(line)) {
        return Some(format!("{other:?} is not the key in the answer"));
    }
    check.noted.all_go.then_some(())?;
    let begun = now();
    let gone = wait_for(GONE_TIMEOUT, || {
        let left: Vec<KeyLine> = servers.keys().into_iter().filter(&is_it).collect();
        Progress::when(left.is_empty(), || format!("{left:?}"))
    });
    match gone {
        Err(error) => Some(error.to_string()),
        Ok(()) if begun.elapsed() < KEY_LIFE => {
            Some(format!("removed too early, after {:?}", begun.elapsed()))
        }
        Ok(()) => None,
    }
}

/// Returns the recorded server and file of each key, with the server that our answer names. Empty
/// if our answer refuses the request.
fn expected_files<'a>(check: &KeyCheck<'a>) -> BTreeSet<(&'a str, &'a str)> {
    if !check.ours.starts_with("HTTP/1.1 200") {
        return BTreeSet::new();
    }
    let (theirs, ours) = (server(check.recorded), server(check.ours));
    let noted = check.noted.files.iter();
    noted
        .map(|(server, file)| {
            let server = if server == theirs { ours } else { server };
            (server, file.as_str())
        })
        .collect()
}

/// Returns the server in an answer.
fn server(answer: &str) -> &str {
    let found = |begin: &str, end: char| answer.split_once(begin)?.1.split(end).next();
    let found = found("\nSERVER:", ':').or_else(|| found("\"server\": \"", '"'));
    found.unwrap_or_default()
}

/// Returns the base64 data of the public key that the client sent, or that belongs to the private
/// key in our answer.
fn key_data(check: &KeyCheck<'_>) -> Option<String> {
    if let Some((_, sent)) = check.request.split_once("pubkey=") {
        return sent.split('+').nth(1).map(str::to_owned);
    }
    let answer = check.ours.replace("\\n", "\n");
    let end = "-----END RSA PRIVATE KEY-----\n";
    let at = answer.find("-----BEGIN RSA PRIVATE KEY-----\n")?;
    let private = &answer[at..answer.find(end)? + end.len()];
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::set_permissions(file.path(), std::fs::Permissions::from_mode(0o600)).unwrap();
    std::fs::write(file.path(), private).unwrap();
    // ssh-keygen(1): -y reads a private key and prints the public one.
    let public = run(command("ssh-keygen").args(["-y", "-f"]).arg(file.path())).unwrap();
    public.split(' ').nth(1).map(|data| data.trim().to_owned())
}

/// The minimum lifetime of a key: 20 s as in the original, minus the time that the checks take.
const KEY_LIFE: Duration = Duration::from_secs(18);
/// The recorder checked after 24 s; the rest is for a busy machine.
const GONE_TIMEOUT: Duration = Duration::from_secs(60);

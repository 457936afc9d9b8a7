//! Configuration files as administrators, X2Go Client and configuration management write them.
//!
//! `admin_files.toml` contains the files, requests, and what clients must read in the answers.

use std::collections::BTreeMap;

use serde::Deserialize;
use tests::http::HttpClient;
use tests::site::Replica;

use crate::qt_reader::{self, Value};
use crate::site::ReplaySite;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Cases {
    case: Vec<Case>,
}

/// The files of a broker, and requests to it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    /// What is special about the files.
    about: String,
    config: String,
    profiles: String,
    request: Vec<Request>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Request {
    form: String,
    /// A line of the answer.
    line: Option<String>,
    /// Profile → key → the text that X2Go Client reads.
    #[serde(default)]
    reads: BTreeMap<String, BTreeMap<String, String>>,
    /// Profiles that the client must not get.
    #[serde(default)]
    hidden: Vec<String>,
}

/// Starts a broker for each case and checks its answers.
pub(crate) fn check_all() {
    let cases: Cases = toml::from_str(include_str!("admin_files.toml")).unwrap();
    let site = ReplaySite::new();
    let mut wrong = Vec::new();
    for case in &cases.case {
        match site.start(&case.config, &case.profiles) {
            Ok(replica) => {
                let requests = case.request.iter();
                wrong.extend(requests.flat_map(|request| faults(case, &replica, request)));
            }
            Err(error) => wrong.push(format!("{}: {error:#}", case.about)),
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// Sends a request, and returns what is wrong with the answer.
fn faults(case: &Case, replica: &Replica, request: &Request) -> Vec<String> {
    let mut client = HttpClient::new(replica.http);
    let answer = client.post("/plain/", &request.form).unwrap().text();
    let mut faults = Vec::new();
    if let Some(line) = &request.line
        && !answer.lines().any(|found| found == line)
    {
        faults.push(format!("no line {line:?}"));
    }
    let list = answer.split_once("START_USER_SESSIONS\n");
    let list = list.and_then(|(_, list)| list.split_once("END_USER_SESSIONS"));
    let read = qt_reader::read(list.unwrap_or_default().0);
    for (id, keys) in &request.reads {
        for (key, text) in keys {
            let found = read.get(id).and_then(|profile| profile.get(key));
            if found != Some(&Value::Text(text.clone())) {
                faults.push(format!("[{id}] {key}: {found:?} instead of {text:?}"));
            }
        }
    }
    let hidden = request.hidden.iter().filter(|id| read.contains_key(*id));
    faults.extend(hidden.map(|id| format!("[{id}] is visible")));
    let title = |fault| format!("{}, {}: {fault}\n{answer}", case.about, request.form);
    faults.into_iter().map(title).collect()
}

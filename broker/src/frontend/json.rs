//! Answers of the JSON front end, byte for byte as in x2gobroker 0.0.4.3. Its clients are pyhoca
//! and python-x2go.

use serde::Serialize as _;
use serde_json::ser::{PrettyFormatter, Serializer};
use serde_json::{Value, json};

use crate::frontend::plain::{KEY_PROMISE, NO_SUCH_PROFILE};
use crate::ini::flag;
use crate::profiles::{DEFAULT_SSH_PORT, OptionValue, SessionProfile};
use crate::requests::list_sessions::Listed;
use crate::requests::request::{Request, Task};
use crate::requests::{Answer, GivenKey, Reply, Selected};
use crate::telemetry::audit::ascii;

/// Returns the answer to an authenticated request.
pub fn answer(reply: &Reply<'_>, request: &Request) -> String {
    let user = reply.who.account().map_or("", proto::Username::as_str);
    let result: Option<(&str, Value)> = match &reply.answer {
        Answer::TestConnection => return String::new(),
        Answer::Granted | Answer::PasswordChanged => None,
        Answer::PasswordKept(_) => Some(("error", "password not changed".into())),
        Answer::Profiles { profiles, .. } => {
            let by_id = profiles
                .iter()
                .map(|listed| (listed.profile.id.as_str(), profile(listed, user)));
            Some(("profiles", by_id.collect()))
        }
        Answer::Selected(selected) => Some((SELECTED, selected_session(selected))),
        Answer::NoSuchProfile if request.sid.is_empty() => Some((SELECTED, json!({}))),
        Answer::NoSuchProfile => Some((SELECTED, no_server(NO_SUCH_PROFILE, DEFAULT_SSH_PORT))),
        Answer::NoServer { sshport, .. } | Answer::TryAgain { sshport, .. } => {
            Some((SELECTED, no_server(NO_SERVER, *sshport)))
        }
    };
    let authid = reply
        .authid
        .as_ref()
        .map(|authid| ("next-authid", authid.expose().into()));
    let always = [
        ("auth-status", "Access granted".into()),
        ("task", task_word(request).into()),
    ];
    let document: Value = always.into_iter().chain(authid).chain(result).collect();
    to_text(&document, "    ")
}

/// Formats a document like `json.dumps` of Python with sorted keys: indented, ASCII only, and
/// without a final line feed.
pub(super) fn to_text(document: &Value, indent: &str) -> String {
    let mut bytes = Vec::new();
    let formatter = PrettyFormatter::with_indent(indent.as_bytes());
    // Writing to a Vec can't fail.
    let _ = document.serialize(&mut Serializer::with_formatter(&mut bytes, formatter));
    ascii(&String::from_utf8_lossy(&bytes))
}

/// The content type of answers; python-x2go requires it.
pub const CONTENT_TYPE: &str = "text/json; charset=utf-8";

/// Returns the requested task name. `listsessions` becomes its alias `listprofiles`.
fn task_word(request: &Request) -> &str {
    match request.task {
        Task::ListSessions => "listprofiles",
        Task::SelectSession
        | Task::SetPassword
        | Task::TestConnection
        | Task::ClientEvent
        | Task::Other => &request.task_word,
    }
}

fn profile(listed: &Listed<'_>, user: &str) -> Value {
    let hosts = &listed.profile.hosts;
    let options = listed.profile.options().map(|(key, value)| {
        let value = match value {
            _ if listed.has_code && SessionProfile::REUSE_PASSWORD.contains(&key) => false.into(),
            OptionValue::Flag(flag) => (*flag).into(),
            OptionValue::Number(number) => (*number).into(),
            OptionValue::List(items) => items.as_slice().into(),
            OptionValue::Text(text) => match flag(text) {
                Some(flag) if FLAGS_UNKNOWN_TO_PYTHON.contains(&key) => flag.into(),
                _ => text.as_str().into(),
            },
            OptionValue::User => user.into(),
            OptionValue::Hosts => match listed.only_host() {
                Some(host) => json!([host]),
                None => hosts.iter().map(|host| host.name.as_str()).collect(),
            },
        };
        (key, value)
    });
    let mut members: Vec<(&str, Value)> = options.collect();
    if listed.autologin {
        members.extend([("autologin", true.into()), ("key", KEY_PROMISE.into())]);
    }
    if let Some(counts) = listed.counts {
        members.push(("running", counts.running.into()));
        members.push(("suspended", counts.suspended.into()));
    }
    if let Some(session) = &listed.session {
        members.push(("status", session.state.letter().to_string().into()));
    }
    members.into_iter().collect()
}

/// Names the server with the session to resume, if there is one, even if a new session would need another
/// server: python-x2go itself looks for sessions on the named server.
fn selected_session(selected: &Selected) -> Value {
    let key = match &selected.key {
        GivenKey::Nothing | GivenKey::Withheld | GivenKey::OfBrowser(_) => None,
        GivenKey::OfClient => Some(("authentication_pubkey", "ACCEPTED".to_owned())),
        GivenKey::Private(key) => Some(("key", key.expose().to_owned())),
    };
    let info = selected.resume.first().map(|record| {
        let line = record.line_for(&record.server);
        ("session_info", line.to_string())
    });
    let server = [
        ("server", selected.server.host.clone()),
        ("port", selected.server.port.to_string()),
    ];
    server.into_iter().chain(key).chain(info).collect()
}

fn no_server(name: &str, port: u16) -> Value {
    json!({"server": name, "port": port.to_string()})
}

/// python-x2go 0.6 crashes if a key that it does not know has a text, which x2gobroker 0.0.4.3 sends for these.
const FLAGS_UNKNOWN_TO_PYTHON: [&str; 7] = [
    "directxdmcp",
    "krbdelegation",
    "sshproxykrblogin",
    "sshproxysamekey",
    "usebrokerpass",
    "usebrokerpassforproxy",
    "usebrokeruserforproxy",
];

const SELECTED: &str = "selected_session";
/// Server name in the answer if no X2Go server of the profile is available.
const NO_SERVER: &str = "no-X2Go-Server-available";

#[cfg(test)]
mod tests;

//! Answers of the plain front end, byte for byte as in x2gobroker 0.0.4.3.
//!
//! Lines end with LF, since X2Go Client can't parse CR LF. An answer to `selectsession` always
//! has a `SERVER:` line with a port, since the client exits without such a line.

use proto::{NodeId, Username};

use crate::config::ClientEvents;
use crate::farm::names::ServerAddress;
use crate::profiles::DEFAULT_SSH_PORT;
use crate::requests::list_sessions::{Listed, SessionCounts};
use crate::requests::{Answer, GivenKey, NewSession, Reply, Selected};

/// Returns the answer to an authenticated request.
pub fn answer(reply: &Reply<'_>) -> String {
    let authid = reply.authid.as_ref().map(proto::Secret::expose);
    match &reply.answer {
        Answer::Granted => granted(authid),
        Answer::PasswordChanged => granted(authid) + PASSWORD_CHANGED,
        Answer::PasswordKept(_) => PASSWORD_KEPT.to_owned(),
        Answer::TestConnection => "OK".to_owned(),
        Answer::Profiles { profiles, events } => {
            let mut answer = list_sessions(authid, reply.who.account(), profiles);
            if let Some(events) = events {
                write_client_config(&mut answer, *events);
            }
            answer
        }
        Answer::Selected(selected) => select_session(authid, selected),
        Answer::NoSuchProfile => unavailable(authid, NO_SUCH_PROFILE, DEFAULT_SSH_PORT),
        Answer::NoServer { sshport, .. } => unavailable(authid, NO_SERVER, *sshport),
        Answer::TryAgain { sshport, node } => unavailable(authid, &try_again(node), *sshport),
    }
}

/// Returns a message disguised as a host name, like [`NO_SERVER`]. All versions of X2Go Client show it when its
/// lookup fails. It must be a valid name, whose parts have at most 63 characters.
fn try_again(node: &NodeId) -> String {
    let short_name = node.as_str().chars().take_while(|c| *c != '.').take(40);
    let name: String = short_name.map(|c| if c == '_' { '-' } else { c }).collect();
    let name = name.trim_end_matches('-');
    format!(
        "Your-desktop-is-on-{name}.It-is-not-available-now.Try-again-in-a-minute.no-X2Go-Server-available."
    )
}

/// The answer to a denied request, if the configuration sets no HTTP error status for it. X2Go
/// Client shows its login form again for any answer without "Access granted".
pub const DENIED: &str = "Access denied\n";

/// X2Go Client after 4.1.2.3 crashes without this line. Older versions ignore the line.
const PASSWORD_CHANGED: &str = "PASSWORD CHANGED: OK\n";

/// The answer to `setpass` if the password did not change. The answer must not contain "Access granted":
/// X2Go Client would then use the new password.
const PASSWORD_KEPT: &str = "Password not changed\n";

/// Placeholder for a key that follows in the answer to `selectsession`.
pub const KEY_PROMISE: &str = "<will-be-exchanged-during-session-selection>";

/// Server name in the answer for an unknown or forbidden profile.
pub const NO_SUCH_PROFILE: &str = "no-server-available";

/// An error message disguised as a host name, for the answer if no X2Go server of the profile is available.
///
/// X2Go Client 4.1.2.3 and later recognize `No servers available`, and show their own message. Older versions
/// look up the part after the `@` in DNS. This lookup is meant to fail, because the client then shows the name.
/// The final dot keeps the resolver from appending a search domain, in which the lookup could succeed.
const NO_SERVER: &str = "No servers available@no-X2Go-Server-available.";

/// Returns the common start of all answers, which is the whole answer to unknown tasks.
/// `authid` is the AUTHID for the client's next request.
pub fn granted(authid: Option<&str>) -> String {
    let mut answer = String::with_capacity(HEAD_BYTES);
    if let Some(authid) = authid {
        write_line(&mut answer, "AUTHID:", &authid);
    }
    answer.push_str("Access granted\n");
    answer
}

/// Returns the answer to `listsessions`. `profiles` must be sorted by ID. Without profiles, the
/// answer is the same as [`granted`].
pub fn list_sessions(
    authid: Option<&str>,
    user: Option<&Username>,
    profiles: &[Listed<'_>],
) -> String {
    let mut answer = granted(authid);
    if profiles.is_empty() {
        return answer;
    }
    answer.push_str("START_USER_SESSIONS\n\n");
    let user = user.map_or("", Username::as_str);
    for listed in profiles {
        write_profile(&mut answer, listed, user);
    }
    answer.push_str("END_USER_SESSIONS\n");
    answer
}

/// Returns the answer to `selectsession`: the server, a private key if there is one, and the
/// records of sessions to resume, the best one first. X2Go Client starts new sessions at the address
/// in `SERVER:`. The client resumes a session at the address in the session's record, but with the port in `SERVER:`.
fn select_session(authid: Option<&str>, selected: &Selected) -> String {
    let Selected {
        server,
        resume,
        key,
        new_session,
        ..
    } = selected;
    let mut answer = match new_session {
        NewSession::Here => with_server(authid, server),
        NewSession::On(other_server, _) => with_server(authid, other_server),
        NewSession::Refused => unavailable(authid, NO_SERVER, server.port),
    };
    match key {
        GivenKey::Nothing | GivenKey::Withheld | GivenKey::OfClient | GivenKey::OfBrowser(_) => {}
        GivenKey::Private(key) => answer.push_str(key.expose()),
    }
    // Only the first line has a label: X2Go Client parses the following lines as further
    // sessions.
    let mut label = "SESSION_INFO:";
    for record in resume {
        // `line` has 14 fields. The user is appended as a 15th field, which X2Go Client shows in the column "User".
        let line = record.line_for(&record.server);
        write_line(&mut answer, label, &format_args!("{line}|{}", record.user));
        label = "";
    }
    answer
}

fn with_server(authid: Option<&str>, server: &ServerAddress) -> String {
    let mut answer = granted(authid);
    write_line(&mut answer, "SERVER:", server);
    answer
}

/// Returns the answer to `selectsession` without a server.
fn unavailable(authid: Option<&str>, name: &str, port: u16) -> String {
    let mut answer = granted(authid);
    write_line(&mut answer, "SERVER:", &format_args!("{name}:{port}"));
    answer
}

pub const CONTENT_TYPE: &str = "text/plain; charset=utf-8";

fn write_profile(answer: &mut String, listed: &Listed<'_>, user: &str) {
    let hosts = listed.only_host().unwrap_or(&listed.profile.host_names);
    listed.profile.write_plain(
        answer,
        user,
        hosts,
        listed.remark.as_deref(),
        listed.has_code,
    );
    if listed.autologin {
        answer.push_str("autologin=1\n");
        write_line(answer, "key=", &KEY_PROMISE);
    }
    if let Some(SessionCounts { running, suspended }) = listed.counts {
        write_line(answer, "running=", &running);
        write_line(answer, "suspended=", &suspended);
    }
    if let Some(session) = &listed.session {
        answer.push_str("status=");
        answer.push(session.state.letter());
        answer.push('\n');
    }
    answer.push('\n');
}

/// Appends the client configuration after the profile list.
fn write_client_config(answer: &mut String, events: ClientEvents) {
    answer.push_str("START_CLIENT_CONFIG\nevents=true\n");
    write_line(answer, "liveevent=", &events.live.as_secs());
    answer.push_str("END_CLIENT_CONFIG\n");
}

fn write_line(answer: &mut String, label: &str, value: &dyn std::fmt::Display) {
    use std::fmt::Write;
    // Writing to a String can't fail.
    let _ = writeln!(answer, "{label}{value}");
}

/// Capacity for the AUTHID line, `Access granted`, and the markers of the profile list.
const HEAD_BYTES: usize = 1280;

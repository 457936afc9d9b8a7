//! Fuzz target: requests to the setuid program.
//!
//! The parser must not panic and must accept only harmless values. An SSH command line must give
//! the same request as the equivalent separate arguments.
#![no_main]

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;

use libfuzzer_sys::arbitrary::{self, Arbitrary};
use libfuzzer_sys::fuzz_target;
use shim::authorized_keys::{add, remove};
use shim::location::Location;
use shim::request::{KeyFile, KeyLine, Message, SessionId, Task};
use shim::target::Account;
use shim::{Request, xpra};

#[derive(Arbitrary, Debug)]
enum Input<'a> {
    /// Command-line arguments of the program.
    Words(Vec<&'a [u8]>),
    /// A valid key task, since random arguments rarely contain one.
    Key {
        add: bool,
        line: &'a str,
        file: &'a str,
        content: &'a [u8],
    },
    /// A task for sessions, by its position in [`SESSION_TASKS`], and its operands.
    Session(u8, Vec<&'a [u8]>),
    /// The command line that an SSH client sends.
    Command(&'a [u8]),
}

const SESSION_TASKS: [&str; 11] = [
    "suspendsession",
    "terminatesession",
    "killsession",
    "checkcrash",
    "listlocales",
    "recordsuspension",
    "showmessage",
    "closemessage",
    "connectxpra",
    "startxpra",
    "startxpralogin",
];

fuzz_target!(|input: Input<'_>| match input {
    Input::Words(words) => check(&words, b""),
    Input::Key {
        add,
        line,
        file,
        content,
    } => {
        let task: &[u8] = if add { b"addauthkey" } else { b"delauthkey" };
        check(&[b"alice", task, line.as_bytes(), file.as_bytes()], content);
    }
    Input::Session(idx, operands) => {
        let task = SESSION_TASKS.iter().cycle().nth(idx.into());
        let task = task.expect("there are tasks").as_bytes();
        check(&[&[b"alice", task], &operands[..]].concat(), b"");
    }
    Input::Command(text) => {
        if let Ok(request) = Request::read(&[], Some(OsStr::from_bytes(text))) {
            assert!(!text.iter().any(u8::is_ascii_control), "{text:?}");
            check_request(&request, b"");
        }
    }
});

fn check(words: &[&[u8]], content: &[u8]) {
    let parsed = Request::parse(words);
    if let Ok(request) = &parsed {
        check_request(request, content);
    }
    // In single quotes, all characters except the quote itself are literal.
    let needs_escape = |word: &&[u8]| word.iter().any(|b| b.is_ascii_control() || *b == b'\'');
    if !words.iter().any(needs_escape) {
        let mut command = b"x2gobroker-agent".to_vec();
        for word in words {
            command.extend_from_slice(b" '");
            command.extend_from_slice(word);
            command.push(b'\'');
        }
        if command.len() <= 16 * 1024 {
            assert_eq!(
                Request::read(&[], Some(OsStr::from_bytes(&command))),
                parsed
            );
        }
    }
}

/// Checks what must be true for each accepted request.
fn check_request(request: &Request, content: &[u8]) {
    let Request::AsUser(user, task) = request else {
        return;
    };
    let user = user.as_str();
    assert!(
        !user.is_empty() && !user.starts_with(['-', '.', '~']),
        "{user:?}"
    );
    assert!(
        !user.contains("..") && !user.contains(is_special_in_name),
        "{user:?}"
    );
    match task {
        Task::SuspendSession(id)
        | Task::TerminateSession(id)
        | Task::KillSession(id)
        | Task::RecordSuspension(id)
        | Task::CheckCrash(id)
        | Task::ListLocales(id) => {
            check_session(user, id);
        }
        Task::ShowMessage(id, text) | Task::CloseMessage(id, text) => {
            check_session(user, id);
            check_message(text);
        }
        Task::StartXpra(display, commands) | Task::StartXpraLogin(display, commands) => {
            commands.iter().for_each(check_message);
            // A command must not become another option of xpra.
            let fixed = xpra::start_arguments(&alice(), *display, &[]);
            let all = xpra::start_arguments(&alice(), *display, commands);
            let added = all.strip_prefix(&fixed[..]).expect("they come first");
            let allowed = [
                "--start=",
                "--start-child=",
                "--exit-with-children=",
                "--session-name=",
            ];
            let is_allowed = |word: &String| allowed.iter().any(|start| word.starts_with(start));
            assert_eq!(added.len(), commands.len());
            assert!(added.iter().all(is_allowed));
        }
        Task::IdleTime(display) | Task::ConnectXpra(display) | Task::TerminateXpra(display) => {
            let path = format!("/home/alice/.xpra/s1-{}", display.number());
            assert_eq!(xpra::display_at(path.as_ref()), Some(*display));
        }
        Task::AddKey(line, file) | Task::RemoveKey(line, file) => {
            check_key_line(line, content);
            check_key_file(file);
        }
        // These have no operands.
        Task::ListSessions
        | Task::CheckAccount
        | Task::CheckFiles
        | Task::CheckLogin
        | Task::CheckHome
        | Task::CheckPgsqlpass
        | Task::CreateHome
        | Task::ListDesktops
        | Task::FindBusyServers
        | Task::GetServers
        | Task::ListXpra
        | Task::Unknown => {}
    }
}

fn check_session(user: &str, id: &SessionId) {
    let kept = |c: &char| c.is_ascii_alphanumeric() || "._-@".contains(*c);
    let user: String = user.chars().filter(kept).collect();
    assert!(id.as_str().starts_with(&format!("{user}-")), "{id:?}");
    assert!(!id.as_str().starts_with('-'), "{id:?}");
    assert!(!id.as_str().contains(is_special), "{id:?}");
}

fn check_message(message: &Message) {
    let text = message.as_str();
    assert!(
        text.len() <= 500 && !text.contains(char::is_control),
        "{text:?}"
    );
}

fn alice() -> Account {
    Account {
        name: "alice".to_owned(),
        user: 2001,
        group: 2001,
        home: "/home/alice".into(),
        shell: "/bin/sh".into(),
    }
}

/// User names of directory services can have a space, an apostrophe or a backslash.
fn is_special_in_name(c: char) -> bool {
    is_special(c) && !" '\\".contains(c)
}

fn is_special(c: char) -> bool {
    c.is_control() || c.is_whitespace() || "/'\"`$\\;&|<>(){}[]*?!#~^".contains(c)
}

fn check_key_line(line: &KeyLine, content: &[u8]) {
    let text = line.as_str();
    assert!(!text.contains(char::is_control), "{text:?}");
    // Only the first word can contain options. A comment may contain "command=".
    let options = text.split(' ').next().unwrap_or_default();
    assert!(
        !options.to_ascii_lowercase().contains("command="),
        "{text:?}"
    );
    assert!(
        !text.contains(['\'', '`', '$', '\\', ';', '&', '|', '<', '>']),
        "{text:?}"
    );
    let lines = |content: &[u8]| -> Vec<Vec<u8>> {
        content
            .split(|b| *b == b'\n')
            .filter(|l| !l.is_empty())
            .map(<[u8]>::to_vec)
            .collect()
    };
    let before = lines(content);
    let mut expected = before.clone();
    if !before.iter().any(|l| l == text.as_bytes()) {
        expected.push(text.as_bytes().to_vec());
    }
    let with = add(content, line).unwrap_or_else(|| content.to_vec());
    assert_eq!(lines(&with), expected);
    let without = remove(&with, line).expect("the line was added");
    let others: Vec<Vec<u8>> = before
        .into_iter()
        .filter(|l| l != text.as_bytes())
        .collect();
    assert_eq!(lines(&without), others);
}

fn check_key_file(file: &KeyFile) {
    if let Some(location) = Location::of(file, &alice()) {
        let parts = location.folders().iter().map(String::as_str);
        for part in parts.chain([location.name()]) {
            assert!(!part.is_empty() && part != "." && part != "..", "{file:?}");
            assert!(!part.contains(['/', '\0']), "{file:?}");
        }
    }
}

//! The program `x2golistsessions`, which adds sessions on other servers of the farm.
//!
//! It replaces the program of x2goserver in the search path of users. X2Go Client logs in through
//! it, so it immediately runs the original for all arguments but `--all-servers`.

use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use runtime::socket::query;

use crate::config::SESSIONS_SOCKET;

/// Runs the program.
pub fn main() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let result = if arguments == [ALL_SERVERS] {
        list_all(
            Path::new(ORIGINAL),
            Path::new(SESSIONS_SOCKET),
            &mut io::stdout(),
        )
    } else {
        // Replaces this process, and returns only an error.
        Err(command(ORIGINAL.as_ref()).args(arguments).exec())
    };
    match result {
        Ok(code) => code,
        Err(error) => {
            let _ignored = writeln!(io::stderr(), "x2golistsessions: {ORIGINAL}: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Writes the output of the original program, and then the agent's lines for sessions that are missing in
/// it. With a PostgreSQL database, the original also lists the sessions on other servers.
fn list_all(original: &Path, socket: &Path, out: &mut impl Write) -> io::Result<ExitCode> {
    let original = command(original.as_os_str())
        .arg(ALL_SERVERS)
        .stdout(Stdio::piped())
        .spawn()?;
    // Without an error message: x2gosessionlimit(8) counts each line as a session.
    let others = query(socket, "", AGENT_TIMEOUT).unwrap_or_default();
    let output = original.wait_with_output()?;
    out.write_all(&output.stdout)?;
    if !output.status.success() {
        let code = output
            .status
            .code()
            .and_then(|code| u8::try_from(code).ok());
        return Ok(code.map_or(ExitCode::FAILURE, ExitCode::from));
    }
    let listed = String::from_utf8_lossy(&output.stdout);
    let listed_ids: Vec<Option<&str>> = listed.lines().map(session_id).collect();
    for line in others.lines() {
        if !listed_ids.contains(&session_id(line)) {
            writeln!(out, "{line}")?;
        }
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the session ID in a line of x2golistsessions(8).
fn session_id(line: &str) -> Option<&str> {
    line.split('|').nth(1)
}

#[expect(clippy::disallowed_methods, reason = "this program wraps another one")]
fn command(program: &OsStr) -> Command {
    Command::new(program)
}

const ALL_SERVERS: &str = "--all-servers";
/// The program of x2goserver.
const ORIGINAL: &str = "/usr/bin/x2golistsessions";
/// A user is waiting. The agent gives up after 250 ms.
const AGENT_TIMEOUT: Duration = Duration::from_millis(300);

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::os::unix::fs::PermissionsExt as _;
    use std::os::unix::net::UnixListener;

    use super::list_all;

    const LOCAL: &str = "1|a-50-1_stD|50|s1|R|||||||a|1|||\n";
    const REMOTE: &str = "|a-51-2_stD|51|s2|S|||||||a|1|||\n";

    #[test]
    fn sessions_of_other_servers_follow_the_output_of_the_original() {
        let folder = tempfile::tempdir().unwrap();
        let (original, socket) = (folder.path().join("original"), folder.path().join("socket"));
        let listing = |script: &str| {
            std::fs::write(&original, format!("#!/bin/sh\n{script}")).unwrap();
            let mode = std::fs::Permissions::from_mode(0o755);
            std::fs::set_permissions(&original, mode).unwrap();
            let mut out = Vec::new();
            let code = list_all(&original, &socket, &mut out).unwrap();
            (String::from_utf8(out).unwrap(), format!("{code:?}"))
        };
        let code = |code: u8| format!("{:?}", std::process::ExitCode::from(code));
        let local = format!(
            "[ \"$*\" = --all-servers ] && printf '{}'",
            LOCAL.escape_default()
        );
        // Without an agent.
        assert_eq!(listing(&local), (LOCAL.to_owned(), code(0)));

        let agent = UnixListener::bind(&socket).unwrap();
        let answers = std::thread::spawn(move || {
            for _ in 0..3 {
                let (mut client, _) = agent.accept().unwrap();
                client
                    .write_all(format!("{REMOTE}{LOCAL}").as_bytes())
                    .unwrap();
            }
            // Keeps the socket open without answers.
            agent
        });
        assert_eq!(listing(&local), (format!("{LOCAL}{REMOTE}"), code(0)));
        assert_eq!(listing("exit 0"), (format!("{REMOTE}{LOCAL}"), code(0)));
        assert_eq!(
            listing("echo failed; exit 255"),
            ("failed\n".to_owned(), code(255))
        );
        let _silent = answers.join().unwrap();
        assert_eq!(listing(&local), (LOCAL.to_owned(), code(0)));
    }
}

//! The commands of profiles that run under the supervisor, for browsers and for X2Go Client.

use std::env;
use std::path::Path;

use agent::host::programs::{SPACE, application_command};
use anyhow::Result;
use proto::SessionKind;
use proto::screen::PROGRAM;

use super::session_id::current_session;

/// Returns the program that the supervisor runs for a command, with its arguments. None if x2goruncommand must get the
/// command as it is.
pub(super) fn supervised_program(kind: SessionKind, command: &str) -> Option<String> {
    let command = command.replace(SPACE, " ");
    // In a desktop, the supervisor does not wait for windows, which the programs behind words such as TERMINAL may need.
    let is_program = |word: &str| word.contains(|letter: char| letter.is_ascii_lowercase());
    let word = command.split_whitespace().next()?;
    application_command(&command).filter(|_| kind.is_rootless() || is_program(word))
}

/// Returns the argument for x2goruncommand.
pub(super) fn with_supervisor(program: &str) -> String {
    format!("{PROGRAM} --supervise {program}").replace(' ', SPACE)
}

/// Returns what x2goruncommand gets in place of the command that X2Go Client has sent. A program that is missing from the
/// search path is left to x2goruncommand, so that the client shows its error.
pub(super) fn for_x2go_client(command: &str) -> Result<String> {
    let (_, kind) = current_session()?;
    let program = supervised_program(kind, command).filter(|program| is_installed(program));
    Ok(program.map_or_else(|| command.to_owned(), |program| with_supervisor(&program)))
}

fn is_installed(command: &str) -> bool {
    let program = command.split_whitespace().next().unwrap_or_default();
    if program.contains('/') {
        return Path::new(program).is_file();
    }
    let folders = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&folders).any(|folder| folder.join(program).is_file())
}

#[cfg(test)]
mod tests {
    use proto::SessionKind::{Desktop, KDrive, KDriveRootless, Published, Rootless};

    use super::{is_installed, supervised_program};

    #[test]
    fn programs_are_supervised_but_not_what_x2goruncommand_must_recognise() {
        for (kind, command, expected) in [
            (Rootless, "plumaX2GO_SPACE_CHARa.txt", Some("pluma a.txt")),
            (KDriveRootless, "pluma", Some("pluma")),
            (Desktop, "/opt/editor", Some("/opt/editor")),
            (KDrive, "pluma", Some("pluma")),
            (Desktop, "TERMINAL", None),
            (Desktop, "mate-session", None),
            (Desktop, "cinnamon", None),
            (Desktop, "/usr/bin/startplasma-x11", None),
            (Published, "PUBLISHED", None),
            (Rootless, "rdesktopX2GO_SPACE_CHARX2GO_SPACE_CHAR-f", None),
        ] {
            let found = supervised_program(kind, command);
            assert_eq!(found.as_deref(), expected, "{kind:?}, {command}");
        }
    }

    #[test]
    fn program_is_looked_up_in_the_search_path() {
        let commands = ["sh -c true", "/bin/sh", "no-such-program", "/bin", ""];
        assert_eq!(
            commands.map(is_installed),
            [true, true, false, false, false]
        );
    }
}

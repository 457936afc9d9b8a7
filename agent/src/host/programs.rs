//! The programs that the commands of session profiles start on this server, and whether it has them.

use std::path::Path;

use proto::{DesktopEnvironment, SessionKind};

/// x2goruncommand replaces this with a space.
pub const SPACE: &str = "X2GO_SPACE_CHAR";

/// Returns a command with the program that x2goserver would start for a word such as `TERMINAL`. None if it is no single
/// application.
pub fn application_command(command: &str) -> Option<String> {
    let command = command.replace(SPACE, " ");
    let word = command.split_whitespace().next()?;
    let mut desktops = DesktopEnvironment::ALL.iter();
    if word == SessionKind::PUBLISHED
        || desktops.any(|desktop| [desktop.name, desktop.command].contains(&word))
    {
        return None;
    }
    let choices = GENERIC_APPLICATIONS.iter().find(|(name, _)| *name == word);
    let mut programs = choices.into_iter().flat_map(|(_, programs)| *programs);
    let program = programs.find(|program| Path::new(program).exists());
    Some(command.replacen(word, program.unwrap_or(&word), 1))
}

/// Returns whether x2goserver can't start the command of a session profile here. If the program may be in a
/// folder that only logins know, the answer is no.
pub(crate) fn is_missing(command: &str) -> bool {
    let of_desktop = DesktopEnvironment::named(command).map(|desktop| desktop.programs);
    if let Some(programs) = of_desktop.or((command == "TERMINAL").then_some(&TERMINALS)) {
        return !programs.iter().any(|program| Path::new(program).exists());
    }
    let Some(program) = command.split_whitespace().next() else {
        return false;
    };
    if program.starts_with('/') {
        // The agent sees neither homes nor /tmp. Other characters may be special to the shell or to x2goserver.
        let is_plain = program
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "/._-+".contains(c))
            && !program.contains("X2GO_");
        let is_visible = SYSTEM_FOLDERS
            .iter()
            .any(|folder| program.starts_with(folder));
        return is_plain && is_visible && matches!(Path::new(program).try_exists(), Ok(false));
    }
    // Words in capitals, such as RDP, have a meaning for clients.
    let is_program = program.contains(|c: char| c.is_ascii_lowercase());
    is_program && !program.contains('/') && !may_be_in_search_path(program)
}

fn may_be_in_search_path(program: &str) -> bool {
    let mut folders = FOLDERS.iter().map(Path::new);
    // Packages of other makers add theirs to the search path of logins.
    let has_others = Path::new("/opt")
        .read_dir()
        .is_ok_and(|mut entries| entries.next().is_some());
    has_others || folders.any(|folder| folder.join(program).exists())
}

/// For each of these words, x2goserver 4.1.0.3 and 4.1.0.6 start the first program that is installed.
const GENERIC_APPLICATIONS: [(&str, &[&str]); 4] = [
    ("TERMINAL", &TERMINALS),
    (
        "WWWBROWSER",
        &[
            "/usr/bin/firefox.real",
            "/usr/bin/iceweasel",
            "/usr/bin/firefox",
            "/usr/bin/abrowser",
            "/usr/bin/konqueror",
            "/usr/bin/galeon",
            "/usr/bin/chromium-browser",
        ],
    ),
    (
        "MAILCLIENT",
        &[
            "/usr/bin/thunderbird",
            "/usr/bin/icedove",
            "/usr/bin/kmail",
            "/usr/bin/evolution",
        ],
    ),
    ("OFFICE", &["/usr/bin/loffice", "/usr/bin/ooffice"]),
];
const TERMINALS: [&str; 7] = [
    "/usr/bin/konsole",
    "/usr/bin/mate-terminal",
    "/usr/bin/gnome-terminal",
    "/usr/bin/lxterminal",
    "/usr/bin/qterminal",
    "/usr/bin/rxvt",
    "/usr/bin/xterm",
];
const SYSTEM_FOLDERS: [&str; 4] = ["/bin/", "/opt/", "/snap/", "/usr/"];
const FOLDERS: [&str; 7] = [
    "/usr/local/bin",
    "/usr/bin",
    "/bin",
    "/usr/local/games",
    "/usr/games",
    "/snap/bin",
    "/var/lib/flatpak/exports/bin",
];

#[cfg(test)]
mod tests {
    use super::is_missing;

    #[test]
    fn path_is_checked_only_where_the_agent_sees_what_users_see() {
        for (command, expected) in [
            ("/bin/sh -c desk", false),
            ("/usr/bin/no-such-program --fast", true),
            ("/opt/$USER/no-such-program", false),
            ("/home/shared/no-such-program", false),
        ] {
            assert_eq!(is_missing(command), expected, "{command}");
        }
    }
}

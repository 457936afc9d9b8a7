//! Whether this server has the programs that session profiles start.

use std::path::Path;

/// Returns whether x2goserver can't start the command of a session profile here. If the program may be in a
/// folder that only logins know, the answer is no.
pub(crate) fn is_missing(command: &str) -> bool {
    if let Some((_, programs)) = DESKTOPS.iter().find(|(name, _)| *name == command) {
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

/// Names that x2goserver knows, and the programs of which it starts one. Measured with x2goserver 4.1.0.3.
const DESKTOPS: [(&str, &[&str]); 12] = [
    ("CINNAMON", &CINNAMON),
    ("GNOME", &["/usr/bin/gnome-session"]),
    ("ICEWM", &["/usr/bin/icewm-session"]),
    ("KDE", &["/usr/bin/startplasma-x11", "/usr/bin/startkde"]),
    ("LXDE", &["/usr/bin/startlxde"]),
    ("LXQt", &["/usr/bin/startlxqt"]),
    ("MATE", &["/usr/bin/mate-session"]),
    ("OPENBOX", &["/usr/bin/openbox-session"]),
    ("TERMINAL", &TERMINALS),
    ("TRINITY", &TRINITY),
    ("UNITY", &["/usr/bin/gnome-session"]),
    ("XFCE", &["/usr/bin/xfce4-session"]),
];
const CINNAMON: [&str; 4] = [
    "/usr/bin/cinnamon-session-cinnamon2d",
    "/usr/bin/gnome-session-cinnamon2d",
    "/usr/bin/gnome-session-cinnamon",
    "/usr/bin/gnome-session",
];
const TERMINALS: [&str; 7] = [
    "/usr/bin/gnome-terminal",
    "/usr/bin/konsole",
    "/usr/bin/lxterminal",
    "/usr/bin/mate-terminal",
    "/usr/bin/qterminal",
    "/usr/bin/rxvt",
    "/usr/bin/xterm",
];
const TRINITY: [&str; 4] = [
    "/opt/trinity/bin/starttrinity",
    "/opt/trinity/bin/starttde",
    "/usr/bin/starttrinity",
    "/usr/bin/start-q4os-x2go",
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

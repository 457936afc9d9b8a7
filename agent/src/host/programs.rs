//! The programs that the commands of session profiles start on this server, and whether it has them.

use std::fs;
use std::path::Path;

use proto::{DesktopEnvironment, SessionKind};

/// x2goruncommand replaces this with a space.
pub const SPACE: &str = "X2GO_SPACE_CHAR";

/// Returns what x2goruncommand gets for a browser: X2Go Client's command, unless only a substitute is installed.
pub fn desktop_command(command: &str) -> &str {
    DesktopEnvironment::named(command).map_or(command, |desktop| {
        installed_command(desktop, Path::exists).unwrap_or(desktop.command)
    })
}

/// Returns why X2Go Client can't start the command of a session profile here, if a browser can.
pub(crate) fn fails_only_in_client(command: &str) -> Option<String> {
    let desktop = DesktopEnvironment::named(command)?;
    let substitute =
        installed_command(desktop, Path::exists).filter(|found| *found != desktop.command)?;
    // Debian's x2goruncommand has a rule for startkde, which X2Go's own lacks.
    let script = fs::read_to_string("/usr/bin/x2goruncommand").unwrap_or_default();
    let is_rewritten = desktop.name == "KDE" && script.contains(r#""startkde""#);
    (!is_rewritten).then(|| {
        format!(
            "{} asks for {}, but only {substitute} is installed",
            desktop.name, desktop.command
        )
    })
}

/// The one rule for checks and starts. Returns None if the desktop is missing.
fn installed_command(
    desktop: &DesktopEnvironment,
    exists: impl Fn(&Path) -> bool,
) -> Option<&'static str> {
    if FOLDERS
        .iter()
        .any(|folder| exists(&Path::new(folder).join(desktop.program)))
    {
        return Some(desktop.command);
    }
    desktop
        .substitutes
        .iter()
        .copied()
        .find(|program| exists(Path::new(program)))
}

/// Returns a command with the program that x2goserver would start for a word such as `TERMINAL`. None if it is no single
/// application, or if x2goruncommand must start it itself.
pub fn application_command(command: &str) -> Option<String> {
    let command = command.replace(SPACE, " ");
    let word = command.split_whitespace().next()?;
    let is_named = |desktop: &DesktopEnvironment| {
        desktop.name.eq_ignore_ascii_case(word)
            || desktop.command == word
            || desktop.substitutes.contains(&word)
    };
    if word == SessionKind::PUBLISHED || DesktopEnvironment::ALL.iter().any(is_named) {
        return None;
    }
    // x2goruncommand recognises this program by its name, and adds options for sound and shared folders.
    if Path::new(word).ends_with("rdesktop") {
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
    if has_only_wayland(command) {
        return true;
    }
    if let Some(desktop) = DesktopEnvironment::named(command) {
        return installed_command(desktop, Path::exists).is_none();
    }
    if command == "TERMINAL" {
        return !TERMINALS.iter().any(|program| Path::new(program).exists());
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

/// Returns a missing command as a problem names it.
pub(crate) fn describe_missing(command: &str) -> String {
    if has_only_wayland(command) {
        format!(
            "an X11 session of {command} (this version runs only on Wayland, which X2Go can't show)"
        )
    } else {
        command.to_owned()
    }
}

fn has_only_wayland(command: &str) -> bool {
    let desktop = DesktopEnvironment::started_by(command);
    desktop.is_some_and(|it| it.has_only_wayland(|file| Path::new(file).exists()))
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
    use std::path::Path;

    use super::{DesktopEnvironment, application_command, installed_command, is_missing};

    #[test]
    fn desktop_starts_with_the_command_of_x2go_client_or_else_with_a_substitute() {
        for (name, installed, expected) in [
            (
                "KDE",
                "/usr/bin/startplasma-x11",
                Some("/usr/bin/startplasma-x11"),
            ),
            (
                "KDE",
                "/usr/bin/startplasma-x11 /usr/local/bin/startkde",
                Some("startkde"),
            ),
            (
                "TRINITY",
                "/opt/trinity/bin/starttde",
                Some("/opt/trinity/bin/starttde"),
            ),
            ("TRINITY", "/usr/bin/starttrinity", Some("starttrinity")),
            ("CINNAMON", "/usr/bin/gnome-session", None),
            (
                "CINNAMON",
                "/usr/bin/cinnamon-session-cinnamon2d /usr/bin/cinnamon-session",
                Some("cinnamon-session"),
            ),
            ("UNITY", "/usr/bin/gnome-session", Some("unity")),
            ("MATE", "", None),
        ] {
            let exists = |path: &Path| installed.split(' ').any(|file| path == Path::new(file));
            let found = installed_command(DesktopEnvironment::named(name).unwrap(), exists);
            assert_eq!(found, expected, "{name} with {installed}");
        }
    }

    #[test]
    fn desktops_and_the_menu_are_no_single_applications() {
        for (command, expected) in [
            ("matlabX2GO_SPACE_CHAR-desktop", Some("matlab -desktop")),
            ("PUBLISHED", None),
            ("KDE", None),
            ("startkde", None),
            ("", None),
        ] {
            assert_eq!(
                application_command(command).as_deref(),
                expected,
                "{command}"
            );
        }
    }

    #[test]
    fn rdesktop_is_left_to_x2goruncommand() {
        for command in ["rdesktop -f windows", "/usr/bin/rdesktop windows"] {
            assert_eq!(application_command(command), None, "{command}");
        }
        assert!(application_command("my-rdesktop").is_some());
    }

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

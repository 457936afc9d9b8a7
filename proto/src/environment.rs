//! The desktop environments that X2Go knows by name. docs/profiles.md has the same table.

#[derive(Debug, PartialEq, Eq)]
pub struct DesktopEnvironment {
    /// The value of `command` in a session profile.
    pub name: &'static str,
    /// What X2Go Client passes to x2goruncommand in its place.
    pub command: &'static str,
    /// What x2goruncommand starts for that command.
    pub program: &'static str,
    /// What a browser starts if that program is missing: the first of these that is installed.
    pub substitutes: &'static [&'static str],
    /// What happens on x2goagent, if the desktop needs KDrive.
    pub without_kdrive: Option<&'static str>,
    /// The files that show which kinds of session it has on a server. Its program can outlast its X11 session.
    wayland_files: &'static [&'static str],
    x11_files: &'static [&'static str],
}

impl DesktopEnvironment {
    /// The commands are those of X2Go Client 4.1.2.3.
    pub const ALL: [Self; 11] = [
        Self::new("CINNAMON", "cinnamon-session")
            .or(&[
                "/usr/bin/cinnamon-session-cinnamon2d",
                "/usr/bin/gnome-session-cinnamon2d",
                "/usr/bin/gnome-session-cinnamon",
            ])
            .needs_kdrive("starts only its fallback mode")
            .with_sessions(
                &["/usr/share/wayland-sessions/cinnamon-wayland.desktop"],
                &[
                    "/usr/share/xsessions/cinnamon.desktop",
                    "/usr/share/xsessions/cinnamon2d.desktop",
                ],
            ),
        Self::new("GNOME", "gnome-session")
            .needs_kdrive("ends after seconds")
            .with_sessions(&SHELL_ON_WAYLAND, &[SHELL_ON_X11, FLASHBACK]),
        Self::new("ICEWM", "icewm-session"),
        Self::new("KDE", "startkde")
            .or(&["/usr/bin/startplasma-x11"])
            .with_sessions(
                &["/usr/bin/startplasma-wayland"],
                &["/usr/bin/startplasma-x11"],
            ),
        Self::new("LXDE", "startlxde"),
        Self::new("LXQt", "startlxqt"),
        Self::new("MATE", "mate-session"),
        Self::new("OPENBOX", "openbox-session"),
        Self::new("TRINITY", "starttrinity").or(&[
            "/usr/bin/start-q4os-x2go",
            "/opt/trinity/bin/starttde",
            "/opt/trinity/bin/starttrinity",
        ]),
        Self {
            program: "gnome-session",
            ..Self::new("UNITY", "unity").with_sessions(&SHELL_ON_WAYLAND, &[SHELL_ON_X11])
        },
        Self::new("XFCE", "xfce4-session").with_sessions(
            &["/usr/share/wayland-sessions/xfce-wayland.desktop"],
            &["/usr/share/xsessions/xfce.desktop"],
        ),
    ];

    pub fn named(name: &str) -> Option<&'static Self> {
        Self::ALL.iter().find(|desktop| desktop.name == name)
    }

    /// Returns what X2Go Client runs for the command of a session profile.
    pub fn translate(command: &str) -> &str {
        Self::named(command).map_or(command, |desktop| desktop.command)
    }

    /// Finds a desktop by its name, or by its bare program.
    pub fn started_by(command: &str) -> Option<&'static Self> {
        let program = Self::translate(command.trim_start_matches("/usr/bin/"));
        Self::ALL.iter().find(|desktop| desktop.command == program)
    }

    /// Needs positive evidence: a desktop with none of its files may still work.
    pub fn has_only_wayland(&self, exists: impl Fn(&str) -> bool) -> bool {
        let has_any = |files: &[&str]| files.iter().any(|file| exists(file));
        has_any(self.wayland_files) && !has_any(self.x11_files)
    }

    /// Returns why this command of a profile is likely to fail on x2goagent. A server may still have a variant that runs.
    pub fn warning(command: &str) -> Option<String> {
        let desktop = Self::started_by(command)?;
        Some(format!(
            "without KDrive, {} {}",
            desktop.name, desktop.without_kdrive?
        ))
    }

    const fn new(name: &'static str, command: &'static str) -> Self {
        Self {
            name,
            command,
            program: command,
            substitutes: &[],
            without_kdrive: None,
            wayland_files: &[],
            x11_files: &[],
        }
    }

    const fn or(self, substitutes: &'static [&'static str]) -> Self {
        Self {
            substitutes,
            ..self
        }
    }

    const fn with_sessions(
        self,
        wayland: &'static [&'static str],
        x11: &'static [&'static str],
    ) -> Self {
        Self {
            wayland_files: wayland,
            x11_files: x11,
            ..self
        }
    }

    const fn needs_kdrive(self, symptom: &'static str) -> Self {
        Self {
            without_kdrive: Some(symptom),
            ..self
        }
    }
}

/// GNOME's files for the login screen prove nothing: Debian has that for X11 in a package which X2Go does not need.
const SHELL_ON_WAYLAND: [&str; 2] = [
    "/usr/lib/systemd/user/org.gnome.Shell@wayland.service",
    "/usr/lib/systemd/user/org.gnome.Shell@.service",
];
const SHELL_ON_X11: &str = "/usr/lib/systemd/user/org.gnome.Shell@x11.service";
/// x2goruncommand starts this session instead of GNOME Shell.
const FLASHBACK: &str = "/usr/share/gnome-session/sessions/gnome-flashback-metacity.session";

#[cfg(test)]
mod tests {
    use super::DesktopEnvironment;

    /// The files are those of the packages in Debian 12, 13 and testing.
    #[test]
    fn desktop_lacks_x11_only_on_positive_evidence() {
        for (command, files, expected) in [
            ("GNOME", "Shell@wayland.service Shell@x11.service", false),
            ("GNOME", "Shell@.service", true),
            ("/usr/bin/gnome-session", "Shell@wayland.service", true),
            ("GNOME", "Shell@.service flashback-metacity.session", false),
            ("UNITY", "Shell@.service flashback-metacity.session", true),
            ("GNOME", "none", false),
            ("MATE", "Shell@.service", false),
            ("KDE", "startplasma-wayland startplasma-x11", false),
            ("KDE", "startplasma-wayland", true),
            ("XFCE", "xfce-wayland.desktop /xfce.desktop", false),
            ("CINNAMON", "-wayland.desktop /cinnamon.desktop", false),
        ] {
            let exists = |path: &str| files.split(' ').any(|file| path.ends_with(file));
            let found = DesktopEnvironment::started_by(command)
                .unwrap()
                .has_only_wayland(exists);
            assert_eq!(found, expected, "{command} with {files}");
        }
    }

    #[test]
    fn warning_names_the_desktop_in_each_spelling_of_its_command() {
        for command in ["GNOME", "gnome-session", "/usr/bin/gnome-session"] {
            let warning = DesktopEnvironment::warning(command);
            assert_eq!(
                warning.as_deref(),
                Some("without KDrive, GNOME ends after seconds")
            );
        }
        for command in [
            "MATE",
            "gnome-terminal",
            "gnome-session --session=gnome-flashback-metacity",
            "",
        ] {
            assert_eq!(DesktopEnvironment::warning(command), None, "{command}");
        }
    }

    #[test]
    fn manual_has_this_table() {
        let manual = include_str!("../../docs/profiles.md");
        for desktop in &DesktopEnvironment::ALL {
            let symptom = desktop
                .without_kdrive
                .map(|symptom| format!(" **yes**, or it {symptom}"));
            let substitutes = desktop
                .substitutes
                .iter()
                .map(|program| format!(" `{program}`"));
            let row = format!(
                "| `{}` | `{}` |{} |{} |",
                desktop.name,
                desktop.command,
                Vec::from_iter(substitutes).join(","),
                symptom.unwrap_or_default()
            );
            assert!(
                manual.contains(&row),
                "docs/profiles.md lacks this row:\n{row}"
            );
        }
    }
}

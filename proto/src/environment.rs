//! The desktop environments that X2Go knows by name. docs/profiles.md has the same table.

#[derive(Debug, PartialEq, Eq)]
pub struct DesktopEnvironment {
    /// The value of `command` in a session profile.
    pub name: &'static str,
    /// What X2Go Client passes to x2goruncommand in its place.
    pub command: &'static str,
    /// x2goserver starts one of these.
    pub programs: &'static [&'static str],
    /// What happens on x2goagent, if the desktop needs KDrive.
    pub without_kdrive: Option<&'static str>,
}

impl DesktopEnvironment {
    /// The commands are those of X2Go Client 4.1.2.3.
    pub const ALL: [Self; 11] = [
        Self::new("CINNAMON", "cinnamon-session", &CINNAMON)
            .needs_kdrive("starts only its fallback mode"),
        Self::new("GNOME", "gnome-session", &["/usr/bin/gnome-session"])
            .needs_kdrive("ends after seconds"),
        Self::new("ICEWM", "icewm-session", &["/usr/bin/icewm-session"]),
        Self::new(
            "KDE",
            "startkde",
            &["/usr/bin/startplasma-x11", "/usr/bin/startkde"],
        ),
        Self::new("LXDE", "startlxde", &["/usr/bin/startlxde"]),
        Self::new("LXQt", "startlxqt", &["/usr/bin/startlxqt"]),
        Self::new("MATE", "mate-session", &["/usr/bin/mate-session"]),
        Self::new("OPENBOX", "openbox-session", &["/usr/bin/openbox-session"]),
        Self::new("TRINITY", "starttrinity", &TRINITY),
        Self::new("UNITY", "unity", &["/usr/bin/gnome-session"]),
        Self::new("XFCE", "xfce4-session", &["/usr/bin/xfce4-session"]),
    ];

    pub fn named(name: &str) -> Option<&'static Self> {
        Self::ALL.iter().find(|desktop| desktop.name == name)
    }

    /// Returns what X2Go Client runs for the command of a session profile.
    pub fn translate(command: &str) -> &str {
        Self::named(command).map_or(command, |desktop| desktop.command)
    }

    /// Returns why this command of a profile is likely to fail on x2goagent. A server may still have a variant that runs.
    pub fn warning(command: &str) -> Option<String> {
        let program = Self::translate(command.trim_start_matches("/usr/bin/"));
        let desktop = Self::ALL
            .iter()
            .find(|desktop| desktop.command == program)?;
        Some(format!(
            "without KDrive, {} {}",
            desktop.name, desktop.without_kdrive?
        ))
    }

    const fn new(
        name: &'static str,
        command: &'static str,
        programs: &'static [&'static str],
    ) -> Self {
        Self {
            name,
            command,
            programs,
            without_kdrive: None,
        }
    }

    const fn needs_kdrive(self, symptom: &'static str) -> Self {
        Self {
            without_kdrive: Some(symptom),
            ..self
        }
    }
}

const CINNAMON: [&str; 5] = [
    "/usr/bin/cinnamon-session",
    "/usr/bin/cinnamon-session-cinnamon2d",
    "/usr/bin/gnome-session-cinnamon2d",
    "/usr/bin/gnome-session-cinnamon",
    "/usr/bin/gnome-session",
];
const TRINITY: [&str; 4] = [
    "/opt/trinity/bin/starttrinity",
    "/opt/trinity/bin/starttde",
    "/usr/bin/starttrinity",
    "/usr/bin/start-q4os-x2go",
];

#[cfg(test)]
mod tests {
    use super::DesktopEnvironment;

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
            let row = format!(
                "| `{}` | `{}` |{} |",
                desktop.name,
                desktop.command,
                symptom.unwrap_or_default()
            );
            assert!(
                manual.contains(&row),
                "docs/profiles.md lacks this row:\n{row}"
            );
        }
    }
}

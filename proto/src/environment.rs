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
            .needs_kdrive("starts only its fallback mode"),
        Self::new("GNOME", "gnome-session").needs_kdrive("ends after seconds"),
        Self::new("ICEWM", "icewm-session"),
        Self::new("KDE", "startkde").or(&["/usr/bin/startplasma-x11"]),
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
            ..Self::new("UNITY", "unity")
        },
        Self::new("XFCE", "xfce4-session"),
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

    const fn new(name: &'static str, command: &'static str) -> Self {
        Self {
            name,
            command,
            program: command,
            substitutes: &[],
            without_kdrive: None,
        }
    }

    const fn or(self, substitutes: &'static [&'static str]) -> Self {
        Self {
            substitutes,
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

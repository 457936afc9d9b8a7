//! Published applications: the menu that x2gogetapps prints, and the start of its entries.

mod desktop_entry;
mod icons;

use std::path::Path;

use anyhow::Result;
use proto::{SessionId, SessionKind, icon_url, reason_line};
use serde::Serialize;

use super::commands::SYSTEM_PATH;
use super::login::{self, quote};
use super::sound;
use crate::workarounds::QUIET_PERL;
use desktop_entry::{command_of, value_of};
use icons::Icons;

/// An entry of the menu.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Application {
    pub(super) name: String,
    pub(super) comment: String,
    /// A `data:` URL.
    pub(super) icon: Option<String>,
    /// The page neither gets nor sends commands.
    #[serde(skip)]
    pub(super) command: String,
}

/// Returns the applications by name. Only the user may have access to `folder`, here and below.
pub(super) async fn list(folder: &Path) -> Result<Vec<Application>> {
    let line = format!("PATH={SYSTEM_PATH}; {QUIET_PERL} x2gogetapps");
    let output = login::run("x2gogetapps", &line, folder).await?;
    let menus = [
        std::env::home_dir()
            .unwrap_or_default()
            .join(".x2go/applications"),
        "/etc/x2go/applications".into(),
    ];
    let icons = Icons::index(&menus, &["/usr/local/share", "/usr/share"].map(Path::new));
    Ok(parse(&output, |name| icons.url_of(name)))
}

impl Application {
    /// Starts it in a session, as X2Go Client does. Fails if it fails within a second.
    pub(super) async fn launch(
        &self,
        session: &SessionId,
        display: u32,
        folder: &Path,
    ) -> Result<()> {
        let line = format!(
            "X2GO_SESSION={} {} DISPLAY=:{display} setsid sh -c {} &>/dev/null & sleep 1; kill -0 $! 2>/dev/null || wait $! || \
             case $? in 127) echo it is not installed ;; *) echo it has ended with an error ;; esac",
            quote(&[session.as_str()]),
            sound::environment(session, SessionKind::Published),
            quote(&[&self.command]),
        );
        let why = login::run(&self.name, &line, folder).await?;
        anyhow::ensure!(
            why.is_empty(),
            "{} can't be started: {}",
            self.name,
            why.trim()
        );
        Ok(())
    }

    /// `text` is a desktop entry, with its icon in place of the line that names it.
    fn parse(text: &str) -> Option<Self> {
        let (before, rest) = text.split_once("<icon>").unwrap_or((text, ""));
        let (icon, after) = rest.split_once("</icon>").unwrap_or((rest, ""));
        let entry = format!("{before}{after}");
        let value = |key| value_of(&entry, key);
        let name = value("Name").filter(|name| !name.is_empty())?;
        Some(Self {
            name: reason_line(name),
            comment: reason_line(value("Comment").unwrap_or_default()),
            icon: icon_url(icon).ok(),
            command: command_of(value("Exec").filter(|command| !command.is_empty())?, name),
        })
    }
}

fn parse(output: &str, find_icon: impl Fn(&str) -> Option<String>) -> Vec<Application> {
    let mut menu = Vec::from_iter(
        output
            .split("</desktop>")
            .filter_map(Application::parse)
            .take(MAX_APPLICATIONS),
    );
    menu.sort_by_cached_key(|application| application.name.to_lowercase());
    let mut n_icon_bytes = 0;
    for application in &mut menu {
        application.icon = application
            .icon
            .take()
            .or_else(|| find_icon(&application.name));
        n_icon_bytes += application.icon.as_ref().map_or(0, String::len);
        application.icon.take_if(|_| n_icon_bytes > MAX_ICON_BYTES);
    }
    menu
}

/// Several times the menu of a full desktop. The page has the same limit.
const MAX_APPLICATIONS: usize = 1000;
/// For all icons together. They delay the picture: this much takes 16 s on a line of 2 Mbit/s.
const MAX_ICON_BYTES: usize = 4 << 20;

#[cfg(test)]
mod tests {
    use super::{Application, MAX_APPLICATIONS, MAX_ICON_BYTES, parse};

    #[test]
    fn menu_has_the_entries_with_a_name_and_a_command() {
        let output = "<desktop>\nName[de]=Zettel\nName=Notes\u{202e}\nComment = a=b\nExec=notes %F\n\
            [Desktop Action new]\nName=New\n<icon>\niVBORw0K\nGgo=\n</icon>\n</desktop>\n\
            <desktop>\nName=No command\n</desktop>\n<desktop>\nName=\nExec=x\n</desktop>\n\
            <desktop>\nName=editor\n<icon>\nLyogWFBNICov\n</icon>\nExec=vi\n</desktop>\n";
        let entry = |name: &str, comment: &str, icon: Option<&str>, command: &str| Application {
            name: name.to_owned(),
            comment: comment.to_owned(),
            icon: icon.map(str::to_owned),
            command: command.to_owned(),
        };
        let icon = Some("data:image/png;base64,iVBORw0KGgo=");
        assert_eq!(
            parse(output, |_| None),
            [
                entry("editor", "", None, "vi"),
                entry("Notes ", "a=b", icon, "notes")
            ]
        );
    }

    #[test]
    fn entries_names_and_icons_are_bounded() {
        let entry = format!(
            "Name={}\nExec=x\n<icon>/9j/{}</icon></desktop>",
            "n".repeat(999),
            "A".repeat(8000)
        );
        let menu = parse(&entry.repeat(MAX_APPLICATIONS + 1), |_| None);
        assert_eq!(
            (menu.len(), menu[0].name.chars().count()),
            (MAX_APPLICATIONS, 160)
        );
        let n_bytes: usize = menu
            .iter()
            .flat_map(|entry| &entry.icon)
            .map(String::len)
            .sum();
        assert!(
            (MAX_ICON_BYTES - 9000..=MAX_ICON_BYTES).contains(&n_bytes),
            "{n_bytes}"
        );
    }
}

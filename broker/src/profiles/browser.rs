//! What a profile means for browsers.

use std::sync::Arc;

use proto::SessionKind;
use proto::screen::{Clipboard, Files, Keyboard};

use super::keys::ProfileKeys;
use super::literal::list_items;
use super::options::{ClientOption, flag_of, kind_of, text_of};
use super::section_reader::SectionReader;
use crate::ini::flag;

/// The settings of a profile whose sessions a browser may show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrowserOptions {
    pub kind: SessionKind,
    /// The program of a new session.
    pub command: String,
    /// None leaves the layout to the browser.
    pub keyboard: Option<Keyboard>,
    pub clipboard: Clipboard,
    pub has_sound: bool,
    pub files: Files,
    pub login: BrowserLogin,
}

/// How a broker logs in to a server for a browser.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BrowserLogin {
    /// With a temporary key. No server can ask the user anything.
    #[default]
    Key,
    /// The user answers what sshd asks beyond the key.
    KeyAndPrompts,
    /// The user answers all that sshd asks.
    Password,
}

/// Why browsers do not get a profile.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BrowserExclusion {
    /// The user page does not list it.
    #[error("{0}")]
    Hidden(&'static str),
    /// The user page lists it for X2Go Client.
    #[error("{0}")]
    NeedsClient(String),
}

pub(super) fn browser_options(
    reader: &mut SectionReader<'_>,
    options: &[Arc<ClientOption>],
    keys: &ProfileKeys,
) -> Result<BrowserOptions, BrowserExclusion> {
    use BrowserExclusion::{Hidden, NeedsClient};
    let login = login(reader).ok_or(Hidden("broker-browser-login is invalid"))?;
    match permission(reader) {
        Some(false) => return Err(Hidden("broker-browser excludes them")),
        None if keys.wanted == Some(false) && login != BrowserLogin::Password => {
            return Err(Hidden(
                "it turns broker-session-autologin off, and lacks broker-browser=yes",
            ));
        }
        _ => {}
    }
    let allowed = allowed_kinds(reader);
    if let Some(obstacle) = obstacle(options, &allowed) {
        // A permission in [DEFAULT] is for those profiles that suit browsers.
        if let Some(entry) = reader.section.get("broker-browser") {
            reader.warning(
                entry,
                format!("browsers do not get this profile; {obstacle}"),
            );
        }
        return Err(NeedsClient(obstacle));
    }
    let text = |key| text_of(options, key).unwrap_or_default();
    let keyboard = match text("variant") {
        "" => Keyboard::parse(text("layout")),
        variant => Keyboard::parse(&format!("{}({variant})", text("layout"))),
    };
    let clipboard = Clipboard::parse(text_of(options, "clipboard").unwrap_or("both"));
    if let Some(entry) = reader.entry("clipboard").filter(|_| clipboard.is_none()) {
        let text = "write both, client, server or none; browsers get no clipboard";
        reader.warning(entry, text);
    }
    let command = if flag_of(options, "published") {
        SessionKind::PUBLISHED
    } else {
        text_of(options, "command").unwrap_or("TERMINAL")
    };
    Ok(BrowserOptions {
        kind: kind_of(options),
        command: command.to_owned(),
        keyboard: keyboard.filter(|_| flag_of(options, "usekbd")),
        clipboard: clipboard.unwrap_or_default(),
        has_sound: flag_of(options, "sound"),
        files: files(reader),
        login,
    })
}

fn files(reader: &mut SectionReader<'_>) -> Files {
    let Some(entry) = reader.entry("broker-browser-files") else {
        return Files::default();
    };
    Files::parse(&entry.value.to_ascii_lowercase()).unwrap_or_else(|| {
        let text = "write both, upload, download or none; browsers get no file transfer";
        reader.warning(entry, text);
        Files::default()
    })
}

/// Returns why a browser can't or may not show the session.
fn obstacle(options: &[Arc<ClientOption>], allowed: &[&str]) -> Option<String> {
    let text = |key| text_of(options, key).unwrap_or_default();
    if OTHER_COMMANDS.contains(&text("command")) {
        return Some(format!("only X2Go Client knows {}", text("command")));
    }
    if !text("user").is_empty() {
        return Some("they need user=BROKER_USER".to_owned());
    }
    if let Some(key) = OTHER_PROTOCOLS.iter().find(|key| flag_of(options, key)) {
        return Some(format!("they need {key}=false"));
    }
    let kind = kind_of(options);
    let shape = match kind {
        _ if flag_of(options, "published") => "published",
        _ if kind.is_rootless() => "application",
        _ => "desktop",
    };
    let mut needed = [shape]
        .into_iter()
        .chain(kind.is_kdrive().then_some("kdrive"));
    let missing = needed.find(|word| !allowed.contains(word))?;
    // A command such as startxfce4 is rootless by default, too.
    let alternative = if missing == "application" {
        "; for a desktop, they need rootless=false"
    } else {
        ""
    };
    Some(format!("broker-browser-kinds lacks {missing}{alternative}"))
}

/// Returns the words of `broker-browser-kinds` that are among [`KINDS`].
fn allowed_kinds(reader: &mut SectionReader<'_>) -> Vec<&'static str> {
    let Some(entry) = reader.entry("broker-browser-kinds") else {
        return vec!["desktop"];
    };
    reader.parse_once(entry, "kinds", |reader| {
        let mut allowed = Vec::new();
        for word in list_items(&entry.value)
            .iter()
            .flat_map(|item| item.split_whitespace())
        {
            match KINDS
                .into_iter()
                .find(|kind| kind.eq_ignore_ascii_case(word))
            {
                Some(kind) if allowed.contains(&kind) => {}
                Some(kind) => allowed.push(kind),
                None => {
                    let word = runtime::printable(word);
                    reader.warning(
                        entry,
                        format!("{word} is ignored; the kinds are {}", KINDS.join(", ")),
                    );
                }
            }
        }
        allowed
    })
}

fn permission(reader: &mut SectionReader<'_>) -> Option<bool> {
    let entry = reader.entry("broker-browser")?;
    let is_allowed = flag(&entry.value);
    if is_allowed.is_none() {
        reader.warning(entry, "write yes or no; browsers do not get the profile");
    }
    Some(is_allowed.unwrap_or(false))
}

/// Returns None for an invalid value. The default could let a key in where the operator has meant a password.
fn login(reader: &mut SectionReader<'_>) -> Option<BrowserLogin> {
    let Some(entry) = reader.entry("broker-browser-login") else {
        return Some(BrowserLogin::default());
    };
    match entry.value.to_ascii_lowercase().as_str() {
        "key" => Some(BrowserLogin::Key),
        "key-and-prompts" => Some(BrowserLogin::KeyAndPrompts),
        "password" => Some(BrowserLogin::Password),
        _ => {
            reader.warning(
                entry,
                "write key, key-and-prompts or password; browsers do not get the profile",
            );
            None
        }
    }
}

const KINDS: [&str; 4] = ["desktop", "application", "published", "kdrive"];
/// Keys with which X2Go Client starts no X2Go session.
const OTHER_PROTOCOLS: [&str; 2] = ["directrdp", "directxdmcp"];
/// Commands that X2Go Client itself interprets.
const OTHER_COMMANDS: [&str; 3] = ["SHADOW", "RDP", "XDMCP"];

#[cfg(test)]
mod tests {
    use super::BrowserOptions;
    use crate::profiles::SessionProfiles;

    fn options(lines: &str) -> Option<BrowserOptions> {
        let (profiles, _) = SessionProfiles::parse("p", &format!("[a]\nhost=s1\n{lines}")).unwrap();
        profiles.get("a").unwrap().browser.clone().ok()
    }

    #[test]
    fn browsers_get_desktops_unless_the_profile_forbids_it() {
        for (lines, expected) in [
            ("command=MATE", true),
            ("command=MATE\nuser=BROKER_USER", true),
            ("command=TERMINAL\nrootless=no", true),
            ("command=TERMINAL", false),
            ("command=SHADOW\nrootless=no", false),
            ("command=MATE\npublished=true", false),
            ("command=MATE\nkdrive=true", false),
            ("command=MATE\nuser=kiosk", false),
            ("command=MATE\nbroker-browser=no", false),
            ("command=MATE\nbroker-browser-login=pasword", false),
            (
                "command=MATE\nbroker-session-autologin=no\nbroker-browser-login=password",
                true,
            ),
            ("command=MATE\nbroker-browser=perhaps", false),
            ("command=MATE\nbroker-session-autologin=no", false),
            (
                "command=MATE\nbroker-session-autologin=no\nbroker-browser=yes",
                true,
            ),
        ] {
            assert_eq!(options(lines).is_some(), expected, "{lines}");
        }
    }

    #[test]
    fn other_kinds_open_only_where_the_profile_lists_them() {
        let all = "broker-browser-kinds=desktop, application, published, kdrive";
        for (lines, permission, expected) in [
            ("command=gimp", "", None),
            ("command=gimp", "broker-browser=yes", None),
            ("command=gimp", all, Some("Rgimp")),
            ("command=gimp\nbroker-browser=no", all, None),
            (
                "command=gimp",
                "broker-browser-kinds=Application",
                Some("Rgimp"),
            ),
            ("command=gimp", "broker-browser-kinds=applications", None),
            ("command=MATE", "broker-browser-kinds=application", None),
            (
                "command=MATE\npublished=yes",
                "broker-browser-kinds=desktop application",
                None,
            ),
            ("command=MATE\npublished=yes", all, Some("PPUBLISHED")),
            ("command=GNOME\nkdrive=yes", "", None),
            ("command=GNOME\nkdrive=yes", all, Some("KGNOME")),
            (
                "command=gimp\nkdrive=yes",
                "broker-browser-kinds=desktop, kdrive",
                None,
            ),
            (
                "command=gimp\nkdrive=yes",
                "broker-browser-kinds=application",
                None,
            ),
            ("command=gimp\nkdrive=yes", all, Some("Agimp")),
            ("published=yes\nkdrive=yes", all, Some("APUBLISHED")),
            ("command=RDP", all, None),
            ("directrdp=yes", all, None),
        ] {
            let found = options(&format!("{lines}\n{permission}"));
            let found =
                found.map(|options| format!("{}{}", options.kind.letter(), options.command));
            assert_eq!(found.as_deref(), expected, "{lines}, {permission}");
        }
    }

    #[test]
    fn files_pass_only_where_the_profile_says_so() {
        for (line, allows_upload, allows_download) in [
            ("", false, false),
            ("broker-browser-files=Both", true, true),
            ("broker-browser-files=upload", true, false),
            ("broker-browser-files=download", false, true),
            ("broker-browser-files=yes", false, false),
        ] {
            let files = options(&format!("command=MATE\n{line}")).unwrap().files;
            assert_eq!(files.allows_upload, allows_upload, "{line}");
            assert_eq!(files.allows_download, allows_download, "{line}");
        }
    }

    #[test]
    fn sound_is_on_by_default_as_in_x2go_client() {
        assert!(options("command=MATE").unwrap().has_sound);
        assert!(!options("command=MATE\nsound=no").unwrap().has_sound);
    }

    #[test]
    fn keyboard_and_clipboard_come_from_the_keys_of_x2go_client() {
        for (lines, keyboard, clipboard) in [
            ("", None, "both"),
            (
                "layout=ch\nvariant=fr\nclipboard=client",
                Some("ch(fr)"),
                "client",
            ),
            ("layout=de\nusekbd=no\nclipboard=None", None, "none"),
        ] {
            let found = options(&format!("command=MATE\n{lines}")).unwrap();
            assert_eq!(found.keyboard.as_ref().map(|it| it.as_str()), keyboard);
            assert_eq!(found.clipboard.mode(), clipboard);
        }
    }
}

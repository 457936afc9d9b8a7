//! Published applications: the menu that x2gogetapps prints, and the start of its entries.

mod desktop_entry;
mod entry_files;
mod icons;
mod terminal;

use std::path::Path;

use anyhow::Result;
use proto::screen::Locales;
use proto::text;
use proto::{SessionId, SessionKind, icon_url, reason_line};
use serde::Serialize;

use super::commands::SYSTEM_PATH;
use super::login::{self, quote};
use super::sound;
use crate::workarounds::QUIET_PERL;
use desktop_entry::{command_of, program_of, translated_value_of, value_of};
use entry_files::EntryFiles;
use icons::Icons;
use terminal::Terminal;

/// An entry of the menu.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Application {
    pub(super) name: String,
    pub(super) comment: String,
    /// Further names for the search: the untranslated one, and that of its program.
    pub(super) aliases: Vec<String>,
    /// Further words for the search.
    pub(super) keywords: String,
    /// A `data:` URL.
    pub(super) icon: Option<String>,
    /// A line of sh. The page neither gets nor sends commands.
    #[serde(skip)]
    pub(super) command: String,
}

/// Reads the output of x2gogetapps, and adds what that leaves out.
struct MenuParser<'a> {
    locales: &'a Locales,
    files: EntryFiles,
    icons: Icons,
    terminal: Option<Terminal>,
}

/// Returns the applications by name. Only the user may have access to `folder`, here and below.
pub(super) async fn list(locales: &Locales, folder: &Path) -> Result<Vec<Application>> {
    let line = format!("PATH={SYSTEM_PATH}; {QUIET_PERL} x2gogetapps");
    let output = login::run("x2gogetapps", &line, folder).await?;
    let user = std::env::var("USER").unwrap_or_default();
    let menus = [
        std::env::home_dir()
            .unwrap_or_default()
            .join(".x2go/applications"),
        Path::new("/etc/x2go/applications-per-user").join(user),
        "/etc/x2go/applications".into(),
    ];
    let parser = MenuParser {
        locales,
        files: EntryFiles::index(&menus, locales),
        icons: Icons::index(&["/usr/local/share", "/usr/share"].map(Path::new)),
        terminal: Terminal::installed(),
    };
    Ok(parser.parse(&output))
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
             echo $?",
            quote(&[session.as_str()]),
            sound::environment(session, SessionKind::Published),
            quote(&[&self.command]),
        );
        let name = self.name.as_str();
        match login::run(name, &line, folder).await?.trim() {
            "" => Ok(()),
            "127" => Err(text!("{name} can't be started: it is not installed.", name).into()),
            _ => Err(text!("{name} can't be started: it has ended with an error.", name).into()),
        }
    }
}

impl MenuParser<'_> {
    fn parse(&self, output: &str) -> Vec<Application> {
        let entries = output
            .split("</desktop>")
            .filter_map(|text| self.parse_entry(text));
        let mut n_icon_bytes = 0;
        let mut menu = Vec::new();
        for mut application in entries.take(MAX_APPLICATIONS) {
            n_icon_bytes += application.icon.as_ref().map_or(0, String::len);
            application.icon.take_if(|_| n_icon_bytes > MAX_ICON_BYTES);
            menu.push(application);
        }
        menu.sort_by_cached_key(|application| application.name.to_lowercase());
        menu
    }

    /// `text` is a desktop entry, with its icon in place of the line that names it. Returns None if it can't be started.
    fn parse_entry(&self, text: &str) -> Option<Application> {
        let (before, rest) = text.split_once("<icon>").unwrap_or((text, ""));
        let (icon, after) = rest.split_once("</icon>").unwrap_or((rest, ""));
        let entry = format!("{before}{after}");
        let value = |key| value_of(&entry, key);
        let translated = |key| translated_value_of(&entry, key, self.locales);
        let (untranslated, exec) = (value("Name")?, value("Exec")?);
        let name = translated("Name")?;
        let file = self.files.find(untranslated, exec);

        let mut command = command_of(exec, name);
        let program = program_of(&command).and_then(|path| path.rsplit('/').next());
        let aliases = [untranslated]
            .into_iter()
            .chain(program)
            .map(reason_line)
            .collect();
        if matches!(value("Terminal"), Some("true" | "1")) {
            command = self.terminal?.wrap(&command, name);
        }
        if let Some(folder) = file.and_then(|file| file.working_folder.as_deref()) {
            command = format!("cd -- {}; {command}", quote(&[folder]));
        }
        Some(Application {
            name: reason_line(name),
            comment: reason_line(translated("Comment").unwrap_or_default()),
            aliases,
            keywords: file.map(|file| file.keywords.clone()).unwrap_or_default(),
            icon: icon_url(icon)
                .ok()
                .or_else(|| self.icons.url_of(file?.icon.as_deref()?)),
            command,
        })
    }
}

/// Several times the menu of a full desktop. The page has the same limit.
const MAX_APPLICATIONS: usize = 1000;
/// For all icons together. They delay the picture: this much takes 16 s on a line of 2 Mbit/s.
const MAX_ICON_BYTES: usize = 4 << 20;

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::PathBuf;

    use super::{
        Application, EntryFiles, Icons, Locales, MAX_APPLICATIONS, MAX_ICON_BYTES, MenuParser,
    };

    fn parse(output: &str, locales: &str, menus: &[PathBuf]) -> Vec<Application> {
        let locales = &Locales::from_names(locales.split(' '));
        let parser = MenuParser {
            locales,
            files: EntryFiles::index(menus, locales),
            icons: Icons::index(&[]),
            terminal: None,
        };
        parser.parse(output)
    }

    #[test]
    fn menu_has_the_entries_that_can_be_started() {
        let output = "<desktop>\nName[de]=Zettel\nName=Notes\u{202e}\nComment = a=b\nExec=notes %F\n\
            [Desktop Action new]\nName=New\n<icon>\niVBORw0K\nGgo=\n</icon>\n</desktop>\n\
            <desktop>\nName=No command\n</desktop>\n<desktop>\nName=\nExec=x\n</desktop>\n\
            <desktop>\nName=No terminal\nExec=top\nTerminal=true\n</desktop>\n\
            <desktop>\nName=editor\n<icon>\nLyogWFBNICov\n</icon>\nExec=/bin/vi\nTerminal=false\n</desktop>\n";
        let entry =
            |name: &str, comment: &str, icon: Option<&str>, program: &str, command: &str| {
                Application {
                    name: name.to_owned(),
                    comment: comment.to_owned(),
                    aliases: vec![name.to_owned(), program.to_owned()],
                    keywords: String::new(),
                    icon: icon.map(str::to_owned),
                    command: command.to_owned(),
                }
            };
        let icon = Some("data:image/png;base64,iVBORw0KGgo=");
        assert_eq!(
            parse(output, "", &[]),
            [
                entry("editor", "", None, "vi", "/bin/vi"),
                entry("Notes ", "a=b", icon, "notes", "notes")
            ]
        );
    }

    #[test]
    fn texts_are_in_the_first_language_that_has_them() {
        let output = "Name[de]=Zettel\nName[pt_BR]=Notas\nName[fr]=\nName=Notes\nComment=Writes\nComment[pt]=Escreve\nExec=notes\n";
        for (locales, expected) in [
            ("de_AT de", ["Zettel", "Writes"]),
            ("pt_BR pt de", ["Notas", "Escreve"]),
            ("fr de", ["Zettel", "Writes"]),
            ("pt_PT", ["Notes", "Writes"]),
        ] {
            let notes = &parse(output, locales, &[])[0];
            assert_eq!([&notes.name, &notes.comment], expected, "{locales}");
            assert_eq!(notes.aliases, ["Notes", "notes"]);
        }
    }

    #[test]
    fn file_of_an_entry_in_a_subfolder_has_its_icon_keywords_and_working_folder() {
        let menu = tempfile::tempdir().unwrap();
        let icon = menu.path().join("cad.svg");
        fs::write(&icon, "<svg/>").unwrap();
        fs::create_dir(menu.path().join("vendor")).unwrap();
        let printed = "Name=Designer\nName[de]=Entwurf\nExec=./run\n";
        let file = format!(
            "[Desktop Entry]\n{printed}Icon={}\nPath=/opt/cad\nGenericName=Drawing\nKeywords=plan;\nKeywords[de]=Riss;\n",
            icon.display()
        );
        fs::write(menu.path().join("vendor/org.example.cad.desktop"), file).unwrap();
        let output = format!("{printed}</desktop>\nName=Designer\nExec=other\n");
        let [other, cad] = &parse(&output, "de", &[menu.path().into()])[..] else {
            panic!("two entries are expected");
        };
        assert_eq!(
            cad.icon.as_deref(),
            Some("data:image/svg+xml;base64,PHN2Zy8+")
        );
        assert_eq!(cad.keywords, "org.example.cad Drawing Riss;");
        assert_eq!(cad.command, "cd -- '/opt/cad'; ./run");
        assert_eq!(
            (other.icon.as_ref(), other.command.as_str()),
            (None, "other")
        );
    }

    #[test]
    fn entries_names_and_icons_are_bounded() {
        let entry = format!(
            "Name={}\nExec=x\n<icon>/9j/{}</icon></desktop>",
            "n".repeat(999),
            "A".repeat(8000)
        );
        let menu = parse(&entry.repeat(MAX_APPLICATIONS + 1), "", &[]);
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

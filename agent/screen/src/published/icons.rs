//! The icons that x2gogetapps does not find, which are most of them on Debian 13.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::{icon_url, reason_line};

use super::desktop_entry::value_of;

pub(super) struct Icons {
    /// The value of `Icon`, by the name of the application.
    names: HashMap<String, String>,
    /// By the name of the icon.
    files: HashMap<String, PathBuf>,
}

impl Icons {
    /// Reads the desktop entries in `menus`, and the names of the icons below `shares`. Earlier folders take precedence.
    pub(super) fn index(menus: &[PathBuf], shares: &[&Path]) -> Self {
        let mut names = HashMap::new();
        for file in menus
            .iter()
            .flat_map(|menu| children(menu))
            .filter(|file| has_extension(file, &["desktop"]))
        {
            let entry = String::from_utf8_lossy(&read(&file)).into_owned();
            if let Some((name, icon)) = value_of(&entry, "Name").zip(value_of(&entry, "Icon")) {
                names
                    .entry(reason_line(name))
                    .or_insert_with(|| icon.to_owned());
            }
        }
        let mut themes = Vec::from_iter(
            shares
                .iter()
                .flat_map(|share| children(&share.join("icons"))),
        );
        // Applications install their own icons in hicolor.
        themes.sort_by_key(|theme| {
            (
                !theme.ends_with("hicolor"),
                theme.to_string_lossy().contains("Contrast"),
            )
        });
        let sizes = themes
            .iter()
            .flat_map(|theme| SIZES.map(|size| theme.join(size)));
        let folders = sizes
            .flat_map(|size| children(&size))
            .chain(shares.iter().map(|share| share.join("pixmaps")));
        let mut files = HashMap::new();
        for file in folders
            .flat_map(|folder| children(&folder))
            .filter(|file| has_extension(file, &["png", "svg"]))
        {
            let name = file
                .file_stem()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned();
            files.entry(name).or_insert(file);
        }
        Self { names, files }
    }

    pub(super) fn url_of(&self, application: &str) -> Option<String> {
        let name = self.names.get(application)?;
        let file = self
            .files
            .get(name)
            .map(PathBuf::as_path)
            .or(Some(Path::new(name)).filter(|path| path.is_absolute()))?;
        icon_url(&STANDARD.encode(read(file))).ok()
    }
}

fn children(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(folder)
        .into_iter()
        .flatten()
        .take(MAX_CHILDREN);
    entries.flatten().map(|entry| entry.path())
}

fn has_extension(file: &Path, known: &[&str]) -> bool {
    file.extension()
        .is_some_and(|extension| known.iter().any(|known| extension == *known))
}

/// Returns nothing for a file that can't be read.
fn read(path: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    if path.is_file() {
        let _or_no_icon =
            File::open(path).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes));
    }
    bytes
}

/// The page shows 40 pixels.
const SIZES: [&str; 6] = ["48x48", "64x64", "96x96", "128x128", "scalable", "32x32"];
/// More than an icon may have, so that none is cut unnoticed.
const MAX_FILE_BYTES: u64 = 128 * 1024;
/// The largest themes have a few thousand icons in a folder.
const MAX_CHILDREN: usize = 10_000;

#[cfg(test)]
mod tests {
    use std::fs;

    use super::Icons;

    #[test]
    fn icon_comes_from_the_best_theme_and_size_or_from_its_path() {
        let share = tempfile::tempdir().unwrap();
        let entry = |name: &str, icon: &str| format!("[Desktop Entry]\nName={name}\nIcon={icon}\n");
        let own = share.path().join("own.svg");
        for (path, text) in [
            ("menu/a.desktop", entry("Editor", "org.example.editor")),
            ("menu/b.desktop", entry("Own", own.to_str().unwrap())),
            ("menu/c.desktop", entry("Secret", "/etc/passwd")),
            (
                "icons/Adwaita/48x48/apps/org.example.editor.svg",
                "<svg a".to_owned(),
            ),
            (
                "icons/hicolor/32x32/apps/org.example.editor.svg",
                "<svg b".to_owned(),
            ),
            (
                "icons/hicolor/scalable/apps/org.example.editor.svg",
                "<svg/>".to_owned(),
            ),
            ("own.svg", "<svg/>".to_owned()),
        ] {
            let path = share.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let icons = Icons::index(&[share.path().join("menu")], &[share.path()]);
        let image = Some("data:image/svg+xml;base64,PHN2Zy8+".to_owned());
        assert_eq!(
            ["Editor", "Own", "Secret", "Other"].map(|name| icons.url_of(name)),
            [image.clone(), image, None, None]
        );
    }
}

//! The icons that x2gogetapps does not find, which are most of them on Debian 13.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::icon_url;

use super::entry_files::{children, has_extension, read};

pub(super) struct Icons {
    /// By the name of the icon.
    files: HashMap<String, PathBuf>,
}

impl Icons {
    /// Reads the names of the icons below `shares`. Earlier folders take precedence.
    pub(super) fn index(shares: &[&Path]) -> Self {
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
        Self { files }
    }

    /// `name` is the value of the key `Icon`.
    pub(super) fn url_of(&self, name: &str) -> Option<String> {
        let file = self
            .files
            .get(name)
            .map(PathBuf::as_path)
            .or(Some(Path::new(name)).filter(|path| path.is_absolute()))?;
        icon_url(&STANDARD.encode(read(file))).ok()
    }
}

/// The page shows 40 pixels.
const SIZES: [&str; 6] = ["48x48", "64x64", "96x96", "128x128", "scalable", "32x32"];

#[cfg(test)]
mod tests {
    use std::fs;

    use super::Icons;

    #[test]
    fn icon_comes_from_the_best_theme_and_size_or_from_its_path() {
        let share = tempfile::tempdir().unwrap();
        let own = share.path().join("own.svg");
        for (path, text) in [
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
        let icons = Icons::index(&[share.path()]);
        let image = Some("data:image/svg+xml;base64,PHN2Zy8+".to_owned());
        assert_eq!(
            [
                "org.example.editor",
                own.to_str().unwrap(),
                "/etc/passwd",
                "other"
            ]
            .map(|name| icons.url_of(name)),
            [image.clone(), image, None, None]
        );
    }
}

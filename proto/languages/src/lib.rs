//! The languages in which users read our texts: the shipped catalogues, those of the site, and the choice among them.

mod catalogue;
mod plural;
mod po;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use proto::{Code, Problem, Text, text};
use runtime::files::{FileState, file_state, read_up_to};
use runtime::locked;
use tokio::time::{Instant, timeout};

pub use catalogue::Catalogue;
pub use po::Mistake;

/// The catalogues, by their tags in lower case.
#[derive(Clone, Debug)]
pub struct Languages(BTreeMap<String, Arc<Catalogue>>);

static SHIPPED: LazyLock<Arc<Languages>> = LazyLock::new(|| {
    let mut languages = Languages(BTreeMap::from([("en".to_owned(), Arc::default())]));
    for (tag, text) in SHIPPED_FILES {
        let _checked_by_a_test = languages.add(tag, text.as_bytes());
    }
    Arc::new(languages)
});

impl Languages {
    pub fn shipped() -> Arc<Self> {
        Arc::clone(&SHIPPED)
    }

    /// Adds the catalogues in a directory to the shipped ones. What has a mistake is left out. Blocks.
    pub fn load(directory: &Path) -> (Self, Vec<Problem>) {
        let mut languages = Self::clone(&SHIPPED);
        let mut problems = Vec::new();
        let problem =
            |text: String, path: &Path| Problem::new(Code::CatalogueWrong, text).in_file(path);
        let files = files_in(directory).unwrap_or_else(|error| {
            problems.push(problem(
                format!("this folder can't be read: {error}"),
                directory,
            ));
            Vec::new()
        });
        if let Some(first) = files.get(MAX_FILES) {
            let text = format!(
                "this and all further ones are ignored; keep at most {MAX_FILES} catalogues"
            );
            problems.push(problem(text, first));
        }
        for path in files.into_iter().take(MAX_FILES) {
            let tag = path.file_stem().and_then(|name| tag_of(name.to_str()?));
            let Some(tag) = tag else {
                let text = "this is ignored; name it after its language, such as nl.po or pt_BR.po";
                problems.push(problem(text.to_owned(), &path));
                continue;
            };
            let mistakes = match read_up_to(&path, MAX_FILE_BYTES) {
                Ok(bytes) => languages.add(&tag, &bytes),
                Err(error) => {
                    problems.push(problem(runtime::chain_text(&error), &path));
                    continue;
                }
            };
            problems.extend(
                mistakes
                    .into_iter()
                    .take(MAX_MISTAKES)
                    .map(|mistake| Problem {
                        line: Some(mistake.line),
                        ..problem(mistake.text, &path)
                    }),
            );
        }
        (languages, problems)
    }

    /// A regional catalogue starts with the entries of its language. Returns the mistakes in the file.
    pub fn add(&mut self, tag: &str, file: &[u8]) -> Vec<Mistake> {
        let mut catalogue = self
            .find(tag)
            .map(|it| Catalogue::clone(it))
            .unwrap_or_default();
        tag.clone_into(&mut catalogue.tag);
        let mistakes = catalogue.extend(file);
        self.0.insert(tag.to_owned(), Arc::new(catalogue));
        mistakes
    }

    /// Returns the catalogue for a tag such as `de-CH`, or for a locale such as `de_CH.UTF-8`.
    pub fn find(&self, name: &str) -> Option<&Arc<Catalogue>> {
        let tag = tag_of(name.split(['.', '@']).next()?)?;
        let shorter = tag
            .rmatch_indices('-')
            .filter_map(|(end, _)| tag.get(..end));
        let mut candidates = std::iter::once(tag.as_str()).chain(shorter);
        candidates.find_map(|tag| self.0.get(tag))
    }

    /// Returns the best catalogue for the header `Accept-Language`.
    pub fn for_browser(&self, accepted: &str) -> Option<&Arc<Catalogue>> {
        let ranges = accepted.split(',').take(MAX_RANGES).filter_map(|range| {
            let (name, weight) = range.split_once(';').unwrap_or((range, "q=1"));
            let weight: f32 = weight.trim().strip_prefix("q=")?.parse().ok()?;
            (weight > 0.0).then_some((weight, name.trim()))
        });
        let mut ranges = Vec::from_iter(ranges);
        ranges.sort_by(|one, other| other.0.total_cmp(&one.0));
        ranges.into_iter().find_map(|(_, name)| {
            let tag = tag_of(name)?;
            let language = tag.split('-').next()?;
            let equivalent = match tag.split('-').nth(1) {
                Some("hant" | "hk" | "mo") if language == "zh" => "zh-tw".to_owned(),
                // A site's de_DE.po builds on the shipped German.
                None => format!("{language}-{language}"),
                Some(_) => tag.clone(),
            };
            let exact = self.0.get(&tag).filter(|_| tag != language);
            // Of pt-BR and pt-PT, one is better than English.
            let prefix = format!("{language}-");
            let mut regional = self.0.iter().filter(|(tag, _)| tag.starts_with(&prefix));
            exact
                .or(self.0.get(&equivalent))
                .or(self.find(name))
                .or(regional.next().map(|(_, catalogue)| catalogue))
        })
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<Catalogue>> {
        self.0.values()
    }
}

/// The languages of a host. Changes of its files take effect within seconds.
#[derive(Clone, Debug)]
pub struct SiteLanguages {
    directory: PathBuf,
    loaded: Arc<Mutex<Loaded>>,
}

#[derive(Debug)]
struct Loaded {
    /// None while the site has added nothing. An agent that shows no notice never parses a catalogue.
    languages: Option<Arc<Languages>>,
    files: Vec<(PathBuf, Option<FileState>)>,
    /// None while a check runs.
    next_check: Option<Instant>,
}

impl SiteLanguages {
    pub fn new(directory: impl Into<PathBuf>) -> Self {
        let loaded = Loaded {
            languages: None,
            files: Vec::new(),
            next_check: Some(Instant::now()),
        };
        Self {
            directory: directory.into(),
            loaded: Arc::new(Mutex::new(loaded)),
        }
    }

    pub async fn current(&self) -> Arc<Languages> {
        let is_due = |at: &mut Instant| *at <= Instant::now();
        if locked(&self.loaded).next_check.take_if(is_due).is_some() {
            let this = self.clone();
            let checking = tokio::task::spawn_blocking(move || this.check());
            let _or_the_old_ones = timeout(CHECK_PERIOD, checking).await;
        }
        let loaded = locked(&self.loaded).languages.clone();
        loaded.unwrap_or_else(Languages::shipped)
    }

    fn check(&self) {
        let files = files_in(&self.directory).unwrap_or_default().into_iter();
        let files = Vec::from_iter(files.map(|path| (path.clone(), file_state(&path))));
        let has_changed = locked(&self.loaded).files != files;
        let languages = has_changed.then(|| {
            let (languages, problems) = Languages::load(&self.directory);
            // check-config runs as root, and so misses a file that this account can't read.
            if let Some(first) = problems.first() {
                tracing::warn!(n_problems = problems.len(), %first, "parts of the site's catalogues are ignored");
            }
            languages
        });
        let mut loaded = locked(&self.loaded);
        if let Some(languages) = languages {
            (loaded.languages, loaded.files) = (Some(Arc::new(languages)), files);
        }
        loaded.next_check = Some(Instant::now() + CHECK_PERIOD);
    }
}

/// Returns a time in the zone of this host.
pub fn local_time(seconds: u64) -> Text {
    let english = times::local_time(seconds);
    match Vec::from_iter(english.splitn(5, ['-', ' ']))[..] {
        [year, month, day, time, zone] => {
            text!(
                "{year}-{month}-{day} {time} {zone}",
                year,
                month,
                day,
                time,
                zone
            )
        }
        _ => english.into(),
    }
}

/// Those with shorter names come first, so that `de_CH.po` can build on `de.po`.
fn files_in(directory: &Path) -> std::io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let is_catalogue = |path: &PathBuf| {
        let is_hidden = path
            .file_name()
            .is_some_and(|it| it.as_encoded_bytes().starts_with(b"."));
        !is_hidden
            && path
                .extension()
                .is_some_and(|it| it.eq_ignore_ascii_case("po"))
    };
    let paths = entries.filter_map(|entry| Some(entry.ok()?.path()));
    let mut paths = Vec::from_iter(paths.filter(is_catalogue));
    paths.sort_by_key(|path| (path.as_os_str().len(), path.clone()));
    // One more than is read, so that it can be named.
    paths.truncate(MAX_FILES + 1);
    Ok(paths)
}

/// Turns `pt_BR` into `pt-br`. None unless the name can be that of a language.
pub fn tag_of(name: &str) -> Option<String> {
    let tag = name.to_ascii_lowercase().replace('_', "-");
    let mut parts = tag.split('-');
    let is_language =
        |it: &str| (2..=3).contains(&it.len()) && it.bytes().all(|c| c.is_ascii_lowercase());
    let is_subtag =
        |it: &str| (2..=8).contains(&it.len()) && it.bytes().all(|c| c.is_ascii_alphanumeric());
    (parts.next().is_some_and(is_language) && parts.all(is_subtag) && tag.len() <= 35)
        .then_some(tag)
}

/// Below the folder that a push copies.
pub const SITE_DIRECTORY: &str = "/etc/x2go/broker/languages";
const SHIPPED_FILES: [(&str, &str); 3] = [
    ("de", include_str!("../po/de.po")),
    ("es", include_str!("../po/es.po")),
    ("fr", include_str!("../po/fr.po")),
];
const CHECK_PERIOD: Duration = Duration::from_secs(2);
const MAX_FILES: usize = 100;
/// Ten times the size of a complete catalogue.
const MAX_FILE_BYTES: usize = 1 << 20;
/// For each file.
const MAX_MISTAKES: usize = 20;
const MAX_RANGES: usize = 32;

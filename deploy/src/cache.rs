//! An optional cache outside the workspace, for the test systems and the compiled dependencies.
//!
//! Each entry is an archive with a checksum, which a run unpacks below `target`. So no test can change an entry, and any
//! run can delete one at any time. An error of the cache is only reported: the caller then builds what it needs.

pub(crate) mod dependencies;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::machine;
use crate::steps::{empty_folder, run, run_with_input, say};

#[derive(Debug)]
pub(crate) struct Cache {
    folder: PathBuf,
    max_bytes: u64,
}

/// The name of an entry, with the hash of all that determines its content.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Key(String);

impl Key {
    pub(crate) fn new(name: &str, recipe: &impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        (std::env::consts::ARCH, recipe).hash(&mut hasher);
        Self(format!("{name}-{:016x}", hasher.finish()))
    }
}

#[derive(Debug)]
struct Entry {
    path: PathBuf,
    age: Duration,
    bytes: u64,
}

impl Cache {
    /// Opens the cache that `X2GOBROKER_CACHE` names, if there is one and it is usable.
    pub(crate) fn from_environment() -> Option<Self> {
        let folder = std::env::var_os("X2GOBROKER_CACHE").filter(|folder| !folder.is_empty())?;
        report(Self::open(folder.as_ref()))
    }

    fn open(folder: &Path) -> Result<Self> {
        ensure!(machine::has_program("zstd"), "install zstd");
        let folder = fs::create_dir_all(folder)
            .and_then(|()| folder.canonicalize())
            .with_context(|| format!("can't create {}", folder.display()))?;
        let used = entries(&folder)?.iter().map(|entry| entry.bytes).sum();
        let max_bytes = size_limit(used, machine::free_bytes(&folder)?);
        let cache = Self { folder, max_bytes };
        cache.evict()?;
        Ok(cache)
    }

    /// Makes `folder` an up-to-date result of `create`, which runs only if the cache has none.
    pub(crate) fn restore_or_create(
        &self,
        key: &Key,
        folder: &Path,
        create: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        // For runs in the same workspace.
        let _lock = lock(&folder.with_extension("cache-lock"))?;
        let stamp = folder.join("cache-key");
        if fs::read_to_string(&stamp).is_ok_and(|text| text == key.0) && age(&stamp) < MAX_AGE {
            return Ok(());
        }
        let staging = folder.with_extension("staging");
        // In one step, so that an interruption leaves no part of it.
        if folder.exists() {
            empty_folder(&staging)?;
            rename(folder, &staging)?;
        }
        if self.restore(key, &staging) {
            return rename(&staging, folder);
        }
        create()?;
        // Only now is the folder certainly as its recipe left it. A recipe can also create nothing.
        if fs::write(&stamp, &key.0).is_ok() {
            self.save(key, folder, &[".".to_owned()]);
        }
        Ok(())
    }

    fn contains(&self, key: &Key) -> bool {
        age(&self.archive(key)) < MAX_AGE
    }

    /// Replaces `folder` with the content of an entry. Otherwise, deletes both and returns false.
    fn restore(&self, key: &Key, folder: &Path) -> bool {
        let archive = self.archive(key);
        let unpack = || {
            empty_folder(folder)?;
            let mut tar = tar("--extract", &archive, folder);
            run(
                &format!("{} from the cache", key.0),
                tar.arg("--same-permissions"),
            )
        };
        if self.contains(key) && report(unpack()).is_some() {
            return true;
        }
        // Neither needs to exist.
        let _ = fs::remove_file(archive);
        let _ = fs::remove_dir_all(folder);
        false
    }

    /// Stores these paths below `folder`.
    fn save(&self, key: &Key, folder: &Path, paths: &[String]) {
        if self.max_bytes > 0 {
            report(self.try_save(key, folder, paths));
        }
    }

    fn try_save(&self, key: &Key, folder: &Path, paths: &[String]) -> Result<()> {
        // Each writer has its own file, also with the same process ID in another container.
        let partial = tempfile::Builder::new()
            .prefix("partial-")
            .suffix(SUFFIX)
            .tempfile_in(&self.folder)
            .with_context(|| format!("can't write to {}", self.folder.display()))?;
        let mut tar = tar("--create", partial.path(), folder);
        // This format keeps the fractions of seconds, which cargo compares.
        tar.args(["--format=posix", "--one-file-system", "--files-from=-"]);
        let name = format!("{} into the cache", key.0);
        run_with_input(&name, &tar, paths.join("\n").as_bytes())?;
        partial.persist(self.archive(key))?;
        self.evict()
    }

    fn archive(&self, key: &Key) -> PathBuf {
        self.folder.join(format!("{}{SUFFIX}", key.0))
    }

    fn evict(&self) -> Result<()> {
        for path in surplus(entries(&self.folder)?, self.max_bytes) {
            // Another run may have deleted it.
            let _ = fs::remove_file(path);
        }
        Ok(())
    }
}

/// Includes the partial entries of other runs, which may have been killed.
fn entries(folder: &Path) -> Result<Vec<Entry>> {
    let files = fs::read_dir(folder).with_context(|| format!("can't read {}", folder.display()))?;
    let entries = files.flatten().filter_map(|file| {
        file.file_name().to_str()?.strip_suffix(SUFFIX)?;
        Some(Entry {
            age: age(&file.path()),
            bytes: file.metadata().ok()?.len(),
            path: file.path(),
        })
    });
    Ok(entries.collect())
}

/// Returns the entries that have expired, and then the oldest ones until the others fit.
fn surplus(mut entries: Vec<Entry>, max_bytes: u64) -> Vec<PathBuf> {
    entries.sort_by_key(|entry| Reverse(entry.age));
    let mut total: u64 = entries.iter().map(|entry| entry.bytes).sum();
    let surplus = entries.into_iter().take_while(|entry| {
        let is_surplus = entry.age >= MAX_AGE || total > max_bytes;
        total -= entry.bytes;
        is_surplus
    });
    surplus.map(|entry| entry.path).collect()
}

/// The cache gives up the space that a run needs.
fn size_limit(used: u64, free: u64) -> u64 {
    (used + free).saturating_sub(RESERVED_BYTES).min(MAX_BYTES)
}

/// A file that is missing or from the future has the highest age.
pub(crate) fn age(file: &Path) -> Duration {
    let modified = fs::metadata(file).and_then(|file| file.modified()).ok();
    let age = modified.and_then(|time| time.elapsed().ok());
    age.unwrap_or(Duration::MAX)
}

fn tar(operation: &str, archive: &Path, folder: &Path) -> Command {
    let mut tar = Command::new("tar");
    tar.args([operation, "--use-compress-program=zstd -1 --check"]);
    tar.args(["--numeric-owner", "--xattrs", "--xattrs-include=*"]);
    tar.arg("--file")
        .arg(archive)
        .arg("--directory")
        .arg(folder);
    tar
}

fn lock(path: &Path) -> Result<File> {
    let locked = File::create(path).and_then(|file| file.lock().map(|()| file));
    locked.with_context(|| format!("can't lock {}", path.display()))
}

fn rename(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to).with_context(|| format!("can't rename {}", from.display()))
}

fn report<T>(result: Result<T>) -> Option<T> {
    let report = |error: &_| say(&format!("    continuing without the cache: {error:#}"));
    result.inspect_err(report).ok()
}

/// Other files in the folder are never deleted.
const SUFFIX: &str = ".x2gobroker-cache";
/// Tests then get Debian's updates.
pub(crate) const MAX_AGE: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// Enough for the systems of all tiers, and within the quota of a repository on GitHub.
const MAX_BYTES: u64 = 10_000_000_000;
/// For `target` and the temporary files of tests.
const RESERVED_BYTES: u64 = 15_000_000_000;

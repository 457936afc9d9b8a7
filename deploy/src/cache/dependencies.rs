//! The cache entry with the compiled dependencies. It has no crate of the workspace, so those are always compiled.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};

use super::{Cache, Key, lock, rename, report};
use crate::cargo::programs;
use crate::steps::{empty_folder, root};

/// Fills a new build folder. One in which cargo has compiled more than this program stays as it is.
pub(crate) fn restore(cache: &Cache) {
    report(programs().and_then(|build| restore_in(cache, &root(), &build)));
}

/// Stores the dependencies, unless the cache has them.
pub(crate) fn save(cache: &Cache) {
    report(programs().and_then(|build| save_from(cache, &root(), &build)));
}

pub(super) fn restore_in(cache: &Cache, workspace: &Path, build: &Path) -> Result<()> {
    let _lock = lock(&build.join(CARGO_LOCK))?;
    let lock_file = read(&workspace.join("Cargo.lock"))?;
    let own = own_packages(&lock_file);
    let is_in_use = units(build)?
        .iter()
        .any(|(package, _)| package != env!("CARGO_PKG_NAME") && own.contains(package.as_str()));
    let staging = build.join("dependencies.staging");
    if is_in_use || !cache.restore(&key(workspace)?, &staging) {
        return Ok(());
    }
    // Cargo trusts no file without its fingerprint. Those go first and come last, in case of an interruption.
    let old = staging.join("old");
    empty_folder(&old)?;
    for folder in FOLDERS {
        rename(&build.join(folder), &old.join(folder))?;
    }
    for folder in FOLDERS.iter().rev() {
        fs::create_dir_all(staging.join(folder))?;
        rename(&staging.join(folder), &build.join(folder))?;
    }
    fs::remove_dir_all(&staging).with_context(|| format!("can't remove {}", staging.display()))
}

pub(super) fn save_from(cache: &Cache, workspace: &Path, build: &Path) -> Result<()> {
    let key = key(workspace)?;
    if cache.contains(&key) {
        return Ok(());
    }
    let _lock = lock(&build.join(CARGO_LOCK))?;
    let lock_file = read(&workspace.join("Cargo.lock"))?;
    let (external, own) = (external_packages(&lock_file), own_packages(&lock_file));
    let hashes: BTreeSet<String> = units(build)?
        .into_iter()
        .filter(|(package, _)| {
            external.contains(package.as_str()) && !own.contains(package.as_str())
        })
        .map(|(_, hash)| hash)
        .collect();
    let mut paths = Vec::new();
    for folder in FOLDERS {
        for name in file_names(&build.join(folder))? {
            if split_name(&name).is_some_and(|(_, hash)| hashes.contains(hash)) {
                paths.push(format!("{folder}/{name}"));
            }
        }
    }
    cache.save(&key, build, &paths);
    Ok(())
}

/// Cargo notices other differences, such as features and flags, and compiles the affected crates again.
pub(super) fn key(workspace: &Path) -> Result<Key> {
    let lock_file = read(&workspace.join("Cargo.lock"))?;
    let checksums = lock_file
        .lines()
        .filter(|line| line.starts_with("checksum"));
    let mut recipe = Vec::from_iter(checksums.map(str::to_owned));
    let manifest = read(&workspace.join("Cargo.toml"))?;
    let profiles = manifest
        .split("\n[")
        .filter(|table| table.starts_with("profile"));
    recipe.extend(profiles.map(str::to_owned));
    for (program, option) in [("rustc", "-vV"), ("cc", "--version"), ("ldd", "--version")] {
        let version = Command::new(program).arg(option).output();
        let version = version.with_context(|| format!("can't start {program}"))?;
        recipe.push(String::from_utf8_lossy(&version.stdout).into_owned());
    }
    Ok(Key::new("dependencies", &recipe))
}

/// Returns the package and the hash of everything that cargo has compiled.
fn units(build: &Path) -> Result<Vec<(String, String)>> {
    let names = file_names(&build.join(FINGERPRINTS))?;
    let units = names.iter().filter_map(|name| split_name(name));
    Ok(units
        .map(|(package, hash)| (package.to_owned(), hash.to_owned()))
        .collect())
}

/// Splits `NAME-HASH.EXTENSIONS`.
fn split_name(file_name: &str) -> Option<(&str, &str)> {
    file_name.split('.').next()?.rsplit_once('-')
}

/// Only packages from a registry have a checksum, and so can't change.
fn external_packages(lock_file: &str) -> BTreeSet<&str> {
    package_names(lock_file, |table| table.contains("\nchecksum = "))
}

fn own_packages(lock_file: &str) -> BTreeSet<&str> {
    package_names(lock_file, |table| !table.contains("\nchecksum = "))
}

fn package_names(lock_file: &str, select: fn(&str) -> bool) -> BTreeSet<&str> {
    let tables = lock_file.split("[[package]]\nname = \"").skip(1);
    let selected = tables.filter(|table| select(table));
    selected
        .filter_map(|table| table.split('"').next())
        .collect()
}

fn file_names(folder: &Path) -> Result<Vec<String>> {
    let files = fs::read_dir(folder).with_context(|| format!("can't read {}", folder.display()))?;
    let names = files.flatten().map(|file| file.file_name().into_string());
    Ok(names.flatten().collect())
}

fn read(file: &Path) -> Result<String> {
    fs::read_to_string(file).with_context(|| format!("can't read {}", file.display()))
}

/// Cargo locks this file while it builds.
const CARGO_LOCK: &str = ".cargo-lock";
const FINGERPRINTS: &str = ".fingerprint";
const FOLDERS: [&str; 3] = [FINGERPRINTS, "build", "deps"];

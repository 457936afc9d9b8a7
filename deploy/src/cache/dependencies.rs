//! The cache entry with the compiled dependencies. It has no crate of the workspace, so those are always compiled.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use super::{Cache, Key, lock, rename, report};
use crate::cargo::programs;
use crate::machine;
use crate::steps::root;

/// Fills a new build folder. One in which cargo has compiled more than this program stays as it is.
pub(crate) fn restore(cache: &Cache, name: &str) {
    report(programs().and_then(|build| restore_in(cache, name, &root(), &build)));
}

/// Stores the dependencies, unless the cache has them.
pub(crate) fn save(cache: &Cache, name: &str) {
    report(programs().and_then(|build| save_from(cache, name, &root(), &build)));
}

pub(super) fn restore_in(cache: &Cache, name: &str, workspace: &Path, build: &Path) -> Result<()> {
    let _lock = lock(&build.join(CARGO_LOCK))?;
    let lock_file = read(&workspace.join("Cargo.lock"))?;
    let own = own_packages(&lock_file);
    let is_in_use = compiled_packages(build)?
        .iter()
        .any(|package| package != env!("CARGO_PKG_NAME") && own.contains(package.as_str()));
    let staging = build.join("dependencies.staging");
    if is_in_use || !cache.restore(&key(name, workspace)?, &staging) {
        return Ok(());
    }
    rename(&build.join(PACKAGES), &staging.join("old"))?;
    rename(&staging.join(PACKAGES), &build.join(PACKAGES))?;
    fs::remove_dir_all(&staging).with_context(|| format!("can't remove {}", staging.display()))
}

pub(super) fn save_from(cache: &Cache, name: &str, workspace: &Path, build: &Path) -> Result<()> {
    let key = key(name, workspace)?;
    if cache.contains(&key) {
        return Ok(());
    }
    let _lock = lock(&build.join(CARGO_LOCK))?;
    let lock_file = read(&workspace.join("Cargo.lock"))?;
    let (external, own) = (external_packages(&lock_file), own_packages(&lock_file));
    let paths: Vec<String> = compiled_packages(build)?
        .into_iter()
        .filter(|package| external.contains(package.as_str()) && !own.contains(package.as_str()))
        .map(|package| format!("{PACKAGES}/{package}"))
        .collect();
    cache.save(&key, build, &paths);
    Ok(())
}

/// Cargo notices other differences, such as features and flags, and compiles the affected crates again.
pub(super) fn key(name: &str, workspace: &Path) -> Result<Key> {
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
    recipe.extend(machine::toolchain()?);
    Ok(Key::new(name, &recipe))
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

fn compiled_packages(build: &Path) -> Result<Vec<String>> {
    let folder = build.join(PACKAGES);
    let files =
        fs::read_dir(&folder).with_context(|| format!("can't read {}", folder.display()))?;
    let names = files.flatten().map(|file| file.file_name().into_string());
    Ok(names.flatten().collect())
}

fn read(file: &Path) -> Result<String> {
    fs::read_to_string(file).with_context(|| format!("can't read {}", file.display()))
}

/// Cargo locks this file while it builds.
const CARGO_LOCK: &str = ".cargo-lock";
/// It has a folder for each package, with all that cargo has compiled of it.
const PACKAGES: &str = "build";

//! Tests of the cache, with real archives and a real build.

use std::cell::Cell;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use tempfile::TempDir;

use super::{
    Cache, Entry, Key, MAX_AGE, MAX_BYTES, RESERVED_BYTES, SUFFIX, dependencies, entries,
    size_limit, surplus,
};
use crate::cargo::cargo;
use crate::machine::has_program;

/// A cache, and the clones that share it.
struct Machine {
    cache: Cache,
    folder: TempDir,
}

impl Machine {
    fn new() -> Option<Self> {
        // `cargo xtask test` then lists these tests as left out.
        if !has_program("zstd") {
            return None;
        }
        let folder = tempfile::tempdir().unwrap();
        let mut cache = Cache::open(&folder.path().join("cache")).unwrap();
        cache.max_bytes = MAX_BYTES;
        Some(Self { cache, folder })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Provides the system of a clone, and checks it. Returns whether the recipe had to run.
    fn builds(&self, clone: &str, recipe: &str) -> bool {
        let (system, has_built) = (self.path(clone), Cell::new(false));
        let program = system.join("program");
        let create = || {
            has_built.set(true);
            fs::create_dir(&system)?;
            fs::write(&program, recipe)?;
            Ok(fs::set_permissions(
                &program,
                fs::Permissions::from_mode(0o4777),
            )?)
        };
        self.cache
            .restore_or_create(&key(recipe), &system, create)
            .unwrap();
        assert_eq!(fs::read_to_string(&program).unwrap(), recipe);
        assert_eq!(
            fs::metadata(&program).unwrap().permissions().mode() & 0o7777,
            0o4777
        );
        has_built.get()
    }
}

fn key(recipe: &str) -> Key {
    Key::new("system", &recipe)
}

fn set_age(file: &Path, age: Duration) {
    File::open(file)
        .unwrap()
        .set_modified(SystemTime::now() - age)
        .unwrap();
}

#[test]
fn only_a_changed_recipe_rebuilds_its_system() {
    let Some(machine) = Machine::new() else {
        return;
    };
    assert!(machine.builds("first", "old"));
    fs::write(machine.path("first/left-by-a-test"), "").unwrap();
    assert!(!machine.builds("first", "old"));
    assert!(!machine.builds("second", "old"));
    assert!(!machine.path("second/left-by-a-test").exists());

    assert!(machine.builds("second", "new"));
    assert!(!machine.builds("first", "new"));
    assert!(!machine.builds("first", "old"));
}

#[test]
fn system_is_renewed_after_a_week() {
    let Some(machine) = Machine::new() else {
        return;
    };
    assert!(machine.builds("first", "recipe"));
    let almost = MAX_AGE - Duration::from_secs(3600);
    for (age, clone, is_renewed) in [
        (almost, "first", false),
        (almost, "second", false),
        (MAX_AGE, "first", true),
        (MAX_AGE, "third", true),
    ] {
        set_age(&machine.cache.archive(&key("recipe")), age);
        set_age(&machine.path("first/cache-key"), age);
        assert_eq!(
            machine.builds(clone, "recipe"),
            is_renewed,
            "{age:?} {clone}"
        );
    }
    assert!(!machine.builds("fourth", "recipe"));
}

#[test]
fn damaged_entry_is_replaced() {
    let Some(machine) = Machine::new() else {
        return;
    };
    assert!(machine.builds("first", "recipe"));
    let archive = machine.cache.archive(&key("recipe"));
    let whole = fs::read(&archive).unwrap();
    let flipped = |index: usize| {
        let mut bytes = whole.clone();
        bytes[index] ^= 0xff;
        bytes
    };
    let last = whole.len() - 1;
    let damages = [
        Vec::new(),
        whole[..last].to_vec(),
        flipped(0),
        flipped(last / 2),
        flipped(last),
    ];
    for (number, damaged) in damages.iter().enumerate() {
        fs::write(&archive, damaged).unwrap();
        assert!(
            machine.builds(&format!("finds-{number}"), "recipe"),
            "{number}"
        );
        assert!(
            !machine.builds(&format!("follows-{number}"), "recipe"),
            "{number}"
        );
    }
}

#[test]
fn unusable_cache_and_interrupted_runs_fail_no_run() {
    let Some(machine) = Machine::new() else {
        return;
    };
    assert!(machine.builds("first", "recipe"));
    fs::create_dir_all(machine.path("second.staging/half")).unwrap();
    assert!(!machine.builds("second", "recipe"));
    assert!(!machine.path("second/half").exists());

    fs::remove_dir_all(machine.path("cache")).unwrap();
    assert!(machine.builds("third", "recipe"));
}

#[test]
fn clones_can_run_at_the_same_time() {
    let Some(machine) = Machine::new() else {
        return;
    };
    std::thread::scope(|scope| {
        for clone in ["a", "b", "c", "a"] {
            scope.spawn(|| machine.builds(clone, "recipe"));
        }
    });
    machine.builds("d", "recipe");
    assert!(!machine.builds("e", "recipe"));
    assert_eq!(entries(&machine.path("cache")).unwrap().len(), 1);
}

#[test]
fn saving_evicts_entries_but_no_other_files() {
    let Some(mut machine) = Machine::new() else {
        return;
    };
    machine.cache.max_bytes = 10_000;
    let [killed, foreign] = [&format!("cache/partial-1{SUFFIX}"), "cache/notes"].map(|name| {
        let file = machine.path(name);
        fs::write(&file, [0; 10_000]).unwrap();
        set_age(&file, Duration::from_secs(60));
        file
    });
    assert!(machine.builds("first", "recipe"));
    assert!(!killed.exists() && foreign.exists());
    assert!(!machine.builds("second", "recipe"));
}

#[test]
fn expired_and_then_the_oldest_entries_are_evicted() {
    let week = MAX_AGE.as_secs();
    for (ages, max_bytes, expected) in [
        ([1, 3, 2], 31, vec![]),
        ([1, 3, 2], 30, vec![]),
        ([1, 3, 2], 29, vec![3]),
        ([1, 3, 2], 0, vec![3, 2, 1]),
        ([week - 1, week, week + 1], 30, vec![week + 1, week]),
    ] {
        let path = |age: u64| PathBuf::from(age.to_string());
        let entries = ages.map(|age| Entry {
            path: path(age),
            age: Duration::from_secs(age),
            bytes: 10,
        });
        let expected = Vec::from_iter(expected.into_iter().map(path));
        assert_eq!(
            surplus(entries.into(), max_bytes),
            expected,
            "{ages:?} {max_bytes}"
        );
    }
}

#[test]
fn cache_shrinks_when_the_disk_fills_up() {
    for (used, free, expected) in [
        (0, 100 * MAX_BYTES, MAX_BYTES),
        (5, RESERVED_BYTES + 1, 6),
        (5, RESERVED_BYTES - 1, 4),
        (5, 0, 0),
    ] {
        assert_eq!(size_limit(used, free), expected, "{used} {free}");
    }
}

/// Writes a program with one dependency, in the version of our lock file. Its source looks older than any build.
fn write_workspace(folder: &Path, output: &str) {
    let ours = include_str!("../../../Cargo.lock");
    let version = ours
        .split("name = \"anyhow\"\nversion = \"")
        .nth(1)
        .unwrap();
    let version = version.split('"').next().unwrap();
    let manifest = format!(
        "[workspace]\n[package]\nname = 'own'\nedition = '2024'\n[dependencies]\nanyhow = '={version}'\n"
    );
    fs::create_dir_all(folder.join("src")).unwrap();
    fs::write(folder.join("Cargo.toml"), manifest).unwrap();
    let source = folder.join("src/main.rs");
    fs::write(
        &source,
        format!("fn main() {{ print!(\"{{}}\", anyhow::anyhow!({output:?})) }}"),
    )
    .unwrap();
    set_age(&source, MAX_AGE);
    run_cargo(folder, "generate-lockfile");
}

/// Returns the standard output and the standard error.
fn run_cargo(folder: &Path, command: &str) -> [String; 2] {
    let mut cargo = cargo(&[command, "--offline", "--color=never"]);
    cargo.current_dir(folder).env("CARGO_TARGET_DIR", "target");
    let done = cargo.output().unwrap();
    assert!(done.status.success(), "{done:?}");
    [done.stdout, done.stderr].map(|bytes| String::from_utf8(bytes).unwrap())
}

#[test]
fn new_clone_compiles_its_own_crates_and_no_dependency() {
    let Some(machine) = Machine::new() else {
        return;
    };
    let [first, second] = ["first", "second"].map(|clone| {
        write_workspace(&machine.path(clone), clone);
        machine.path(clone)
    });
    let [_, log] = run_cargo(&first, "run");
    assert!(log.contains("Compiling anyhow"), "{log}");
    dependencies::save_from(&machine.cache, "all", &first, &first.join("target/debug")).unwrap();
    fs::remove_dir_all(first).unwrap();

    let build = second.join("target/debug");
    fs::create_dir_all(build.join("build")).unwrap();
    // The second time, the folder is in use, and must keep what it has.
    for n_compiled in [1, 0] {
        dependencies::restore_in(&machine.cache, "all", &second, &build).unwrap();
        let [output, log] = run_cargo(&second, "run");
        assert_eq!(output, "second");
        assert_eq!(log.matches("Compiling").count(), n_compiled, "{log}");
    }
}

#[test]
fn key_of_the_dependencies_ignores_our_own_crates() {
    let key = |version: &str, checksum: &str, manifest: &str| {
        let folder = tempfile::tempdir().unwrap();
        let lock_file = format!(
            "[[package]]\nname = \"own\"\nversion = \"{version}\"\n\n[[package]]\nname = \"other\"\nchecksum = \"{checksum}\"\n"
        );
        fs::write(folder.path().join("Cargo.lock"), lock_file).unwrap();
        fs::write(folder.path().join("Cargo.toml"), manifest).unwrap();
        dependencies::key("all", folder.path()).unwrap()
    };
    let original = key("1", "a", "[workspace]\n");
    assert_eq!(key("2", "a", "[workspace]\nmembers = ['new']\n"), original);
    assert_ne!(key("1", "b", "[workspace]\n"), original);
    assert_ne!(
        key("1", "a", "[workspace]\n[profile.dev]\ndebug = true\n"),
        original
    );
}

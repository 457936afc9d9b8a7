//! The scripts in the workspace, their languages, and which of them are exempt from checks.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use crate::git;
use crate::steps::{root, say};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Language {
    JavaScript,
    Python,
    Shell,
}

#[derive(Debug)]
pub(super) struct Script {
    /// Relative to the workspace.
    pub(super) path: PathBuf,
    pub(super) text: Vec<u8>,
    pub(super) language: Language,
    pub(super) is_exempt: bool,
}

impl Script {
    /// Returns None for a file in another language.
    pub(super) fn new(path: &Path, text: Vec<u8>) -> Option<Self> {
        let of_template = || Language::of_extension(Path::new(path.to_str()?.strip_suffix(".in")?));
        let language = Language::of_interpreter(&text)
            .or_else(|| Language::of_extension(path))
            .or_else(of_template)?;
        Some(Self {
            path: path.to_owned(),
            text,
            language,
            is_exempt: exemptions().any(|exempt| path == Path::new(exempt)),
        })
    }

    pub(super) fn is_test(&self) -> bool {
        self.path.iter().any(|part| part == "tests")
    }
}

impl Language {
    pub(super) fn of_extension(path: &Path) -> Option<Self> {
        match path.extension().or(path.file_name())?.to_str()? {
            "js" | "mjs" | "cjs" | "ts" => Some(Self::JavaScript),
            "py" => Some(Self::Python),
            "sh" | "bash" | "preinst" | "postinst" | "prerm" | "postrm" => Some(Self::Shell),
            _ => None,
        }
    }

    /// Reads a first line such as `#!/bin/sh -e` or `#!/usr/bin/env python3`.
    fn of_interpreter(text: &[u8]) -> Option<Self> {
        let line = text
            .strip_prefix(b"#!")?
            .split(|byte| *byte == b'\n')
            .next()?;
        // Not an attribute of Rust.
        let command = str::from_utf8(line).ok()?.trim_start().strip_prefix('/')?;
        command.split_whitespace().find_map(|word| {
            let program = word.rsplit('/').next()?;
            match program.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.') {
                "node" | "nodejs" => Some(Self::JavaScript),
                "python" => Some(Self::Python),
                "sh" | "bash" | "dash" | "ksh" => Some(Self::Shell),
                _ => None,
            }
        })
    }
}

/// Returns all scripts, including those that are not in Git yet.
pub(super) fn of_workspace() -> Result<Vec<Script>> {
    let root = root();
    let mut scripts = Vec::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        let cannot_list = || format!("can't list {}", root.join(&folder).display());
        for entry in fs::read_dir(root.join(&folder)).with_context(cannot_list)? {
            let entry = entry.with_context(cannot_list)?;
            let kind = entry.file_type().with_context(cannot_list)?;
            let path = folder.join(entry.file_name());
            if kind.is_dir() && has_sources(&root, &path) {
                folders.push(path);
            } else if kind.is_file() {
                let text = fs::read(entry.path());
                let text = text.with_context(|| format!("can't read {}", path.display()))?;
                scripts.extend(Script::new(&path, text));
            }
        }
    }
    scripts.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(scripts)
}

/// Excludes Git's data, the folders in `.gitignore`, and caches such as cargo's.
fn has_sources(root: &Path, folder: &Path) -> bool {
    let name = folder.to_string_lossy();
    let is_ignored = name == ".git" || name == "target" || name.starts_with("target-");
    !is_ignored && !root.join(folder).join("CACHEDIR.TAG").exists()
}

/// Checks that all exempt scripts existed before the linters.
pub(super) fn check_age_of_exemptions() -> Result<()> {
    let Some(old_files) = git::files(&root(), BEFORE_LINTERS) else {
        say("SKIPPED: the age of the exempt scripts, because the Git history is missing");
        return Ok(());
    };
    for path in exemptions() {
        ensure!(
            old_files.lines().any(|old| old == path),
            "{path} is newer than the linters; remove it from deploy/lint/exempt.txt"
        );
    }
    Ok(())
}

fn exemptions() -> impl Iterator<Item = &'static str> {
    let lines = include_str!("../../lint/exempt.txt").lines();
    lines.filter(|line| !line.starts_with('#'))
}

/// The last commit whose scripts can be exempt.
const BEFORE_LINTERS: &str = "5f1e0168d87e278250352973e93d1f28a58e67bd";

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{Language, Script, exemptions, of_workspace};

    #[test]
    fn exempt_scripts_exist_and_only_become_fewer() {
        let scripts = of_workspace().unwrap();
        for path in exemptions() {
            let exists = scripts.iter().any(|script| script.path == Path::new(path));
            assert!(exists, "remove {path} from deploy/lint/exempt.txt");
        }
        assert_eq!(
            exemptions().count(),
            33,
            "lower this number, never raise it"
        );
    }

    #[test]
    fn scripts_are_recognised_by_interpreter_or_name() {
        use Language::{JavaScript, Python, Shell};
        for (path, text, expected) in [
            ("a/b.mjs", "", Some(JavaScript)),
            ("a/b", "#!/usr/bin/env -S node --flag\n", Some(JavaScript)),
            ("a/b.py", "", Some(Python)),
            ("a/b", "#! /usr/bin/python3.11 -u\n", Some(Python)),
            ("a/b.cgi", "#!/bin/bash", Some(Shell)),
            ("a/b.sh.in", "", Some(Shell)),
            ("debian/x2gobroker-ca.prerm", "", Some(Shell)),
            ("debian/preinst", "", Some(Shell)),
            ("debian/rules", "#!/usr/bin/make -f\n# sh\n", None),
            (
                "a/b.rs",
                "#![expect(unused, reason = \"for sh and bash\")]\n",
                None,
            ),
            ("a/b.json", "", None),
        ] {
            let script = Script::new(Path::new(path), text.into());
            assert_eq!(
                script.map(|script| script.language),
                expected,
                "{path}: {text}"
            );
        }
    }

    #[test]
    fn lock_file_names_no_registry() {
        let lock = include_str!("../../lint/package-lock.json");
        assert!(
            !lock.contains("\"resolved\""),
            "run npm with --omit-lockfile-registry-resolved"
        );
    }
}

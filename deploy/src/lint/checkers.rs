//! The checkers, their options, and the scripts to which each applies.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use super::scripts::{Language, Script};
use crate::steps::{empty_folder, root};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Checker {
    ShellCheck,
    Ruff,
    Mypy,
    Biome,
    Tsc,
}

/// The output of a checker that has failed.
#[derive(Debug)]
pub(super) struct Complaint {
    pub(super) checker: Checker,
    pub(super) output: String,
}

/// Runs all checkers on copies of the scripts. `folder` has the installed checkers.
pub(super) fn check(folder: &Path, scripts: &[Script]) -> Result<Vec<Complaint>> {
    let copies = folder.join("copies");
    copy(scripts, &copies)?;
    let mut complaints = Vec::new();
    for checker in Checker::ALL {
        let selected = scripts.iter().filter(|script| checker.applies_to(script));
        let paths = Vec::from_iter(selected.map(path_of_copy));
        for paths in paths.chunks(checker.files_per_run()) {
            let program = folder.join("bin").join(checker.program());
            let mut command = Command::new(&program);
            command.args(checker.options().split(' ')).args(paths);
            let done = command.current_dir(&copies).output();
            let done = done.with_context(|| format!("can't start {}", program.display()))?;
            if !done.status.success() {
                let output =
                    String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned();
                complaints.push(Complaint { checker, output });
            }
        }
    }
    Ok(complaints)
}

/// Copies the scripts and the checkers' settings. Exempt scripts are included, because others can import them.
fn copy(scripts: &[Script], copies: &Path) -> Result<()> {
    empty_folder(copies)?;
    for name in ["biome.json", "ruff.toml"] {
        fs::copy(root().join("deploy/lint").join(name), copies.join(name))
            .with_context(|| format!("can't copy {name}"))?;
    }
    for script in scripts {
        // tsc checks all files that a file imports.
        let exemption: &[u8] = match script.language {
            Language::JavaScript if script.is_exempt => b"// @ts-nocheck\n",
            _ => b"",
        };
        let path = copies.join(path_of_copy(script));
        fs::create_dir_all(path.parent().unwrap_or(copies))
            .and_then(|()| fs::write(&path, [exemption, &script.text].concat()))
            .with_context(|| format!("can't write {}", path.display()))?;
    }
    Ok(())
}

/// Biome and tsc recognise JavaScript only by its extension.
fn path_of_copy(script: &Script) -> PathBuf {
    let is_recognised = Language::of_extension(&script.path).is_some();
    if script.language == Language::JavaScript && !is_recognised {
        PathBuf::from(format!("{}.js", script.path.display()))
    } else {
        script.path.clone()
    }
}

impl Checker {
    const ALL: [Self; 5] = [
        Self::ShellCheck,
        Self::Ruff,
        Self::Mypy,
        Self::Biome,
        Self::Tsc,
    ];

    fn applies_to(self, script: &Script) -> bool {
        let (language, includes_tests) = match self {
            Self::ShellCheck => (Language::Shell, true),
            Self::Ruff => (Language::Python, true),
            Self::Mypy => (Language::Python, false),
            Self::Biome => (Language::JavaScript, true),
            Self::Tsc => (Language::JavaScript, false),
        };
        script.language == language && !script.is_exempt && (includes_tests || !script.is_test())
    }

    pub(super) fn program(self) -> &'static str {
        match self {
            Self::ShellCheck => "shellcheck",
            Self::Ruff => "ruff",
            Self::Mypy => "mypy",
            Self::Biome => "biome",
            Self::Tsc => "tsc",
        }
    }

    fn options(self) -> &'static str {
        match self {
            Self::ShellCheck => "--norc --external-sources --source-path=SCRIPTDIR",
            Self::Ruff => "check --no-cache --config=ruff.toml",
            Self::Mypy => {
                "--config-file= --cache-dir=../mypy-cache --strict --python-version=3.11 --follow-imports=silent"
            }
            Self::Biome => "lint --error-on-warnings --max-diagnostics=none --colors=off",
            Self::Tsc => {
                "--allowJs --checkJs --strict --noEmit --target es2022 --module es2022 --moduleDetection force \
                 --skipDefaultLibCheck --ignoreConfig"
            }
        }
    }

    fn files_per_run(self) -> usize {
        match self {
            // It refuses files with the same name in different folders.
            Self::Mypy => 1,
            Self::ShellCheck | Self::Ruff | Self::Biome | Self::Tsc => usize::MAX,
        }
    }
}

//! Good and bad scripts, which show that each checker still accepts and rejects what it should.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use super::checkers;
use super::checkers::Checker::{self, Biome, Mypy, Ruff, ShellCheck, Tsc};
use super::scripts::Script;

/// Fails unless the checkers in `folder` accept all good samples, and name each bad one with its defect.
pub(super) fn check(folder: &Path) -> Result<()> {
    let mut good = scripts(GOOD)?;
    for mut exempt in scripts(EXEMPT)? {
        exempt.is_exempt = true;
        good.push(exempt);
    }
    let complaints = checkers::check(folder, &good)?;
    ensure!(
        complaints.is_empty(),
        "a good sample is rejected: {complaints:#?}"
    );

    let bad = scripts(BAD.map(|(path, text, ..)| (path, text)))?;
    let complaints = checkers::check(folder, &bad)?;
    for (path, _, checker, rule) in BAD {
        let is_rejected = complaints.iter().any(|complaint| {
            complaint.checker == checker
                && complaint.output.contains(path)
                && complaint.output.contains(rule)
        });
        ensure!(
            is_rejected,
            "{checker:?} does not report {rule} in the sample {path}: {complaints:#?}"
        );
    }
    Ok(())
}

fn scripts<const N: usize>(samples: [(&str, &str); N]) -> Result<Vec<Script>> {
    let script = |(path, text): (&str, &str)| {
        Script::new(Path::new(path), text.into())
            .with_context(|| format!("the sample {path} is not recognised"))
    };
    samples.into_iter().map(script).collect()
}

const GOOD: [(&str, &str); 6] = [
    ("good.sh", "# shellcheck shell=sh\necho \"$1\"\n"),
    (
        "good.py",
        "import old\n\n\ndef name() -> str:\n    return old.__name__\n",
    ),
    (
        "good.js",
        "import { old } from './old.js';\n\n/** @param {string} title */\n\
         export function show(title) {\n  document.title = old(title);\n}\n",
    ),
    ("good-program", "#!/usr/bin/env node\nconsole.log(1);\n"),
    // Tests need no types.
    ("tests/untyped.py", UNTYPED_PYTHON),
    ("tests/untyped.js", UNTYPED_JAVASCRIPT),
];

/// Each checker would reject one of these.
const EXEMPT: [(&str, &str); 3] = [
    ("old.sh", "echo $1\n"),
    ("old.py", "import os\ndef same(value):\n    return value\n"),
    (
        "old.js",
        "export function old(value) {\n  debugger;\n  return value;\n}\n",
    ),
];

/// With the checker, and the rule that it reports.
const BAD: [(&str, &str, Checker, &str); 10] = [
    (
        "tests/unquoted.sh",
        "#!/bin/sh\necho $1\n",
        ShellCheck,
        "SC2086",
    ),
    (
        "debian/bashism.postinst",
        "#!/bin/sh\n[[ -e /a ]]\n",
        ShellCheck,
        "SC3010",
    ),
    (
        "shell-program",
        "#!/bin/bash\ncd /a\n",
        ShellCheck,
        "SC2164",
    ),
    ("tests/unused.py", "import os\n", Ruff, "F401"),
    (
        "python-program",
        "#!/usr/bin/python3\nprint(unknown)\n",
        Ruff,
        "F821",
    ),
    ("untyped.py", UNTYPED_PYTHON, Mypy, "no-untyped-def"),
    (
        "tests/undeclared.js",
        "unknown();\n",
        Biome,
        "noUndeclaredVariables",
    ),
    (
        "node-program",
        "#!/usr/bin/env node\nconst unused = 1;\n",
        Biome,
        "noUnusedVariables",
    ),
    ("untyped.js", UNTYPED_JAVASCRIPT, Tsc, "TS7006"),
    (
        "nullable.js",
        "document.getElementById('a').remove();\n",
        Tsc,
        "TS2531",
    ),
];

const UNTYPED_PYTHON: &str = "def same(value):\n    return value\n";
const UNTYPED_JAVASCRIPT: &str = "export function same(value) {\n  return value;\n}\n";

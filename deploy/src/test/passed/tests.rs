//! Runs of made-up tests in a temporary Git clone.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::time::SystemTime;

use tempfile::TempDir;

use super::{MAX_AGE, Passed};

struct Workspace(TempDir);

impl Workspace {
    fn new() -> Self {
        let workspace = Self(tempfile::tempdir().unwrap());
        for (path, text) in FILES {
            let file = workspace.path(path);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, format!("{text}\n")).unwrap();
        }
        workspace.shell("git init; git add .");
        // By another process: while this one has a program open for writing, its children could keep it from starting.
        workspace.shell(
            "for name in farm faults robust; do install target/program target/$name-0a1b; done",
        );
        workspace
    }

    fn path(&self, path: &str) -> PathBuf {
        self.0.path().join(path)
    }

    fn shell(&self, script: &str) {
        let mut shell = Command::new("sh");
        let done = shell.args(["-ec", script]).current_dir(&self.0).output();
        assert!(done.unwrap().status.success(), "{script}");
    }

    fn open(&self, context: &str) -> Passed {
        Passed::open(&self.path("target/passed"), self.0.path(), &context).unwrap()
    }

    /// Returns the command with which nextest runs a test. Its program prints "ran", and then runs `$ACTION`.
    fn command(&self, passed: &Passed, program: &str, test: &str) -> Command {
        let [shell, arguments @ ..] = passed.runner();
        let mut command = Command::new(shell);
        command
            .args(arguments)
            .arg(format!("target/{program}-0a1b"));
        command.args(["--exact", test, "--nocapture"]);
        command.current_dir(&self.0).env("CARGO_PKG_NAME", "tests");
        command
    }

    /// Returns the modules whose test runs.
    fn run_all(&self) -> String {
        let passed = self.open("");
        let modules = ALL
            .split(' ')
            .filter(|module| runs(&mut self.command(&passed, "farm", &format!("{module}::test"))));
        Vec::from_iter(modules).join(" ")
    }
}

fn runs(test: &mut Command) -> bool {
    test.output().unwrap().stdout == b"ran\n"
}

#[test]
#[ignore = "needs git"]
fn change_repeats_the_tests_that_depend_on_it() {
    let workspace = Workspace::new();
    assert_eq!(workspace.run_all(), ALL);
    let edit = |path| format!("echo '// more' >>{path}");
    for (change, expected) in [
        (
            "git -c user.name=a -c user.email=a@b commit -m all".to_owned(),
            "",
        ),
        ("touch agent/main.rs".to_owned(), ""),
        // The programs and the packages.
        (edit("agent/main.rs"), ALL),
        (edit("deploy/postinst"), ALL),
        (edit("untracked"), ALL),
        ("chmod +x deploy/postinst".to_owned(), ALL),
        ("git mv deploy/postinst deploy/postrm".to_owned(), ALL),
        ("rm deploy/postrm".to_owned(), ALL),
        // The harness.
        (edit("tests/src/lab.rs"), ALL),
        (edit("tests/Cargo.toml"), ALL),
        (edit("tests/farm/systems/packages.txt"), ALL),
        (edit("tests/farm/create-system.sh"), ALL),
        (edit("tests/farm/of_harness.py"), ALL),
        (edit("tests/farm/main.rs"), ALL),
        (edit("tests/farm/methods.rs"), ALL),
        // Tests, their helpers and their data.
        (edit("tests/farm/lab.rs"), "lab"),
        (edit("tests/farm/readme.rs"), "readme long::update"),
        (edit("tests/farm/hosts.rs"), "readme long::update"),
        (edit("tests/farm/hosts/boot.rs"), "readme long::update"),
        (edit("tests/farm/hosts/lab.rs"), ""),
        (edit("tests/farm/long.rs"), "long::update long::pages"),
        (edit("tests/farm/long/pages.rs"), "long::pages"),
        (edit("tests/farm/long/tab.py"), "long::pages"),
        (edit("tests/golden/case/answer"), "lab"),
        (
            edit("tests/farm/new.rs") + "; echo 'mod new;' >>tests/farm/main.rs",
            "",
        ),
        (edit("tests/robust/main.rs"), ""),
        (edit("tests/man/pages.rs"), ""),
        (edit("tests/faults/main.rs"), ""),
        (edit(".config/nextest.toml"), ""),
        // Documents.
        (edit("README.md"), "readme long::update"),
        (edit("CHANGELOG.md"), ""),
        (edit("docs/browser.md"), "manual"),
        (edit("docs/new.md"), "manual"),
        (edit("deploy/man/ctl.8"), "long::pages"),
        ("rm -r target/passed".to_owned(), ALL),
        ("rm -r .git".to_owned(), ALL),
        ("true".to_owned(), ALL),
    ] {
        workspace.shell(&change);
        assert_eq!(workspace.run_all(), expected, "{change}");
    }
}

#[test]
#[ignore = "needs git"]
fn only_a_pass_with_unchanged_inputs_is_recorded() {
    for (action, is_success, is_recorded) in [
        ("true", true, true),
        ("false", false, false),
        ("kill -KILL $$", false, false),
        ("touch -d tomorrow README.md", true, false),
        ("rm README.md", true, false),
        ("touch -d tomorrow docs/browser.md", true, true),
    ] {
        let workspace = Workspace::new();
        let passed = workspace.open("");
        let mut test = workspace.command(&passed, "farm", "readme::test");
        let done = test.env("ACTION", action).output().unwrap();
        assert_eq!(done.status.success(), is_success, "{action}");
        assert_eq!(runs(&mut test), !is_recorded, "{action}");
    }
}

#[test]
#[ignore = "needs git"]
fn pass_counts_only_for_the_same_test_with_the_same_settings() {
    let workspace = Workspace::new();
    // Whether it runs the first time, and the second time.
    for (context, program, test, variable, expected) in [
        ("", "farm", "lab::a", "OTHER", [true, false]),
        ("", "farm", "lab::a", "X2GOBROKER_CACHE", [false, false]),
        (
            "",
            "farm",
            "lab::a",
            "X2GOBROKER_SWAP_SYSTEMS",
            [true, false],
        ),
        ("", "farm", "lab::a", "X2GOBROKER_FULL_SOAK", [true, false]),
        ("", "farm", "lab::a", "X2GOBROKER_SEED", [true, false]),
        ("release", "farm", "lab::a", "OTHER", [true, false]),
        ("", "farm", "lab::b", "OTHER", [true, false]),
        ("", "faults", "a", "OTHER", [true, false]),
        ("", "robust", "a", "OTHER", [true, true]),
        ("", "farm", "lab::inline::a", "OTHER", [true, true]),
    ] {
        let passed = workspace.open(context);
        let mut command = workspace.command(&passed, program, test);
        command.env(variable, "other value");
        let found = [runs(&mut command), runs(&mut command)];
        assert_eq!(found, expected, "{context} {program} {test} {variable}");
    }
}

#[test]
#[ignore = "needs git"]
fn run_counts_what_it_leaves_out_until_the_passes_expire() {
    let workspace = Workspace::new();
    let run = || {
        let passed = workspace.open("");
        for test in ["lab::a", "lab::b"] {
            runs(&mut workspace.command(&passed, "farm", test));
        }
        passed.left_out()
    };
    assert_eq!(run(), None);
    assert!(run().unwrap().starts_with("2 tests "));
    let record = || fs::read_dir(workspace.path("target/passed")).unwrap();
    for pass in record() {
        let pass = File::open(pass.unwrap().path()).unwrap();
        pass.set_modified(SystemTime::now() - MAX_AGE).unwrap();
    }
    drop(workspace.open(""));
    assert_eq!(record().count(), 0);
}

const ALL: &str = "lab manual readme long::update long::pages";

const FILES: [(&str, &str); 27] = [
    (".gitignore", "target"),
    (".config/nextest.toml", ""),
    ("README.md", ""),
    ("docs/browser.md", ""),
    ("agent/main.rs", r#"say("see README.md")"#),
    ("deploy/postinst", ""),
    ("deploy/man/ctl.8", ""),
    ("target/program", "#!/bin/sh\necho ran; eval \"$ACTION\""),
    ("tests/Cargo.toml", ""),
    (
        "tests/src/lab.rs",
        r#"use hosts::Host; include_str!("../farm/of_harness.py")"#,
    ),
    ("tests/golden/case/answer", ""),
    ("tests/robust/main.rs", ""),
    ("tests/man/pages.rs", ""),
    ("tests/faults/main.rs", ""),
    ("tests/farm/main.rs", "mod lab;"),
    ("tests/farm/of_harness.py", ""),
    ("tests/farm/systems/packages.txt", ""),
    ("tests/farm/methods.rs", "impl Host<'_> {"),
    (
        "tests/farm/lab.rs",
        "struct Own;\nimpl Drop for Own {\nfolder.join(\"golden\").join(case)",
    ),
    (
        "tests/farm/manual.rs",
        r#"use tests::lab::Lab; read(format!("../docs/{page}"))"#,
    ),
    (
        "tests/farm/readme.rs",
        r#"use crate::{hosts as h}; include_str!("../../README.md")"#,
    ),
    (
        "tests/farm/hosts.rs",
        "mod boot;\nmod lab;\npub(crate) use boot::boot;",
    ),
    (
        "tests/farm/hosts/boot.rs",
        r#"workspace.join("deploy").join(folder)"#,
    ),
    ("tests/farm/hosts/lab.rs", ""),
    ("tests/farm/long.rs", "mod pages;\nmod update;"),
    (
        "tests/farm/long/update.rs",
        "// See docs/browser.md.\ncrate::readme::follow();",
    ),
    (
        "tests/farm/long/pages.rs",
        r#"include_str!("tab.py"); read_dir("../deploy/man")"#,
    ),
];

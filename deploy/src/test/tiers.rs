//! Which command runs a test, and on which systems. Each test states that in its `#[ignore]`, see CONTRIBUTING.md.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail};

use crate::farm::Tier;
use crate::steps::root;

/// The systems of a lab's hosts, see `tests/src/lab/system.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Systems {
    Planned,
    Swapped,
}

#[derive(Debug)]
pub(super) struct TestFunction {
    /// For farm tests, with their modules.
    pub(super) name: String,
    runs: Vec<(Tier, Systems)>,
}

impl TestFunction {
    pub(super) fn lowest_tier(&self) -> Tier {
        self.runs
            .iter()
            .map(|&(tier, _)| tier)
            .min()
            .unwrap_or(Tier::Ci)
    }

    pub(super) fn runs_in(&self, highest: Tier, wanted: Systems) -> bool {
        self.runs
            .iter()
            .any(|&(tier, systems)| tier <= highest && systems == wanted)
    }
}

/// Returns the tests in the sources. No test runner lists the reasons of ignored tests.
pub(super) fn find_tests() -> Result<Vec<TestFunction>> {
    let mut tests = Vec::new();
    let mut paths = SOURCES.map(|folder| root().join(folder)).to_vec();
    while let Some(path) = paths.pop() {
        let unreadable = || format!("can't read the tests in {}", path.display());
        if path.is_dir() && !path.ends_with("target") {
            for entry in fs::read_dir(&path).with_context(unreadable)? {
                paths.push(entry.with_context(unreadable)?.path());
            }
        } else if path.extension().is_some_and(|end| end == "rs") {
            let source = fs::read_to_string(&path).with_context(unreadable)?;
            tests.extend(parse_source(&farm_module(&path), &source).with_context(unreadable)?);
        }
    }
    Ok(tests)
}

/// Returns the prefix of the test names in a file of the farm tests; an empty one for other files.
fn farm_module(file: &Path) -> String {
    let module = file.with_extension("");
    let relative = module.strip_prefix(root().join("tests/farm"));
    relative.map_or_else(
        |_| String::new(),
        |path| format!("{}/", path.display()).replace('/', "::"),
    )
}

fn parse_source(module: &str, source: &str) -> Result<Vec<TestFunction>> {
    let mut tests = Vec::new();
    let mut is_test = false;
    let mut runs = None;
    for line in source.lines().map(str::trim) {
        if line == "#[test]" || line.starts_with("#[tokio::test") {
            is_test = true;
        } else if let Some(reason) = line.strip_prefix("#[ignore = \"") {
            runs = reason
                .trim_end_matches("\"]")
                .split_once(';')
                .map(|(_, runs)| runs);
        } else if let Some(signature) = line
            .trim_start_matches("pub(crate) ")
            .trim_start_matches("async ")
            .strip_prefix("fn ")
            && std::mem::take(&mut is_test)
        {
            let name = format!(
                "{module}{}",
                signature.split('(').next().unwrap_or_default()
            );
            let runs: Result<_> = runs
                .take()
                .unwrap_or("ci")
                .split(',')
                .map(parse_run)
                .collect();
            tests.push(TestFunction {
                runs: runs.context(name.clone())?,
                name,
            });
        }
    }
    Ok(tests)
}

fn parse_run(text: &str) -> Result<(Tier, Systems)> {
    let (tier, systems) = match text.strip_suffix(" swapped") {
        Some(tier) => (tier, Systems::Swapped),
        None => (text, Systems::Planned),
    };
    let tier = match tier.trim() {
        "ci" => Tier::Ci,
        "all" => Tier::All,
        "release" => Tier::Release,
        "bench" => Tier::Bench,
        "preview" => Tier::Preview,
        other => {
            bail!(
                "{other:?} is no tier; write ci, all, release, bench or preview, and optionally \"swapped\""
            )
        }
    };
    Ok((tier, systems))
}

const SOURCES: [&str; 6] = ["agent", "broker", "deploy", "pki", "proto", "tests"];

#[cfg(test)]
mod tests {
    use super::Systems::{Planned, Swapped};
    use super::Tier::{All, Ci};
    use super::{TestFunction, find_tests, parse_source, root};

    #[test]
    fn reason_of_a_test_ends_with_its_tiers() {
        for (attribute, expected) in [
            ("", Some(vec![(Ci, Planned)])),
            (
                r#"#[ignore = "needs root, and all"]"#,
                Some(vec![(Ci, Planned)]),
            ),
            (
                r#"#[ignore = "root; ci swapped, all"]"#,
                Some(vec![(Ci, Swapped), (All, Planned)]),
            ),
            (r#"#[ignore = "root; weekly"]"#, None),
        ] {
            let source = format!(
                "#[test]\n{attribute}\npub(crate) fn a() {{}}\nfn helper() {{}}\n#[tokio::test]\nasync fn b() {{}}"
            );
            let tests = parse_source("m::", &source).ok();
            let found = tests.map(|tests| {
                tests
                    .into_iter()
                    .map(|test| (test.name, test.runs))
                    .collect()
            });
            let second = ("m::b".to_owned(), vec![(Ci, Planned)]);
            assert_eq!(
                found,
                expected.map(|runs| vec![("m::a".to_owned(), runs), second])
            );
        }
    }

    /// Test runners select by parts of names, so skipping one test would skip the other, too.
    #[test]
    fn no_name_with_a_tier_is_part_of_another() {
        let tests = find_tests().unwrap();
        for test in tests.iter().filter(|test| test.runs != [(Ci, Planned)]) {
            for other in tests.iter().filter(|other| other.name.contains(&test.name)) {
                assert_eq!(other.runs, test.runs, "{} and {}", other.name, test.name);
            }
        }
    }

    #[test]
    fn each_guarantee_names_tests_that_ci_runs() {
        let tests = find_tests().unwrap();
        let text = std::fs::read_to_string(root().join("docs/guarantees.md")).unwrap();
        let section = text
            .split("\n## ")
            .find(|section| section.starts_with("Guarantees"));
        let is_row = |line: &&str| line.starts_with("| ") && !line.starts_with("| guarantee |");
        let rows: Vec<_> = section.unwrap().lines().filter(is_row).collect();
        assert!(
            rows.len() > 100,
            "only {} guarantees were found",
            rows.len()
        );
        for row in rows {
            for name in row.rsplit('|').nth(1).unwrap().split(',') {
                let name = name.trim_matches([' ', '`']);
                let is_named = |test: &&TestFunction| test.name.rsplit("::").next() == Some(name);
                let named: Vec<_> = tests.iter().filter(is_named).collect();
                let is_in_ci =
                    |test: &&TestFunction| test.runs_in(Ci, Planned) || test.runs_in(Ci, Swapped);
                assert!(!named.is_empty(), "{name:?} is no test function: {row}");
                assert!(named.iter().all(is_in_ci), "CI skips {name}: {row}");
            }
        }
    }
}

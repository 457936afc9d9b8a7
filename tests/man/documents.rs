//! Checks that what the documents name exists: links, files, man pages, and calls of our programs.

use std::fs;
use std::path::PathBuf;

use clap::error::ErrorKind;

use super::calls::refusal;
use super::stored::{folder, words};
use super::{programs, root};

/// Returns the paths and texts of all documents.
pub(crate) fn documents() -> impl Iterator<Item = (PathBuf, String)> {
    let folders = [root(), root().join("docs")].into_iter();
    let files = folders.flat_map(|folder| fs::read_dir(folder).unwrap());
    let paths = files.map(|file| file.unwrap().path());
    let documents = paths.filter(|path| path.extension().is_some_and(|end| end == "md"));
    documents.map(|path| {
        let text = fs::read_to_string(&path).unwrap();
        (path, text)
    })
}

/// Returns the texts between backticks, and the lines of code blocks.
fn code(text: &str) -> Vec<&str> {
    let mut code = Vec::new();
    for (number, part) in text.split("```").enumerate() {
        if number % 2 == 0 {
            code.extend(part.split('`').skip(1).step_by(2));
        } else {
            code.extend(part.lines().map(str::trim));
        }
    }
    code
}

/// Returns the anchor of a heading.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    let text = text
        .chars()
        .filter(|c| c.is_alphanumeric() || " -".contains(*c));
    text.map(|c| if c == ' ' { '-' } else { c }).collect()
}

#[test]
fn links_lead_to_files_and_headings() {
    for (path, text) in documents() {
        let targets = text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next());
        for target in targets.filter(|target| !target.starts_with("http")) {
            let (file, heading) = target.split_once('#').unwrap_or((target, ""));
            let found = if file.is_empty() {
                path.clone()
            } else {
                path.with_file_name(file)
            };
            assert!(found.exists(), "{}: {target}", path.display());
            if !heading.is_empty() {
                let text = fs::read_to_string(found).unwrap();
                let mut headings = text.lines().filter(|line| line.starts_with('#'));
                let is_there = headings.any(|line| anchor(line) == heading);
                assert!(is_there, "{}: {target}", path.display());
            }
        }
    }
}

#[test]
fn named_files_and_man_pages_exist() {
    for (path, text) in documents() {
        let is_file = |name: &&str| SOURCES.iter().any(|folder| name.starts_with(folder));
        for file in code(&text).into_iter().filter(is_file) {
            // In a tree of folders, a description follows.
            let file = file
                .split("  ")
                .next()
                .unwrap_or(file)
                .trim_end_matches(" *");
            assert!(root().join(file).exists(), "{}: {file}", path.display());
        }
        let is_between = |c: char| !(c.is_ascii_alphanumeric() || "-.()".contains(c));
        let names = text.split(is_between);
        for name in names.filter(|name| name.starts_with("x2gobroker")) {
            if let Some((page, section)) = name.split_once('(') {
                let section = section.split(')').next().unwrap_or_default();
                let file = folder().join(format!("{page}.{section}"));
                assert!(file.exists(), "{}: {name}", path.display());
            }
        }
    }
}

#[test]
fn calls_in_the_documents_are_valid() {
    let programs: Vec<String> = programs()
        .map(|program| program.get_name().to_owned())
        .collect();
    let mut n_calls = 0;
    for (path, text) in documents() {
        for line in code(&text) {
            let command = line.split(" #").next().unwrap_or_default();
            let call = words(command.trim_start_matches("./"));
            if call.len() < 2 || !call.first().is_some_and(|name| programs.contains(name)) {
                continue;
            }
            n_calls += 1;
            if let Some(error) = refusal(&call) {
                // Texts name commands without all their options.
                let is_part = error.kind() == ErrorKind::MissingRequiredArgument;
                assert!(
                    is_part || error.kind() == ErrorKind::DisplayHelp,
                    "{}: {line}\n{error}",
                    path.display()
                );
            }
        }
    }
    assert!(n_calls > 40, "only {n_calls} calls were found");
}

#[test]
fn changelog_has_a_dated_section_for_this_version() {
    let changelog = fs::read_to_string(root().join("CHANGELOG.md")).unwrap();
    let newest = changelog
        .lines()
        .find(|line| line.starts_with("## ") && *line != "## Unreleased")
        .unwrap();
    let version = concat!("## ", env!("CARGO_PKG_VERSION"));
    let date = newest.trim_prefix(version);
    assert_eq!(
        date.replace(|c: char| c.is_ascii_digit(), "0"),
        " (0000-00-00)",
        "the newest release in CHANGELOG.md is {newest:?}, not \"{version} (YYYY-MM-DD)\""
    );
}

/// The folders of our sources, as the documents name them.
const SOURCES: [&str; 7] = [
    "agent/", "broker/", "deploy/", "docs/", "pki/", "proto/", "tests/",
];

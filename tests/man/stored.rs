//! The pages in `deploy/man`: their update, their text and their examples.

use std::fs;
use std::path::PathBuf;

use super::root;

pub(crate) fn folder() -> PathBuf {
    root().join("deploy/man")
}

/// Fails if a stored page differs from `wanted`. With `UPDATE_EXPECT`, replaces it instead.
pub(crate) fn expect(name: &str, wanted: &str) {
    expect_file(&format!("deploy/man/{name}"), wanted);
}

/// Like [`expect`], for any file of the project.
pub(crate) fn expect_file(name: &str, wanted: &str) {
    let path = root().join(name);
    if fs::read_to_string(&path).is_ok_and(|found| found == wanted) {
        return;
    }
    assert!(
        std::env::var_os("UPDATE_EXPECT").is_some(),
        "{name} is outdated; run this test with UPDATE_EXPECT=1 to update it"
    );
    fs::write(path, wanted).unwrap();
}

/// Returns the source of a page without fonts and escapes.
pub(crate) fn text(name: &str) -> String {
    let page = fs::read_to_string(folder().join(name)).unwrap();
    let escapes = [
        ("\\fB", ""),
        ("\\fI", ""),
        ("\\fR", ""),
        ("\\&", ""),
        ("\\-", "-"),
        ("\\(aq", "'"),
        ("\\(ti", "~"),
        ("\\ ", " "),
        ("\\e", "\\"),
    ];
    let unescape = |page: String, (escape, plain): (&str, &str)| page.replace(escape, plain);
    escapes.into_iter().fold(page, unescape)
}

/// Returns the example blocks of a page.
pub(crate) fn examples(name: &str) -> Vec<String> {
    let text = text(name);
    let blocks = text.split(".EX\n").skip(1);
    blocks
        .map(|rest| rest.split_once(".EE\n").unwrap().0.to_owned())
        .collect()
}

/// Returns the invocations of our programs in the examples of a page, as words. The first word is the
/// name of the program, without its directory.
pub(crate) fn example_calls(name: &str) -> Vec<Vec<String>> {
    let mut examples = examples(name);
    // An example of a file starts with a comment that names the file.
    examples.retain(|example| !example.starts_with("# /"));
    let lines = examples.concat().replace("\\\n", " ");
    let calls = lines.lines().filter_map(|line| {
        let command = line.split(" < ").next()?.split(" | ").next()?;
        // What runuser runs follows its own options.
        let command = command.rsplit(" -- ").next()?;
        let mut call = words(command);
        let program = call.first_mut()?;
        *program = program.rsplit('/').next()?.to_owned();
        program.starts_with("x2gobroker").then_some(call)
    });
    calls.collect()
}

/// Splits a command into words. Quoted ones can contain spaces.
pub(crate) fn words(command: &str) -> Vec<String> {
    let mut words = Vec::new();
    for (number, part) in command.split('"').enumerate() {
        if number % 2 == 0 {
            words.extend(part.split_whitespace().map(str::to_owned));
        } else {
            words.push(part.to_owned());
        }
    }
    words
}

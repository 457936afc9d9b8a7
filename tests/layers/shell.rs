//! Finds checks in the tests' shell scripts that can't fail.

use std::fs;

use crate::{root, rust_files};

/// `sh -e` ignores the status of a negated command, unless it is the last one.
#[test]
fn no_script_goes_on_after_a_negated_command() {
    let mut found = Vec::new();
    for file in rust_files(&root().join("tests")) {
        let text = fs::read_to_string(&file).unwrap();
        let lines = text.lines().filter(|line| ignores_a_negation(line));
        found.extend(lines.map(|line| format!("{}: {line}", file.display())));
    }
    assert!(found.is_empty(), "write && there:\n{}", found.join("\n"));
}

#[test]
fn ignored_negations_are_told_from_others() {
    for (script, expected) in [
        (r#""NOT a; b""#, true),
        (r#""a; NOT b 2>&1; c""#, true),
        (r#""a; NOT b""#, false),
        (r#""NOT a && b""#, false),
        (r#"("NOT a", "b; c")"#, false),
        (r#""NOT { a; b; } | grep c""#, false),
        (r#""if NOT a; then b; fi""#, false),
    ] {
        let script = script.replace("NOT", "!");
        assert_eq!(ignores_a_negation(&script), expected, "{script}");
    }
}

fn ignores_a_negation(line: &str) -> bool {
    line.match_indices("! ").any(|(at, _)| {
        let (before, command) = line.split_at(at);
        let starts_a_command = before.ends_with('"') || before.ends_with("; ");
        let rest_of_script = command.split('"').next().unwrap_or_default();
        let is_group = command[2..].trim_start_matches('{').starts_with(' ');
        starts_a_command && !is_group && rest_of_script.contains("; ")
    })
}

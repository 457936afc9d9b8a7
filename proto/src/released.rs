//! Compares the messages with those of the last release, whose members can be in the same farm, and whose files stay.

use std::collections::HashSet;

#[test]
fn numbers_keep_their_meaning() {
    let current: HashSet<&str> = include_str!(concat!(env!("OUT_DIR"), "/numbers"))
        .lines()
        .collect();
    for line in RELEASED.lines() {
        // A line is `MESSAGE NUMBER FIELD`. The number of a removed field or value stays reserved.
        let message_and_number: Vec<&str> = line.split(' ').take(2).collect();
        let reserved = format!("{} reserved", message_and_number.join(" "));
        assert!(
            current.contains(line) || current.contains(reserved.as_str()),
            "the last release has {line:?}: never change or reuse a number, add a new one; if you removed \
             it, add \"reserved\" to the message"
        );
    }
}

/// For a new release, replace it with the file `numbers` that the build script writes. That includes all earlier numbers.
const RELEASED: &str = include_str!("../../tests/data/released/proto-numbers");

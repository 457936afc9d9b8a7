//! Compares the messages with those of released versions, whose members can be in the same farm.

use std::collections::HashSet;

#[test]
fn numbers_keep_their_meaning() {
    let current: HashSet<&str> = include_str!(concat!(env!("OUT_DIR"), "/numbers"))
        .lines()
        .collect();
    for (version, released) in RELEASED {
        for line in released.lines() {
            // A line is `MESSAGE NUMBER FIELD`. The number of a removed field or value stays reserved.
            let message_and_number: Vec<&str> = line.split(' ').take(2).collect();
            let reserved = format!("{} reserved", message_and_number.join(" "));
            assert!(
                current.contains(line) || current.contains(reserved.as_str()),
                "{version} has {line:?}: never change or reuse a number, add a new one; if you removed \
                 it, add \"reserved\" to the message"
            );
        }
    }
}

/// For a new release, copy the file `numbers` that the build script writes. Never change an old one.
const RELEASED: [(&str, &str); 6] = [
    (
        "6c24205c",
        include_str!("../../tests/data/released/6c24205c/proto-numbers"),
    ),
    (
        "94f91527",
        include_str!("../../tests/data/released/94f91527/proto-numbers"),
    ),
    (
        "5f1e0168",
        include_str!("../../tests/data/released/5f1e0168/proto-numbers"),
    ),
    (
        "d12844eb",
        include_str!("../../tests/data/released/d12844eb/proto-numbers"),
    ),
    (
        "5d7334f9",
        include_str!("../../tests/data/released/5d7334f9/proto-numbers"),
    ),
    (
        "46f98cf0",
        include_str!("../../tests/data/released/46f98cf0/proto-numbers"),
    ),
];

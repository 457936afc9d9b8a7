//! The prose of the man pages, which is in `deploy/man/src`.
//!
//! Each generated page has a file there, in the markup that `roff.rs` describes. For a program, it has
//! the sections that `--help` lacks. For a configuration file, it has the whole page, with
//! placeholders such as `{keys}` for the tables in the code.

use std::fs;

use super::root;

/// Returns the markup for a page such as `x2gobroker.1`.
pub(crate) fn of(page: &str) -> String {
    let path = root().join(format!("deploy/man/src/{page}.txt"));
    assert!(path.exists(), "{} is missing", path.display());
    fs::read_to_string(path).unwrap()
}

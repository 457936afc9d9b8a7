//! Tests that this machine can't run.

use std::fs::OpenOptions;
use std::io::Write as _;

/// Has `cargo xtask test` list the calling test under "Left out". The test then returns. Without that list, it fails.
pub fn leave_out(why: &str) {
    let list = std::env::var_os("X2GOBROKER_LEFT_OUT");
    let list = list.unwrap_or_else(|| panic!("this test can't run here: {why}"));
    let thread = std::thread::current();
    let line = format!("{}: {why}\n", thread.name().unwrap_or("a test"));
    let mut list = OpenOptions::new().append(true).open(list).unwrap();
    list.write_all(line.as_bytes()).unwrap();
}

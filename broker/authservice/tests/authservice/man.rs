//! Generator and checks of x2gobroker-authservice(8).
//!
//! `tests/man.rs` covers the other pages. This one is separate because only this crate links libpam.

#[path = "../../../../tests/man/notes.rs"]
mod notes;
#[path = "../../../../tests/man/program.rs"]
mod program;
#[path = "../../../../tests/man/roff.rs"]
mod roff;
#[path = "../../../../tests/man/stored.rs"]
mod stored;

use std::path::{Path, PathBuf};

use authservice::cli::Options;
use clap::{CommandFactory as _, Parser as _};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

#[test]
fn man_page_matches_options() {
    stored::expect(PAGE, &program::page(PAGE, Options::command()));
}

#[test]
fn example_commands_are_valid() {
    let mut calls = stored::example_calls(PAGE);
    calls.retain(|call| call.first().is_some_and(|name| name == PROGRAM));
    assert!(!calls.is_empty(), "{PAGE} has no example of {PROGRAM}");
    for call in calls {
        let parsed = Options::try_parse_from(&call);
        assert!(parsed.is_ok(), "{call:?}: {parsed:?}");
    }
}

const PROGRAM: &str = "x2gobroker-authservice";
const PAGE: &str = "x2gobroker-authservice.8";

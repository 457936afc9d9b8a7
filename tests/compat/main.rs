//! Compatibility tests: replay requests recorded with x2gobroker 0.0.4.3 ("the original") against
//! our programs ("ours") and compare the answers.
//!
//! Each case in `tests/golden` (or in the folder `X2GOBROKER_COMPAT_CASES`) consists of requests,
//! the answers of the original, its configuration, and notes on the initial state and on values
//! that vary between runs. Answers may differ only as `differences.toml` says. Set
//! `X2GOBROKER_COMPAT_ANSWERS=DIR` to save our answers.
//!
//! The replays need root, and libpam to link with.

mod admin_files;
mod case;
mod commands;
mod connection;
mod differences;
mod keys;
mod message;
mod normalize;
mod notes;
// Reads the profile list like X2Go Client.
#[path = "../../broker/src/profiles/qt/reader.rs"]
mod qt_reader;
mod replay;
mod sandbox;
mod servers;
mod site;
mod state;

use differences::Table;

fn table() -> Table {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/compat/differences.toml");
    Table::parse(&std::fs::read_to_string(file).unwrap()).unwrap()
}

#[test]
#[ignore = "needs root and libpam"]
fn cases_without_servers_are_answered_as_recorded() {
    sandbox::run_in_sandbox("cases_without_servers_are_answered_as_recorded", || {
        replay::replay(&table(), |case| !case.asks_servers());
    });
}

#[test]
#[ignore = "needs root and libpam"]
fn cases_with_servers_are_answered_as_recorded() {
    sandbox::run_in_sandbox("cases_with_servers_are_answered_as_recorded", || {
        replay::replay(&table(), case::Case::asks_servers);
    });
}

#[test]
#[ignore = "needs root and libpam"]
fn command_lines_of_x2gobroker_ssh_are_answered_as_recorded() {
    let test = "command_lines_of_x2gobroker_ssh_are_answered_as_recorded";
    sandbox::run_in_sandbox(test, || commands::replay(&table()));
}

#[test]
#[ignore = "needs root and libpam"]
fn files_of_administrators_work_as_meant() {
    let test = "files_of_administrators_work_as_meant";
    sandbox::run_in_sandbox(test, admin_files::check_all);
}

#[test]
fn each_folder_is_replayed_or_has_a_reason() {
    let root = case::recorded();
    let table = table();
    let replayed = case::load_all(&root).unwrap();
    for folder in case::folders(&root).unwrap() {
        let is_replayed =
            folder == commands::FOLDER || replayed.iter().any(|case| case.name == folder);
        let reason = table
            .not_replayed
            .iter()
            .find(|entry| entry.folder == folder);
        let has_reason = reason.is_some_and(|entry| !entry.reason.is_empty());
        assert!(
            is_replayed != has_reason,
            "{folder}: replayed {is_replayed}, a reason {has_reason}"
        );
    }
}

#[test]
fn the_table_names_cases_and_tests_that_exist() {
    let root = case::recorded();
    if std::env::var_os("X2GOBROKER_COMPAT_CASES").is_some() {
        return;
    }
    let table = table();
    for name in table.cases() {
        assert!(root.join(name).is_dir(), "no case {name}");
    }
    let workspace = root.parent().and_then(|tests| tests.parent()).unwrap();
    for file in table.rows().filter_map(|row| row.shown_by.as_deref()) {
        assert!(workspace.join(file).exists(), "no test {file}");
    }
}

//! Generator and checks of the man pages in `deploy/man`, and checks of the documents.
//!
//! `UPDATE_EXPECT=1 cargo xtask test pages_are_up_to_date` generates the pages from the
//! command-line definitions of the programs, the tables of configuration keys, and the prose in
//! `deploy/man/src`. Exceptions: the page of the setuid helper, which has no options, is written in roff,
//! and a test of the authservice crate generates the page of x2gobroker-authservice.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

#[path = "man/calls.rs"]
mod calls;
#[path = "man/config.rs"]
mod config;
#[path = "man/documents.rs"]
mod documents;
#[path = "man/effects.rs"]
mod effects;
#[path = "man/examples.rs"]
mod examples;
#[path = "man/limits.rs"]
mod limits;
#[path = "man/notes.rs"]
mod notes;
#[path = "man/program.rs"]
mod program;
#[path = "man/reference.rs"]
mod reference;
#[path = "man/roff.rs"]
mod roff;
#[path = "man/stored.rs"]
mod stored;
#[path = "man/structure.rs"]
mod structure;

use clap::{Command, CommandFactory as _};
use tests::binaries;
use tests::process::{command, run};

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the clap commands of all programs except [`NOT_GENERATED`].
fn programs() -> impl Iterator<Item = Command> {
    let others = [
        ctl::command(),
        gateway::cli::GatewayOptions::command(),
        agent::cli::authorized_keys::Cli::command(),
        agent::cli::agentd::Cli::command(),
        agent::cli::move_sessions::Cli::command(),
        ca_cli::Cli::command(),
        provision::join::Cli::command(),
        provision::retire::Cli::command(),
        pki::renewal::cli::Cli::command(),
    ];
    let of_broker = broker::cli::commands().into_iter();
    of_broker
        .chain(tools::commands())
        .chain([setup::command()])
        .chain(others)
}

/// Returns the generated pages, by name.
fn pages() -> impl Iterator<Item = (String, String)> {
    let of_programs = programs().map(|command| {
        let name = format!("{}.{}", command.get_name(), section(command.get_name()));
        let page = program::page(&name, command);
        (name, page)
    });
    of_programs.chain(config::pages())
}

/// Returns the manual section, which is the same as in x2gobroker 0.0.4.3.
fn section(name: &str) -> &'static str {
    match name {
        "x2gobroker" | "x2gobroker-daemon" | "x2gobroker-ssh" | "x2gobroker-testauth" => "1",
        _ => "8",
    }
}

/// Returns the names of the files in `deploy/man`.
fn page_names() -> BTreeSet<String> {
    let entries = fs::read_dir(stored::folder()).unwrap();
    entries
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .filter(|name| name != "src")
        .collect()
}

#[test]
fn pages_are_up_to_date() {
    for (name, wanted) in pages() {
        stored::expect(&name, &wanted);
    }
}

#[test]
fn each_page_belongs_to_a_program() {
    let generated = pages().map(|(name, _)| name);
    let wanted: BTreeSet<String> = generated.chain(NOT_GENERATED.map(str::to_owned)).collect();
    assert_eq!(page_names(), wanted);
}

#[test]
fn pages_contain_all_options() {
    let folder = binaries::folder().unwrap();
    let mut n_options = 0;
    for program in programs() {
        let program = program.get_name();
        let name = format!("{program}.{}", section(program));
        let help = run(command(folder.join(program)).arg("--help")).unwrap();
        let text = stored::text(&name);
        let words = help.split(|c: char| !(c.is_ascii_alphanumeric() || c == '-'));
        for option in words.filter(|word| word.starts_with("--") && word.len() > 2) {
            n_options += 1;
            assert!(
                text.contains(option),
                "the page {name} does not mention {option}"
            );
        }
    }
    assert!(n_options > 60, "only {n_options} options were found");
}

#[test]
fn page_of_the_setuid_helper_contains_all_tasks() {
    let text = stored::text("x2gobroker-agent.8");
    let tasks = shim::answer::available_tasks(true);
    let others = [
        "ping",
        "listdesktops",
        "showmessage",
        "closemessage",
        "listlocales",
        "connectxpra",
        "startxpra",
    ];
    for task in tasks.lines().chain(others) {
        assert!(text.contains(task), "{task}");
    }
}

/// Pages that are not generated from clap commands, see the documentation of this file.
const NOT_GENERATED: [&str; 2] = ["x2gobroker-agent.8", "x2gobroker-authservice.8"];

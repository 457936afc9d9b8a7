//! Generator and checks of the man pages in `deploy/man`, and checks of the documents.
//!
//! `UPDATE_EXPECT=1 cargo xtask test pages_are_up_to_date` generates the pages from the
//! command-line definitions of the programs. Exceptions: the page of the setuid program, which has
//! no options, is written by hand, and a test of the authservice crate generates the page of
//! x2gobroker-authservice. The pages of configuration files are generated from the tables of keys.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

#[path = "man/calls.rs"]
mod calls;
#[path = "man/config.rs"]
mod config;
#[path = "man/documents.rs"]
mod documents;
#[path = "man/examples.rs"]
mod examples;
#[path = "man/limits.rs"]
mod limits;
#[path = "man/notes.rs"]
mod notes;

use clap::{Command, CommandFactory as _};
use tests::binaries;
use tests::process::{command, run};

fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../deploy/man")
}

/// Returns the clap commands of all programs except [`NOT_GENERATED`].
fn programs() -> impl Iterator<Item = Command> {
    let others = [
        ctl::Ctl::command(),
        gateway::cli::GatewayOptions::command(),
        agent::cli::authorized_keys::Cli::command(),
        agent::cli::agentd::Cli::command(),
        agent::cli::move_sessions::Cli::command(),
        pki::cli::Cli::command(),
        pki::join::cli::Cli::command(),
        pki::renewal::cli::Cli::command(),
    ];
    let of_broker = broker::cli::commands().into_iter();
    of_broker.chain(tools::commands()).chain(others)
}

/// Returns the generated pages of all programs, by name.
fn pages() -> impl Iterator<Item = (String, Vec<u8>)> {
    programs().map(|program| {
        let name = program.get_name();
        let section = section(name);
        (
            format!("{name}.{section}"),
            page(&program, section).into_bytes(),
        )
    })
}

/// Returns the manual section, which is the same as in x2gobroker 0.0.4.3.
fn section(name: &str) -> &'static str {
    match name {
        "x2gobroker" | "x2gobroker-daemon" | "x2gobroker-ssh" | "x2gobroker-testauth" => "1",
        _ => "8",
    }
}

/// Returns the page of a program, with a section for each of its commands.
fn page(program: &Command, section: &str) -> String {
    let mut program = program.clone().disable_help_subcommand(true);
    program.build();
    let commands = program.get_subcommands().filter(|sub| !sub.is_hide_set());
    let commands: String = commands.map(command_section).collect();
    let mut page = render(program.mut_subcommands(|sub| sub.hide(true)), section);
    let end = page.find(".SH VERSION\n").unwrap_or(page.len());
    page.insert_str(end, &commands);
    page
}

/// Returns the section about a command, without the options of all commands.
fn command_section(command: &Command) -> String {
    let heading = command.get_name().to_uppercase();
    let own = command.clone().mut_args(|arg| {
        let is_known = arg.is_global_set() || arg.get_id() == "help";
        if is_known { arg.hide(true) } else { arg }
    });
    let page = render(own, "");
    let (_, text) = page.split_once(".SH SYNOPSIS\n").unwrap();
    let text = text
        .replace(".SH DESCRIPTION\n", ".PP\n")
        .replace(".SH OPTIONS\n", "");
    format!(".SH {}\n{text}", heading.replace('-', "\\-"))
}

fn render(command: Command, section: &str) -> String {
    let mut page = Vec::new();
    let man = clap_mangen::Man::new(command).section(section);
    man.render(&mut page).unwrap();
    String::from_utf8(page).unwrap()
}

/// Returns the text of a page without the most common roff escapes.
fn text(name: &str) -> String {
    let page = fs::read_to_string(folder().join(name)).unwrap();
    page.replace("\\-", "-")
        .replace("\\fB", "")
        .replace("\\fI", "")
        .replace("\\fR", "")
}

#[test]
fn pages_are_up_to_date() {
    let may_write = std::env::var_os("UPDATE_EXPECT").is_some();
    for (name, wanted) in pages().chain(config::pages()) {
        let path = folder().join(&name);
        if fs::read(&path).is_ok_and(|found| found == wanted) {
            continue;
        }
        assert!(
            may_write,
            "deploy/man/{name} is outdated; run this test with UPDATE_EXPECT=1 to update it"
        );
        fs::write(&path, wanted).unwrap();
    }
}

#[test]
fn each_page_belongs_to_a_program() {
    let found = fs::read_dir(folder()).unwrap();
    let found: BTreeSet<String> = found
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    let generated = pages().chain(config::pages()).map(|(name, _)| name);
    let wanted: BTreeSet<String> = generated.chain(NOT_GENERATED.map(str::to_owned)).collect();
    assert_eq!(found, wanted);
}

#[test]
fn pages_contain_all_options() {
    let folder = binaries::folder().unwrap();
    let mut n_options = 0;
    for program in programs() {
        let program = program.get_name();
        let name = format!("{program}.{}", section(program));
        let help = run(command(folder.join(program)).arg("--help")).unwrap();
        let text = text(&name);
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
fn page_of_the_setuid_program_contains_all_tasks() {
    let text = text("x2gobroker-agent.8");
    let tasks = shim::answer::available_tasks(true);
    let others = [
        "ping",
        "listdesktops",
        "showmessage",
        "connectxpra",
        "startxpra",
    ];
    for task in tasks.lines().chain(others) {
        assert!(text.contains(task), "{task}");
    }
}

/// Pages that are not generated from clap commands, see the documentation of this file.
const NOT_GENERATED: [&str; 2] = ["x2gobroker-agent.8", "x2gobroker-authservice.8"];

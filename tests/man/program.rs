//! Man pages of programs, from their clap definitions.

use clap::{Arg, ArgAction, Command};

use super::{notes, roff};

/// Returns the roff source of a program's page, such as `x2gobroker.1`.
pub(crate) fn page(file_name: &str, program: Command) -> String {
    let mut program = program.disable_help_subcommand(true);
    program.build();
    let name = program.get_name();
    let about = program.get_long_about().unwrap().to_string();
    let (summary, description) = about.split_once("\n\n").unwrap();
    let after_help = program.get_after_help().map(ToString::to_string);
    let after_help = after_help.unwrap_or_default();
    let (remarks, exit_codes) = after_help
        .split_once("Exit codes:\n")
        .unwrap_or((&after_help, ""));
    let arguments = program.get_arguments().filter(|it| !it.is_hide_set());
    let arguments: Vec<&Arg> = arguments.collect();
    let commands = program.get_subcommands().filter(|it| !it.is_hide_set());
    let blocks = [
        format!("# NAME\n\n{name} - {}", summary.trim_end_matches('.')),
        section("SYNOPSIS", &synopsis(name, &program, &arguments)),
        section("DESCRIPTION", &format!("{description}\n\n{remarks}")),
        section("OPTIONS", &options(&arguments)),
        section("COMMANDS", &joined(commands.map(|it| subcommand(name, it)))),
        section("EXIT STATUS", &joined(exit_codes.lines().map(exit_code))),
        notes::of(file_name),
    ];
    roff::page(file_name, &blocks.join("\n\n"))
}

/// Returns a section, or nothing if it would be empty.
fn section(heading: &str, text: &str) -> String {
    if text.is_empty() {
        return String::new();
    }
    format!("# {heading}\n\n{text}")
}

/// Describes a subcommand, without the global options.
fn subcommand(program: &str, command: &Command) -> String {
    let name = command.get_name();
    let is_own = |it: &&Arg| !it.is_hide_set() && !it.is_global_set() && it.get_id() != "help";
    let arguments: Vec<&Arg> = command.get_arguments().filter(is_own).collect();
    let about = command.get_long_about().or(command.get_about()).unwrap();
    let blocks = [
        format!("## {name}"),
        synopsis(&format!("{program} {name}"), command, &arguments),
        sentence(&about.to_string()),
        joined(arguments.iter().map(|it| entry(it))),
    ];
    blocks.join("\n\n")
}

fn synopsis(name: &str, command: &Command, arguments: &[&Arg]) -> String {
    // The arguments of which exactly one is required.
    let groups = command.get_groups().filter(|it| it.is_required_set());
    let choice: Vec<&clap::Id> = groups.flat_map(clap::ArgGroup::get_args).collect();
    let (choice, mut others): (Vec<&Arg>, Vec<&Arg>) = arguments
        .iter()
        .copied()
        .filter(|it| !matches!(it.get_action(), ArgAction::Help | ArgAction::Version))
        .partition(|it| choice.contains(&it.get_id()));
    others.sort_by_key(|it| it.is_positional());

    let mut words = vec![format!("`{name}`")];
    if !choice.is_empty() {
        let usages: Vec<String> = choice.into_iter().map(usage).collect();
        words.push(format!("{{{}}}", usages.join(" | ")));
    }
    words.extend(others.into_iter().map(usage_with_count));
    if command.is_subcommand_required_set() {
        words.push("<COMMAND>".to_owned());
    } else if command.has_subcommands() {
        words.push("[<COMMAND>]".to_owned());
    }
    words.join(" ")
}

/// Adds whether an argument is optional, and whether it can be repeated.
fn usage_with_count(argument: &Arg) -> String {
    let usage = usage(argument);
    let can_repeat = matches!(argument.get_action(), ArgAction::Append);
    let dots = if can_repeat { "..." } else { "" };
    if argument.is_required_set() {
        format!("{usage}{dots}")
    } else {
        format!("[{usage}]{dots}")
    }
}

/// Returns the long name of an argument and the name of its value, such as `--config FILE`.
fn usage(argument: &Arg) -> String {
    let name = argument.get_long().map(|long| format!("`--{long}`"));
    let words: Vec<String> = name.into_iter().chain(value_name(argument)).collect();
    words.join("\u{a0}")
}

fn value_name(argument: &Arg) -> Option<String> {
    if !argument.get_action().takes_values() {
        return None;
    }
    Some(format!("<{}>", argument.get_value_names()?.first()?))
}

/// Lists the arguments, in subsections if they have several headings.
fn options(arguments: &[&Arg]) -> String {
    let mut arguments = arguments.to_vec();
    arguments.sort_by_key(|it| it.get_help_heading());
    let groups = arguments.chunk_by(|a, b| a.get_help_heading() == b.get_help_heading());
    joined(groups.map(|group| {
        let heading = group.first().and_then(|it| it.get_help_heading());
        let heading = heading.map(|heading| format!("## {heading}"));
        joined(heading.into_iter().chain(group.iter().map(|it| entry(it))))
    }))
}

/// Describes an argument: its names, help text, values and default.
fn entry(argument: &Arg) -> String {
    let shorts = argument.get_short_and_visible_aliases().unwrap_or_default();
    let longs = argument.get_long_and_visible_aliases().unwrap_or_default();
    let shorts = shorts.iter().map(|short| format!("`-{short}`"));
    let names = shorts.chain(longs.iter().map(|long| format!("`--{long}`")));
    let names = names.collect::<Vec<_>>().join(", ");
    let tag = format!("{names} {}", value_name(argument).unwrap_or_default());

    let help = argument.get_long_help().or(argument.get_help());
    let help = help.unwrap().to_string();
    // Help texts describe computed defaults in the notation of clap.
    let mut text = match help.trim_end_matches(']').split_once(" [default") {
        Some((text, default)) => format!("{text}. Default{default}."),
        None => sentence(&help),
    };
    if argument.get_action().takes_values() {
        text += &values(argument);
    }
    format!("- {}\n{text}", tag.trim())
}

/// Returns the sentences about the possible values of an argument, and about its default.
fn values(argument: &Arg) -> String {
    let mut text = String::new();
    let mut values = argument.get_possible_values();
    values.retain(|value| !value.is_hide_set());
    if !values.is_empty() {
        let names = values.iter().map(|it| format!("`{}`", it.get_name()));
        text += &format!(" Values: {}.", names.collect::<Vec<_>>().join(", "));
    }
    if let Some(default) = argument.get_default_values().first()
        && !argument.is_hide_default_value_set()
    {
        text += &format!(" Default: {}.", default.to_string_lossy());
    }
    for value in values {
        if let Some(help) = value.get_help() {
            let (name, help) = (value.get_name(), sentence(&help.to_string()));
            text += &format!("\n\n+ `{name}`\n{help}");
        }
    }
    text
}

/// Converts a line such as `2  The command line is invalid.` to a list entry.
fn exit_code(line: &str) -> String {
    let (code, meaning) = line.trim().split_once(' ').unwrap();
    format!("- {code}\n{}", meaning.trim())
}

/// Restores the full stop, which clap removes from short texts.
fn sentence(text: &str) -> String {
    format!("{}.", text.trim_end_matches('.'))
}

fn joined(blocks: impl Iterator<Item = String>) -> String {
    blocks.collect::<Vec<_>>().join("\n\n")
}

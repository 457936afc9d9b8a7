//! The commands that hand over to another program on this host, with their arguments as they were typed.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process;

use anyhow::{Context as _, Result, bail};
use clap::{Arg, ArgAction, Command, CommandFactory as _};
use pki::{Role, listed_brokers, member_directory};
use provision::{AGENT_PROGRAM, CA_PROGRAM, SETUP_PROGRAM};

use crate::sudo;

/// A subcommand, and the program that does its job.
pub(crate) struct Task {
    /// Refuses the program's other options.
    pub(crate) command: Command,
    program: &'static str,
    /// The words before the caller's.
    prefix: &'static [&'static str],
    place: Place,
}

/// The host on which a task runs.
#[derive(Clone, Copy)]
enum Place {
    Broker,
    Ca,
    Spare,
    Server,
    AnyMember,
}

/// A subcommand of another program brings its own options and help.
pub(crate) fn all() -> Vec<Task> {
    let task = |command, program, prefix, place| Task {
        command,
        program,
        prefix,
        place,
    };
    let borrow = |owner: &Command, program, prefix: &'static [&'static str], place| {
        let command = owner.find_subcommand(prefix.first()?)?.clone();
        Some(task(command, program, prefix, place))
    };
    let (ca, setup) = (ca_cli::Cli::command(), setup::command());
    let of_broker = broker::cli::commands().into_iter();
    let checks = of_broker.map(|it| borrow(&it, BROKER_PROGRAM, &["check-config"], Place::Broker));
    let borrowed = checks.chain([
        borrow(&setup, SETUP_PROGRAM, &["sign-on"], Place::Broker),
        borrow(&ca, CA_PROGRAM, &["token"], Place::Ca),
        borrow(&ca, CA_PROGRAM, &["members"], Place::Ca),
        borrow(&ca, CA_PROGRAM, &["revoke"], Place::Ca),
        borrow(&ca, CA_PROGRAM, &["release"], Place::Ca),
        borrow(&ca, CA_PROGRAM, &["rotate"], Place::Ca),
        borrow(&ca, CA_PROGRAM, &["promote"], Place::Spare),
    ]);
    let retire = provision::retire::Cli::command()
        .name("retire")
        .version(None);
    let own = [
        task(push(), SETUP_PROGRAM, &["--push"], Place::Broker),
        task(
            https(),
            SETUP_PROGRAM,
            &["--certificate-only"],
            Place::Broker,
        ),
        task(check_password(), TESTAUTH_PROGRAM, &[], Place::Broker),
        task(
            set_up_sshd(),
            AGENT_PROGRAM,
            &["--set-up-sshd"],
            Place::Server,
        ),
        task(tune(), AGENT_PROGRAM, &["--tune-x2goserver"], Place::Server),
        task(leave(), AGENT_PROGRAM, &["--leave"], Place::Server),
        task(retire, RETIRE_PROGRAM, &[], Place::AnyMember),
    ];
    borrowed.flatten().chain(own).collect()
}

impl Task {
    /// Replaces this process by the program.
    pub(crate) fn hand_over(&self, typed: &[OsString]) -> Result<!> {
        let program = self.program;
        if !Path::new(program).exists() {
            let name = self.command.get_name();
            bail!(
                "{name} needs {program}, which this host lacks; run it {}",
                self.place.describe()
            );
        }
        let (program, arguments) = sudo::allowed_command(program, self.arguments(typed))?;
        #[expect(
            clippy::disallowed_methods,
            reason = "the program takes over the terminal"
        )]
        let error = process::Command::new(program).args(arguments).exec();
        Err(error).with_context(|| format!("{program} can't be started"))
    }

    fn arguments(&self, typed: &[OsString]) -> Vec<OsString> {
        let prefix = self.prefix.iter().map(OsString::from);
        prefix.chain(typed.iter().cloned()).collect()
    }
}

impl Place {
    fn describe(self) -> String {
        match self {
            Self::Broker => {
                let lists = Role::ALL.map(|role| listed_brokers(&member_directory(role)));
                let names = lists.into_iter().flatten().filter_map(|it| it.node);
                let names = BTreeSet::from_iter(names.map(|node| format!(" {node}")));
                let colon = if names.is_empty() { "" } else { ":" };
                format!("on a broker{colon}{}", Vec::from_iter(names).join(","))
            }
            Self::Ca => match pki::ca::place_of_farm_ca(Path::new("/")) {
                Some(place) => format!("on the host of the CA, which is {place}"),
                None => "on the host of the CA".to_owned(),
            },
            Self::Spare => "on the broker that has the spare CA".to_owned(),
            Self::Server => "on the X2Go server itself".to_owned(),
            Self::AnyMember => "on the host itself".to_owned(),
        }
    }
}

fn push() -> Command {
    Command::new("push")
        .about(
            "Check this broker's files, copy them to all other brokers with ssh, and wait until each serves them. A broker \
             refuses a copy that would undo a change; see CHANGES in x2gobroker-setup(8)",
        )
        .args([
            flag("overwrite", "Replace files even if that undoes a change, or if the HTTPS certificate has none of the old names"),
            flag("allow-fewer-factors", "Continue even if a broker would let users in without a second factor that this one asks for"),
            option("ssh-user", "USER", "Log in as this user, who needs sudo without a password [default: root, with the key for pushes]"),
            dry_run(),
        ])
}

fn https() -> Command {
    Command::new("https")
        .about("Install an HTTPS certificate on this broker. Afterwards, `push` gives it to the other brokers")
        .args([
            option("certificate", "FILE", "The certificate and its chain, in PEM format; - for standard input").required(true),
            option("key", "FILE", "Its private key. This can be the same file").required(true),
            dry_run(),
        ])
}

fn check_password() -> Command {
    Command::new("check-password")
        .about("On a broker, ask for a user's password, and say why it is rejected")
        .arg(
            option("user", "USER", "User to authenticate")
                .short('u')
                .required(true),
        )
}

fn set_up_sshd() -> Command {
    let file = "Also read temporary keys from this file. Use the value of default-authorized-keys or broker-authorized-keys on your brokers";
    Command::new("set-up-sshd")
        .about("Configure sshd on this X2Go server to accept temporary keys. Existing keys remain valid; see x2gobroker-agentd(8)")
        .args([option("key-file", "FILE", file).action(ArgAction::Append), dry_run()])
}

fn tune() -> Command {
    Command::new("tune-x2goserver")
        .about("Prepare this X2Go server for simultaneous starts. Sessions continue; see x2gobroker-agentd(8)")
        .arg(dry_run())
}

fn leave() -> Command {
    let deadline = "Warn the users, and terminate the sessions that remain after this time, such as 90s, 30m or 2h [default: wait for all sessions]";
    Command::new("leave")
        .about(
            "Take this X2Go server out of the farm: drain it, wait for its sessions, save its usage, have its certificate \
             revoked, and undo the changes to sshd and x2goserver. Other roles of the host stay",
        )
        .args([option("deadline", "DURATION", deadline), dry_run()])
}

fn dry_run() -> Arg {
    flag("dry-run", "Only show what would change")
}

fn flag(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name)
        .long(name)
        .help(help)
        .action(ArgAction::SetTrue)
}

fn option(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).help(help).value_name(value)
}

const BROKER_PROGRAM: &str = "/usr/bin/x2gobroker";
const TESTAUTH_PROGRAM: &str = "/usr/bin/x2gobroker-testauth";
const RETIRE_PROGRAM: &str = "/usr/sbin/x2gobroker-retire";

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::all;

    #[test]
    fn main_help_names_each_command_on_one_screen() {
        let help = include_str!("help.txt");
        let words = BTreeSet::from_iter(help.split([' ', ',', '\n']));
        for command in crate::command().get_subcommands() {
            let name = command.get_name();
            assert!(
                words.contains(name) || name == "help" || command.is_hide_set(),
                "{name}"
            );
        }
        assert!(help.lines().count() <= 24 && help.lines().all(|line| line.len() <= 80));
    }

    #[test]
    fn task_has_only_its_own_options_and_completes_them() {
        let mut script = Vec::new();
        clap_complete::generate(
            clap_complete::Shell::Fish,
            &mut crate::command(),
            "ctl",
            &mut script,
        );
        let script = String::from_utf8(script).unwrap();
        for task in all() {
            let name = task.command.get_name();
            let asked = crate::command().try_get_matches_from(["x2gobrokerctl", name, "--help"]);
            let help = asked.unwrap_err().to_string();
            assert!(
                help.contains(&format!("Usage: x2gobrokerctl {name}")),
                "{help}"
            );
            assert!(!help.contains("--identity"), "{help}");
            let options = task.command.get_arguments().filter(|it| !it.is_hide_set());
            for option in options.filter_map(clap::Arg::get_long) {
                let (command, option) = (format!("subcommand {name}\""), format!("-l {option} "));
                let mut lines = script.lines();
                assert!(
                    lines.any(|it| it.contains(&command) && it.contains(&option)),
                    "{name} {option}"
                );
            }
        }
    }
}

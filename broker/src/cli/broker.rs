//! `x2gobroker`: checks the configuration, or serves clients.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

use super::options::{DaemonOptions, RequestOptions, SourceOptions};
use super::program::{end_service, parse};
use super::sources::origin;
use super::terminal::print;
use super::{check, daemon, ssh};
use crate::ini::Problem;
use crate::telemetry::log::Log;

/// Checks the configuration of the X2Go session broker, or serves X2Go clients.
#[derive(Debug, Parser)]
#[command(name = "x2gobroker", version = runtime::version())]
pub(super) struct Broker {
    #[command(flatten)]
    sources: SourceOptions,

    #[command(flatten)]
    options: DaemonOptions,

    #[command(flatten)]
    request: RequestOptions,

    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List all errors and warnings in the configuration.
    ///
    /// Checks x2gobroker.conf, defaults.conf, the session profiles, the files they refer to,
    /// the environment, and the settings of init scripts. Also checks what the broker needs to
    /// start and to let users in: certificates, the authservice, and the PAM service with its
    /// modules. Changes nothing. Run it as root or as the user of the broker.
    ///
    /// Exit codes: 0 no errors and no warnings, but possibly notes; 1 errors or warnings;
    /// 2 wrong options.
    CheckConfig {
        /// Print the problems as a JSON list.
        #[arg(long)]
        json: bool,

        /// Check only files: for a configuration that is made for another host.
        #[arg(long)]
        files_only: bool,

        /// The directory with the settings of init scripts.
        #[arg(long, value_name = "DIR", default_value = check::DEFAULT_FILES)]
        default_files: PathBuf,
    },
}

pub fn broker() -> ExitCode {
    // As in x2gobroker 0.0.4.3, this program also has the options of x2gobroker-ssh. Command lines that
    // can't be read with them have a subcommand, or are wrong.
    if let Ok(args) = ssh::args()
        && let Ok(options) = ssh::Options::read(ssh::before_dashes(&args))
    {
        return if options.daemon.is_for_http() {
            daemon::serve(&options.sources, &options.daemon)
        } else {
            ssh::ssh()
        };
    }
    let Broker {
        sources,
        options,
        command,
        ..
    } = parse();
    match command {
        Some(Command::CheckConfig {
            json,
            files_only,
            default_files,
        }) => {
            let _log = Log::start("error");
            let origin = origin(&sources, options.bind.as_deref(), options.debug);
            let problems = origin.and_then(|origin| {
                if files_only {
                    check::problems_in_files(&origin, &default_files)
                } else {
                    check::problems(&origin, &default_files, sources.config_file.is_some())
                }
            });
            end_service(problems.and_then(|problems| report(&problems, json)))
        }
        // The options are wrong in SSH mode, too. This prints the reason.
        None => ssh::ssh(),
    }
}

fn report(problems: &[Problem], json: bool) -> Result<ExitCode> {
    let format = if json { check::json } else { check::text };
    print(&format(problems))?;
    Ok(if problems.iter().all(Problem::is_note) {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

#[cfg(test)]
mod tests {
    use super::ssh;

    #[test]
    fn daemon_runs_in_http_mode_or_in_the_background() {
        for (line, expected) in [
            ("-d -M SSH", Some(false)),
            ("--backend zeroconf", Some(false)),
            ("--event CONNECTED -- at 3", Some(false)),
            ("--mode HTTP --backend zeroconf", Some(true)),
            ("-D", Some(true)),
            ("-d check-config --json", None),
        ] {
            let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
            let options = ssh::Options::read(ssh::before_dashes(&args)).ok();
            let is_for_http = options.map(|options| options.daemon.is_for_http());
            assert_eq!(is_for_http, expected, "{line}");
        }
    }
}

//! `x2gobroker`: checks the configuration, or serves clients.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

use super::options::{DaemonOptions, RequestOptions, SourceOptions};
use super::program::{end_service, parse};
use super::sources::origin;
use super::terminal::print;
use super::{check, daemon, new_refusals, ssh};
use crate::ini::Problem;
use crate::telemetry::log::Log;

/// Check the X2Go session broker's configuration, or serve clients.
///
/// The `check-config` command validates the configuration. Without a command, x2gobroker acts like
/// x2gobroker-daemon(1) if --mode HTTP or --daemonize is given, and like x2gobroker-ssh(1)
/// otherwise.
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
    /// Report all errors and warnings in the configuration.
    ///
    /// Checks x2gobroker.conf, defaults.conf, the session profiles, any files they refer to, the
    /// environment and the init script settings. It also checks what the broker needs to start and
    /// to authenticate users: certificates, x2gobroker-authservice, and the PAM service and its
    /// modules. It changes nothing. Run it as root or as the broker's user.
    ///
    /// The exit status is 0 if there are no errors or warnings (notes do not count), 1 if there
    /// are, and 2 if the command line is invalid.
    CheckConfig {
        /// Print the problems as a JSON array.
        #[arg(long)]
        json: bool,

        /// Check only the files, not this host. Use this for a configuration intended for another
        /// host. User and group names are still looked up here.
        #[arg(long)]
        files_only: bool,

        /// Report only errors that keep the broker from starting. Package updates check this before
        /// they stop a running broker.
        #[arg(long, conflicts_with = "files_only")]
        start_only: bool,

        /// Directory containing the init script settings.
        #[arg(long, value_name = "DIR", default_value = check::DEFAULT_FILES)]
        default_files: PathBuf,
    },
    /// For the package scripts.
    #[command(hide = true)]
    NewRefusals,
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
            start_only,
            default_files,
        }) => {
            let _log = Log::start("error");
            let origin = origin(&sources, options.bind.as_deref(), options.debug);
            let found = origin.and_then(|origin| {
                if start_only {
                    Ok(check::start(&origin))
                } else if files_only {
                    check::files(&origin, &default_files)
                } else {
                    check::files_and_host(&origin, &default_files, sources.config_file.is_some())
                }
            });
            end_service(found.and_then(|found| report(&found, json)))
        }
        Some(Command::NewRefusals) => {
            let _log = Log::start("error");
            let report = origin(&sources, None, false)
                .map(|origin| new_refusals::report(&origin, check::DEFAULT_FILES.as_ref()));
            end_service(
                report
                    .and_then(|report| print(&report))
                    .map(|()| ExitCode::SUCCESS),
            )
        }
        // The options are wrong in SSH mode, too. This prints the reason.
        None => ssh::ssh(),
    }
}

fn report(found: &check::Findings, json: bool) -> Result<ExitCode> {
    let problems = &found.problems;
    print(&if json {
        check::json(problems)
    } else {
        found.audiences() + &check::text(problems)
    })?;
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

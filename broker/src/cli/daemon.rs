//! `x2gobroker-daemon`: serves clients over HTTP and HTTPS.

use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use clap::Parser;
use nix::sys::prctl;
use nix::sys::stat::{Mode as FileMode, umask};
use runtime::process::{run_in_runtime, with_fresh_pages_at_start};
use tokio::net::TcpSocket;
use tracing::{error, info, warn};

use super::options::{DaemonOptions, Mode, RequestOptions, SourceOptions};
use super::program::{block_on, end_service, parse};
use super::sources::origin;
use super::terminal::note;
use super::{detach, privileges, ssh};
use crate::app;
use crate::config::Config;
use crate::config::load::Origin;
use crate::net::socket::Socket;
use crate::process::{PidFile, Process};
use crate::telemetry::log::Log;

/// X2Go session broker.
///
/// The broker offers session profiles to X2Go clients and selects a server for each session. It
/// uses the configuration files of x2gobroker 0.0.4.3, with an additional `[mesh]` section.
///
/// It logs to standard error, or to files if --logdir or --daemonize is given. The RUST_LOG
/// environment variable sets the log level.
#[derive(Debug, Parser)]
#[command(name = "x2gobroker-daemon", version = runtime::version(), after_help = AFTER_HELP)]
pub(super) struct Daemon {
    #[command(flatten)]
    sources: SourceOptions,

    #[command(flatten)]
    options: DaemonOptions,

    #[command(flatten)]
    request: RequestOptions,
}

pub fn daemon() -> ExitCode {
    let Daemon {
        sources, options, ..
    } = parse();
    // As in x2gobroker 0.0.4.3, --mode SSH without a task has no effect.
    if options.mode == Some(Mode::Ssh) && has_task() {
        return ssh::ssh();
    }
    serve(&sources, &options)
}

/// Whether the command line contains `--task`. [`RequestOptions`] does not tell its options apart.
fn has_task() -> bool {
    std::env::args_os().any(|word| {
        let word = word.to_string_lossy();
        word == "--task" || word.starts_with("--task=")
    })
}

/// Serves clients until a signal arrives, in the foreground or the background.
pub(super) fn serve(sources: &SourceOptions, options: &DaemonOptions) -> ExitCode {
    let log = Log::start(if options.debug { "debug" } else { "info" });
    let result = start(sources, options, log.clone());
    if let Err(error) = &result
        && log.bypasses_standard_error()
    {
        note("x2gobroker-daemon", &format!("{error:#}"));
    }
    end_service(result)
}

fn start(sources: &SourceOptions, options: &DaemonOptions, log: Log) -> Result<ExitCode> {
    // Don't inherit a weaker umask.
    umask(FileMode::from_bits_truncate(UMASK));
    // The process in the background has both options.
    if options.daemonize && !options.detached {
        let is_supervised = std::env::var_os("NOTIFY_SOCKET").is_some();
        if !is_supervised {
            return detach::start_in_background();
        }
        warn!("--daemonize has no effect: systemd already runs this process in the background");
    }
    let origin = origin(sources, options.bind.as_deref(), options.debug)?;
    if options.detached {
        detach::leave_terminal()?;
    }
    let config = read_config(&origin)?;
    if config.process.debug {
        log.debug();
    }
    // While this process may still write to a folder of root.
    let create_pid_file = |path: &Path| {
        if options.drop_privileges
            && privileges::is_root()
            && let Some(folder) = path.parent()
        {
            // The next step reports a folder that is still missing.
            let _missing = privileges::make_folder(folder, &config.process.user);
        }
        PidFile::create(path)
    };
    let pid_file = options.pid_file().map(create_pid_file).transpose()?;
    let reserved = drop_privileges(options, &origin, &config)?;
    // No core dumps: they could contain passwords. Must follow the last change of the user ID,
    // which resets the flag.
    prctl::set_dumpable(false).context("core dumps can't be disabled")?;
    if let Some(directory) = options.log_directory() {
        log.to_files(directory)?;
    }
    let process = Process {
        log,
        reserved,
        is_awaited: options.detached,
        pid_file,
    };
    block_on(run_in_runtime(|stop| {
        with_fresh_pages_at_start(Box::pin(app::run(config, origin, process, stop)))
    }))??;
    Ok(ExitCode::SUCCESS)
}

/// Switches to the broker's account if --drop-privileges is set and the process is root.
/// Returns the sockets for clients, bound before, since that account may not be allowed to use their
/// ports.
fn drop_privileges(
    options: &DaemonOptions,
    origin: &Origin,
    config: &Config,
) -> Result<Vec<(SocketAddr, TcpSocket)>> {
    if !options.drop_privileges {
        if privileges::is_root() {
            warn!("this process serves clients as root; start it with --drop-privileges");
        }
        return Ok(Vec::new());
    }
    if !privileges::is_root() {
        info!("--drop-privileges has no effect: this process was not started by root");
        return Ok(Vec::new());
    }
    let mut reserved = Vec::new();
    let has_sockets_of_systemd = origin.environment.contains_key("LISTEN_FDS");
    if !has_sockets_of_systemd {
        let https = config.http.https.as_ref().map(|https| https.bind);
        for address in [config.http.http, https].into_iter().flatten() {
            reserved.push((address, Socket::reserve_tcp(address)?));
        }
    }
    let user = &config.process.user;
    let group = &config.process.group;
    // The default folder of the SSH socket is in /run, where only root can create it.
    let ssh = &config.ssh;
    if ssh.enabled
        && !ssh.is_configured
        && let Some(folder) = ssh.socket.parent()
        && let Err(error) = privileges::make_folder(folder, user)
    {
        let folder = folder.display();
        warn!(%folder, "the SSH front end is not available: {error:#}");
    }
    privileges::drop_to(user, group)?;
    info!(%user, %group, "privileges dropped");
    // Check that a later reload can read the files with this account.
    read_config(origin).with_context(|| format!("as {user}:{group}"))?;
    Ok(reserved)
}

fn read_config(origin: &Origin) -> Result<Config> {
    match origin.read() {
        // The replica reports the warnings, see `SettingsReloader`.
        Ok((config, _warnings)) => Ok(config),
        Err(problems) => {
            for problem in &problems {
                if problem.is_error() {
                    error!("{problem}");
                } else {
                    warn!("{problem}");
                }
            }
            let n_errors = problems.iter().filter(|problem| problem.is_error()).count();
            bail!("the configuration has {n_errors} error(s); see above");
        }
    }
}

/// The same umask as x2gobroker 0.0.4.3: no access for others, read-only for the group.
const UMASK: u32 = 0o027;

const AFTER_HELP: &str = "\
On SIGHUP, the broker reopens its log files and reloads the configuration and the session \
profiles. Modified files are also reloaded automatically. On SIGTERM, it completes the requests \
in progress and exits.

Exit codes:
  0  The broker was stopped by a signal.
  1  The broker failed.
  2  The command line is invalid.";

//! Command line options of `x2gobroker` and `x2gobroker-daemon`, as in x2gobroker 0.0.4.3.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};

/// Paths of the configuration files.
#[derive(Clone, Debug, Args)]
pub struct SourceOptions {
    /// Configuration file. Overrides X2GOBROKER_CONFIG [default: /etc/x2go/x2gobroker.conf].
    #[arg(
        short = 'C',
        long,
        visible_alias = "config",
        value_name = "FILE",
        global = true
    )]
    pub(super) config_file: Option<PathBuf>,

    /// File that sets the listen address and the TLS certificate.
    #[arg(
        long,
        value_name = "FILE",
        default_value = DEFAULTS_FILE,
        global = true
    )]
    pub(super) defaults_file: PathBuf,
}

impl SourceOptions {
    /// The usual files below another root directory, for tests.
    pub fn below(root: &Path) -> Self {
        Self {
            config_file: Some(root.join("etc/x2go/x2gobroker.conf")),
            defaults_file: root.join(DEFAULTS_FILE.trim_start_matches('/')),
        }
    }
}

impl Default for SourceOptions {
    fn default() -> Self {
        Self {
            config_file: None,
            defaults_file: DEFAULTS_FILE.into(),
        }
    }
}

/// Options of the daemon.
#[derive(Clone, Debug, Args)]
pub(super) struct DaemonOptions {
    /// Operating mode. In SSH mode, the program behaves like x2gobroker-ssh and accepts its
    /// options; x2gobroker-daemon does so only with --task.
    #[arg(short = 'M', long, value_name = "MODE", value_enum, ignore_case = true)]
    pub(super) mode: Option<Mode>,

    /// Address to listen on. Overrides DAEMON_BIND_ADDRESS.
    #[arg(short, long, value_name = "[ADDRESS:]PORT")]
    pub(super) bind: Option<String>,

    /// Enable debug logging.
    #[arg(short, long)]
    pub(super) debug: bool,

    /// Always log to standard error.
    #[arg(short = 'i', long)]
    pub(super) debug_interactively: bool,

    /// Run in the background. Ignored under systemd with Type=notify.
    #[arg(short = 'D', long)]
    pub(super) daemonize: bool,

    /// Write the process ID to this file [default with --daemonize:
    /// /run/x2gobroker/x2gobroker-daemon.pid].
    #[arg(short = 'P', long, value_name = "FILE")]
    pub(super) pidfile: Option<PathBuf>,

    /// Write broker.log, access.log and error.log to this directory [default with --daemonize:
    /// /var/log/x2gobroker; otherwise standard error].
    #[arg(short = 'L', long, value_name = "DIR")]
    pub(super) logdir: Option<PathBuf>,

    /// When started as root, switch to X2GOBROKER_DAEMON_USER and X2GOBROKER_DAEMON_GROUP.
    #[arg(long)]
    pub(super) drop_privileges: bool,

    /// Marks the background process.
    #[arg(long, hide = true)]
    pub(super) detached: bool,
}

/// Options of x2gobroker-ssh: one field for all, because their values do not matter. As in x2gobroker
/// 0.0.4.3, the daemon accepts and ignores them.
#[derive(Clone, Debug, Args)]
pub(super) struct RequestOptions {
    #[arg(
        long = "task",
        aliases = ["user", "login", "event", "auth-cookie", "next-authid", "authid", "auth-id",
                   "profile-id", "sid", "backend", "newpass", "server", "client", "cmd", "display",
                   "start", "elapsed", "socket"],
        allow_hyphen_values = true,
        hide = true
    )]
    request: Option<String>,
}

/// Transport between clients and the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Mode {
    /// Run as a service for HTTP or HTTPS clients.
    Http,
    /// Handle a single request, started by sshd.
    Ssh,
}

impl DaemonOptions {
    /// Whether `x2gobroker` serves clients over HTTP. As in x2gobroker 0.0.4.3, --daemonize implies it.
    pub(super) fn is_for_http(&self) -> bool {
        self.daemonize || self.mode == Some(Mode::Http)
    }

    /// Returns the directory of log files; None to log to standard error.
    pub(super) fn log_directory(&self) -> Option<&Path> {
        if self.debug_interactively {
            return None;
        }
        let background_default = self.detached.then_some(Path::new(LOG_DIRECTORY));
        self.logdir.as_deref().or(background_default)
    }

    /// Returns the path of the PID file, if any.
    pub(super) fn pid_file(&self) -> Option<&Path> {
        let background_default = self.detached.then_some(Path::new(PID_FILE));
        self.pidfile.as_deref().or(background_default)
    }
}

const DEFAULTS_FILE: &str = "/etc/x2go/broker/defaults.conf";
const LOG_DIRECTORY: &str = "/var/log/x2gobroker";
const PID_FILE: &str = "/run/x2gobroker/x2gobroker-daemon.pid";

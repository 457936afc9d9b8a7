//! The command line of `x2gobroker-authservice`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Parser;
use pki::Reloader;
use runtime::files::FileError;
use runtime::{Clock, process};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::conversation::{self, Conversations};
use crate::gateway::Gateway;
use crate::hardening;
use crate::pam::PamOptions;
use crate::proofs::Proofs;
use crate::service::{self, Limits};
use crate::socket::Socket;
use crate::waiting_logins::WaitingLogins;

/// PAM authentication service for the X2Go session broker.
///
/// This service verifies passwords with PAM on behalf of the broker. It must run as root, because
/// pam_unix requires root privileges. It stays in the foreground and notifies systemd when it is
/// ready. It logs to standard error; the RUST_LOG environment variable sets the log level.
#[derive(Debug, Parser)]
#[command(
    name = "x2gobroker-authservice",
    version = runtime::version(),
    args_override_self = true,
    infer_long_args = true
)]
pub struct Options {
    /// Unix socket on which to accept requests from the broker.
    #[arg(
        short,
        long,
        visible_alias = "socket",
        value_name = "FILE",
        default_value = "/run/x2gobroker/x2gobroker-authservice.socket"
    )]
    socket_file: PathBuf,

    /// Owner of the socket.
    #[arg(short, long, value_name = "USER", default_value = "root")]
    owner: String,

    /// Group of the socket. Only root and processes with this primary group can send requests.
    #[arg(short, long, value_name = "GROUP", default_value = "x2gobroker")]
    group: String,

    /// Permissions of the socket, in octal.
    #[arg(short, long, value_name = "MODE", default_value = "0660", value_parser = mode)]
    permissions: u32,

    /// PAM service name, that is, the name of a file in /etc/pam.d.
    #[arg(long, value_name = "NAME", default_value = "x2gobroker", value_parser = service_name)]
    pam_service: String,

    /// Character that users type between the password and the one-time code when PAM asks for both.
    /// The code is used for every prompt after the first. If PAM refuses a login at a page without
    /// asking for a code, the entire text is tried as the password. Without a separator, every hidden prompt
    /// receives the entire password, except on the login pages, which show further prompts [default: the
    /// character in /etc/x2go/broker/code-separator, which is read at each login].
    #[arg(long, value_name = "CHARACTER")]
    code_separator: Option<char>,

    /// PAM timeout for each login, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 20,
          value_parser = clap::value_parser!(u64).range(1..=300))]
    deadline: u64,

    /// Maximum number of concurrent PAM conversations. Each runs in a separate process.
    #[arg(long, value_name = "NUMBER", default_value_t = 32,
          value_parser = clap::value_parser!(u16).range(1..=1024))]
    conversations: u16,

    /// Maximum number of further PAM conversations that wait for a person at a login page.
    #[arg(long, value_name = "NUMBER", default_value_t = 128,
          value_parser = clap::value_parser!(u16).range(0..=256))]
    waiting: u16,

    /// Timeout for such a conversation, in seconds. It applies once PAM has sent a message or a question.
    #[arg(long, value_name = "SECONDS", default_value_t = 180,
          value_parser = clap::value_parser!(u64).range(1..=300))]
    waiting_deadline: u64,

    /// Directory containing this service's certificate, which has the auth role. The service uses
    /// it to sign the login proofs that agents require from the broker. The private key must be
    /// readable only by root.
    #[arg(long, value_name = "DIR", default_value = "/etc/x2go/pki/auth")]
    identity: PathBuf,

    /// Lifetime of a login proof, in seconds. The broker's auth-timeout setting can shorten it.
    #[arg(long, value_name = "SECONDS", default_value_t = 36_000)]
    proof_lifetime: u32,

    /// Configuration file of the local x2gobroker-gateway. This service opens and starts xpra
    /// sessions only as permitted by the file's `[gateway]` section, and only if no one but root
    /// can modify the file.
    #[arg(long, value_name = "FILE", default_value = "/etc/x2go/x2gobroker.conf")]
    gateway_config: PathBuf,

    /// Process one PAM request from standard input. Used internally.
    #[arg(long, hide = true)]
    conversation: bool,

    /// Log more. This and the following are options of x2gobroker 0.0.4.3.
    #[arg(
        short,
        long,
        short_alias = 'i',
        alias = "debug-interactively",
        hide = true
    )]
    debug: bool,

    /// Has no effect.
    #[arg(short = 'D', long, hide = true)]
    daemonize: bool,

    /// Has no effect.
    #[arg(short = 'P', long, short_alias = 'L', alias = "logdir", hide = true)]
    pidfile: Option<PathBuf>,
}

impl Options {
    fn pam(&self) -> PamOptions {
        PamOptions {
            service: self.pam_service.clone(),
            code_separator: self.code_separator,
        }
    }
}

/// Runs `x2gobroker-authservice`.
pub fn main() -> ExitCode {
    let options = Options::parse();
    process::start_log(if options.debug { "debug" } else { "info" });
    let result = run(&options).map(|()| ExitCode::SUCCESS);
    process::exit_code(result, |error| tracing::error!("{error}"))
}

fn run(options: &Options) -> Result<()> {
    hardening::apply().context("core dumps can't be disabled")?;
    if options.conversation {
        conversation::answer(&options.pam()).context("the PAM request failed")
    } else {
        // One thread is enough: child processes do the work.
        process::run(async |stop| serve(options, stop).await)
    }
}

async fn serve(options: &Options, stop: CancellationToken) -> Result<()> {
    if options.daemonize {
        warn!("--daemonize has no effect; the unit of this service needs Type=notify");
    }
    let path = &options.socket_file;
    let socket = Socket::open(path, &options.owner, &options.group, options.permissions)?;
    let conversations = Conversations {
        pam: options.pam(),
        deadline: Duration::from_secs(options.deadline),
    };
    let proofs = Arc::new(OnceLock::new());
    let lifetime = Duration::from_secs(options.proof_lifetime.into());
    let opened = open_proofs(&options.identity, lifetime, &proofs);
    // Its task ends with this function.
    let mut reloading = JoinSet::new();
    reloading.spawn(reload(
        opened,
        options.identity.clone(),
        lifetime,
        Arc::clone(&proofs),
        stop.clone(),
    ));
    info!(socket = %path.display(), pam_service = options.pam_service, "ready");
    process::notify_ready();
    let limits = Limits {
        at_once: options.conversations.into(),
        waiting_logins: WaitingLogins::new(
            options.waiting.into(),
            Duration::from_secs(options.waiting_deadline),
        ),
    };
    let gateway = Gateway {
        config_file: options.gateway_config.clone(),
    };
    let serving = service::run(
        socket,
        conversations,
        (&options.identity, proofs),
        gateway,
        limits,
        stop,
    );
    tokio::select! {
        () = serving => Ok(()),
        // Without it, the certificate would expire unnoticed. systemd starts this service again.
        Some(Err(panic)) = reloading.join_next() => Err(panic).context("the reloading of the certificate has failed"),
    }
}

/// Loads the certificate in `identity`, so that logins can be proven from now on.
fn open_proofs(
    identity: &Path,
    lifetime: Duration,
    proofs: &OnceLock<Proofs>,
) -> Result<Reloader, FileError> {
    let (opened, reloader) = Proofs::open(identity, lifetime, Clock::system())?;
    // Only the first call that succeeds gets here.
    let _is_first = proofs.set(opened);
    Ok(reloader)
}

/// Uses new certificates until `stop`. If there is no valid one yet, waits for it: after a long break of the
/// host, x2gobroker-renew gets one.
async fn reload(
    mut opened: Result<Reloader, FileError>,
    identity: PathBuf,
    lifetime: Duration,
    proofs: Arc<OnceLock<Proofs>>,
    stop: CancellationToken,
) {
    let mut known_error = String::new();
    loop {
        let error = match opened {
            Ok(reloader) => return reloader.run(stop).await,
            Err(error) => runtime::chain_text(&error),
        };
        if error != known_error {
            warn!(
                error,
                "logins can't be proven to agents, which refuse them unless require_login_proof is off \
                 there; this service uses a certificate as soon as it has one"
            );
            known_error = error;
        }
        sleep(CHECK_INTERVAL).await;
        opened = open_proofs(&identity, lifetime, &proofs);
        if opened.is_ok() {
            info!("logins are proven to agents from now on");
        }
    }
}

fn mode(text: &str) -> Result<u32, String> {
    // x2gobroker 0.0.4.3 shows its default as 0o660.
    let digits = text.trim_prefix("0o");
    let mode = u32::from_str_radix(digits, 8).map_err(|error| error.to_string())?;
    if mode & !0o770 != 0 {
        return Err(
            "expected an octal mode without permissions for others, such as 0660".to_owned(),
        );
    }
    Ok(mode)
}

/// Accepts a file name without a path.
fn service_name(text: &str) -> Result<String, String> {
    let is_good = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if text.is_empty() || text.starts_with('.') || !text.chars().all(is_good) {
        return Err("expected the name of a file in /etc/pam.d".to_owned());
    }
    Ok(text.to_owned())
}

/// How often a missing certificate is looked for.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::Options;

    #[test]
    fn options_of_the_original_unit_are_accepted() {
        let line = "x2gobroker-authservice --socket-file=/run/x2gobroker/x2gobroker-authservice.socket \
                    --daemonize -o root -g x2gobroker -p 0o660 \
                    --pidfile=/run/x2gobroker/x2gobroker-authservice.pid -i -L /var/log/x2gobroker";
        let options = Options::try_parse_from(line.split_whitespace()).unwrap();
        assert!(options.daemonize && options.debug);
        assert_eq!(options.permissions, 0o660);
    }

    #[test]
    fn documented_calls_stay_valid() {
        let calls = include_str!("../../../tests/data/released/calls");
        for call in calls
            .lines()
            .filter(|call| call.starts_with("x2gobroker-authservice "))
        {
            let parsed = Options::try_parse_from(call.split(' '));
            assert!(parsed.is_ok(), "{call}: {parsed:?}");
        }
    }
}

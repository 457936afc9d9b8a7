//! `x2gobroker-gateway`: one address for many xpra sessions.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use broker::access::groups::GroupsHandle;
use broker::cli::options::SourceOptions;
use broker::cli::program::{block_on, end_service, end_tool};
use broker::cli::sources::{configuration, host_name, origin};
use broker::cli::terminal::print;
use broker::telemetry::log::Log;
use clap::Parser;
use nix::sys::prctl;
use proto::BrokerUser;
use runtime::process;
use runtime::socket::query;

use crate::operators::ERROR;
use crate::{Gateway, this_host};

/// Gateway to xpra sessions.
///
/// The gateway makes many xpra sessions available at a single address, to `xpra attach` and to
/// browsers. One port accepts HTTP and the xpra protocol over TCP, TLS and WebSocket.
///
/// The `[gateway]` section of x2gobroker.conf(5) sets the port, the authentication method and the
/// location of the sessions. The multifile and sqlite user databases of xpra's own proxy server can
/// be used unchanged.
#[derive(Debug, Parser)]
#[command(name = PROGRAM, version = runtime::version(), after_help = AFTER_HELP)]
pub struct GatewayOptions {
    #[command(flatten)]
    sources: SourceOptions,

    /// List the connections of the running gateway.
    #[arg(long, group = "request")]
    list: bool,

    /// Close a connection of the running gateway. The client displays the reason.
    #[arg(long, value_name = "ID", group = "request")]
    end: Option<u64>,

    /// Reason to display with --end [default: ended by an operator].
    #[arg(long, value_name = "TEXT", requires = "end")]
    message: Option<String>,

    /// Make the running gateway close its listening port and exit after its last client
    /// disconnects. xpra 6 clients reconnect automatically to another gateway at the same address.
    #[arg(long, group = "request")]
    drain: bool,

    /// Print what the configuration allows for a user on this host: none, connect or start. For the authservice.
    #[arg(long, value_name = "USER", value_parser = BrokerUser::parse, group = "request", hide = true)]
    rights_of: Option<BrokerUser>,

    /// Enable debug logging.
    #[arg(short, long)]
    debug: bool,
}

pub fn gateway() -> ExitCode {
    let options = GatewayOptions::parse();
    let _log = Log::start(if options.debug { "debug" } else { "info" });
    if let Some(user) = &options.rights_of {
        return end_tool(PROGRAM, print_rights(&options.sources, user));
    }
    match request(&options) {
        Some(request) => end_tool(PROGRAM, ask(&options.sources, &request)),
        None => end_service(serve(&options.sources)),
    }
}

fn serve(sources: &SourceOptions) -> Result<ExitCode> {
    // A core dump would contain passwords.
    prctl::set_dumpable(false).context("core dumps can't be disabled")?;
    let config = configuration(sources)?;
    block_on(process::run_in_runtime(async |stop| {
        let gateway = Gateway::start(origin(sources, None, false)?, &config, &host_name()?)?;
        process::notify_ready();
        gateway.run(stop).await;
        Ok(())
    }))??;
    Ok(ExitCode::SUCCESS)
}

fn print_rights(sources: &SourceOptions, user: &BrokerUser) -> Result<ExitCode> {
    let config = configuration(sources)?;
    let rights = if !this_host::is_served(&config) {
        "none\n"
    } else if block_on(this_host::may_start(
        &config,
        &GroupsHandle::from_system(),
        user,
    ))? {
        "start\n"
    } else {
        "connect\n"
    };
    print(rights).map(|()| ExitCode::SUCCESS)
}

/// Returns the request for the running gateway, if there is one.
fn request(options: &GatewayOptions) -> Option<String> {
    let request = match options {
        GatewayOptions { list: true, .. } => "list".to_owned(),
        GatewayOptions { drain: true, .. } => "drain".to_owned(),
        GatewayOptions { end: Some(id), .. } => {
            let text = options.message.as_deref().unwrap_or_default();
            format!("end {id} {}", text.replace('\n', " "))
        }
        _ => return None,
    };
    Some(request + "\n")
}

/// Sends a request to the running gateway, and prints the answer.
fn ask(sources: &SourceOptions, request: &str) -> Result<ExitCode> {
    let socket = configuration(sources)?.gateway.operator_socket;
    let answer = query(&socket, request, ANSWER_TIMEOUT).with_context(|| {
        let socket = socket.display();
        format!("no answer at {socket}; is x2gobroker-gateway running, and are you root?")
    })?;
    match answer.strip_prefix(ERROR) {
        Some(error) => bail!("{}", error.trim_end()),
        None => print(&answer).map(|()| ExitCode::SUCCESS),
    }
}

const PROGRAM: &str = "x2gobroker-gateway";

/// The gateway answers at once.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

const AFTER_HELP: &str = "\
Clients connect with `xpra attach tcp://USER@HOST:14500/`, or with ssl:// if the gateway has a \
certificate. Users with several sessions append the display: ssl://USER@HOST:14500/DISPLAY. Use \
xpra's --password-file option, because a password in a tcp:// URL is sent unencrypted.

`xpra start ssl://USER@HOST:14500/ --start=PROGRAM` starts a session on an X2Go server in the \
farm, if xpra_starters in x2gobroker-agentd.toml(5) permits it. Without a farm, it starts one on \
this host for the group in [gateway] starters. Of xpra's other options, only --start-child, --exit-with-children \
and --session-name affect the new session.

The gateway does not support xpra's built-in encryption (--encryption; use ssl:// instead), xpra \
start-desktop, xpra shadow, NVENC sharing, or clients and sessions with different major \
versions.

Exit codes:
  0  The gateway was drained or stopped by a signal, or the request succeeded.
  1  The gateway failed to start, or the request failed.
  2  The command line is invalid.";

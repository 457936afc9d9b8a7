//! The command line of `x2gobroker-ca`.

mod report;
mod show;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::{Args, Parser, Subcommand};
use runtime::{Clock, DAY, OwnerGroups, become_owner, process};

use crate::ca::{
    IssueRequest, ServeOptions, TokenRequest, absent_members, create_token, init_ca, issue,
    members, own_address, revoke, rotate, serve, with_port,
};
use crate::join_token::parse_address;
use crate::name::{FarmName, NodeName, Role};
use crate::store::{self, FIRST_CA_DIR, ca_dir};

/// Creates the certificates for a farm of X2Go servers and session brokers.
#[derive(Debug, Parser)]
#[command(name = "x2gobroker-ca", version = runtime::version())]
pub struct Cli {
    /// Directory with the files of the CA [default: /var/lib/x2gobroker-ca].
    #[arg(long, global = true, default_value_os_t = ca_dir().to_owned(), hide_default_value = true)]
    dir: PathBuf,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Creates the root and the issuing CA of a new farm.
    Init {
        /// Name of the farm: a-z, 0-9, dot and hyphen.
        #[arg(long, value_parser = FarmName::parse)]
        farm: FarmName,
    },
    /// Creates a token, with which a new host joins the farm.
    Token(TokenArgs),
    /// Runs the CA service, which new hosts and members call for their certificates.
    Serve {
        /// Address to listen on.
        #[arg(long, value_name = "ADDRESS:PORT", default_value = "[::]:7467")]
        listen: SocketAddr,
        /// How long the certificates of agents and brokers are valid. They are renewed after two
        /// thirds of this time.
        #[arg(long, value_name = "DURATION", default_value = "14d", value_parser = duration)]
        certificate_life: Duration,
    },
    /// Issues the certificate of a member, and writes it with its key and the trusted roots.
    ///
    /// The CA service does not renew it, unless its host runs x2gobroker-join with a token.
    Issue {
        /// Role of the member: agent, broker, operator, gateway, or auth for x2gobroker-authservice.
        #[arg(long, value_parser = Role::parse_of_member)]
        role: Role,
        /// Host name of the member, as printed by `hostname` on that host.
        #[arg(long, value_parser = NodeName::parse)]
        node: NodeName,
        /// Directory for the files of the member, where the account of the CA service can write
        /// [default: DIR/issued/ROLE-NODE].
        #[arg(long)]
        out: Option<PathBuf>,
        /// Number of days that the certificate is valid.
        #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u16).range(1..))]
        days: u16,
    },
    /// Revokes the certificates of a host.
    ///
    /// While the CA service runs, all members refuse them within 10 seconds, and close open connections.
    /// Also removes all tokens that the host could use. To let it join again, create a new one.
    ///
    /// Revoke also those of a host that is off for good: for 90 days after its certificate has expired, it
    /// can return with its key.
    Revoke {
        /// Host name of the member.
        #[arg(value_parser = NodeName::parse)]
        node: NodeName,
        /// Also revoke certificates that the CA does not know, because it was restored from a backup.
        #[arg(long)]
        unknown: bool,
    },
    /// Replaces the root and the issuing CA.
    ///
    /// All members get the new ones with their next certificates. The old ones sign until then, so this
    /// interrupts nothing. The CA service does the same a year before they expire.
    Rotate,
    /// Lists the members with a valid certificate, then those whose expired one can still be renewed.
    Members,
    /// Shows the contents of certificates.
    #[command(hide = true)]
    Show {
        /// A file, or the directory of a CA or member.
        path: Option<PathBuf>,
    },
}

#[derive(Debug, Args)]
struct TokenArgs {
    /// Role of the host: agent for an X2Go server, broker, operator, or gateway.
    #[arg(long, default_value = "agent", value_parser = Role::parse_of_member)]
    role: Role,
    #[command(flatten)]
    hosts: TokenHosts,
    /// Number of hosts that can use the token.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..),
          conflicts_with = "node")]
    uses: u16,
    /// How long the token can be used: a number with s, m, h or d.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration)]
    valid: Duration,
    /// Name or address of this host for the new one, optionally with a port. With a DNS name, the CA
    /// can move to another host [default: the address on the default route, or the only one].
    #[arg(long, value_name = "HOST", value_parser = host_and_port)]
    address: Option<String>,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct TokenHosts {
    /// The only host that can use the token, as printed by `hostname` on that host. If it gets a new
    /// certificate, its earlier ones are revoked.
    #[arg(long, value_parser = NodeName::parse)]
    node: Option<NodeName>,
    // Not read: the group requires one of both, so it is set if `node` is not.
    /// Any host can use the token, unless a member has the same name.
    #[arg(long)]
    any_node: bool,
}

/// Runs the program.
pub fn main() -> ExitCode {
    let cli = Cli::parse();
    let log_level = match cli.command {
        Command::Serve { .. } => "info",
        _ => "warn",
    };
    process::start_log(log_level);
    // Root must not work in this directory: the CA service faces the network, and could replace files and
    // directories with links.
    let done = become_owner(&cli.dir, OwnerGroups::OfDirectory)
        .and_then(|()| execute(cli, &Clock::system()));
    process::finish("x2gobroker-ca", done)
}

/// Runs a command with the rights of this process, and returns its output.
pub fn execute(cli: Cli, clock: &Clock) -> anyhow::Result<String> {
    let Cli { dir, command } = cli;
    Ok(match command {
        Command::Init { farm } => {
            init_ca(&dir, &farm, clock)?;
            report::init(&farm, &dir)
        }
        Command::Token(arguments) => {
            let address = match arguments.address {
                Some(address) => address,
                None => with_port(&own_address().context(NO_ADDRESS)?.to_string()),
            };
            let request = TokenRequest {
                role: arguments.role,
                node: arguments.hosts.node,
                uses: arguments.uses,
                validity: arguments.valid,
                address,
            };
            report::token(&create_token(&dir, &request, clock)?, &request)
        }
        Command::Serve {
            listen,
            certificate_life,
        } => {
            if dir == Path::new(FIRST_CA_DIR) {
                ensure!(store::lock(&dir).is_ok(), MOVE_FIRST_CA);
            }
            let options = ServeOptions {
                dir,
                listen,
                leaf_validity: certificate_life,
            };
            process::run(async |stop| serve(&options, clock, stop).await)?;
            String::new()
        }
        Command::Issue {
            role,
            node,
            out,
            days,
        } => {
            let out = out.unwrap_or_else(|| dir.join("issued").join(format!("{role}-{node}")));
            let request = IssueRequest {
                role,
                node,
                validity: DAY * u32::from(days),
            };
            report::issue(&issue(&dir, &request, &out, clock)?)
        }
        Command::Revoke { node, unknown } => {
            let revoked = revoke(&dir, &node, unknown, clock)?;
            report::revoke(&node, &revoked)
        }
        Command::Rotate => {
            let begin = rotate(&dir, clock)?;
            report::rotate(begin, &dir)
        }
        Command::Show { path } => show::show(&path.unwrap_or(dir), clock.now())?,
        Command::Members => {
            report::members(&members(&dir, clock)?) + &report::absent(&absent_members(&dir, clock)?)
        }
    })
}

fn duration(text: &str) -> Result<Duration, String> {
    proto::parse_duration(text)
        .filter(|duration| !duration.is_zero())
        .ok_or_else(|| format!("{text:?} is not a duration such as 30m, 1h or 14d"))
}

/// Parses the address of the CA service like new hosts do, which would refuse a token with a wrong one.
fn host_and_port(text: &str) -> Result<String, String> {
    let wrong = || format!("{text:?} is not of the form HOST or HOST:PORT");
    parse_address(&with_port(text)).ok_or_else(wrong)
}

/// The unit may write only to the default directory. systemd gives the files there to its account.
const MOVE_FIRST_CA: &str = "the CA of this farm is where the service can't use it; run: mv -T \
    /etc/x2go/ca /var/lib/x2gobroker-ca && systemctl restart x2gobroker-ca";
const NO_ADDRESS: &str = "this host has no default route and not exactly one IPv4 address; give its address with --address";

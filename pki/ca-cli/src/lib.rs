//! The command line of `x2gobroker-ca`.

mod location;
mod promote;
mod report;

use std::io::{self, IsTerminal as _, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::{Args, Parser, Subcommand};
use runtime::{Clock, DAY, OwnerGroups, become_owner, process};

use pki::ca::{
    CaCopy, IssueRequest, ServeOptions, Superseded, TokenRequest, absent_members, create_token,
    host_and_port, init_ca, issue, key_holders, members, own_address, release, revoke, rotate,
    serve, with_port,
};
use pki::store::{self, FIRST_CA_DIR, ca_dir};
use pki::{FarmName, NodeName, Role};
use provision::{Host, RunOptions};

/// Certificate authority for an X2Go farm.
///
/// Brokers, X2Go servers and operators authenticate each other with certificates from the farm's
/// own CA. x2gobroker-ca creates this CA, runs the CA service, and issues and revokes certificates.
/// Anyone with a copy of the CA directory can join the farm, so keep the directory and its backups
/// secret.
#[derive(Debug, Parser)]
#[command(name = "x2gobroker-ca", version = runtime::version())]
pub struct Cli {
    /// CA directory [default: /var/lib/x2gobroker-ca].
    #[arg(long, global = true)]
    dir: Option<PathBuf>,
    /// Find the host's files below this directory, for tests.
    #[arg(
        long,
        global = true,
        value_name = "DIR",
        default_value = "/",
        hide = true
    )]
    root: PathBuf,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create the root CA and the issuing CA for a new farm.
    Init {
        /// Farm name. Allowed characters are a-z, 0-9, dot and hyphen.
        #[arg(long, value_name = "NAME", value_parser = FarmName::parse)]
        farm: FarmName,
    },
    /// Create a join token for a new host.
    Token(TokenArgs),
    /// Run the CA service, which issues certificates to joining hosts and renews them.
    Serve {
        /// Address to listen on.
        #[arg(long, value_name = "ADDRESS:PORT", default_value = "[::]:7467")]
        listen: SocketAddr,
        /// Lifetime of the certificates, except operator certificates, which last 90 days.
        /// Certificates are renewed after about a third of their lifetime [default: 30d; after a promotion,
        /// the lifetime at the previous CA].
        #[arg(long, value_name = "DURATION", value_parser = duration)]
        certificate_life: Option<Duration>,
    },
    /// Issue a member certificate manually.
    ///
    /// Writes the certificate, its private key and the trusted root certificates to a directory.
    /// The certificate is not renewed automatically unless its host later runs x2gobroker-join with
    /// a token.
    Issue {
        /// Role of the member: agent, broker, operator, gateway, or auth (for
        /// x2gobroker-authservice).
        #[arg(long, value_parser = Role::parse_of_member)]
        role: Role,
        /// Host name of the member, as printed by `hostname` on that host.
        #[arg(long, value_name = "NAME", value_parser = NodeName::parse)]
        node: NodeName,
        /// Output directory. It must be writable by the CA service account [default:
        /// issued/ROLE-NAME in the CA directory].
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
        /// Certificate lifetime in days.
        #[arg(long, value_name = "N", default_value_t = 90,
              value_parser = clap::value_parser!(u16).range(1..))]
        days: u16,
    },
    /// Revoke a host's certificates.
    ///
    /// Members that can reach the CA service reject the revoked certificates within 10 seconds and
    /// close existing connections. Hosts with manually installed certificates receive no
    /// revocations. All join tokens that the host could use are deleted and listed, even if the host
    /// has left the farm; create a new token to let the host rejoin. Until then, or until `release`, the host gets no users.
    ///
    /// Revoke the certificates of a retired host, unless it has given them up with x2gobrokerctl retire or
    /// `x2gobrokerctl leave`. Otherwise its key can be used to rejoin the farm for up to 90 days after the
    /// certificate expires.
    Revoke {
        /// Host name of the member.
        #[arg(value_name = "NAME", value_parser = NodeName::parse)]
        node: NodeName,
        /// Do not fail if the CA, after a promotion or a restore from a backup, has no record of the host.
        /// After a restore, an unrecorded certificate is revoked only when its host next contacts the CA service.
        #[arg(long)]
        unknown: bool,
    },
    /// Let brokers send users to a revoked host again, as a host without an agent.
    ///
    /// Otherwise, a session profile that names a revoked host gets no users for it until that name joins as an X2Go server
    /// again. The host's certificates stay revoked.
    Release {
        /// Name of the revoked host.
        #[arg(value_name = "NAME", value_parser = NodeName::parse)]
        node: NodeName,
    },
    /// Replace the root CA and the issuing CA.
    ///
    /// Members receive the new CA certificates with their next renewal. The old CA keeps signing
    /// until all current certificates have expired, so rotation causes no downtime. The CA service
    /// rotates automatically one year before the CA certificates expire.
    Rotate,
    /// Make the spare on this broker the CA of the farm, and start the CA service.
    ///
    /// Run this as root after the host of the CA is lost. It refuses while that CA answers. It applies
    /// all revocations that this host has received, and states their age. The other hosts find the new
    /// CA by themselves, and reject the old one from then on. Join tokens of the old CA are not valid.
    Promote(promote::Options),
    /// Print the files of the CA, with its keys, for store-spare on a broker.
    Export {
        /// For `promote --restored`: a backup can be older than a CA that was promoted, and then lost.
        #[arg(long, hide = true)]
        restored: bool,
    },
    /// Store the output of export, from standard input, as the spare CA of this broker.
    ///
    /// Unlike `x2gobroker-setup --from BROKER --spare-ca`, this leaves the broker's configuration as it is.
    StoreSpare {
        /// Only show what would change.
        #[arg(long)]
        dry_run: bool,
    },
    /// List members with a valid certificate, followed by members whose expired certificate can
    /// still be renewed. The hosts that are known to have the CA's key are named on standard error.
    Members,
}

#[derive(Debug, Args)]
struct TokenArgs {
    /// Role of the joining host: agent (for an X2Go server), broker, operator, gateway or auth.
    #[arg(long, default_value = "agent", value_parser = Role::parse_of_member)]
    role: Role,
    #[command(flatten)]
    hosts: TokenHosts,
    /// Number of hosts that can join with the token.
    #[arg(long, value_name = "N", default_value_t = 1, conflicts_with = "node",
          value_parser = clap::value_parser!(u16).range(1..))]
    uses: u16,
    /// With --any-node, also allow the names of X2Go servers that have left the farm with
    /// `x2gobrokerctl leave`. Use this for the token in a server image.
    #[arg(long, conflicts_with = "node")]
    reuse_names: bool,
    /// Token lifetime: a number followed by s, m, h or d.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration)]
    valid: Duration,
    /// Name or address at which the joining host reaches the CA, with an optional port. Using a DNS
    /// name lets you move the CA to another host later [default: this host's address on the default
    /// route, or its only address].
    #[arg(long, value_name = "HOST", value_parser = host_and_port)]
    address: Option<String>,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct TokenHosts {
    /// Restrict the token to this host name, as printed by `hostname` on that host. If the host
    /// receives a new certificate, its previous certificates for that role are revoked.
    #[arg(long, value_name = "NAME", value_parser = NodeName::parse)]
    node: Option<NodeName>,
    // Not read: the group requires one of both, so it is set if `node` is not.
    /// Allow any host to use the token, unless its name already belongs to a member with this role.
    #[arg(long)]
    any_node: bool,
}

impl Cli {
    fn dir(&self) -> PathBuf {
        self.dir
            .clone()
            .unwrap_or_else(|| ca_dir(Host::below(&self.root).root()))
    }

    /// Compares the CA with the farm of this host. Only root can read both.
    fn check_location(&self) -> anyhow::Result<()> {
        let host = Host::below(&self.root);
        match self.command {
            Command::Init { .. } => note(&location::warning_for_init(&host, &self.dir())),
            Command::Export { restored: true } => {}
            Command::Serve { .. } => location::refuse_missing(&host, &self.dir())?,
            _ => process::block_on(location::refuse_inactive(&host, &self.dir()))?,
        }
        Ok(())
    }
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
    // directories with links. A promotion replaces the directory as a whole.
    let switched = match cli.command {
        Command::Promote(_) | Command::StoreSpare { .. } => Ok(()),
        _ => cli
            .check_location()
            .and_then(|()| become_owner(&cli.dir(), OwnerGroups::OfDirectory)),
    };
    let done = switched.and_then(|()| execute(cli, &Clock::system()));
    let is_superseded = done.as_ref().is_err_and(anyhow::Error::is::<Superseded>);
    let exit_code = process::finish("x2gobroker-ca", done);
    if is_superseded {
        SUPERSEDED.into()
    } else {
        exit_code
    }
}

/// Runs a command with the rights of this process, and returns its output.
pub fn execute(cli: Cli, clock: &Clock) -> anyhow::Result<String> {
    let dir = cli.dir();
    let run = RunOptions {
        root: Some(cli.root),
        ..RunOptions::default()
    };
    Ok(match cli.command {
        Command::Init { farm } => {
            init_ca(&dir, &farm, clock)?;
            report::init(&farm, &dir)
        }
        Command::Token(arguments) => {
            ensure!(
                !arguments.reuse_names || arguments.role == Role::Agent,
                "--reuse-names is for X2Go servers, since only their names stay reserved"
            );
            let address = match arguments.address {
                Some(address) => address,
                None => with_port(&own_address().context(NO_ADDRESS)?.to_string()),
            };
            let request = TokenRequest {
                role: arguments.role,
                node: arguments.hosts.node,
                reuses_names: arguments.reuse_names,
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
            let leaf_validity =
                certificate_life.map_or_else(|| ServeOptions::default_validity(&dir), Ok)?;
            let options = ServeOptions {
                dir,
                listen,
                leaf_validity,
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
                + &report::revoked_holder(&node, &key_holders(&dir)?, &dir)
        }
        Command::Release { node } => {
            release(&dir, &node, clock)?;
            format!("Profiles that name {node} can use it again. Its certificates stay revoked.\n")
        }
        Command::Rotate => {
            let begin = rotate(&dir, clock)?;
            report::rotate(begin, &dir)
        }
        Command::Promote(options) => {
            process::block_on(options.run(&dir, &run, clock)).map(|()| String::new())?
        }
        Command::StoreSpare { dry_run } => {
            process::block_on(promote::store_spare(&RunOptions { dry_run, ..run }))?;
            String::new()
        }
        Command::Export { .. } => {
            ensure!(
                !io::stdout().is_terminal(),
                "the output contains the keys of the CA; use x2gobroker-setup --spare-ca"
            );
            CaCopy::of_directory(&dir)?.to_text()
        }
        Command::Members => {
            let listed = report::members(&members(&dir, clock)?)
                + &report::absent(&absent_members(&dir, clock)?);
            // Scripts take each line of the output for a member.
            note(&report::key_holders(&key_holders(&dir)?));
            listed
        }
    })
}

/// Prints lines to standard error.
fn note(text: &str) {
    let _unwritten = io::stderr().write_all(text.as_bytes());
}

fn duration(text: &str) -> Result<Duration, String> {
    times::parse_duration(text)
        .filter(|duration| !duration.is_zero())
        .ok_or_else(|| format!("{text:?} is not a duration such as 30m, 1h or 14d"))
}

/// `EX_CONFIG` of sysexits.h. The unit does not restart after it.
const SUPERSEDED: u8 = 78;
/// The unit may write only to the default directory. systemd gives the files there to its account.
const MOVE_FIRST_CA: &str = "the CA of this farm is where the service can't use it; run: mv -T \
    /etc/x2go/ca /var/lib/x2gobroker-ca && systemctl restart x2gobroker-ca";
const NO_ADDRESS: &str = "this host has no default route and not exactly one IPv4 address; give its address with --address";

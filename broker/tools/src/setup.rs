//! `x2gobroker-setup`: makes this host the first one of a farm.
//!
//! It runs the programs that an operator would run. Each step does nothing if it is done already, so a second run
//! completes an interrupted one.

mod https;

use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use broker::cli::options::SourceOptions;
use broker::cli::program::end_tool;
use broker::cli::sources::{configuration, host_name};
use broker::cli::terminal::{note, print};
use broker::config::HttpsConfig;
use clap::Parser;
use nix::unistd::{Gid, Group, User, geteuid, getgrouplist};
use pki::{FarmName, NodeName, Role};
use runtime::{Clock, process, program};

use https::{Account, Folder, Plan, Wanted};

/// Set up the first host of an X2Go farm.
///
/// Configures this host as the farm's CA, its first broker and an operator host for x2gobrokerctl.
/// Run it as root after installing the x2gobroker-ca and x2gobroker-daemon packages. If the
/// x2gobroker-agent package is installed, the host also becomes an X2Go server.
///
/// By default, the broker serves HTTPS on port 8443, with a self-signed certificate unless you
/// provide a certificate. The output ends with the broker URL for clients and the join command for
/// the next X2Go server. A run that only replaces the certificate prints no join command, because
/// its output often goes to a log.
///
/// It is safe to run this program again: it preserves the CA, the certificates and your settings,
/// and does not restart working services. It never modifies an existing
/// /etc/x2go/broker/defaults.conf, and refuses to run on a host that belongs to another farm.
#[derive(Debug, Parser)]
#[command(name = PROGRAM, version = runtime::version())]
pub(crate) struct Setup {
    /// Name of the new farm. Allowed characters are a-z, 0-9, dot and hyphen.
    #[arg(long, value_name = "NAME", value_parser = FarmName::parse, default_value = "x2go")]
    farm: FarmName,

    /// Host name or IPv4 address that clients use to reach this broker. Repeat the option to add
    /// more names to a new self-signed certificate [default: this host's names, or the names in the
    /// certificate].
    #[arg(long, value_name = "HOST", value_parser = NodeName::parse)]
    name: Vec<NodeName>,

    /// HTTPS certificate and its chain, in PEM format. The certificates in the file, and nothing
    /// else, are copied to /etc/x2go/broker/ssl and replace those there. Run the command again
    /// after each renewal.
    #[arg(long, value_name = "FILE", requires = "key")]
    certificate: Option<PathBuf>,

    /// Private key for the HTTPS certificate. This can be the same file.
    #[arg(long, value_name = "FILE", requires = "certificate")]
    key: Option<PathBuf>,

    /// Name or address that other farm hosts use to reach this host [default: this host's address
    /// on the default route, or its only address].
    #[arg(long, value_name = "HOST")]
    address: Option<String>,

    /// Only withdraw access to a private key in the certificate file, for the package scripts.
    #[arg(long, exclusive = true, hide = true)]
    withdraw_exposed_key: bool,
}

pub fn setup() -> ExitCode {
    let options = Setup::parse();
    let done = if options.withdraw_exposed_key {
        withdraw_exposed_key()
    } else {
        process::block_on(options.run())
    };
    end_tool(PROGRAM, done.map(|()| ExitCode::SUCCESS))
}

fn withdraw_exposed_key() -> Result<()> {
    let folder = broker_folder()?;
    folder.withdraw_exposed_key()?;
    warn_of_exposure(&folder, &folder.certificate());
    Ok(())
}

fn warn_of_exposure(folder: &Folder, certificate: &Path) {
    if let Some(problem) = folder.exposure(certificate) {
        note(PROGRAM, &format!("warning: {problem}"));
    }
}

impl Setup {
    async fn run(&self) -> Result<()> {
        // First all that can refuse, so that such a host stays as it is.
        check_host()?;
        let node = NodeName::parse(&host_name()?).context("the name of this host is not usable")?;
        let has_ca = pki::has_own_ca()?;
        let folder = broker_folder()?;
        let wanted = Wanted {
            files: self.certificate.as_deref().zip(self.key.as_deref()),
            names: &self.name,
            own_names: own_names(&node).await,
        };
        let config = configuration(&SourceOptions::default())?;
        let plan = Plan::new(
            &folder,
            config.http.https.as_ref(),
            &wanted,
            &Clock::system(),
        )?;
        let is_renewal = has_ca && self.certificate.is_some() && config.http.https.is_some();

        if !has_ca {
            run(CA, &["init", "--farm", self.farm.as_str()]).await?;
            print(&format!("Created the CA of the farm {}\n", self.farm))?;
        }
        run(
            "systemctl",
            &["enable", "--quiet", "--now", "x2gobroker-ca"],
        )
        .await?;
        print(&plan.apply(&folder)?)?;
        self.join(Role::Broker, &node).await?;
        self.join(Role::Operator, &node).await?;
        if Path::new(AGENT).exists() {
            self.join(Role::Agent, &node).await?;
        } else if Path::new(X2GOSERVER).exists() {
            print(
                "For sessions on this host, install x2gobroker-agent, and run this command again\n",
            )?;
        }

        let config = configuration(&SourceOptions::default())?;
        let for_clients = match &config.http.https {
            Some(https) => {
                warn_of_exposure(&folder, &https.certificate);
                make_listen(https).await?;
                plan.for_clients(https, &config.http.location.base_path)?
            }
            None => folder.advice(),
        };
        print(&format!("\n{for_clients}\n"))?;
        if is_renewal {
            return print(
                "To add an X2Go server, run this command without --certificate and --key\n",
            );
        }
        let token = self.token(&["--role", "agent", "--any-node"]).await?;
        print(&format!("To add an X2Go server within an hour:\n{token}"))
    }

    async fn join(&self, role: Role, node: &NodeName) -> Result<()> {
        let options = [
            "--role",
            role.as_str(),
            "--node",
            node.as_str(),
            "--valid",
            "10m",
        ];
        let token = self.token(&options).await?;
        // Not as an argument, which all users can see. It is far smaller than the buffer of a pipe.
        let (input, mut writer) = io::pipe()?;
        writer.write_all(token.as_bytes())?;
        drop(writer);
        let report = program::run(JOIN, &["-"], input.into(), RUN_LIMIT).await;
        print(&report.with_context(|| format!("this host can't join with the role {role}"))?)
    }

    /// Returns the output of `x2gobroker-ca token`, which contains a secret.
    async fn token(&self, options: &[&str]) -> Result<String> {
        let mut arguments = [&["token"], options].concat();
        arguments.extend(self.address.iter().flat_map(|host| ["--address", host]));
        run(CA, &arguments).await
    }
}

fn check_host() -> Result<()> {
    ensure!(geteuid().is_root(), "run this as root");
    ensure!(
        Path::new("/run/systemd/system").is_dir(),
        "this needs systemd; without it, use x2gobroker-ca and x2gobroker-join"
    );
    for (program, package) in [(CA, "x2gobroker-ca"), (JOIN, "x2gobroker-common")] {
        ensure!(
            Path::new(program).exists(),
            "{program} is missing; install the package {package}"
        );
    }
    Ok(())
}

fn broker_folder() -> Result<Folder> {
    let user = User::from_name("x2gobroker")
        .context("can't look up the user x2gobroker")?
        .context("there is no user x2gobroker; run: systemd-sysusers")?;
    let group = Group::from_name("x2gobroker")
        .context("can't look up the group x2gobroker")?
        .context("there is no group x2gobroker; run: systemd-sysusers")?;
    let groups = getgrouplist(c"x2gobroker", group.gid)
        .context("can't look up the groups of the user x2gobroker")?;
    Ok(Folder {
        path: PathBuf::from(BROKER_FOLDER),
        daemon: Account {
            user: user.uid.as_raw(),
            group: group.gid.as_raw(),
            groups: groups.into_iter().map(Gid::as_raw).collect(),
        },
    })
}

/// Returns the full name of this host, if it has one, and its short name.
async fn own_names(node: &NodeName) -> Vec<NodeName> {
    let printed = program::run("hostname", &["--fqdn"], Stdio::null(), LOOKUP_LIMIT).await;
    let printed = printed.unwrap_or_default();
    // Installers make up `localdomain`, which no other host knows.
    let full = NodeName::parse(printed.trim()).ok().filter(|full| {
        let name = full.as_str();
        name.starts_with(&format!("{node}.")) && !name.ends_with(".localdomain")
    });
    full.into_iter().chain([node.clone()]).collect()
}

/// Restarts the broker if it has started before HTTPS was configured.
async fn make_listen(https: &HttpsConfig) -> Result<()> {
    let mut address: SocketAddr = https.bind;
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let connect = || TcpStream::connect_timeout(&address, LOOKUP_LIMIT);
    // The addresses of this optional unit replace those in the configuration.
    let has_socket_unit = run("systemctl", &["is-active", "x2gobroker-daemon.socket"])
        .await
        .is_ok();
    if !has_socket_unit && connect().is_err() {
        run("systemctl", &["restart", "x2gobroker-daemon"]).await?;
        connect().with_context(|| {
            format!("the broker does not answer at {address} (see journalctl -u x2gobroker-daemon)")
        })?;
        print("Restarted x2gobroker-daemon.service\n")?;
    }
    Ok(())
}

async fn run(name: &str, arguments: &[&str]) -> Result<String> {
    let output = program::run(name, arguments, Stdio::null(), RUN_LIMIT).await;
    output.with_context(|| format!("\"{name} {}\" failed", arguments.join(" ")))
}

const PROGRAM: &str = "x2gobroker-setup";
const BROKER_FOLDER: &str = "/etc/x2go/broker";
const CA: &str = "/usr/sbin/x2gobroker-ca";
const JOIN: &str = "/usr/sbin/x2gobroker-join";
const AGENT: &str = "/usr/sbin/x2gobroker-agentd";
const X2GOSERVER: &str = "/usr/bin/x2gostartagent";

/// Longer than x2gobroker-join waits for systemd.
const RUN_LIMIT: Duration = Duration::from_secs(600);
/// For the name of this host, and for a connection to it.
const LOOKUP_LIMIT: Duration = Duration::from_secs(10);

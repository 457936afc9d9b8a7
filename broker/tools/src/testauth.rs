//! `x2gobroker-testauth`: checks a user name and password like the broker.

use std::io::{BufRead as _, IsTerminal as _, Read as _};
use std::net::{IpAddr, Ipv4Addr};
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use broker::auth::WhyDenied;
use broker::auth::password::Passwords;
use broker::cli::options::SourceOptions;
use broker::cli::program::{block_on, end_tool, parse};
use broker::cli::sources::configuration;
use broker::cli::terminal::{note, print};
use broker::config::{Config, Mechanism};
use broker::telemetry::log::Log;
use clap::Parser;
use proto::{BrokerUser, Code, Secret};

/// Test a user name and password against the broker's authentication mechanism.
///
/// Uses the mechanism configured in x2gobroker.conf(5): PAM through x2gobroker-authservice(8), or a
/// web server. Run it as root or x2gobroker. It prompts for the password if standard input is a
/// terminal, and otherwise reads the first line of standard input.
#[derive(Debug, Parser)]
#[command(name = PROGRAM, version = runtime::version(), after_help = AFTER_HELP)]
pub(crate) struct TestAuth {
    #[command(flatten)]
    sources: SourceOptions,

    /// User to authenticate.
    #[arg(short, long, alias = "username", value_name = "USER")]
    user: String,

    /// Password to test. This option is insecure: other users on this host can see the password in
    /// the process list, and the shell saves it in its history.
    #[arg(short, long, value_name = "PASSWORD")]
    password: Option<String>,

    /// Backend whose authentication settings are used: inifile or zeroconf.
    #[arg(short, long, value_name = "BACKEND", default_value = "inifile")]
    backend: String,

    /// Enable debug logging.
    #[arg(short, long)]
    debug: bool,
}

pub fn testauth() -> ExitCode {
    let mut options: TestAuth = parse();
    let _log = Log::start(if options.debug { "debug" } else { "warn" });
    end_tool(PROGRAM, run(&mut options))
}

fn run(options: &mut TestAuth) -> Result<ExitCode> {
    let user = BrokerUser::parse(&options.user).context("--user")?;
    let config = configuration(&options.sources)?;
    let mechanism = mechanism(&config, &options.backend)?;
    let password = match options.password.take() {
        Some(password) => {
            note(
                PROGRAM,
                "other users on this host can read the password in the process list; omit --password",
            );
            Secret::new(password)
        }
        None => read_password(&user)?,
    };
    let passwords = Passwords::new(&config.authservice_socket);
    let client = IpAddr::V4(Ipv4Addr::LOCALHOST);
    // Requests no proof of the login.
    let checked = block_on(passwords.check(mechanism, &user, &password, client.into(), None))?;
    match checked {
        Ok(_no_proof) => {
            print("Authentication succeeded.\n")?;
            Ok(ExitCode::SUCCESS)
        }
        Err(WhyDenied::Unavailable) => {
            note(
                PROGRAM,
                "the authentication service can't be reached; is x2gobroker-authservice running?",
            );
            Ok(ExitCode::from(UNAVAILABLE))
        }
        Err(why) => {
            print(&format!("Authentication failed! ({why})\n"))?;
            match why {
                WhyDenied::AccountStep => note(PROGRAM, Code::AccountStepRefuses.remedy()),
                WhyDenied::DirectoryDown => note(PROGRAM, Code::DirectoryDown.remedy()),
                _ => {}
            }
            Ok(ExitCode::from(REFUSED))
        }
    }
}

fn mechanism<'c>(config: &'c Config, backend: &str) -> Result<&'c Mechanism> {
    let auth = match backend {
        "inifile" => &config.auth.inifile,
        "zeroconf" => &config.auth.zeroconf,
        other => bail!("there is no backend {other}; use inifile or zeroconf"),
    };
    if !auth.require_password {
        note(
            PROGRAM,
            "require-password is off: the broker does not check passwords",
        );
    }
    if auth.mechanism == Mechanism::None {
        note(
            PROGRAM,
            "auth-mech is none: the broker accepts any password",
        );
    }
    Ok(&auth.mechanism)
}

fn read_password(user: &BrokerUser) -> Result<Secret> {
    let stdin = std::io::stdin();
    if stdin.is_terminal() {
        let typed = rpassword::prompt_password(format!("Password of {user}: "));
        return Ok(Secret::new(typed.context("the password can't be read")?));
    }
    let mut line = String::new();
    stdin
        .lock()
        .take(MAX_PASSWORD_BYTES)
        .read_line(&mut line)
        .context("the password can't be read from standard input")?;
    if line.ends_with('\n') {
        line.pop();
    }
    Ok(Secret::new(line))
}

const PROGRAM: &str = "x2gobroker-testauth";

/// Maximum length of a password; no mechanism accepts longer ones.
const MAX_PASSWORD_BYTES: u64 = 16 * 1024;

/// As in x2gobroker 0.0.4.3.
const REFUSED: u8 = 255;

/// `EX_UNAVAILABLE` of sysexits.h.
const UNAVAILABLE: u8 = 69;

const AFTER_HELP: &str = "\
Exit codes:
  0    Authentication succeeded.
  1    An error occurred.
  2    The command line is invalid.
  69   The authentication service is unreachable.
  255  Authentication failed.";

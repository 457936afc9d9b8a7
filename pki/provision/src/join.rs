//! The command line of `x2gobroker-join`.

use std::io::{self, Read as _};
use std::process::ExitCode;

use anyhow::{Context as _, ensure};
use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser};
use runtime::process;

use crate::change::TokenSource;
use crate::executor::{Executor, RunOptions};
use crate::membership::{JoinFacts, JoinRequest, Tuning, plan_join};
use crate::plan::OnFailure;
use pki::NodeName;
use pki::join::Temporary;
use pki::{JoinToken, TokenSyntaxError};

/// Join this host to an X2Go farm.
///
/// Generates private keys, obtains certificates from the CA service, and starts the services. Run
/// it as root after installing the package for the host's role, such as x2gobroker-agent or
/// x2gobroker-daemon. It never prompts for input. A host with valid certificates for the token's
/// role keeps them, and updates the address of the CA service.
#[derive(Debug, Parser)]
#[command(name = "x2gobroker-join", version = runtime::version(), after_help = AFTER_HELP)]
pub struct Cli {
    /// Join token, as printed by `x2gobrokerctl token` on the CA host. Specify - to read the token
    /// from standard input, which keeps it out of the process list.
    #[arg(required = true)]
    token: Vec<String>,
    /// Name of this host [default: the output of hostname].
    #[arg(long, value_name = "NAME", value_parser = NodeName::parse)]
    node: Option<NodeName>,
    /// On a new X2Go server, do not run `x2gobrokerctl tune-x2goserver`, which prepares it for simultaneous starts.
    #[arg(long)]
    no_tuning: bool,
    #[command(flatten)]
    run: RunOptions,
}

/// Runs the program.
pub fn main() -> ExitCode {
    let cli = Cli::parse();
    // Not by clap, whose errors would contain the secret.
    let token = match parse_token(&cli.token) {
        Ok(token) => token,
        Err(error) => Cli::command()
            .error(ErrorKind::ValueValidation, error)
            .exit(),
    };
    let report = process::block_on(join(cli, token)).map(|()| String::new());
    let can_succeed_later = report.as_ref().is_err_and(|error| error.is::<Temporary>());
    let exit_code = process::finish("x2gobroker-join", report);
    if can_succeed_later {
        return TEMPORARY_FAILURE.into();
    }
    exit_code
}

/// Gets certificates unless the host has valid ones, and starts its services.
async fn join(cli: Cli, token: JoinToken) -> anyhow::Result<()> {
    let host = cli.run.host();
    ensure!(host.is_privileged(), "run this as root");
    let node = cli.node.map_or_else(|| host.name(), Ok);
    let node = node.context("give a name with --node")?;
    let executor = Executor::new("x2gobroker-join", &cli.run).await?;
    let facts = JoinFacts::read(&host, token.role)?;
    let request = JoinRequest {
        node,
        token: TokenSource::Given(token),
        tuning: if cli.no_tuning {
            Tuning::Skip
        } else {
            Tuning::Apply
        },
        on_refusal: OnFailure::Stop,
    };
    executor.finish(plan_join(facts, request)).await
}

/// Parses a token, which may have been divided by line breaks.
fn parse_token(words: &[String]) -> Result<JoinToken, TokenSyntaxError> {
    if *words != ["-"] {
        return words.join(" ").parse();
    }
    let mut text = String::new();
    // An unreadable input is like an empty one.
    let _n_read = io::stdin()
        .lock()
        .take(MAX_INPUT_BYTES)
        .read_to_string(&mut text);
    text.parse()
}

/// More than the output of `x2gobrokerctl token`, with the longest host names.
const MAX_INPUT_BYTES: u64 = 1024;
/// `EX_TEMPFAIL` of sysexits.h.
const TEMPORARY_FAILURE: u8 = 75;

const AFTER_HELP: &str = "\
Exit codes:
  0   The host is a member of the farm.
  1   An error occurred.
  2   The command line is invalid.
  75  The CA service is unreachable; try again later.";

//! The program `x2gobroker-authorizedkeys USER`, an `AuthorizedKeysCommand` for sshd.
//!
//! It prints the user's temporary keys, as the agent of this server reports them. On any
//! failure it prints nothing and exits with 0 within a second, so that other login methods
//! keep working. Another program that it runs for sshd (`--also`) can take longer.
//!
//! The agent faces the network, so it gets no more trust here than from the setuid program: only ordinary users get
//! keys, and only in lines that this program would write.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;

use clap::Parser;
use proto::Username;
use runtime::socket::query;
use shim::request::KeyLine;

use crate::config::KEYS_SOCKET;
use crate::host;

/// Prints the temporary keys of a user, for sshd's AuthorizedKeysCommand. The agent of this
/// X2Go server must have keys = "command". Root and system accounts get none.
///
/// sshd should run it as x2gobroker-keys. Under the account of the agent, the agent could change its output.
#[derive(Debug, Parser)]
#[command(name = "x2gobroker-authorizedkeys", version = runtime::version())]
pub struct Cli {
    /// Socket of the agent
    #[arg(long, value_name = "PATH", default_value = KEYS_SOCKET)]
    socket: PathBuf,
    /// Also run this program with the user name, and print its keys: sshd runs only one
    /// AuthorizedKeysCommand
    #[arg(long, value_name = "PROGRAM")]
    also: Option<PathBuf>,
    /// User who logs in (%u)
    user: String,
}

/// Runs the program. Errors go to standard error, which sshd discards. The exit code is 0
/// unless the command line is wrong.
pub fn main() -> ExitCode {
    let cli = Cli::parse();
    report(print_temporary_keys(&cli));
    if let Some(program) = &cli.also {
        report(run_other(program, &cli.user));
    }
    ExitCode::SUCCESS
}

fn report(result: io::Result<()>) {
    if let Err(error) = result {
        let _ignored = writeln!(io::stderr(), "x2gobroker-authorizedkeys: {error}");
    }
}

fn print_temporary_keys(cli: &Cli) -> io::Result<()> {
    let user = Username::parse(&cli.user).map_err(io::Error::other)?;
    if !host::is_ordinary(&user) {
        return Ok(());
    }
    let lines = query(&cli.socket, &format!("{user}\n"), LIMIT)?;
    for line in lines.lines() {
        let line = KeyLine::parse(line.as_bytes())
            .map_err(|_invalid| io::Error::other("the agent has sent an invalid line"))?;
        writeln!(io::stdout(), "{}", line.as_str())?;
    }
    Ok(())
}

/// Runs another program, which prints its keys to the same standard output.
#[expect(
    clippy::disallowed_methods,
    reason = "sshd runs this program, not the agent"
)]
fn run_other(program: &Path, user: &str) -> io::Result<()> {
    Command::new(program).arg(user).status().map(drop)
}

/// Timeout of the query. Short, since the user waits for the password prompt.
const LIMIT: Duration = Duration::from_millis(900);

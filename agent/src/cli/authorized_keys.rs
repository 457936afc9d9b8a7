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

/// Print a user's temporary SSH keys for sshd.
///
/// This program is an AuthorizedKeysCommand for sshd. It gets the keys from the local agent, which
/// must be configured with keys = "command". It prints no temporary keys for root or system
/// accounts.
///
/// Configure sshd to run it as x2gobroker-keys. If it ran under the agent's account, the agent
/// could tamper with its output.
#[derive(Debug, Parser)]
#[command(name = "x2gobroker-authorizedkeys", version = runtime::version())]
pub struct Cli {
    /// Path of the agent's key socket.
    #[arg(long, value_name = "PATH", default_value = KEYS_SOCKET)]
    socket: PathBuf,
    /// Also run this program with the user name as its argument, and print its keys. Use this
    /// option to chain commands, because sshd supports only one AuthorizedKeysCommand.
    #[arg(long, value_name = "PROGRAM")]
    also: Option<PathBuf>,
    /// Name of the user who is logging in (%u in sshd_config).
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
    let lines = query(&cli.socket, &format!("{user}\n"), TIMEOUT)?;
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
const TIMEOUT: Duration = Duration::from_millis(900);

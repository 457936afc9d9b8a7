//! What the xpra gateway of this host may do for a user.
//!
//! The process of the gateway faces the network, so its word does not count. Its program is asked instead, which
//! reads a configuration that only root can change.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use nix::unistd::User;
use runtime::program;

/// The configuration of the gateway.
#[derive(Clone, Debug)]
pub struct Gateway {
    /// Its file.
    pub config_file: PathBuf,
}

/// What the configuration allows for a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Right {
    Connect,
    Start,
}

impl Gateway {
    /// Fails unless the process with the user ID `caller` has this right for the user.
    pub(crate) async fn check(&self, caller: u32, user: &str, needed: Right) -> io::Result<()> {
        let (file, name) = (self.config_file.clone(), user.to_owned());
        tokio::task::spawn_blocking(move || {
            check_caller(caller)?;
            check_owner(&file)?;
            check_shell(&name)
        })
        .await??;
        let program = std::env::current_exe()?.with_file_name(PROGRAM);
        let file = format!("--config-file={}", self.config_file.display());
        let arguments = [file.as_str(), &format!("--rights-of={user}")];
        let program = program.display().to_string();
        let rights = program::run(&program, &arguments, Stdio::null(), RUN_TIMEOUT).await?;
        match (rights.trim_end(), needed) {
            ("start", _) | ("connect", Right::Connect) => Ok(()),
            ("connect", Right::Start) => refuse("you may not start sessions on this host"),
            _ => refuse(
                "no gateway is set up for the sessions of this host; if its configuration is in \
                 another file, give that to x2gobroker-authservice with --gateway-config",
            ),
        }
    }
}

fn check_caller(caller: u32) -> io::Result<()> {
    let account = User::from_name(PROGRAM)?;
    if caller == 0 || account.is_some_and(|account| account.uid.as_raw() == caller) {
        return Ok(());
    }
    refuse("only the account x2gobroker-gateway may open xpra sessions")
}

/// Whoever can replace the file, or one of its directories, could set up a gateway.
fn check_owner(file: &Path) -> io::Result<()> {
    match runtime::untrusted_part(file, &[0])? {
        Some(part) => refuse(&format!("others than root can change {}", part.display())),
        None => Ok(()),
    }
}

fn check_shell(user: &str) -> io::Result<()> {
    match User::from_name(user)? {
        Some(account) if logins::runs_commands(&account.shell) => Ok(()),
        _ => refuse("your account has no login shell on this host"),
    }
}

fn refuse(why: &str) -> io::Result<()> {
    Err(io::Error::other(why))
}

/// Beside this program. Also the name of its account.
const PROGRAM: &str = "x2gobroker-gateway";

/// The name service may be slow.
const RUN_TIMEOUT: Duration = Duration::from_secs(10);

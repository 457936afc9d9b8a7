//! `x2gobroker-keygen`: creates the key with which a broker connects to agents over SSH.
//!
//! It runs `ssh-keygen`, which is always installed together with the `ssh` that uses the key.

use std::fs;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};

use anyhow::{Context as _, Result, bail, ensure};
use broker::cli::program::{end_tool, parse};
use broker::cli::terminal::print;
use clap::{Parser, ValueEnum};

use crate::account::{AccountOptions, SshFolder};

/// Generate the X2Go session broker's SSH key pair.
///
/// Creates ~x2gobroker/.ssh/id_rsa and id_rsa.pub. The key pair is needed only if the broker
/// queries X2Go servers over SSH (broker-agent-query-mode = SSH). An existing key is overwritten
/// only with --force.
///
/// Run this program once as root on each broker host. Then run x2gobroker-pubkeyauthorizer(8) on
/// the X2Go servers to install the public key.
#[derive(Debug, Parser)]
#[command(name = PROGRAM, version = runtime::version(), after_help = AFTER_HELP)]
pub(crate) struct Keygen {
    /// Key type. DSA is rejected because OpenSSH no longer supports it.
    // x2gobroker 0.0.4.3 spells it with three dashes.
    #[arg(
        short = 't',
        long,
        aliases = ["-key-type", "key_type"],
        value_name = "TYPE",
        default_value = "RSA",
        ignore_case = true
    )]
    key_type: KeyType,

    /// Replace an existing key. The broker cannot query an X2Go server over SSH until the new
    /// public key is installed there.
    #[arg(short, long)]
    force: bool,

    #[command(flatten)]
    account: AccountOptions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum KeyType {
    #[value(name = "RSA")]
    Rsa,
    #[value(name = "DSA", hide = true)]
    Dsa,
}

pub fn keygen() -> ExitCode {
    let options: Keygen = parse();
    end_tool(PROGRAM, run(&options).map(|()| ExitCode::SUCCESS))
}

fn run(options: &Keygen) -> Result<()> {
    ensure!(
        options.key_type == KeyType::Rsa,
        "OpenSSH no longer supports DSA keys; omit --key-type to create an RSA key"
    );
    let folder = options.account.enter()?;
    let _locked = folder.lock()?;
    let private = folder.path(PRIVATE);
    let public = folder.path(PUBLIC);
    let shown = private.display();
    let shown_public = public.display();
    let has_private = private.symlink_metadata().is_ok();
    let has_public = public.symlink_metadata().is_ok();
    if options.force || (!has_private && !has_public) {
        create_key(&folder)?;
        return print(&format!("created {shown} and {shown_public}\n"));
    }
    ensure!(
        has_private,
        "{shown_public} exists without {shown}; use --force to create a new key pair"
    );
    // Fails if the key has a passphrase. Then, the public key can't be checked.
    let derived = ssh_keygen(&["-P", "", "-y", "-f"], &private);
    if !has_public {
        folder.write(PUBLIC, public_line(&derived?)?.as_bytes(), PUBLIC_MODE)?;
        return print(&format!(
            "{shown_public} was missing and has been restored\n"
        ));
    }
    if let Ok(derived) = derived {
        let (content, _mode) = folder.read(PUBLIC)?.unwrap_or_default();
        let found = String::from_utf8(content).unwrap_or_default();
        ensure!(
            public_line(&found).ok() == public_line(&derived).ok(),
            "{shown_public} does not match {shown}; remove it and run this program again"
        );
    }
    print(&format!("{shown} already exists; nothing was changed\n"))
}

/// Creates the key pair in a temporary folder, then moves it to its final path. If this program is
/// killed meanwhile, the next run restores the public key or reports that it does not match.
fn create_key(folder: &SshFolder) -> Result<()> {
    let temporary = tempfile::tempdir_in(folder.path("")).context("a temporary directory")?;
    let new_key = temporary.path().join(PRIVATE);
    let options = [
        "-q", "-t", "rsa", "-b", BITS, "-m", "PEM", "-N", "", "-C", "", "-f",
    ];
    ssh_keygen(&options, &new_key)?;
    let made = fs::read_to_string(temporary.path().join(PUBLIC)).context("the new public key")?;
    let line = public_line(&made)?;
    let private = folder.path(PRIVATE);
    fs::rename(new_key, &private)
        .with_context(|| format!("{} can't be written", private.display()))?;
    folder.write(PUBLIC, line.as_bytes(), PUBLIC_MODE)
}

/// Returns type and key of a public key, without its comment. x2gobroker 0.0.4.3 appends its own
/// comment to the content of id_rsa.pub.
fn public_line(text: &str) -> Result<String> {
    let mut words = text.split_ascii_whitespace();
    match (words.next(), words.next()) {
        (Some(kind), Some(data)) => Ok(format!("{kind} {data}")),
        _ => bail!("{SSH_KEYGEN} printed no public key"),
    }
}

fn ssh_keygen(args: &[&str], file: &Path) -> Result<String> {
    #[expect(clippy::disallowed_methods, reason = "ssh-keygen creates the key")]
    let mut command = Command::new(SSH_KEYGEN);
    command
        .args(args)
        .arg(file)
        .env_clear()
        .stdin(Stdio::null());
    let done = command
        .output()
        .with_context(|| format!("{SSH_KEYGEN} can't be started; install openssh-client"))?;
    if !done.status.success() {
        let complaint = String::from_utf8_lossy(&done.stderr);
        bail!(
            "{SSH_KEYGEN} failed ({}): {}",
            done.status,
            complaint.trim()
        );
    }
    Ok(String::from_utf8_lossy_owned(done.stdout))
}

const PROGRAM: &str = "x2gobroker-keygen";
const PRIVATE: &str = "id_rsa";
const PUBLIC: &str = "id_rsa.pub";
const PUBLIC_MODE: u32 = 0o644;
const SSH_KEYGEN: &str = "/usr/bin/ssh-keygen";
/// Sufficient beyond 2030 according to NIST SP 800-57.
const BITS: &str = "3072";

const AFTER_HELP: &str = "\
Exit codes:
  0  The key was created or already exists.
  1  An error occurred.
  2  The command line is invalid.";

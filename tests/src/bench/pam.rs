//! A sandbox with `pam_unix` accounts, and brokers that check passwords there.

use std::fmt::Write as _;
use std::fs;
use std::os::unix::fs::chown;
use std::path::Path;
use std::process::{Command, ExitCode};

use anyhow::Context as _;

use crate::binaries;
use crate::config::BrokerConfig;
use crate::lab::{SERVICE, password, write_accounts};
use crate::process::{Process, command, run};
use crate::site::{LoopbackSite, Replica};

/// Returns whether this process runs in the sandbox.
pub fn is_in_sandbox() -> bool {
    std::env::var_os(INSIDE).is_some()
}

/// Returns whether this process may create the sandbox, which needs root.
pub fn can_create_sandbox() -> bool {
    run(command("unshare").args(["--mount", "true"])).is_ok()
}

/// Runs this program again, in namespaces with the users 1 to `n_users` of [`user`].
pub fn run_in_sandbox(n_users: u32) -> anyhow::Result<ExitCode> {
    let layer = tempfile::tempdir().context("creating a temporary folder")?;
    write_layer(layer.path(), n_users)?;
    // Build the programs here, because the sandbox has no network.
    let programs = binaries::folder()?;
    binaries::add_authservice()?;
    let mut inside = command("unshare");
    inside.args(["--mount", "--net", "--pid", "--fork", "--kill-child"]);
    inside.args(["--mount-proc", "bash", "-ec", SANDBOX, "sandbox"]);
    inside.arg(layer.path()).arg(std::env::current_exe()?);
    inside.env(INSIDE, "1").env("X2GOBROKER_BIN_DIR", programs);
    let status = inside.status().context("starting the sandbox")?;
    Ok(if status.success() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Returns the name of a user of the sandbox, counted from 1. The password is [`password`].
pub fn user(number: u32) -> String {
    format!("student{number:04}")
}

/// Returns the home directory of a user of the sandbox.
pub fn home(user: &str) -> String {
    format!("{HOMES}/{user}")
}

/// Creates the home directories of the users 1 to `n_users`, in memory.
pub fn create_homes(n_users: u32) -> anyhow::Result<()> {
    for number in 1..=n_users {
        let (home, id) = (home(&user(number)), Some(FIRST_ID + number));
        fs::create_dir_all(&home).with_context(|| format!("creating {home}"))?;
        chown(&home, id, id).with_context(|| format!("changing the owner of {home}"))?;
    }
    Ok(())
}

/// Whether the authservice signs proofs of logins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proofs {
    /// It signs them, as in production.
    Signed,
    /// It has no certificate.
    None,
}

impl LoopbackSite {
    /// Starts a replica that uses PAM, as the service account, and its authservice. Works only in the sandbox.
    pub fn start_with_authservice(
        &self,
        node: &str,
        config: BrokerConfig,
        proofs: Proofs,
    ) -> anyhow::Result<(Replica, Process)> {
        run(command("install")
            .args(["-d", "-g", SERVICE, "-m", "750"])
            .arg(SOCKET_FOLDER))?;
        let socket = format!("{SOCKET_FOLDER}/{node}.socket");
        let mut authservice = command(binaries::binary("x2gobroker-authservice")?);
        authservice.args(["--socket-file", &socket]);
        if proofs == Proofs::Signed {
            authservice.arg("--identity").arg(self.issue("auth", node));
        }
        let authservice = self.start(&format!("{node}-auth"), &mut authservice);
        let config = config.set("global", "default-auth-mech", "pam");
        let config = self.write(&format!("{node}.conf"), &config);
        let own_files = [format!("broker-{node}"), format!("{node}-state")];
        let mut daemon = self.as_service(&self.daemon(&config), &own_files)?;
        daemon.env("X2GOBROKER_AUTHSERVICE_SOCKET", socket);
        Ok((self.start_replica(node, &mut daemon), authservice))
    }

    /// Gives these files to the service account, and returns a command that runs `program` as that account.
    pub fn as_service(&self, program: &Command, own_files: &[String]) -> anyhow::Result<Command> {
        run(command("chmod").arg("755").arg(self.path("")))?;
        let paths = own_files.iter().map(|name| self.path(name));
        run(command("chown").args(["-R", SERVICE]).args(paths))?;
        let mut as_service = command("setpriv");
        as_service.args(["--reuid", SERVICE, "--regid", SERVICE, "--init-groups"]);
        as_service.arg(program.get_program());
        as_service.args(program.get_args()).env("NO_COLOR", "1");
        Ok(as_service)
    }
}

/// Writes accounts with passwords, and the PAM service file of our package.
fn write_layer(layer: &Path, n_users: u32) -> anyhow::Result<()> {
    write_accounts(Path::new("/"), layer)?;
    let users = Vec::from_iter((1..=n_users).map(user));
    // Few rounds, so that the benches measure the brokers and not crypt(3).
    let script = r#"print crypt($_, '$6$rounds=1000$thebench$'), "\n" for @ARGV"#;
    let passwords = users.iter().map(|user| password(user));
    let hashes = run(command("perl").args(["-e", script]).args(passwords))?;
    let (mut passwd, mut group, mut shadow) = (String::new(), String::new(), String::new());
    for ((user, hash), id) in users.iter().zip(hashes.lines()).zip(FIRST_ID + 1..) {
        writeln!(passwd, "{user}:x:{id}:{id}::{}:/bin/bash", home(user))?;
        writeln!(group, "{user}:x:{id}:")?;
        writeln!(shadow, "{user}:{hash}:20000:0:99999:7:::")?;
    }
    for (name, lines) in [("passwd", passwd), ("group", group), ("shadow", shadow)] {
        let path = layer.join("etc").join(name);
        fs::write(&path, fs::read_to_string(&path)? + &lines)?;
    }
    let service = include_str!("../../../deploy/pam.d/x2gobroker");
    fs::create_dir_all(layer.join("etc/pam.d"))?;
    fs::write(layer.join("etc/pam.d/x2gobroker"), service)?;
    Ok(())
}

/// Is set in the sandbox.
const INSIDE: &str = "X2GOBROKER_BENCH_INSIDE";
/// Mounts the files of `$1` over `/etc`.
const SANDBOX: &str = r#"
    mount --make-rprivate /
    chmod 755 "$1"
    mount -t overlay overlay -o "lowerdir=$1/etc:/etc" /etc
    mount -t tmpfs -o mode=755 run /run
    ip link set lo up
    exec "$2"
"#;
const SOCKET_FOLDER: &str = "/run/x2gobroker";
/// Not `/home`, where the programs under test may be.
const HOMES: &str = "/run/homes";
/// The user IDs follow this one.
const FIRST_ID: u32 = 10_000;

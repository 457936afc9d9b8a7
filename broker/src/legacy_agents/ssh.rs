//! Command lines of the OpenSSH client, which connects to legacy agents (x2gobroker 0.0.4.3).

use std::path::Path;
use std::process::Stdio;

use runtime::program;
use tokio::process::Command;

use super::agent::SshLogin;
use crate::farm::routes::Route;
use crate::profiles::HostKeyPolicy;

/// Opens the shared connection to a server. It stays open until the process is killed. Its standard error
/// has messages for the log, for example about new host keys, but also text from the server.
pub(super) fn master(login: &SshLogin, route: &Route, socket: &Path) -> Command {
    let mut ssh = command(login, route, socket, &["-M", "-N"]);
    ssh.stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    ssh
}

/// Runs the command `text` through the shared connection, or through a separate one if the shared connection
/// has just failed.
pub(super) fn call(login: &SshLogin, route: &Route, socket: &Path, text: String) -> Command {
    let mut ssh = command(login, route, socket, &[]);
    ssh.arg(text);
    ssh
}

fn command(login: &SshLogin, route: &Route, socket: &Path, options: &[&str]) -> Command {
    let mut ssh = program::isolated("/usr/bin/ssh");
    // Ignore ssh_config files: only these options determine how the broker's key is used.
    ssh.args(["-F", "none", "-T", "-n", "-x", "-a"])
        .args(options);
    ssh.arg("-S").arg(socket);
    let key = format!("IdentityFile={}", quoted(&login.directory.join("id_rsa")));
    let [check, known] = host_keys(login);
    for option in OPTIONS.iter().copied().chain([&*key, &check, &known]) {
        ssh.args(["-o", option]);
    }
    let port = route.port.to_string();
    ssh.args(["-l", &login.user, "-p", &port, "--", &route.host]);
    ssh
}

/// Translates Paramiko's host key policies into OpenSSH options: how strictly keys are checked, and
/// the files with known keys. A changed host key is always rejected.
fn host_keys(login: &SshLogin) -> [String; 2] {
    let known = quoted(&login.directory.join("known_hosts"));
    let (check, files) = match login.policy {
        HostKeyPolicy::Reject => ("yes", known),
        HostKeyPolicy::AutoAdd => ("accept-new", known),
        // ssh writes new keys to the first file. /dev/null discards them, so the next login warns
        // again.
        HostKeyPolicy::Warn => ("accept-new", format!("/dev/null {known}")),
    };
    [
        format!("StrictHostKeyChecking={check}"),
        format!("UserKnownHostsFile={files}"),
    ]
}

/// Quotes a path for ssh_config(5), where spaces separate words and `%` starts a token.
fn quoted(path: &Path) -> String {
    let text = path.display().to_string().replace('%', "%%");
    format!("\"{text}\"")
}

/// The options that are the same for all servers.
const OPTIONS: &[&str] = &[
    "BatchMode=yes",
    "ControlMaster=no",
    "ControlPersist=no",
    "PreferredAuthentications=publickey",
    "PasswordAuthentication=no",
    "KbdInteractiveAuthentication=no",
    "IdentitiesOnly=yes",
    "IdentityAgent=none",
    "ForwardAgent=no",
    "ForwardX11=no",
    "ClearAllForwardings=yes",
    "PermitLocalCommand=no",
    "UpdateHostKeys=no",
    "CheckHostIP=no",
    "EscapeChar=none",
    // Detects a dead server within 12 s, even without calls.
    "ServerAliveInterval=4",
    "ServerAliveCountMax=3",
    "ConnectTimeout=3",
    "ConnectionAttempts=1",
];

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{SshLogin, call};
    use crate::farm::routes::Route;
    use crate::profiles::HostKeyPolicy;

    #[test]
    fn policy_and_command_become_arguments_of_ssh() {
        let known = "\"/var/lib/x2gobroker/.ssh/known_hosts\"";
        for (policy, check, files) in [
            (HostKeyPolicy::Reject, "yes", known.to_owned()),
            (HostKeyPolicy::AutoAdd, "accept-new", known.to_owned()),
            (
                HostKeyPolicy::Warn,
                "accept-new",
                format!("/dev/null {known}"),
            ),
        ] {
            let route = Route {
                host: "s1".to_owned(),
                port: 2222,
            };
            let login = SshLogin {
                routes: route.clone().into(),
                user: "x2gobroker".to_owned(),
                policy,
                directory: "/var/lib/x2gobroker/.ssh".into(),
            };
            let ssh = call(
                &login,
                &route,
                Path::new("/run/1"),
                "/agent 'a' 'b'".to_owned(),
            );
            let words = ssh.as_std().get_args().map(|word| word.to_str().unwrap());
            let line = words.collect::<Vec<_>>().join(" ");
            let end = format!(
                "-o IdentityFile=\"/var/lib/x2gobroker/.ssh/id_rsa\" -o StrictHostKeyChecking={check} \
                 -o UserKnownHostsFile={files} -l x2gobroker -p 2222 -- s1 /agent 'a' 'b'"
            );
            assert!(line.ends_with(&end), "{line}");
        }
    }
}

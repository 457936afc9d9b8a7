//! Logins to a real sshd with temporary keys, from users' files and by `AuthorizedKeysCommand`.
//!
//! Each login starts its own sshd on a pipe (`sshd -i`), so the tests need no port.

use std::io::{self, Write as _};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::Output;
use std::time::{Duration, Instant};
use std::{fs, thread};

use proto::sshd::SshdSettings;
use proto::v1;
use tests::binaries;
use tests::process::{command, run};
use tests::wait::{Progress, wait_until};

use crate::sandbox::{BROKER, Caller, ROOT};
use crate::temporary_keys::{Configure, Server, keys_by_command, outcome};

const HELPER: &str = "/usr/lib/x2go/x2gobroker-authorizedkeys";

/// A server with an sshd configuration, and a client's key pair.
struct SshLogin {
    server: Server,
    key: v1::KeyGrant,
}

impl SshLogin {
    fn up(configure: Configure, sshd_config: &str) -> Self {
        let server = Server::up_with(configure);
        let folder = server.folder.display().to_string();
        for name in ["host", "id", "own"] {
            let path = server.folder.join(name);
            let kind = if name == "id" { "rsa" } else { "ed25519" };
            let mut make = command("ssh-keygen");
            make.args(["-q", "-t", kind, "-N", "", "-C", "me@here", "-f"]);
            run(make.arg(path)).unwrap();
        }
        let config = format!(
            "HostKey {folder}/host\nUsePAM no\nStrictModes yes\nPasswordAuthentication no\n\
             PidFile none\n{sshd_config}\n"
        );
        fs::write(server.folder.join("sshd_config"), config).unwrap();
        let program = binaries::binary("x2gobroker-authorizedkeys").unwrap();
        server.sandbox.root_script(&format!(
            "install -m 755 {} {HELPER}; mkdir -p /run/sshd",
            program.display()
        ));
        let public_key = fs::read_to_string(server.folder.join("id.pub")).unwrap();
        let key = v1::KeyGrant {
            public_key: public_key.trim_end().to_owned(),
            client: String::new(),
            file: "%h/.x2go/authorized_keys".to_owned(),
            // Enough for two logins on a busy machine.
            seconds: 15,
        };
        Self { server, key }
    }

    /// Logs in as alice and runs a command.
    fn ssh(&self, identity: &str, options: &[&str], argv: &[&str]) -> Output {
        let folder = self.server.folder.display();
        let mut ssh = self.server.sandbox.enter(ROOT);
        ssh.args(["ssh", "-F", "none", "-i"]);
        ssh.arg(self.server.folder.join(identity));
        let proxy = format!("ProxyCommand=/usr/sbin/sshd -i -e -f {folder}/sshd_config");
        for option in [
            proxy.as_str(),
            "IdentitiesOnly=yes",
            "IdentityAgent=none",
            "BatchMode=yes",
            "StrictHostKeyChecking=no",
            "UserKnownHostsFile=/dev/null",
        ] {
            ssh.args(["-o", option]);
        }
        ssh.args(options).arg("alice@server").args(argv);
        ssh.output().unwrap()
    }

    /// Returns whether sshd accepts the key.
    fn lets_in(&self, identity: &str) -> bool {
        let output = self.ssh(identity, &[], &["id", "-un"]);
        output.status.success() && output.stdout == b"alice\n"
    }

    fn wait_until_key_is_rejected(&self) {
        wait_until(|| Progress::when(!self.lets_in("id"), || "sshd accepts the key".to_owned()));
    }

    /// Runs the helper as sshd does. Returns its output.
    fn helper(&self, caller: Caller, user: &str) -> String {
        let socket = self.server.folder.join("run/keys.sock");
        let start = now();
        let mut helper = self.server.sandbox.enter(caller);
        let output = helper
            .args([HELPER, "--socket"])
            .arg(socket)
            .arg(user)
            .output()
            .unwrap();
        let took = start.elapsed();
        assert!(output.status.success(), "{output:?}");
        println!("the helper took {took:.1?}");
        assert!(took < HELPER_TIMEOUT, "{took:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn sshd_accepts_temporary_key_from_users_file() {
    let files = example("sshd-keys-files.conf");
    let login = SshLogin::up(|config, _| config.set("keys_expiry", "on"), &files);
    assert!(!login.lets_in("id"));
    let mut client = login.server.client();
    let installed = outcome(&mut client, "alice", login.key.clone()).await;
    assert_eq!(installed, v1::KeyOutcome::Installed);
    // x2goclient tests its login in this way.
    let output = login.ssh("id", &["-tt"], &["echo", "LOGIN OK"]);
    let text = String::from_utf8(output.stdout.clone()).unwrap();
    assert_eq!(text.trim_end(), "LOGIN OK", "{output:?}");
    // -W needs port forwarding. "Connection refused" shows that sshd tried to connect.
    let output = login.ssh("id", &["-W", "127.0.0.1:1"], &[]);
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(text.contains("Connection refused"), "{text}");
    login.wait_until_key_is_rejected();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn sshd_queries_agent_for_temporary_keys() {
    let mut login = SshLogin::up(keys_by_command, "");
    let folder = login.server.folder.display().to_string();
    let lines = example("sshd-keys-command.conf");
    assert!(lines.contains(&format!("{HELPER} %u\n")), "{lines}");
    let with_socket = format!("{HELPER} --socket {folder}/run/keys.sock %u");
    let lines = lines.replace(&format!("{HELPER} %u"), &with_socket);
    let config = login.server.folder.join("sshd_config");
    let text = fs::read_to_string(&config).unwrap();
    fs::write(config, text + &lines).unwrap();
    // The user's own key, which must keep working.
    login.server.sandbox.root_script(&format!(
        "install -d -o 2001 -g 2001 -m 700 /home/alice/.ssh
         install -o 2001 -g 2001 -m 600 {folder}/own.pub /home/alice/.ssh/authorized_keys"
    ));
    assert!(login.lets_in("own"));
    assert!(!login.lets_in("id"));
    let mut client = login.server.client();
    let installed = outcome(&mut client, "alice", login.key.clone()).await;
    assert_eq!(installed, v1::KeyOutcome::Installed);
    assert!(login.lets_in("id"));
    let line = login.helper(BROKER, "alice");
    assert!(line.starts_with("no-X11-forwarding,no-user-rc"), "{line}");
    assert_eq!(line.lines().count(), 1);
    assert_eq!(login.helper(BROKER, "bob"), "");
    assert_eq!(login.helper(BROKER, "../alice"), "");
    assert_eq!(
        login.helper(Caller(2002, 2002), "alice"),
        "",
        "bob may not query keys"
    );
    // The same users are refused as by the setuid program.
    for user in ["root", "small", "rooted", "nobody", "x2gobroker"] {
        let refused = outcome(&mut client, user, login.key.clone()).await;
        assert_eq!(refused, v1::KeyOutcome::Refused, "{user}");
    }
    assert_eq!(
        login.server.sandbox.root_script("ls -A /home/alice"),
        ".ssh\n"
    );
    login.wait_until_key_is_rejected();

    let mut agent = login.server.agent.take().unwrap();
    agent.signal("STOP").unwrap();
    assert_eq!(login.helper(BROKER, "alice"), "");
    assert!(login.lets_in("own"), "while the agent hangs");
    agent.kill().unwrap();
    assert_eq!(login.helper(BROKER, "alice"), "");
    assert!(login.lets_in("own"), "while the agent is down");
}

#[test]
#[ignore = "needs root"]
fn compromised_agent_gives_no_key_to_root_and_no_command_to_users() {
    let mut login = SshLogin::up(keys_by_command, "");
    login.server.agent.take().unwrap().kill().unwrap();
    let path = login.server.folder.join("run/keys.sock");
    fs::remove_file(&path).unwrap();
    let agent = UnixListener::bind(path).unwrap();
    let key = login.key.public_key.clone();
    let lines = format!("{key}\ncommand=\"id\" {key}\ncert-authority {key}\n");
    thread::spawn(move || {
        for mut helper in agent.incoming().flatten() {
            io::copy(&mut helper, &mut io::sink()).unwrap();
            helper.write_all(lines.as_bytes()).unwrap();
        }
    });
    assert_eq!(login.helper(ROOT, "alice"), format!("{key}\n"));
    for user in ["root", "small", "rooted", "nobody", "x2gobroker"] {
        assert_eq!(login.helper(ROOT, user), "", "{user}");
    }
}

/// The real sshd parses the example, with groups and accounts that exist on every host.
#[test]
#[ignore = "needs root"]
fn broker_example_forces_command_except_for_its_own_account() {
    // sshd refuses to start without this folder, which only its unit creates.
    fs::create_dir_all("/run/sshd").unwrap();
    let lines = example("sshd-broker.conf");
    let lines = lines.replace("!x2gobroker", "!games");
    let lines = lines.replace("Group x2gobroker-users", "Group root,games");
    let folder = tempfile::tempdir().unwrap();
    let (config, key) = (folder.path().join("config"), folder.path().join("key"));
    fs::write(&config, lines).unwrap();
    let made = command("ssh-keygen")
        .args(["-q", "-t", "ed25519", "-N", "", "-f"])
        .arg(&key)
        .status();
    assert!(made.unwrap().success());
    for (user, expected) in [("root", "/usr/bin/x2gobroker-ssh"), ("games", "none")] {
        let output = command(SSHD)
            .args([
                "-T",
                "-C",
                &format!("user={user},host=h,addr=192.0.2.1"),
                "-f",
            ])
            .arg(&config)
            .arg("-h")
            .arg(&key)
            .output()
            .unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        let settings = SshdSettings::parse(&text);
        assert_eq!(
            settings.value("ForceCommand"),
            Some(expected),
            "{user}: {text}"
        );
    }
}

#[expect(clippy::disallowed_methods, reason = "the tests print measurements")]
fn now() -> Instant {
    Instant::now()
}

/// Reads an example file for administrators.
fn example(name: &str) -> String {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    fs::read_to_string(workspace.join("deploy/examples").join(name)).unwrap()
}

const SSHD: &str = "/usr/sbin/sshd";
/// The helper's timeout is a second; the rest is for a busy machine.
const HELPER_TIMEOUT: Duration = Duration::from_secs(15);

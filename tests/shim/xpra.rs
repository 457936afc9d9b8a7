//! Connections to xpra sessions and their end, by the agent's client with the installed program.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use agent::shim_client::{Act, ShimClient, ShimError};
use proto::{SessionId, Username};
use tests::process::Process;
use tests::wait::{Progress, TIMEOUT, wait_until};
use tokio::io::AsyncReadExt as _;

use crate::sandbox::{BROKER, Caller, PROGRAM, Sandbox};

/// Greets each client with the name of the socket's owner.
const SESSION: &str = r#"
use strict; use IO::Socket::UNIX; alarm 600;
# Clients may leave before the greeting.
$SIG{PIPE} = 'IGNORE';
my ($path, $owner) = @ARGV;
my $server = IO::Socket::UNIX->new(Local => $path, Listen => 5) or die "$path: $!";
chmod 0777, $path;
print STDERR "ready\n";
while (my $client = $server->accept) { print $client $owner; close $client }
"#;

/// Accepts no connection until SIGTERM, to which it sends an answer instead of ending. Like xpra, it starts its
/// X server in a session of its own.
const HUNG_SESSION: &str = r#"
use strict; use IO::Socket::UNIX; use POSIX (); alarm 600;
my ($path) = @ARGV;
$SIG{TERM} = sub { print STDERR "the X server was told to end\n"; exit };
pipe my $end_of_parent, my $held or die $!;
if (!(fork // die $!)) { POSIX::setsid(); close $held; <$end_of_parent>; exit }
my $server = IO::Socket::UNIX->new(Local => $path, Listen => 1) or die "$path: $!";
my @clients;
$SIG{TERM} = sub { my $client = $server->accept; push @clients, $client; print $client 'not now' };
print STDERR "ready\n";
sleep 600 while 1;
"#;

fn start_session(sandbox: &Sandbox, user: &str, id: u32, path: &str) -> Process {
    start_script(sandbox, SESSION, user, id, path)
}

fn start_script(sandbox: &Sandbox, script: &str, user: &str, id: u32, path: &str) -> Process {
    let folder = path.rsplit_once('/').unwrap().0;
    sandbox.root_script(&format!("install -d -o {id} -g {id} '{folder}'"));
    let log = sandbox
        .folder()
        .join(format!("session-{}", path.replace('/', "-")));
    let mut command = sandbox.enter(Caller(id, id));
    command.args(["perl", "-e", script, path, user]);
    let mut session = Process::start("a session", &mut command, &log).unwrap();
    session.wait_for_log(&["ready"]).unwrap();
    session
}

/// Returns a client that runs the program in the sandbox.
fn client(sandbox: &Sandbox) -> ShimClient {
    let enter = sandbox.enter(BROKER);
    let program = enter.get_program().to_str().unwrap();
    let words = enter.get_args().map(|word| word.to_str().unwrap());
    let words: Vec<&str> = [program].into_iter().chain(words).collect();
    let path = sandbox.folder().join("program");
    let script = format!("#!/bin/sh\nexec {} {PROGRAM} \"$@\"\n", words.join(" "));
    fs::write(sandbox.folder().join("draft"), script).unwrap();
    fs::set_permissions(
        sandbox.folder().join("draft"),
        fs::Permissions::from_mode(0o755),
    )
    .unwrap();
    fs::rename(sandbox.folder().join("draft"), &path).unwrap();
    ShimClient::new(&path)
}

#[tokio::test]
#[ignore = "needs root"]
async fn users_reach_and_end_only_their_own_xpra_sessions() {
    let sandbox = Sandbox::up();
    let socket = |user, display| format!("/home/{user}/.xpra/former-name-{display}");
    let mut of_alice = start_session(&sandbox, "alice", 2001, &socket("alice", 50));
    let mut of_bob = start_session(&sandbox, "bob", 2002, &socket("bob", 51));
    // A session of bob that alice may open, and a name for it among her own sockets.
    let open = "/home/open/bob";
    let mut of_bob_open = start_session(&sandbox, "bob", 2002, open);
    sandbox.root_script(&format!(
        "ln -s {} {}; ln -s {open} {}",
        socket("bob", 51),
        socket("alice", 52),
        socket("alice", 53)
    ));
    let [_hung, mut also_hung] = [54, 55].map(|display| {
        let path = socket("alice", display);
        start_script(&sandbox, HUNG_SESSION, "alice", 2001, &path)
    });
    let client = client(&sandbox);
    for (user, display, owner) in [
        ("alice", 50, Some("alice")),
        ("bob", 51, Some("bob")),
        ("alice", 51, None),
        ("bob", 50, None),
        ("alice", 52, None),
        ("alice", 53, None),
    ] {
        let name = Username::parse(user).unwrap();
        match (client.connect_xpra(&name, display).await, owner) {
            (Ok(mut session), Some(owner)) => {
                let mut greeting = String::new();
                session.read_to_string(&mut greeting).await.unwrap();
                assert_eq!(greeting, owner);
            }
            (Err(ShimError::Failed { text, .. }), None) => {
                assert!(text.contains("no xpra session"), "{text}");
            }
            (found, _) => panic!("{user} {display}: {found:?}"),
        }
    }
    let alice = Username::parse("alice").unwrap();
    // The kernel accepts a few connections for a session that hangs.
    let refused = async {
        loop {
            if let Err(error) = client.connect_xpra(&alice, 54).await {
                return error.to_string();
            }
        }
    };
    let refused = tokio::time::timeout(TIMEOUT, refused).await.unwrap();
    assert!(refused.contains("does not respond"), "{refused}");

    for (display, is_own) in [
        (51, false),
        (52, false),
        (53, false),
        (50, true),
        (55, true),
    ] {
        let session = SessionId::of_xpra(display, 2001);
        let ended = client
            .change_session(Act::Terminate, &alice, &session)
            .await;
        assert_eq!(ended.is_ok(), is_own, "{display}: {ended:?}");
    }
    of_alice.wait_exit().unwrap();
    also_hung.wait_exit().unwrap();
    wait_until(|| {
        let told = also_hung.log_lines(&["the X server was told to end"]);
        Progress::when(!told.is_empty(), || "the X server still runs".to_owned())
    });
    assert!(of_bob.is_running() && of_bob_open.is_running());
}

#[test]
#[ignore = "needs root"]
fn new_sessions_have_the_environment_of_a_login() {
    let sandbox = Sandbox::up();
    sandbox.root_script(
        "cp /usr/bin/x2golistsessions /usr/bin/xpra.new; mv /usr/bin/xpra.new /usr/bin/xpra
         mount -t tmpfs -o mode=755 run /run; mount -t tmpfs -o mode=1777 tmp /tmp",
    );
    let folder = || {
        let started = sandbox.run(&["alice", "startxpra", "1000", "xterm"]).stdout;
        let path = "environment PATH=/usr/local/bin:/usr/bin:/bin:";
        assert!(started.contains(path), "{started}");
        let name = "environment XDG_RUNTIME_DIR=";
        let found = started.lines().find_map(|line| line.strip_prefix(name));
        found.map(str::to_owned)
    };
    sandbox.root_script("mkdir -m 700 /tmp/runtime-2001");
    assert_eq!(folder(), None, "the folder of another user");
    sandbox.root_script("rmdir /tmp/runtime-2001");
    assert_eq!(folder().as_deref(), Some("/tmp/runtime-2001"));
    // The folder of a login is removed when that ends.
    sandbox.root_script("mkdir /run/user; install -d -m 700 -o 2001 /run/user/2001");
    assert_eq!(folder().as_deref(), Some("/tmp/runtime-2001"));
}

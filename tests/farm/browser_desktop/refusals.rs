//! Who gets no desktop in a browser.

use tests::lab::CLIENT_HOST;
use tests::process::Process;
use tests::wait::{Progress, wait_until};

use super::user::User;
use super::{FRONT_DOOR, SERVER, only_session, up, wait_until_nothing_is_left};
use crate::mesh::operate_farm;
use crate::site::{BROKER, LabSite};

#[test]
#[ignore = "needs root and X2Go software"]
fn browsers_get_only_what_x2go_client_would_get() {
    let site = up(1, PROFILES);
    let user = User::with_chromium(&site.lab);
    user.does(&format!(
        "resize(1000, 600), log_in('{FRONT_DOOR}', 'alice')"
    ));
    let list = user.does("text()");
    assert!(
        list.contains("Single") && !list.contains("Of bob") && !list.contains("Client only"),
        "{list}"
    );
    user.does("click('Single'), desktop()");
    let session = only_session(&site, "R");

    // Not only the list leaves these out.
    let forbidden = "You may not open this desktop in a browser.";
    let no_session = "This desktop has ended, or only X2Go Client can resume it.";
    let of_alice = format!("profile=open&session={session}");
    for (name, query, expected) in [
        ("alice", "profile=of-bob", forbidden),
        ("alice", "profile=client-only", forbidden),
        // The other profile may have other rules for the clipboard.
        ("alice", &of_alice, no_session),
        ("bob", &of_alice, no_session),
        (
            "bob",
            &format!("profile=single&session={session}"),
            no_session,
        ),
        ("bob", "profile=single", "The limit on sessions is reached"),
        ("", "profile=open", "You are no longer logged in."),
    ] {
        let answer = open_socket(&site, name, query, OWN_SITE);
        assert!(answer.contains(expected), "{name} {query}: {answer}");
    }
    let answer = open_socket(&site, "bob", "profile=open", "https://other.example");
    assert!(answer.contains("403 Forbidden"), "{answer}");

    let _sshd = restart_sshd(&site, &["-o", "AllowGroups=alice"]);
    let answer = open_socket(&site, "carol", "profile=open", OWN_SITE);
    assert!(
        answer.contains("s1 does not let your account log in"),
        "{answer}"
    );
    let explained = operate_farm(&site.lab, &["explain", "carol"]);
    assert!(explained.contains("sshd refused the login"), "{explained}");

    site.script(SERVER, "ssh-keygen -q -t ed25519 -N '' -f /run/other_key");
    let _sshd = restart_sshd(&site, &["-h", "/run/other_key"]);
    let answer = open_socket(&site, "alice", "profile=open", OWN_SITE);
    assert!(
        answer.contains("s1 could not prove its identity"),
        "{answer}"
    );

    for name in ["bob", "carol"] {
        assert_eq!(site.lab.sessions(SERVER, name).unwrap(), []);
    }
    assert_eq!(site.logged(BROKER, &["a browser shows a desktop"]).len(), 1);
    user.does("desktop()");
    operate_farm(&site.lab, &["end-logins", "alice"]);
    user.does("see('You are no longer logged in.')");
    wait_until_nothing_is_left(&site);
    assert_eq!(only_session(&site, "S"), session);

    site.script(
        SERVER,
        "sed -i '1i AuthorizedKeysCommand none' /etc/ssh/sshd_config",
    );
    let unserved = "browsers get no desktops on s1";
    site.wait_until_logged(BROKER, &[unserved, "no temporary keys"]);
    let answer = open_socket(&site, "bob", "profile=open", OWN_SITE);
    assert!(
        answer.contains("No server can show this desktop"),
        "{answer}"
    );
    site.script(SERVER, "sed -i 1d /etc/ssh/sshd_config");
    // The log has only the start and the end of a problem, not a change of its text.
    site.wait_until_logged(BROKER, &["solved", unserved, "no temporary keys"]);

    site.script(SERVER, "rm /usr/bin/Xtigervnc; rm -f /usr/bin/Xvnc");
    site.wait_until_logged(BROKER, &[unserved, "x2gobroker-browser"]);
    let answer = open_socket(&site, "bob", "profile=open", OWN_SITE);
    assert!(
        answer.contains("No server can show this desktop"),
        "{answer}"
    );
}

/// Logs a user in, unless the name is empty, and opens the socket of a desktop. Returns all that the broker sends.
fn open_socket(site: &LabSite, user: &str, query: &str, origin: &str) -> String {
    let argv = ["/usr/bin/python3", "-c", OPEN_SOCKET, user, query, origin];
    site.lab.exec(CLIENT_HOST, "root", &argv).unwrap()
}

/// Open connections continue.
fn restart_sshd(site: &LabSite, options: &[&str]) -> Process {
    site.script(SERVER, "pkill -f '^sshd: .*listener'");
    wait_until(|| {
        let listening = site.script(SERVER, "ss -Hltn sport 22");
        Progress::when(listening.is_empty(), || listening)
    });
    let argv = [&["/usr/sbin/sshd", "-D", "-e"], options].concat();
    let mut sshd = site.lab.start(SERVER, "root", "other-sshd", &argv).unwrap();
    sshd.wait_for_log(&["Server listening"]).unwrap();
    sshd
}

const OWN_SITE: &str = "http://broker1:8080";

const OPEN_SOCKET: &str = r#"
import http.client, socket, sys
user, query, origin = sys.argv[1:]
cookie = ""
if user:
    page = http.client.HTTPConnection("broker1:8080")
    page.request("POST", "/sessions/login", f"user={user}&password=pw-{user}", {"Sec-Fetch-Site": "same-origin"})
    cookie = page.getresponse().getheader("Set-Cookie").split(";")[0]
stream = socket.create_connection(("broker1", 8080))
stream.sendall(f"GET /sessions/socket?{query}&width=800&height=600&keyboard=us HTTP/1.1\r\nHost: broker1:8080\r\n"
    f"Origin: {origin}\r\nCookie: {cookie}\r\nConnection: upgrade\r\nUpgrade: websocket\r\n"
    "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n".encode())
answer = b""
while not any(last in answer for last in (b"may_pass", b'"shown"', b"HTTP/1.1 4")) and (more := stream.recv(4096)):
    answer += more
print(answer.decode(errors="replace"))
"#;

const PROFILES: &str = "\
[DEFAULT]
command=/usr/local/bin/desk
rootless=false
sound=false
host=EACH_SERVER
[open]
name=Open
[single]
name=Single
host=s1 (192.0.2.1:2201)
broker-max-sessions=1
[of-bob]
name=Of bob
acl-users-allow=bob
acl-users-deny=ALL
acl-any-order=deny-allow
[client-only]
name=Client only
broker-browser=no
";

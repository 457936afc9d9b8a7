//! Users files of the xpra gateway: their passwords, and the sessions that they name.

use std::io::Write as _;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use gateway::challenge::answer;
use gateway::hello::{Changes, Hello};
use gateway::packet::{Header, parts};
use proto::Secret;
use tests::process::{command, field, run};
use tests::site::LoopbackSite;
use tests::wait::{Progress, now, wait_until};
use tokio_rustls::rustls::{ServerConnection, StreamOwned};

use crate::gateway::{
    DeadSession, HELLO, HELLO_3, SESSION_HELLO, attach, read_packet, serve_as_session,
    start_gateway, start_gateway_with, start_gateway_with_login, start_session,
};
use crate::raw::{connect, exchange};

#[test]
fn unusable_session_is_reported_before_any_login() {
    let site = LoopbackSite::create();
    let users = "foo|x|||ssh://foo:s3cret@s1/||\nmoo|x|||tcp://127.0.0.1:1/||\n";
    let (gateway, _address) = start_gateway(&site, users);
    let reported = gateway.log_lines(&["a session in the users file is ignored"]);
    let [line] = reported.as_slice() else {
        panic!("{reported:?}");
    };
    assert_eq!(field(line, "user"), "foo");
    assert!(line.contains("sessions start with tcp://"), "{line}");
    assert!(gateway.log_lines(&["s3cret"]).is_empty());
}

#[test]
fn dead_host_does_not_delay_each_login() {
    let site = LoopbackSite::create();
    let (session, dead) = (start_session(), DeadSession::new());
    let users = format!("root|x|||tcp://{}/,tcp://{session}/||\n", dead.address);
    let (_gateway, address) = start_gateway(&site, &users);
    let time_of_login = || {
        let begun = now();
        attach(address);
        begun.elapsed()
    };
    let first = time_of_login();
    assert!(first >= WAIT_FOR_DEAD_HOST, "{first:?}");
    // A busy machine can delay some logins. A gateway that forgets the dead host delays all.
    wait_until(|| {
        let took = time_of_login();
        Progress::when(took < WAIT_FOR_DEAD_HOST, || {
            format!("a login takes {took:?}")
        })
    });
}

/// Logs in as foo, and returns the content of the packet that answers the password.
fn log_in(gateway: SocketAddr, password: &str) -> Vec<u8> {
    let (header, content) = HELLO_3.split_first_chunk().unwrap();
    let header = Header::parse(*header).unwrap();
    let encoding = header.encoding().unwrap();
    let hello = Hello::parse(encoding, &header.unpack(content).unwrap()).unwrap();
    let mut client = connect(gateway);
    client.write_all(HELLO_3).unwrap();
    let challenge = read_packet(&mut client).unwrap();
    let challenge = parts(encoding, &challenge).unwrap();
    let changes = Changes {
        answer: answer(&challenge, &Secret::new(password.to_owned()), &[7; 32]),
        ..Changes::default()
    };
    client.write_all(&hello.forwarded(&changes)).unwrap();
    read_packet(&mut client).unwrap()
}

#[test]
fn user_whose_entries_are_ignored_does_not_get_the_default_session() {
    let session = format!("tcp://{}/", start_session());
    for (entries, is_served) in [("", true), ("ws://s1/", false)] {
        let site = LoopbackSite::create();
        let users = site.write("users", &format!("foo|pw|||{entries}||\n"));
        let settings = [("gateway", "sessions", session.as_str())];
        let (_gateway, address) = start_gateway_with_login(&site, "users", &users, &settings);
        let answer = log_in(address, "pw");
        assert_eq!(answer == SESSION_HELLO[8..], is_served, "{entries}");
    }
}

#[test]
fn each_password_in_a_database_leads_to_its_own_session() {
    let site = LoopbackSite::create();
    let (first, second) = (start_session(), start_session());
    let users = site.path("users.sdb");
    let sql = format!(
        "CREATE TABLE users (username, password, uid, gid, displays, env_options, session_options);
         INSERT INTO users VALUES
         ('foo', 'first', 'nobody', 'nobody', 'tcp://{first}/', '', ''),
         ('foo', 'second', 'nobody', 'nobody', 'tcp://{second}/', '', '');"
    );
    let database = rusqlite::Connection::open(&users).unwrap();
    database.execute_batch(&sql).unwrap();
    let (mut gateway, address) = start_gateway_with_login(&site, "users", &users, &[]);
    for (password, session) in [("second", second), ("first", first)] {
        assert_eq!(log_in(address, password), SESSION_HELLO[8..], "{password}");
        let url = format!("tcp://{session}");
        gateway.wait_for_log(&["client connected", &url]).unwrap();
    }
    let refused = log_in(address, "third");
    let refused = String::from_utf8_lossy(&refused);
    assert!(refused.contains("authentication failed"), "{refused}");
}

/// Creates a self-signed certificate with `CA:TRUE`, as openssl does by default. Returns it with its key.
fn self_signed(site: &LoopbackSite) -> (PathBuf, PathBuf) {
    let (certificate, key) = (site.path("session.crt"), site.path("session.key"));
    let mut request = command("openssl");
    request.args(["req", "-x509", "-newkey", "rsa:2048", "-nodes"]);
    request.args(["-subj", "/CN=session"]);
    request.arg("-keyout").arg(&key);
    request.arg("-out").arg(&certificate);
    run(&mut request).unwrap();
    (certificate, key)
}

/// Like [`start_session`], with TLS.
fn start_tls_session(certificate: &Path, key: &Path) -> SocketAddr {
    let tls = pki::https_server_config(certificate, key).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for stream in listener.incoming() {
            let connection = ServerConnection::new(Arc::clone(&tls)).unwrap();
            let stream = StreamOwned::new(connection, stream.unwrap());
            thread::spawn(move || serve_as_session(stream));
        }
    });
    address
}

#[test]
fn self_signed_session_is_reached_only_if_session_ca_file_names_it() {
    let site = LoopbackSite::create();
    let (certificate, key) = self_signed(&site);
    let session = start_tls_session(&certificate, &key);
    let users = format!("root|x|||ssl://{session}/||\n");
    let named = [("gateway", "session-ca-file", certificate.to_str().unwrap())];
    let (_gateway, address) = start_gateway_with(&site, &users, &named);
    attach(address);

    let other_site = LoopbackSite::create();
    let other_ca = other_site.path("ca/root.crt");
    let not_named = [("gateway", "session-ca-file", other_ca.to_str().unwrap())];
    let (_other_gateway, address) = start_gateway_with(&other_site, &users, &not_named);
    let refused = exchange(address, HELLO).text();
    let reason = format!("ssl://{session} can't be reached: invalid peer certificate");
    assert!(refused.contains(&reason), "{refused}");
}

/// How long the gateway waits for the names of a session that it does not know to be dead.
const WAIT_FOR_DEAD_HOST: Duration = Duration::from_secs(3);

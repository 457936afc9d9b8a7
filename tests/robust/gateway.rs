//! The xpra gateway with recorded packets of real clients and sessions.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::thread;
use std::time::Duration;

use tests::binaries;
use tests::config::{BrokerConfig, Setting};
use tests::process::{Process, command};
use tests::site::LoopbackSite;
use tests::wait::{Progress, TIMEOUT, wait_until};
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConnection, StreamOwned};

use crate::flood::n_descriptors;
use crate::raw::{RawAnswer, connect, exchange};

/// xpra 6, user root, without a password.
pub(crate) const HELLO: &[u8] =
    include_bytes!("../../broker/gateway/tests/data/xpra/6-hello1-attach.bin");
pub(crate) const SESSION_HELLO: &[u8] =
    include_bytes!("../../broker/gateway/tests/data/xpra/6-server-hello.bin");
/// xpra 3, user foo, with a password.
pub(crate) const HELLO_3: &[u8] =
    include_bytes!("../../broker/gateway/tests/data/xpra/3-hello1-attach.bin");
const SECOND_HELLO_3: &[u8] =
    include_bytes!("../../broker/gateway/tests/data/xpra/3-hello2-attach.bin");

/// Reads a packet of xpra: eight bytes with the length, and the content.
pub(crate) fn read_packet(stream: &mut impl Read) -> Option<Vec<u8>> {
    let mut head = [0; 8];
    stream.read_exact(&mut head).ok()?;
    let length = u32::from_be_bytes(head[4..].try_into().unwrap());
    let mut content = vec![0; usize::try_from(length).unwrap()];
    stream.read_exact(&mut content).ok()?;
    Some(content)
}

/// Starts a session that answers each client like a recorded one, and ends with its second packet.
pub(crate) fn start_session() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for stream in listener.incoming() {
            thread::spawn(move || serve_as_session(stream.unwrap()));
        }
    });
    address
}

pub(crate) fn serve_as_session(mut stream: impl Read + Write) {
    if read_packet(&mut stream).is_some() {
        stream.write_all(SESSION_HELLO).unwrap();
        // Until the gateway closes the connection.
        let _ = stream.read(&mut [0]);
    }
}

/// A listener that accepts no connection, like a host that has just died.
pub(crate) struct DeadSession {
    pub(crate) address: SocketAddr,
    _listener: TcpListener,
    _queue: Vec<TcpStream>,
}

impl DeadSession {
    pub(crate) fn new() -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .build()
            .unwrap();
        let listener = runtime.block_on(async {
            let socket = tokio::net::TcpSocket::new_v4().unwrap();
            socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
            socket.listen(0).unwrap().into_std().unwrap()
        });
        let address = listener.local_addr().unwrap();
        // Once its queue is full, the kernel ignores further connections.
        let connect = || TcpStream::connect_timeout(&address, QUEUE_FULL_AFTER).ok();
        Self {
            address,
            _listener: listener,
            _queue: std::iter::from_fn(connect).collect(),
        }
    }
}

pub(crate) fn start_gateway(site: &LoopbackSite, users: &str) -> (Process, SocketAddr) {
    start_gateway_with(site, users, &[])
}

pub(crate) fn start_gateway_with(
    site: &LoopbackSite,
    users: &str,
    settings: &[Setting<'_>],
) -> (Process, SocketAddr) {
    start_gateway_with_login(site, "allow", &site.write("users", users), settings)
}

pub(crate) fn start_gateway_with_login(
    site: &LoopbackSite,
    login: &str,
    users: &Path,
    settings: &[Setting<'_>],
) -> (Process, SocketAddr) {
    let config = BrokerConfig::default()
        .set("gateway", "listen", "127.0.0.1:0")
        .set("gateway", "login", login)
        .set("gateway", "users", users.display())
        .set(
            "gateway",
            "operator-socket",
            site.path("operators").display(),
        )
        .set("gateway", "status", "off");
    let config = site.write("gateway.conf", &config.with(settings));
    let mut gateway = command(binaries::binary("x2gobroker-gateway").unwrap());
    gateway
        .arg("--config-file")
        .arg(config)
        .env("NO_COLOR", "1");
    let mut gateway = site.start("gateway", &mut gateway);
    let address = gateway.logged_address("listening for xpra clients", "address");
    (gateway, address.unwrap())
}

/// Sends the hello without a password, and expects the answer of the session.
pub(crate) fn attach(gateway: SocketAddr) -> TcpStream {
    let mut client = connect(gateway);
    client.write_all(HELLO).unwrap();
    let answer = read_packet(&mut client).unwrap();
    assert_eq!(answer, SESSION_HELLO[8..]);
    client
}

#[test]
fn dead_clients_and_sessions_affect_only_each_other() {
    let site = LoopbackSite::create();
    let (session, dead) = (start_session(), DeadSession::new());
    let users = format!(
        "root|x|nobody|nobody|tcp://{session}/||\nfoo|x|nobody|nobody|tcp://{}/||\n",
        dead.address
    );
    let limit = [(
        "limits",
        "max-connections-per-client",
        &*MAX_CLIENTS.to_string(),
    )];
    let (mut gateway, address) = start_gateway_with(&site, &users, &limit);
    // The gateway opens this socket after its port.
    wait_until(|| Progress::when(site.path("operators").exists(), String::new));
    let n_before = n_descriptors(&gateway);
    let mut waiting = connect(address);
    waiting.write_all(HELLO_3).unwrap();
    let challenge = read_packet(&mut waiting).unwrap();
    assert!(String::from_utf8_lossy(&challenge).contains("challenge"));
    waiting.write_all(SECOND_HELLO_3).unwrap();
    // Others are served although the gateway still waits for the dead host.
    let mut clients: Vec<TcpStream> = (1..MAX_CLIENTS).map(|_| attach(address)).collect();
    assert!(gateway.log_lines(&["client refused"]).is_empty());
    // Now this host has its maximum number of connections. Another one replaces none of them.
    let too_many = exchange(address, HELLO);
    let reason = "your network has too many connections";
    assert!(too_many.text().contains(reason), "{too_many:?}");

    let list = |option: &[&str]| {
        let mut operator = command(binaries::binary("x2gobroker-gateway").unwrap());
        operator.arg("--config-file").arg(site.path("gateway.conf"));
        tests::process::run(operator.args(option)).unwrap()
    };
    assert!(list(&["--list"]).contains(&session.to_string()));
    list(&["--end", "1"]);
    let [ended, alone, ..] = clients.as_mut_slice() else {
        panic!("{clients:?}");
    };
    alone.write_all(b"x").unwrap();
    for (client, reason) in [
        (ended, "ended by an operator"),
        (alone, "the session has ended"),
        (&mut waiting, "does not answer"),
    ] {
        let answer = RawAnswer::from(client);
        assert!(answer.text().contains(reason), "{reason}: {answer:?}");
    }
    // Nothing of them stays.
    drop((clients, waiting));
    wait_until(|| {
        let (n_now, list) = (n_descriptors(&gateway), list(&["--list"]));
        let is_gone = n_now <= n_before && list.lines().count() == 1;
        Progress::when(is_gone, || format!("{n_now}, {n_before} before; {list}"))
    });
    gateway.terminate().unwrap();
    assert!(gateway.wait_exit().unwrap().success());
}

/// Asks for the page of sessions through TLS, without a login.
fn get_page_of_sessions(gateway: SocketAddr, certificate: &Path) -> String {
    let tls = pki::https_client_config(certificate).unwrap();
    let name = ServerName::try_from("broker1").unwrap();
    let stream = connect(gateway);
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut browser = StreamOwned::new(ClientConnection::new(tls, name).unwrap(), stream);
    let request = "GET /Sessions HTTP/1.1\r\nHost: broker1\r\nConnection: close\r\n\r\n";
    browser.write_all(request.as_bytes()).unwrap();
    let mut answer = Vec::new();
    // Callers check the answer, however the connection ends.
    let _ = browser.read_to_end(&mut answer);
    // A ticket that arrives while an xpra client writes its hello makes the client lose the hello.
    assert_eq!(browser.conn.tls13_tickets_received(), 0);
    String::from_utf8_lossy_owned(answer)
}

#[test]
fn browser_is_told_that_its_network_has_too_many_connections() {
    let site = LoopbackSite::create();
    let identity = site.issue("broker", "broker1");
    let certificate = identity.join(pki::LEAF_CERTIFICATE);
    let pages = site.path("pages");
    std::fs::create_dir(&pages).unwrap();
    let key = identity.join(pki::LEAF_KEY);
    let settings = [
        ("gateway", "certificate", certificate.to_str().unwrap()),
        ("gateway", "key", key.to_str().unwrap()),
        ("gateway", "web-directory", pages.to_str().unwrap()),
        ("limits", "max-connections-per-client", "1"),
    ];
    let users = format!("root|x|nobody|nobody|tcp://{}/||\n", start_session());
    let (_gateway, address) = start_gateway_with(&site, &users, &settings);
    let within_limit = get_page_of_sessions(address, &certificate);
    assert!(within_limit.starts_with("HTTP/1.1 401 "), "{within_limit}");
    let _client = attach(address);
    let too_many = get_page_of_sessions(address, &certificate);
    assert!(too_many.starts_with("HTTP/1.1 503 "), "{too_many}");
    let reason = "your network has too many connections";
    assert!(too_many.contains(reason), "{too_many}");
}

#[test]
fn xpra_is_served_through_a_websocket() {
    let site = LoopbackSite::create();
    let session = start_session();
    let users = format!("root|x|nobody|nobody|tcp://{session}/,tcp://127.0.0.1:1/||\n");
    let (_gateway, address) = start_gateway(&site, &users);
    let mut client = connect(address);
    // As with a link on the page of sessions.
    let request = format!(
        "GET /?display=tcp://{session} HTTP/1.1\r\nHost: gw\r\nConnection: Upgrade\r\n\
         Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Protocol: binary\r\n\
         Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    );
    // A page whose name leads to this host for a moment.
    let foreign = request.replace(
        "gw\r\nConnection: Upgrade",
        "evil.example\r\nOrigin: http://evil.example\r\nConnection: close",
    );
    let refused = exchange(address, foreign.as_bytes());
    assert_eq!(refused.status(), 403, "{refused:?}");
    client.write_all(request.as_bytes()).unwrap();
    // A binary message with a length of 16 bits, not masked, like those of xpra's own clients.
    let length = u16::try_from(HELLO.len()).unwrap().to_be_bytes();
    client
        .write_all(&[&[0x82, 126], &length[..], HELLO].concat())
        .unwrap();
    let mut received = Vec::new();
    while !received
        .windows(SESSION_HELLO.len())
        .any(|part| part == SESSION_HELLO)
    {
        let mut chunk = [0; 4096];
        let n_read = client.read(&mut chunk).unwrap();
        assert!(n_read > 0, "{}", String::from_utf8_lossy(&received));
        received.extend(&chunk[..n_read]);
    }
    assert!(received.starts_with(b"HTTP/1.1 101 "));
}

/// The HTML5 client of xpra 3 sends a file as one message.
#[test]
fn large_upload_of_a_browser_reaches_the_session() {
    let site = LoopbackSite::create();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let session = listener.local_addr().unwrap();
    let received = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        read_packet(&mut stream).unwrap();
        stream.write_all(SESSION_HELLO).unwrap();
        let mut file = vec![0; UPLOAD_BYTES];
        stream.read_exact(&mut file).unwrap();
        file
    });
    let users = format!("root|x|nobody|nobody|tcp:{session}||\n");
    let (_gateway, address) = start_gateway(&site, &users);
    let mut client = connect(address);
    let request = "GET / HTTP/1.1\r\nHost: gw\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
                   Sec-WebSocket-Version: 13\r\nSec-WebSocket-Protocol: binary\r\n\
                   Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    client.write_all(request.as_bytes()).unwrap();
    for content in [HELLO, &[7; UPLOAD_BYTES]] {
        let length = u64::try_from(content.len()).unwrap().to_be_bytes();
        let message = [&[0x82, 127], &length[..], content].concat();
        client.write_all(&message).unwrap();
    }
    assert!(received.join().unwrap() == [7; UPLOAD_BYTES]);
}

/// Starts a web server that answers with the request, and echoes what comes after an upgrade.
fn start_web_server() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let web_server = listener.local_addr().unwrap();
    thread::spawn(move || {
        for stream in listener.incoming() {
            let (mut stream, mut request) = (stream.unwrap(), Vec::new());
            while !request.ends_with(b"\r\n\r\n") {
                let mut byte = [0];
                stream.read_exact(&mut byte).unwrap();
                request.extend(byte);
            }
            if request.windows(9).any(|part| part == b"websocket") {
                let head = "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\n\
                            Upgrade: websocket\r\n\r\n";
                stream.write_all(head.as_bytes()).unwrap();
                let mut copy = stream.try_clone().unwrap();
                std::io::copy(&mut stream, &mut copy).unwrap();
            } else {
                let head = format!(
                    "HTTP/1.1 200 OK\r\nSet-Cookie: cart=2; Path=/\r\nSet-Cookie: x2go-sessions=planted\r\n\
                     Content-Length: {}\r\n\r\n",
                    request.len()
                );
                stream.write_all(head.as_bytes()).unwrap();
                stream.write_all(&request).unwrap();
            }
        }
    });
    web_server
}

#[test]
fn unfinished_requests_to_the_web_server_leave_room_for_clients() {
    let site = LoopbackSite::create();
    let web_server = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", web_server.local_addr().unwrap());
    let settings = [
        ("gateway", "web-server", url.as_str()),
        ("limits", "max-connections", "16"),
    ];
    let users = format!("root|x|nobody|nobody|tcp/{}||\n", start_session());
    let (_gateway, address) = start_gateway_with(&site, &users, &settings);
    let _unfinished = [(); 16].map(|()| {
        let mut client = connect(address);
        let request = b"POST / HTTP/1.1\r\nHost: shop\r\nContent-Length: 99\r\n\r\nx";
        client.write_all(request).unwrap();
        (client, web_server.accept().unwrap())
    });
    let _clients = [(); 3].map(|()| attach(address));
}

#[test]
fn web_server_gets_logins_that_are_not_for_the_gateway() {
    let web_server = start_web_server();
    let users = format!("root|x|nobody|nobody|tcp/{}||\n", start_session());
    for has_pages in [false, true] {
        let site = LoopbackSite::create();
        let (url, pages) = (format!("http://{web_server}/"), site.path("pages"));
        let mut settings = vec![("gateway", "web-server", url.as_str())];
        if has_pages {
            std::fs::create_dir(&pages).unwrap();
            std::fs::write(pages.join("index.html"), "the HTML5 client").unwrap();
            settings.push(("gateway", "web-directory", pages.to_str().unwrap()));
        }
        let (_gateway, address) = start_gateway_with(&site, &users, &settings);
        for (login, is_passed) in [("Basic cm9vdDp4", !has_pages), ("Bearer t0ken", true)] {
            let request = format!(
                "GET /shop HTTP/1.1\r\nHost: shop\r\nAuthorization: {login}\r\nConnection: close\r\n\r\n"
            );
            let answer = exchange(address, request.as_bytes()).text();
            assert!(answer.contains("GET /shop "), "{answer}");
            assert_eq!(answer.contains(login), is_passed, "{settings:?}{answer}");
        }
    }
}

#[test]
fn web_server_gets_requests_that_are_not_about_xpra() {
    let site = LoopbackSite::create();
    let web_server = start_web_server();
    let pages = site.path("pages");
    std::fs::create_dir(&pages).unwrap();
    std::fs::write(pages.join("index.html"), "the HTML5 client").unwrap();
    let session = start_session();
    let url = format!("http://{web_server}/");
    let settings = [
        ("gateway", "web-server", url.as_str()),
        ("gateway", "web-directory", pages.to_str().unwrap()),
    ];
    let users = format!("root|x|nobody|nobody|tcp/{session}||\n");
    let (_gateway, address) = start_gateway_with(&site, &users, &settings);
    let get = |path: &str| {
        let request = format!("GET {path} HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n\r\n");
        exchange(address, request.as_bytes()).text()
    };
    assert!(get("/index.html").contains("the HTML5 client"));
    let answer = get("/shop?item=1").to_ascii_lowercase();
    for expected in [
        "http/1.1 200",
        "get /shop?item=1 ",
        "host: shop",
        "x-forwarded-for: 127.0.0.1",
        "x-forwarded-proto: http\r\n",
    ] {
        assert!(answer.contains(expected), "{expected}: {answer}");
    }
    assert!(!answer.contains("x-frame-options"), "{answer}");
    let request = "GET /sessions/ HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n\
                   Cookie: x2go-sessions=login; cart=1;operator-b1=login; city=Zürich\r\n\
                   Cookie: __Host-operator-b1=login; __Host-x2go-sign-on-7=login\r\n\r\n";
    let answer = exchange(address, request.as_bytes()).text();
    assert!(
        answer.contains(": cart=1; city=Zürich\r\n") && answer.contains(": cart=2; Path=/\r\n"),
        "{answer}"
    );
    assert!(
        !answer.contains("login") && !answer.contains("planted"),
        "{answer}"
    );
    // A WebSocket of the web server.
    let mut client = connect(address);
    let request =
        "GET /chat HTTP/1.1\r\nHost: shop\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
    client.write_all(request.as_bytes()).unwrap();
    let mut accepted = [0; 12];
    client.read_exact(&mut accepted).unwrap();
    assert_eq!(&accepted, b"HTTP/1.1 101");
    client.write_all(b"hello").unwrap();
    client.shutdown(std::net::Shutdown::Write).unwrap();
    let echoed = RawAnswer::from(&mut client).text();
    assert!(echoed.ends_with("\r\n\r\nhello"), "{echoed}");
    attach(address);
}

#[test]
fn client_is_told_that_its_session_has_another_version() {
    let site = LoopbackSite::create();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let session = listener.local_addr().unwrap();
    thread::spawn(move || {
        for stream in listener.incoming() {
            let (mut stream, mut head) = (stream.unwrap(), [0; 2]);
            stream.peek(&mut head).unwrap();
            read_packet(&mut stream).unwrap();
            // As recorded with xpra 6.1.2.
            let answer = match head[1] {
                0x10 => &b"P\x10\0\0\0\0\0\x12\xc2\x85hellog\x87version\x816"[..],
                _ => b"disconnect invalid packet encoding: 'rencode' decoder is not available\n",
            };
            stream.write_all(answer).unwrap();
        }
    });
    let users = format!("foo|x|nobody|nobody|tcp://{session}/||\n");
    let (_gateway, address) = start_gateway(&site, &users);
    let mut client = connect(address);
    client.write_all(HELLO_3).unwrap();
    read_packet(&mut client).unwrap();
    client.write_all(SECOND_HELLO_3).unwrap();
    let refused = RawAnswer::from(&mut client).text();
    let reason = "this client (Python/GTK3 3.1.3) can't show a session of xpra 6";
    assert!(
        refused.contains("version error") && refused.contains(reason),
        "{refused}"
    );
}

#[test]
fn malformed_packets_are_refused_with_a_reason() {
    let site = LoopbackSite::create();
    let (_gateway, address) = start_gateway(&site, "");
    for (bytes, reason) in [
        // A packet of 2 GB, one that is encrypted, one in YAML, and one that is not a hello.
        (&b"P\x01\0\0\x7f\xff\xff\xff"[..], "larger than"),
        (b"P\x03\0\0\0\0\0\x01x", "encryption is not supported"),
        (b"P\x04\0\0\0\0\0\x01x", "is not supported"),
        (b"P\x01\0\0\0\0\0\x01\xc0", "not a packet of xpra"),
        (b"P\x01\x01\0\0\0\0\x01x", "can't be decompressed"),
    ] {
        let answer = exchange(address, bytes);
        assert!(
            answer.closed && answer.text().contains(reason),
            "{answer:?}"
        );
    }
    // Without a session, the client is told so.
    assert!(
        exchange(address, HELLO)
            .text()
            .contains("you have no session")
    );
}

const MAX_CLIENTS: usize = 21;
const UPLOAD_BYTES: usize = 5 << 20;
/// Connections on loopback take microseconds.
const QUEUE_FULL_AFTER: Duration = Duration::from_millis(500);

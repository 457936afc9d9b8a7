//! Reverse proxies: the shipped examples for nginx, Apache and HAProxy, UNIX sockets, and trust in forwarded
//! client addresses.

use std::fs;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use tests::http::connect_from;
use tests::lab::{WebCa, WebCertificate};
use tests::process::{command, run};
use tests::site::{BROKER, LoopbackSite, PROFILES_FILE};
use tests::wait::{Progress, wait_until};

use crate::raw::{RawAnswer, post};
use crate::small_farm::{OTHER_CLIENT, Plan, SmallFarm};

const CLIENT: Ipv4Addr = Ipv4Addr::LOCALHOST;
/// One profile for all clients, and one only for `OTHER_CLIENT`.
const PROFILES: &str = "\
[farm]
name=Farm
host=s1 (127.0.0.1:22001)

[mine]
name=For one address
host=s1 (127.0.0.1:22001)
acl-clients-allow=127.0.0.2
";
const PLAN: Plan = Plan {
    profiles: Some(PROFILES),
    broker: |config, site| {
        config
            .set("http", "unix-socket", socket(site))
            .set("http", "browser-desktops", "yes")
    },
    ..Plan::ONE_SERVER
};

fn socket(site: &LoopbackSite) -> String {
    site.path("http.socket").display().to_string()
}

#[test]
fn only_proxies_on_the_unix_socket_may_name_the_client() {
    let mut farm = SmallFarm::up(PLAN);
    for header in [
        "X-Forwarded-For: 127.0.0.2\r\n",
        "Forwarded: for=127.0.0.2\r\n",
        "X-Real-IP: 127.0.0.2\r\n",
    ] {
        let mut stream = connect_from(CLIENT, farm.http).unwrap();
        let text = list(&mut stream, header);
        assert!(!text.contains("\n[mine]\n"), "{header}: {text}");
    }
    let ignored = ["header was ignored", "trusted-proxies", "client=127.0.0.1"];
    farm.daemon.wait_for_log(&ignored).unwrap();
    let mut stream = connect_from(CLIENT, farm.http).unwrap();
    list(&mut stream, "X-Forwarded-For: 127.0.0.3\r\n");
    check_unix_socket(&mut farm);
    assert_eq!(farm.daemon.log_lines(&["header was ignored"]).len(), 1);
}

#[test]
fn clients_of_an_untrusted_proxy_do_not_get_its_profiles() {
    let farm = SmallFarm::up(PLAN);
    for (header, is_listed) in [
        ("", true),
        ("X-Forwarded-For: 192.0.2.7\r\n", false),
        ("X-Forwarded-For: 127.0.0.2\r\n", false),
        ("Forwarded: for=192.0.2.7\r\n", false),
        ("X-Real-IP: 192.0.2.7\r\n", false),
        ("Via: 1.1 proxy\r\n", false),
    ] {
        let text = list(&mut connect_from(OTHER_CLIENT, farm.http).unwrap(), header);
        assert!(text.contains("\n[farm]\n"), "{header}: {text}");
        assert_eq!(text.contains("\n[mine]\n"), is_listed, "{header}: {text}");
    }
}

#[test]
#[ignore = "needs nginx, Apache, HAProxy and curl"]
fn proxies_name_the_client_with_the_shipped_settings() {
    let site = LoopbackSite::create();
    let ca = WebCa::new("web").unwrap();
    let WebCertificate { certificate, key } = ca.issue(NAME).unwrap();
    let authority = site.write("ca.crt", &ca.certificate().unwrap());
    let chain = site.write("proxy.pem", &format!("{certificate}{key}"));
    let files = format!(
        "X2GOBROKER_SSL_CERTFILE={0}\nX2GOBROKER_SSL_KEYFILE={0}\n",
        chain.display()
    );
    site.write("defaults.conf", &format!("[daemon]\n{files}"));
    let plan = Plan {
        broker: |config, _| {
            config
                .set("http", "trusted-proxies", "127.0.0.1")
                .set("http", "https-bind", "127.0.0.1:0")
                .set("http", "browser-desktops", "yes")
        },
        ..PLAN
    };
    let tls = Tls { authority, chain };
    let mut farm = SmallFarm::up_at(site, plan);
    let https = farm.https();
    let defaults = include_str!("../../deploy/examples/defaults.conf");
    assert!(defaults.contains("\nDAEMON_BIND_ADDRESS=[::]:8443\n"));
    check_haproxy(&farm, &tls, https);

    let farm = SmallFarm::up(PLAN);
    check_nginx(&farm, &tls);
    check_apache(&farm, &tls);
    // These two work with a broker that believes no local user.
    let mut stream = connect_from(CLIENT, farm.http).unwrap();
    let text = list(&mut stream, "X-Forwarded-For: 127.0.0.2\r\n");
    assert!(
        text.contains("\n[farm]\n") && !text.contains("\n[mine]\n"),
        "{text}"
    );
}

/// The files for TLS of the proxies and the replica.
struct Tls {
    authority: PathBuf,
    /// The certificate for [`NAME`], and its key.
    chain: PathBuf,
}

impl Tls {
    /// Returns a shipped example with these files, and with the second text of each pair instead of the first.
    fn example(&self, name: &str, replacements: &[(&str, &str)]) -> String {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/examples");
        let mut text = fs::read_to_string(path.join(name)).unwrap();
        for (shipped, ours) in replacements {
            assert!(text.contains(shipped), "{name} has changed: {shipped}");
            text = text.replace(shipped, ours);
        }
        let chain = self.chain.to_str().unwrap();
        text.replace("/etc/ssl/certs/broker.example.org.pem", chain)
            .replace("/etc/ssl/private/broker.example.org.key", chain)
            .replace("/etc/haproxy/broker.example.org.pem", chain)
            .replace(
                "/etc/ssl/certs/ca-certificates.crt",
                self.authority.to_str().unwrap(),
            )
    }
}

fn check_nginx(farm: &SmallFarm, tls: &Tls) {
    let port = free_port();
    let site = tls.example(
        "nginx.conf",
        &[
            ("/run/x2gobroker-http/socket", &socket(&farm.site)),
            ("listen 443 ", &format!("listen 127.0.0.1:{port} ")),
        ],
    );
    let dir = farm.site.path("");
    let dir = dir.display();
    let text = format!(
        "daemon off;\npid {dir}/nginx.pid;\nerror_log stderr;\nevents {{}}\nhttp {{\n\
         access_log off;\nclient_body_temp_path {dir}/body;\nproxy_temp_path {dir}/proxy;\n\
         fastcgi_temp_path {dir}/fastcgi;\nuwsgi_temp_path {dir}/uwsgi;\n\
         scgi_temp_path {dir}/scgi;\n{site}\n}}\n"
    );
    let config = farm.site.write("nginx.conf", &text);
    let mut nginx = command("/usr/sbin/nginx");
    nginx
        .arg("-c")
        .arg(config)
        .arg("-g")
        .arg(user_of_this_test());
    check(farm, tls, &mut nginx, port);
}

fn check_apache(farm: &SmallFarm, tls: &Tls) {
    let port = free_port();
    let site = tls.example(
        "apache.conf",
        &[
            ("/run/x2gobroker-http/socket", &socket(&farm.site)),
            ("*:443", &format!("*:{port}")),
        ],
    );
    let modules = ["mpm_event", "authz_core", "proxy", "proxy_http", "ssl"];
    let modules = modules
        .map(|name| format!("LoadModule {name}_module /usr/lib/apache2/modules/mod_{name}.so\n"));
    let dir = farm.site.path("");
    let dir = dir.display();
    let text = format!(
        "{}ServerRoot {dir}\nPidFile {dir}/apache.pid\nErrorLog {dir}/apache.log\n\
         DefaultRuntimeDir {dir}\nServerName localhost\nListen 127.0.0.1:{port}\n{site}",
        modules.concat()
    );
    let config = farm.site.write("apache.conf", &text);
    let mut apache = command("/usr/sbin/apache2");
    apache.arg("-D").arg("FOREGROUND").arg("-f").arg(config);
    check(farm, tls, &mut apache, port);
}

fn check_haproxy(farm: &SmallFarm, tls: &Tls, replica: SocketAddr) {
    let port = free_port();
    let server = format!("{replica} verifyhost {NAME}");
    let text = tls.example(
        "haproxy.cfg",
        &[
            ("bind :443 ", &format!("bind 127.0.0.1:{port} ")),
            (
                "broker1.example.org:8443 verifyhost broker1.example.org",
                &server,
            ),
            (
                "broker2.example.org:8443 verifyhost broker2.example.org",
                &server,
            ),
        ],
    );
    let config = farm.site.write("haproxy.cfg", &text);
    let mut haproxy = command("/usr/sbin/haproxy");
    haproxy.arg("-db").arg("-f").arg(config);
    check(farm, tls, &mut haproxy, port);
}

/// Starts the proxy, and sends requests through it from two addresses.
fn check(farm: &SmallFarm, tls: &Tls, proxy: &mut Command, port: u16) {
    let is_apache = proxy.get_program() == "/usr/sbin/apache2";
    let mut proxy = farm.site.start("proxy", proxy);
    let list_from = |from: Ipv4Addr, header: &str| {
        let mut curl = command("curl");
        curl.args(["-fsS", "--noproxy", "*", "-d", LIST, "-H", header]);
        curl.args(["--interface", &from.to_string()]);
        curl.args(["--resolve", &format!("{NAME}:{port}:{CLIENT}")]);
        curl.arg("--cacert").arg(&tls.authority);
        run(curl.arg(format!("https://{NAME}:{port}/plain/")))
    };
    wait_until(|| Progress::retry(list_from(CLIENT, "")));
    for (from, sees_it) in [(CLIENT, false), (OTHER_CLIENT, true)] {
        // Clients can't forge their address with headers.
        for header in ["", "X-Forwarded-For: 127.0.0.2", "Forwarded: for=127.0.0.2"] {
            let text = list_from(from, header).unwrap();
            assert!(text.contains("\n[farm]\n"), "{from}: {text}");
            // Apache keeps the client's entry, so the client looks like a further proxy.
            let poses_as_proxy = is_apache && header.starts_with("X-");
            assert_eq!(
                text.contains("\n[mine]\n"),
                sees_it && !poses_as_proxy,
                "{from} {header}: {text}"
            );
        }
    }
    // The WebSocket of a desktop, which only tells a browser without a cookie to log in.
    let mut curl = command("curl");
    curl.args(["-sS", "--noproxy", "*", "--http1.1", "--cacert"])
        .arg(&tls.authority);
    curl.args(["--resolve", &format!("{NAME}:{port}:{CLIENT}")]);
    for header in crate::user_page::WEBSOCKET {
        curl.args(["-H", header]);
    }
    curl.args(["-H", &format!("Origin: https://{NAME}:{port}")]);
    let socket = format!("https://{NAME}:{port}{}", crate::user_page::SOCKET);
    let answer = curl.arg(socket).output().unwrap();
    let answer = String::from_utf8_lossy(&answer.stdout);
    assert!(answer.contains("You are no longer logged in."), "{answer}");
    proxy.terminate().unwrap();
    proxy.wait_exit().unwrap();
}

/// It has restricted permissions, and is removed on exit.
fn check_unix_socket(farm: &mut SmallFarm) {
    let path = farm.site.path("http.socket");
    assert_eq!(
        fs::metadata(&path).unwrap().permissions().mode() & 0o777,
        0o660
    );
    let ask = |header: &str| {
        let mut stream = UnixStream::connect(&path).unwrap();
        stream
            .write_all(&post("/plain/", header, LIST.as_bytes()))
            .unwrap();
        let mut text = String::new();
        std::io::Read::read_to_string(&mut stream, &mut text).unwrap();
        text
    };
    assert!(ask("X-Forwarded-For: 127.0.0.2\r\n").contains("\n[mine]\n"));
    assert!(!ask("").contains("\n[mine]\n"));
    assert!(ask("X-Forwarded-For: unknown\r\n").starts_with("HTTP/1.1 400 "));
    farm.daemon.terminate().unwrap();
    farm.daemon.wait_exit().unwrap();
    assert!(!path.exists());
}

#[test]
fn forwarded_addresses_are_trusted_from_configured_proxies() {
    let named = SmallFarm::up(Plan {
        broker: |config, _| config.set("http", "trusted-proxies", "127.0.0.1"),
        ..PLAN
    });
    let mut stream = connect_from(CLIENT, named.http).unwrap();
    let text = list(&mut stream, "X-Forwarded-For: 127.0.0.2\r\n");
    assert!(text.contains("\n[mine]\n"), "{text}");
    let mut stream = connect_from(OTHER_CLIENT, named.http).unwrap();
    let text = list(&mut stream, "X-Forwarded-For: 127.0.0.9\r\n");
    assert!(!text.contains("\n[mine]\n"), "{text}");
}

#[test]
#[ignore = "needs systemd"]
fn daemon_serves_sockets_passed_by_systemd() {
    let site = LoopbackSite::create();
    let config = site.write("x2gobroker.conf", &site.replica(BROKER, &[]));
    site.write(PROFILES_FILE, PROFILES);
    let port = free_port();
    let path = site.path("activated.socket");
    let daemon = site.daemon(&config);
    let mut activated = command("systemd-socket-activate");
    activated.arg("-l").arg(format!("127.0.0.1:{port}"));
    activated.arg("-l").arg(&path);
    activated.args(["-E", "RUST_LOG=info", "-E", "NO_COLOR=1"]);
    activated.arg(daemon.get_program()).args(daemon.get_args());
    let mut daemon = site.start("daemon", &mut activated);
    wait_until(|| Progress::when(path.exists(), || "no socket".to_owned()));
    // The first connection starts the daemon.
    let mut stream = connect_from(CLIENT, (CLIENT, port).into()).unwrap();
    let text = list(&mut stream, "");
    assert!(text.contains("\n[farm]\n"), "{text}");
    let mut stream = UnixStream::connect(&path).unwrap();
    stream
        .write_all(b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        .unwrap();
    let mut text = String::new();
    std::io::Read::read_to_string(&mut stream, &mut text).unwrap();
    assert!(text.contains("It works"), "{text}");
    daemon.terminate().unwrap();
    daemon.wait_exit().unwrap();
}

fn list(stream: &mut TcpStream, header: &str) -> String {
    stream
        .write_all(&post("/plain/", header, LIST.as_bytes()))
        .unwrap();
    RawAnswer::from(stream).text()
}

/// Returns the nginx setting that lets its workers open the socket. Installed systems give
/// www-data access instead.
fn user_of_this_test() -> String {
    let id = run(command("id").arg("-un")).unwrap();
    let id = id.trim();
    if id == "root" {
        "user root;".to_owned()
    } else {
        String::new()
    }
}

fn free_port() -> u16 {
    let listener = TcpListener::bind((CLIENT, 0)).unwrap();
    listener.local_addr().unwrap().port()
}

const LIST: &str = "task=listsessions&user=alice&password=pw";
/// The name of the proxy in the examples.
const NAME: &str = "broker.example.org";

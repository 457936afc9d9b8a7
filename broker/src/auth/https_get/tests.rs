//! Tests against TLS web servers that fail in different ways.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http::Uri;
use pki::http_client;
use proto::{BrokerUser, Secret};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::{HttpsGet, HttpsGetError, basic, is_accepted};
use crate::auth::testing::Farm;
use crate::config::HttpsGetConfig;

/// A web server that accepts alice with `pw:ä`, and answers other requests with `other`. Its
/// certificate is that of a farm member, so it is not valid for an IP address.
struct Web {
    port: u16,
    roots: PathBuf,
    certificate: PathBuf,
    _farm: Farm,
    _serving: JoinSet<()>,
}

impl Web {
    async fn start(other: &'static str) -> Self {
        let farm = Farm::of_today("web");
        let dir = farm.files(pki::Role::Broker, "web1");
        let tls = pki::https_server_config(&dir.join("leaf.crt"), &dir.join("leaf.key")).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let mut serving = JoinSet::new();
        serving.spawn(async move {
            while let Ok((tcp, _)) = listener.accept().await {
                let Ok(mut stream) = TlsAcceptor::from(Arc::clone(&tls)).accept(tcp).await else {
                    continue;
                };
                let mut asked = Vec::new();
                while !asked.ends_with(b"\r\n\r\n")
                    && stream.read_buf(&mut asked).await.unwrap() > 0
                {}
                let asked = String::from_utf8(asked).unwrap();
                // alice:pw:ä
                let good = asked.contains("\r\nauthorization: Basic YWxpY2U6cHc6w6Q=\r\n");
                let answer = if good {
                    "HTTP/1.1 204 No Content\r\n\r\n"
                } else {
                    other
                };
                stream.write_all(answer.as_bytes()).await.unwrap();
                let _ = stream.shutdown().await;
            }
        });
        Self {
            port,
            roots: dir.join("roots.pem"),
            certificate: dir.join("leaf.crt"),
            _farm: farm,
            _serving: serving,
        }
    }

    fn config(&self, host: &str, ca_file: Option<&Path>) -> HttpsGetConfig {
        HttpsGetConfig {
            url: url(host, self.port),
            ca_file: Some(ca_file.unwrap_or(&self.roots).to_owned()),
        }
    }
}

fn url(host: &str, port: u16) -> Uri {
    format!("https://{host}:{port}/auth").parse().unwrap()
}

async fn ask(
    asker: &HttpsGet,
    config: &HttpsGetConfig,
    password: &str,
) -> Result<bool, HttpsGetError> {
    let alice = BrokerUser::parse("alice").unwrap();
    asker
        .accepts(config, &alice, &Secret::new(password.to_owned()))
        .await
}

/// The name in members' certificates can't be resolved, so this connects by address and checks
/// the name.
async fn status(web: &Web, password: &str) -> u16 {
    let trust = TlsConnector::from(pki::https_client_config(&web.roots).unwrap());
    let name = ServerName::try_from(pki::MEMBER_DNS_NAME).unwrap();
    let tcp = TcpStream::connect(("127.0.0.1", web.port)).await.unwrap();
    let stream = trust.connect(name, tcp).await.unwrap();
    let alice = BrokerUser::parse("alice").unwrap();
    let credentials = basic(&alice, &Secret::new(password.to_owned()));
    let url = url(pki::MEMBER_DNS_NAME, web.port);
    let request = http_client::request_for(&url, Some(&credentials)).body(String::new());
    let answer = http_client::send_on(stream, request.unwrap()).await;
    answer.unwrap().response.status().as_u16()
}

#[tokio::test]
async fn only_the_right_password_is_accepted() {
    let web = Web::start("HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n").await;
    assert_eq!(status(&web, "pw:ä").await, 204);
    assert_eq!(status(&web, "wrong").await, 401);
}

#[tokio::test]
async fn server_whose_own_certificate_is_in_ca_file_needs_no_ca_and_no_name() {
    let web = Web::start("HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n").await;
    let asker = HttpsGet::default();
    let config = web.config("127.0.0.1", Some(&web.certificate));
    assert!(ask(&asker, &config, "pw:ä").await.unwrap());
    assert!(!ask(&asker, &config, "wrong").await.unwrap());
}

#[test]
fn only_two_statuses_mean_a_wrong_password() {
    for status in 100..=599 {
        let expected = match status {
            200..=299 => Some(true),
            401 | 403 => Some(false),
            _ => None,
        };
        assert_eq!(is_accepted(status).ok(), expected, "{status}");
    }
}

#[tokio::test]
async fn nothing_is_sent_to_a_server_with_an_untrusted_certificate() {
    let web = Web::start("HTTP/1.1 200 OK\r\n\r\n").await;
    let asker = HttpsGet::default();
    // The certificate is not valid for the dialled address.
    let by_address = ask(&asker, &web.config("127.0.0.1", None), "pw:ä").await;
    assert!(
        matches!(by_address, Err(HttpsGetError::Network { .. })),
        "{by_address:?}"
    );
    let elsewhere = Farm::of_today("elsewhere");
    let roots = elsewhere.files(pki::Role::Broker, "web2").join("roots.pem");
    let foreign = ask(&asker, &web.config("127.0.0.1", Some(&roots)), "pw:ä").await;
    assert!(
        matches!(foreign, Err(HttpsGetError::Network { .. })),
        "{foreign:?}"
    );
    let none = ask(
        &asker,
        &web.config("127.0.0.1", Some(Path::new("/nonexistent"))),
        "x",
    )
    .await;
    assert!(matches!(none, Err(HttpsGetError::Trust(_))), "{none:?}");
}

#[test]
fn root_files_are_read_again_only_if_they_change() {
    let farm = Farm::of_today("web");
    let roots = |node| farm.files(pki::Role::Broker, node).join("roots.pem");
    let (one, two) = (roots("web1"), roots("web2"));
    let asker = HttpsGet::default();
    let load = || [&one, &two].map(|file| asker.trust(file).unwrap());
    let [first, second] = load();
    let changed = File::open(&two).unwrap();
    changed.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    let [same, new] = load();
    assert!(Arc::ptr_eq(&first, &same) && !Arc::ptr_eq(&second, &new));
}

#[tokio::test]
async fn silent_and_unreachable_servers_time_out() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let web = Web::start("").await;
    let mut config = web.config("127.0.0.1", None);
    config.url = url("127.0.0.1", listener.local_addr().unwrap().port());
    let asker = HttpsGet {
        deadline: Duration::from_millis(100),
        ..HttpsGet::default()
    };
    let silent = ask(&asker, &config, "pw").await;
    assert!(
        matches!(silent, Err(HttpsGetError::TimedOut(_))),
        "{silent:?}"
    );
    drop(listener);
    let away = ask(&HttpsGet::default(), &config, "pw").await;
    assert!(
        matches!(away, Err(HttpsGetError::Network { .. })),
        "{away:?}"
    );
}

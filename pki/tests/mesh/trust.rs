//! Tests of mutual authentication: valid peers are accepted, all others are refused.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use pki::{Expect, IdentityPublisher, Role};
use runtime::{Clock, UnixTime};
use rustls::client::WebPkiServerVerifier;
use rustls::time_provider::TimeProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, HandshakeKind, RootCertStore, ServerConfig, SupportedProtocolVersion};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::farm::{DAY, Echo, Farm, Talk, any_member, connect_text, load, node, uri};
use crate::logs::Logs;
use crate::wait::{TIMEOUT, within};

#[tokio::test]
async fn all_roles_can_connect_and_know_the_identity_of_the_peer() {
    let farm = Farm::new("office");
    for role in Role::ALL {
        let server = farm.member(role, "srv.example.org");
        let echo = Echo::start(server.clone());
        let client = farm.member(role, "cli");
        let expect = node(role, "srv.example.org");
        let (mut talk, hello) = Talk::begin(echo.address, &expect, &client).await.unwrap();
        let serial = client.borrow().serial().to_owned();
        assert_eq!(
            hello,
            format!("hello x2gofarm://office/{role}/cli {serial}")
        );
        assert_eq!(talk.peer().subject, *server.borrow().subject());
        assert_eq!(talk.peer().serial, server.borrow().serial());
        assert_eq!(talk.peer().not_after, server.borrow().not_after());
        assert_eq!(talk.peer().address, echo.address);
        assert_eq!(talk.ask("how are you").await.unwrap(), "how are you");
    }
}

#[tokio::test]
async fn clients_without_a_certificate_of_a_member_are_refused() {
    let (farm, foreign) = (Farm::new("office"), Farm::new("office"));
    let member = |dir: &Path| raw_client(&farm, Some(dir), &TLS13);
    let foreign = foreign.issue(Role::Broker, "evil", DAY).directory;
    let unnamed = farm.member_with_custom_leaf("unnamed", |_| {});
    let half = farm.member_with_custom_leaf("half", |params| {
        let names = &mut params.subject_alt_names;
        names.push(uri("x2gofarm://office/agent/half"));
        params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    });
    let mut http_1 = raw_client(&farm, None, &TLS13);
    http_1.alpn_protocols = vec![b"http/1.1".to_vec()];
    let unknown = "its certificate comes from an unknown issuer";
    for (client, reason, alert) in [
        (member(&foreign), unknown, "UnknownCA"),
        (
            member(&farm.forged_member("forged")),
            unknown,
            "DecryptError",
        ),
        (
            member(&unnamed),
            "does not name a member: it has no URI x2gofarm://FARM/ROLE/NODE",
            "",
        ),
        (
            member(&member_of_another_farm(&farm)),
            "it is x2gofarm://lab/broker/spy, not a member of our farm office",
            "",
        ),
        (
            member(&half),
            "does not allow extended key usage for client authentication",
            "received fatal alert",
        ),
        (
            raw_client(&farm, None, &TLS13),
            "it sent no certificate",
            "CertificateRequired",
        ),
        (
            http_1,
            "the TLS handshake failed: peer doesn't support",
            "NoApplicationProtocol",
        ),
        (
            raw_client(&farm, None, &TLS12),
            "the TLS handshake failed: peer is incompatible",
            "ProtocolVersion",
        ),
    ] {
        let error = refused(&farm, client, reason).await;
        assert!(error.contains(alert), "{reason}: {error}");
    }
}

#[tokio::test]
async fn clients_are_refused_before_and_after_the_validity_of_their_certificate() {
    let farm = Farm::new("office");
    let old = farm.member_for(Role::Agent, "old", DAY);
    let echo = Echo::start(farm.member(Role::Broker, "srv"));
    let open = Talk::begin(echo.address, &any_member(), &old).await;
    farm.manual_clock.advance(2 * DAY);
    let early = farm.issue(Role::Agent, "early", DAY).directory;
    let old = farm.member_dir(Role::Agent, "old");
    for (dir, reason) in [
        (old, "its certificate expired at 2026-11-23T07:30:00Z"),
        (
            early,
            "its certificate is not valid yet, only from 2026-11-24T07:28:00Z; check the system",
        ),
    ] {
        let client = raw_client(&farm, Some(&dir), &TLS13);
        let error = refused(&farm, client, reason).await;
        assert_eq!(error, "received fatal alert: CertificateExpired");
        farm.manual_clock.set(crate::farm::start());
    }
    let (mut open, _) = open.unwrap();
    let answer = open.ask("open connections continue").await;
    assert_eq!(answer.unwrap(), "open connections continue");
}

#[tokio::test]
async fn errors_that_differ_only_in_a_date_cause_one_warning() {
    let farm = Farm::new("office");
    let old = farm.issue(Role::Agent, "old", DAY).directory;
    let older = farm.issue(Role::Agent, "older", 2 * DAY).directory;
    farm.manual_clock.advance(3 * DAY);
    let logs = Logs::capture();
    let echo = Echo::start(farm.member(Role::Broker, "srv"));
    for (dir, end) in [(old, "2026-11-23"), (older, "2026-11-24")] {
        let connector = TlsConnector::from(Arc::new(raw_client(&farm, Some(&dir), &TLS13)));
        let tcp = TcpStream::connect(echo.address).await.unwrap();
        let name = pki::MEMBER_DNS_NAME.try_into().unwrap();
        let _refused = connector.connect(name, tcp).await;
        logs.wait_for(&format!("expired at {end}")).await;
    }
    assert_eq!(logs.count("connections refused"), 1, "{:#?}", logs.lines());
}

/// Creates a member of another farm with the root of this one.
fn member_of_another_farm(farm: &Farm) -> PathBuf {
    farm.member_with_custom_leaf("spy", |params| {
        let names = &mut params.subject_alt_names;
        names.push(uri("x2gofarm://lab/broker/spy"));
    })
}

/// Connects, and returns the error of the client. Checks that the server logs the reason, and still
/// accepts a valid client.
async fn refused(farm: &Farm, config: ClientConfig, reason: &str) -> String {
    let logs = Logs::capture();
    let echo = Echo::start(farm.member(Role::Broker, "srv"));
    let tcp = TcpStream::connect(echo.address).await.unwrap();
    let name = pki::MEMBER_DNS_NAME.try_into().unwrap();
    let connector = TlsConnector::from(Arc::new(config));
    let error = match connector.connect(name, tcp).await {
        Err(error) => error.to_string(),
        Ok(mut tls) => match within("not refused", tls.read(&mut [0; 10])).await {
            Ok(0) => "the connection was closed".to_owned(),
            Ok(read) => panic!("was let in and got {read} bytes"),
            Err(error) => error.to_string(),
        },
    };
    logs.wait_for(reason).await;
    logs.wait_for("WARN").await;
    let good = farm.member(Role::Agent, "good");
    let accepted = Talk::begin(echo.address, &any_member(), &good).await;
    accepted.unwrap();
    error
}

/// The clock of the farm, as rustls wants it.
#[derive(Debug)]
struct FarmTime(Clock);

impl TimeProvider for FarmTime {
    fn current_time(&self) -> Option<UnixTime> {
        Some(self.0.now())
    }
}

/// Returns a rustls client configuration without the checks and settings of this crate.
fn raw_client(
    farm: &Farm,
    member: Option<&Path>,
    version: &'static SupportedProtocolVersion,
) -> ClientConfig {
    use rustls_pki_types::pem::PemObject;
    use rustls_pki_types::{CertificateDer, PrivateKeyDer};
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut roots = RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_file(farm.ca().join("root.crt")).unwrap())
        .unwrap();
    let verifier = WebPkiServerVerifier::builder_with_provider(roots.into(), provider.clone());
    let builder =
        ClientConfig::builder_with_details(provider, Arc::new(FarmTime(farm.clock.clone())))
            .with_protocol_versions(&[version])
            .unwrap()
            .with_webpki_verifier(verifier.build().unwrap());
    let Some(dir) = member else {
        return builder.with_no_client_auth();
    };
    let chain = CertificateDer::pem_file_iter(dir.join("leaf.crt")).unwrap();
    let key = PrivateKeyDer::from_pem_file(dir.join("leaf.key")).unwrap();
    builder
        .with_client_auth_cert(chain.map(Result::unwrap).collect(), key)
        .unwrap()
}

#[tokio::test]
async fn server_does_not_support_resumption() {
    let farm = Farm::new("office");
    let echo = Echo::start(farm.member(Role::Broker, "srv"));
    farm.issue(Role::Agent, "cli", DAY);
    // This client would resume, which is the default of rustls.
    let config = raw_client(&farm, Some(&farm.member_dir(Role::Agent, "cli")), &TLS13);
    let connector = TlsConnector::from(Arc::new(config));
    for _ in 0..2 {
        let tcp = TcpStream::connect(echo.address).await.unwrap();
        let name = pki::MEMBER_DNS_NAME.try_into().unwrap();
        let mut tls = connector.connect(name, tcp).await.unwrap();
        within("no greeting", tls.read_exact(&mut [0; 20]))
            .await
            .unwrap();
        let session = tls.get_ref().1;
        assert_eq!(session.handshake_kind(), Some(HandshakeKind::Full));
        assert_eq!(session.tls13_tickets_received(), 0);
    }
}

#[tokio::test]
async fn client_never_resumes() {
    use tokio::io::AsyncWriteExt;
    let farm = Farm::new("office");
    let client = farm.member(Role::Agent, "cli");
    let server = farm.issue(Role::Broker, "srv", DAY).directory;
    // This server supports resumption, which is the default of rustls.
    let key = server.join("leaf.key");
    let config = pki::https_server_config(&server.join("leaf.crt"), &key).unwrap();
    let mut config = ServerConfig::clone(&config);
    config.alpn_protocols.clear();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let connector = TlsConnector::from(client.borrow().client_config());
    for _ in 0..2 {
        let (near, far) = tokio::io::duplex(16 * 1024);
        let name = pki::MEMBER_DNS_NAME.try_into().unwrap();
        let (ours, theirs) = tokio::join!(connector.connect(name, near), acceptor.accept(far));
        let (mut ours, mut theirs) = (ours.unwrap(), theirs.unwrap());
        theirs.write_all(b"tickets come before this").await.unwrap();
        theirs.flush().await.unwrap();
        within("no bytes", ours.read_exact(&mut [0; 24]))
            .await
            .unwrap();
        let session = ours.get_ref().1;
        assert!(
            session.tls13_tickets_received() > 0,
            "the server did not offer resumption"
        );
        assert_eq!(session.handshake_kind(), Some(HandshakeKind::Full));
    }
}

#[tokio::test]
async fn connection_to_another_member_is_refused() {
    let farm = Farm::new("office");
    let echo = Echo::start(farm.member(Role::Agent, "web1"));
    let client = farm.member(Role::Broker, "replica");
    let address = echo.address;
    let found = "x2gofarm://office/agent/web1";
    let connected = || format!("connected to {found}");
    let wrong = |wanted: &str| format!("no TLS connection to {wanted} at {address}: it is {found}");
    let table = [
        (node(Role::Agent, "web1"), connected()),
        (Expect::AnyOf(&[Role::Agent]), connected()),
        (node(Role::Agent, "web2"), wrong("agent web2")),
        (node(Role::Broker, "web1"), wrong("broker web1")),
        (
            Expect::AnyOf(&[Role::Broker, Role::Operator]),
            wrong("any broker or operator"),
        ),
    ];
    for (expect, expected) in table {
        let result = pki::mesh_connect(address, &expect, &client, TIMEOUT).await;
        assert_eq!(connect_text(result), expected);
    }
}

#[tokio::test]
async fn server_with_an_invalid_certificate_is_refused() {
    let farm = Farm::new("office");
    let client = farm.member(Role::Broker, "replica");
    let spy = load(&member_of_another_farm(&farm), &farm.clock);
    let foreign = Farm::new("office").member(Role::Agent, "web1");
    let expired = farm.member_for(Role::Agent, "web1", DAY);
    farm.manual_clock.advance(2 * DAY);
    for (client, server, reason) in [
        (
            &client,
            foreign,
            "its certificate comes from an unknown issuer, not from the root of this farm",
        ),
        (
            &client,
            expired,
            "its certificate expired at 2026-11-23T07:30:00Z",
        ),
        (
            &spy,
            farm.member(Role::Agent, "web1"),
            "it is x2gofarm://office/agent/web1, not a member of our farm lab",
        ),
    ] {
        let echo = Echo::start(server);
        let wanted = node(Role::Agent, "web1");
        let result = pki::mesh_connect(echo.address, &wanted, client, TIMEOUT).await;
        let start = format!("no TLS connection to agent web1 at {}", echo.address);
        let expected = format!("{start}: {reason}");
        assert_eq!(connect_text(result), expected);
    }
}

#[tokio::test]
async fn error_names_the_member_the_address_and_the_reason() {
    let farm = Farm::new("office");
    let client = farm.member(Role::Broker, "replica");
    let wanted = node(Role::Agent, "web1");

    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = free.local_addr().unwrap();
    let short = Duration::from_millis(50);
    // The socket listens but never accepts: the TCP connection succeeds, and TLS waits.
    let result = pki::mesh_connect(address, &wanted, &client, short).await;
    assert_eq!(
        connect_text(result),
        format!(
            "no TLS connection to agent web1 at {address}: it did not finish the handshake within \
             50ms"
        )
    );
    drop(free);
    let result = pki::mesh_connect(address, &wanted, &client, TIMEOUT).await;
    let expected = format!(
        "no TLS connection to agent web1 at {address}: the connection failed: Connection refused \
         (os error 111)"
    );
    assert_eq!(connect_text(result), expected);

    let plain = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = plain.local_addr().unwrap();
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(async move {
        let (mut tcp, _) = plain.accept().await.unwrap();
        tokio::io::AsyncWriteExt::write_all(&mut tcp, b"SSH-2.0-OpenSSH_9.2\r\n")
            .await
            .unwrap();
        tcp.read_to_end(&mut Vec::new()).await.unwrap();
    });
    let result = pki::mesh_connect(address, &wanted, &client, TIMEOUT).await;
    let expected = format!("no TLS connection to agent web1 at {address}: it does not speak TLS");
    assert_eq!(connect_text(result), expected);
}

#[tokio::test]
async fn revocation_ends_open_connections_and_refuses_new_ones() {
    let farm = Farm::new("office");
    let (revoked, other) = (
        farm.member(Role::Agent, "s1"),
        farm.member(Role::Agent, "s2"),
    );
    let dir = farm.issue(Role::Broker, "srv", DAY).directory;
    let load = || pki::load_identity(&dir, &farm.clock).unwrap();
    let (publisher, server) = IdentityPublisher::new(load());
    let echo = Echo::start(server);
    let begin = async |who| Talk::begin(echo.address, &any_member(), who).await;
    let (mut talk, _) = begin(&revoked).await.unwrap();
    let (mut others, _) = begin(&other).await.unwrap();

    farm.run_ca("revoke s1");
    std::fs::copy(farm.ca().join("service/revoked"), dir.join("revoked")).unwrap();
    publisher.publish(load());

    assert!(talk.is_closed().await);
    assert_eq!(others.ask("still here").await.unwrap(), "still here");
    begin(&revoked).await.unwrap_err();
    begin(&other).await.unwrap();
    // It refuses to start with its own revoked certificate, and to connect to one.
    let s1 = farm.member_dir(Role::Agent, "s1");
    std::fs::copy(farm.ca().join("service/revoked"), s1.join("revoked")).unwrap();
    let error = pki::load_identity(&s1, &farm.clock)
        .unwrap_err()
        .to_string();
    assert!(error.contains("leaf.crt was revoked"), "{error}");
    let echo = Echo::start(revoked);
    let (_, server) = IdentityPublisher::new(load());
    let error = Talk::begin(echo.address, &any_member(), &server).await;
    let error = error.unwrap_err();
    assert!(error.ends_with("its certificate was revoked"), "{error}");
}

#[tokio::test]
async fn listener_can_give_a_revoked_member_time_for_its_last_answer() {
    let farm = Farm::new("office");
    let leaving = farm.member(Role::Agent, "s1");
    let dir = farm.issue(Role::Broker, "srv", DAY).directory;
    let load = || pki::load_identity(&dir, &farm.clock).unwrap();
    let (publisher, server) = IdentityPublisher::new(load());
    let limits = pki::ListenerLimits {
        after_revocation: DAY,
        ..Default::default()
    };
    let echo = Echo::start_with(server, limits);
    let begin = async || Talk::begin(echo.address, &any_member(), &leaving).await;
    let (mut talk, _) = begin().await.unwrap();

    farm.run_ca("revoke s1");
    std::fs::copy(farm.ca().join("service/revoked"), dir.join("revoked")).unwrap();
    publisher.publish(load());

    begin().await.unwrap_err();
    assert_eq!(talk.ask("done?").await.unwrap(), "done?");
    tokio::time::pause();
    tokio::time::advance(DAY).await;
    tokio::time::resume();
    assert!(talk.is_closed().await);
}

#[tokio::test]
async fn revocation_ends_a_connection_that_has_outlived_its_certificate() {
    let farm = Farm::new("office");
    let dir = farm.issue(Role::Broker, "srv", 300 * DAY).directory;
    let load = || pki::load_identity(&dir, &farm.clock).unwrap();
    let (publisher, server) = IdentityPublisher::new(load());
    let echo = Echo::start(server);
    let begin = async |name| {
        let member = farm.member_for(Role::Agent, name, DAY);
        let begun = Talk::begin(echo.address, &any_member(), &member).await;
        begun.unwrap().0
    };
    let (mut talk, mut others) = (begin("s1").await, begin("s11").await);
    // After two renewals, the CA no longer knows the first certificate.
    for _ in 0..2 {
        farm.manual_clock.advance(2 * DAY);
        farm.issue(Role::Agent, "s1", DAY);
    }

    farm.run_ca("revoke s1");
    std::fs::copy(farm.ca().join("service/revoked"), dir.join("revoked")).unwrap();
    publisher.publish(load());

    assert!(talk.is_closed().await);
    assert_eq!(others.ask("still here").await.unwrap(), "still here");
    let mut rejoined = begin("s1").await;
    assert_eq!(rejoined.ask("back").await.unwrap(), "back");
}

//! Tests that clients without a valid certificate can't disturb a listener.

use std::net::SocketAddr;
use std::time::Duration;

use pki::{IdentityWatch, ListenerLimits, Role};
use rustls::ClientConnection;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::farm::{Echo, Farm, Talk, any_member};
use crate::logs::Logs;
use crate::wait::{TIMEOUT, wait_for, within};

/// A listener, and a member that it must always accept.
struct ListenerSite {
    farm: Farm,
    echo: Echo,
    good: IdentityWatch,
}

impl ListenerSite {
    fn new(limits: ListenerLimits) -> Self {
        let farm = Farm::new("office");
        Self {
            echo: Echo::start_with(farm.member(Role::Broker, "srv"), limits),
            good: farm.member(Role::Agent, "good"),
            farm,
        }
    }

    async fn talk(&self) -> Result<Talk, String> {
        let begun = Talk::begin(self.echo.address, &any_member(), &self.good).await;
        begun.map(|(talk, _)| talk)
    }

    async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.echo.address).await.unwrap()
    }

    /// Sends only the first message of a handshake from another address of the loopback network.
    async fn stall(&self, source: [u8; 4]) -> TcpStream {
        let name: rustls_pki_types::ServerName<'_> = pki::MEMBER_DNS_NAME.try_into().unwrap();
        let config = self.good.borrow().client_config();
        let mut hello = Vec::new();
        let mut tls = ClientConnection::new(config, name).unwrap();
        tls.write_tls(&mut hello).unwrap();
        let mut tcp = connect_from(source, self.echo.address).await;
        tcp.write_all(&hello).await.unwrap();
        tcp
    }
}

async fn reads_until_closed(tcp: &mut TcpStream) -> Vec<u8> {
    let mut answer = Vec::new();
    let closed = tcp.read_to_end(&mut answer);
    // Both an alert and a reset are valid.
    let _end = within("the listener keeps the connection", closed).await;
    answer
}

#[tokio::test]
async fn non_tls_data_is_refused_and_logged() {
    let site = ListenerSite::new(ListenerLimits::default());
    let table: [&[u8]; 5] = [
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
        b"SSH-2.0-OpenSSH_9.2\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        &[0; 64],
        &[0xff; 20_000],
    ];
    for bytes in table {
        let logs = Logs::capture();
        let mut tcp = site.connect().await;
        // The listener may close before everything is written.
        let _written = tcp.write_all(bytes).await;
        let answer = reads_until_closed(&mut tcp).await;
        assert!(answer.len() < 10, "at most an alert: {answer:?}");
        logs.wait_for("it does not speak TLS").await;
        site.talk().await.unwrap();
    }
}

#[tokio::test]
async fn port_check_causes_no_warning() {
    let logs = Logs::capture();
    let site = ListenerSite::new(ListenerLimits::default());
    drop(site.connect().await);
    logs.wait_for("it closed the connection during the handshake")
        .await;
    assert_eq!(logs.count("WARN"), 0, "{:#?}", logs.lines());
}

#[tokio::test]
async fn silent_client_is_disconnected_after_the_timeout() {
    let logs = Logs::capture();
    let site = ListenerSite::new(ListenerLimits {
        handshake_timeout: Duration::from_millis(100),
        ..ListenerLimits::default()
    });
    let mut silent = site.connect().await;
    site.talk().await.unwrap();
    assert_eq!(reads_until_closed(&mut silent).await, b"");
    logs.wait_for("it did not finish the handshake within 100ms")
        .await;
}

/// Connects from another address of the loopback network.
async fn connect_from(source: [u8; 4], address: SocketAddr) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((source, 0).into()).unwrap();
    within("no TCP connection", socket.connect(address))
        .await
        .unwrap()
}

/// Returns whether the listener has closed the connection.
fn is_closed(tcp: &TcpStream) -> bool {
    let read = tcp.try_read(&mut [0; 16]);
    !matches!(read, Err(error) if error.kind() == std::io::ErrorKind::WouldBlock)
}

#[tokio::test]
async fn silent_connections_of_one_source_use_at_most_half_of_the_limit() {
    let site = ListenerSite::new(ListenerLimits {
        unfinished: 64,
        handshake_timeout: 3 * TIMEOUT,
        ..ListenerLimits::default()
    });
    let mut flood = Vec::new();
    for _ in 0..400 {
        flood.push(connect_from([127, 0, 0, 2], site.echo.address).await);
    }
    wait_for(|| {
        let open = flood.iter().filter(|tcp| !is_closed(tcp)).count();
        match open {
            32 => Ok(()),
            _ => Err(format!("{open} of 400 are still open, not 32")),
        }
    })
    .await;
    site.talk().await.unwrap();
}

#[tokio::test]
async fn stalled_handshakes_of_one_source_do_not_block_others() {
    let site = ListenerSite::new(ListenerLimits {
        handshakes: 4,
        handshake_timeout: 3 * TIMEOUT,
        ..ListenerLimits::default()
    });
    let mut stalled = Vec::new();
    for _ in 0..20 {
        stalled.push(site.stall([127, 0, 0, 2]).await);
    }
    // Two clients get the answer of the server and stall; the others wait for a permit.
    wait_for(|| {
        let is_answered = |tcp: &TcpStream| tcp.try_read(&mut [0; 8]).is_ok();
        let answered = stalled.iter().any(is_answered);
        answered
            .then_some(())
            .ok_or("no client got an answer".into())
    })
    .await;
    site.talk().await.unwrap();
}

#[tokio::test]
async fn several_sources_do_not_block_others() {
    let site = ListenerSite::new(ListenerLimits {
        unfinished: 64,
        handshakes: 4,
        handshake_timeout: 3 * TIMEOUT,
        ..ListenerLimits::default()
    });
    let mut stalled = Vec::new();
    for source in [2, 2, 3, 3] {
        let tcp = site.stall([127, 0, 0, source]).await;
        within("no answer", tcp.readable()).await.unwrap();
        stalled.push(tcp);
    }
    // They have all permits.
    site.talk().await.unwrap();
    let mut silent = Vec::new();
    for _ in 0..50 {
        for source in [4, 5] {
            silent.push(connect_from([127, 0, 0, source], site.echo.address).await);
        }
    }
    site.talk().await.unwrap();
}

#[tokio::test]
async fn many_simultaneous_members_are_all_accepted() {
    let site = ListenerSite::new(ListenerLimits {
        handshakes: 4,
        ..ListenerLimits::default()
    });
    let mut storm = JoinSet::new();
    for _ in 0..100 {
        let (address, good) = (site.echo.address, site.good.clone());
        storm.spawn(async move { Talk::begin(address, &any_member(), &good).await });
    }
    let mut open = Vec::new();
    while let Some(talk) = within("the storm hangs", storm.join_next()).await {
        open.push(talk.unwrap().unwrap());
    }
    assert_eq!(open.len(), 100);
}

#[tokio::test]
async fn finished_and_failed_handshakes_release_their_permits() {
    let site = ListenerSite::new(ListenerLimits {
        unfinished: 4,
        handshakes: 2,
        ..ListenerLimits::default()
    });
    let mut open = Vec::new();
    for _ in 0..10 {
        let mut tcp = site.connect().await;
        tcp.write_all(b"no TLS").await.unwrap();
        tcp.shutdown().await.unwrap();
        reads_until_closed(&mut tcp).await;
        open.push(site.talk().await.unwrap());
    }
}

#[tokio::test]
async fn connections_above_the_limits_are_closed() {
    let logs = Logs::capture();
    let site = ListenerSite::new(ListenerLimits {
        connections: 6,
        ..ListenerLimits::default()
    });
    let other = site.farm.member(Role::Agent, "other");
    let third = site.farm.member(Role::Agent, "third");
    let talk_as = async |member: &IdentityWatch| {
        let begun = Talk::begin(site.echo.address, &any_member(), member).await;
        begun.map(|(talk, _)| talk)
    };
    let mut open = Vec::new();
    for _ in 0..3 {
        open.push(site.talk().await.unwrap());
    }
    // A member gets at most half of the connections, and the others keep theirs.
    site.talk().await.unwrap_err();
    logs.wait_for("all 3 connections are in use").await;
    for _ in 0..3 {
        open.push(talk_as(&other).await.unwrap());
    }
    talk_as(&third).await.unwrap_err();
    logs.wait_for("all 6 connections are in use").await;
    for talk in &mut open {
        assert_eq!(talk.ask("still in").await.unwrap(), "still in");
    }
    drop(open.remove(0));
    let end = Instant::now() + TIMEOUT;
    while site.talk().await.is_err() {
        assert!(Instant::now() < end, "no connection although one ended");
    }
}

#[tokio::test]
async fn stopped_listener_refuses_connections() {
    let mut site = ListenerSite::new(ListenerLimits::default());
    let mut open = site.talk().await.unwrap();
    site.echo.stop();
    let end = Instant::now() + TIMEOUT;
    while TcpStream::connect(site.echo.address).await.is_ok() {
        assert!(Instant::now() < end, "the port is still open");
    }
    assert!(open.is_closed().await);
}

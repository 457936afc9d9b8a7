//! A relay between KDrive and its client, which lets the screen change its size only while nothing is drawn.
//!
//! KDrive keeps its queue of pictures across a resize, and then writes their old coordinates into a smaller table. Its
//! client also resizes twice without need after each connection.
//!
//! Symptom: a session with moving pictures crashes or hangs when the window shrinks, or just after a resume. Affects
//! x2gokdrive 0.0.0.3 with x2gokdriveclient 0.0.0.1.

use std::future::pending;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io, thread};

use agent::host::sockets::tcp_client_user;
use anyhow::{Context as _, Result, ensure};
use nix::unistd::getuid;
use runtime::sha256;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use x11rb::rust_connection::RustConnection;

use super::drawing::{KDrive, PendingGrab};

/// A message of the client.
type Record = [u8; RECORD_BYTES];
/// Width and height, as the client has encoded them.
type Size = [u8; 4];

#[derive(Debug, PartialEq, Eq)]
enum Event {
    Resize(Size),
    Input,
    /// It may ask for pictures.
    Other,
    /// The records after this one may be data of another format.
    Unknown,
}

/// Whether bytes of KDrive are on their way to the client.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Traffic {
    Flowing,
    IdleSince(Instant),
}

/// The way from the client to KDrive.
struct EventFilter<'a> {
    kdrive: &'a KDrive,
    from_client: BufReader<ReadHalf<'a>>,
    to_server: WriteHalf<'a>,
    traffic: watch::Receiver<Traffic>,
    record: Record,
    n_read: usize,
    /// None until the first resize, without which KDrive sends no picture.
    size: Option<Size>,
}

struct PendingResize {
    size: Size,
    grab: Grab,
    next_check: Instant,
}

enum Grab {
    Requested(PendingGrab),
    Held {
        /// None if the display refuses connections.
        _connection: Option<Box<RustConnection>>,
        until: Instant,
    },
}

/// Starts a thread that serves one client, and returns its port on 127.0.0.1. A failure is written to `log`.
pub(crate) fn start(kdrive: KDrive, log: PathBuf) -> Result<u16> {
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    listener.set_nonblocking(true)?;
    let port = listener.local_addr()?.port();
    // On the caller's thread, any blocking call to the grabbed display would be a deadlock.
    thread::spawn(move || runtime::process::block_on(serve(listener, &kdrive, log)));
    Ok(port)
}

async fn serve(listener: std::net::TcpListener, kdrive: &KDrive, log: PathBuf) -> Result<()> {
    let cookie = runtime::hex(&kdrive.display.cookie);
    let accepted = accept_own_client(TcpListener::from_std(listener)?, &cookie);
    let mut client = timeout(ACCEPT_TIMEOUT, accepted).await??;
    // The client ends when its connection closes, so the reason is written first.
    if let Err(error) = relay(&mut client, kdrive, &cookie).await {
        fs::write(log, format!("{error:#}"))?;
    }
    Ok(())
}

/// KDrive accepts only one connection, even if that has a wrong cookie.
async fn accept_own_client(listener: TcpListener, cookie: &str) -> io::Result<TcpStream> {
    loop {
        let (mut client, address) = listener.accept().await?;
        // If the kernel does not list its sockets, the cookie alone decides.
        let user = tcp_client_user(address, listener.local_addr()?.port());
        if matches!(user, Ok(Some(user)) if user != getuid().as_raw()) {
            continue;
        }
        let mut offered = vec![0; cookie.len()];
        // Unlike the cookies, their digests can be compared without leaking anything through timing.
        if let Ok(Ok(_)) = timeout(COOKIE_TIMEOUT, client.read_exact(&mut offered)).await
            && sha256::<32>(&offered) == sha256::<32>(cookie.as_bytes())
        {
            return Ok(client);
        }
    }
}

/// Returns when either side has closed its connection.
async fn relay(client: &mut TcpStream, kdrive: &KDrive, cookie: &str) -> Result<()> {
    let server = TcpStream::connect((Ipv4Addr::LOCALHOST, kdrive.port)).await;
    let mut server = server.context("KDrive accepts no connection")?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    server.write_all(cookie.as_bytes()).await?;
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    let (report, traffic) = watch::channel(Traffic::IdleSince(Instant::now()));
    let events = EventFilter {
        kdrive,
        from_client: BufReader::new(from_client),
        to_server,
        traffic,
        record: [0; RECORD_BYTES],
        n_read: 0,
        size: None,
    };
    tokio::select! {
        ended = forward_pictures(from_server, to_client, &report) => Ok(ended?),
        ended = events.forward() => ended,
    }
}

async fn forward_pictures(
    mut from_server: ReadHalf<'_>,
    mut to_client: WriteHalf<'_>,
    traffic: &watch::Sender<Traffic>,
) -> io::Result<()> {
    let mut buffer = Vec::with_capacity(PICTURE_BUFFER_BYTES);
    while from_server.read_buf(&mut buffer).await? > 0 {
        traffic.send_replace(Traffic::Flowing);
        to_client.write_all(&buffer).await?;
        traffic.send_replace(Traffic::IdleSince(Instant::now()));
        buffer.clear();
    }
    Ok(())
}

impl EventFilter<'_> {
    async fn forward(mut self) -> Result<()> {
        if self.read_up_to(KNOWN_GREETING.len()).await? && self.record.starts_with(&KNOWN_GREETING)
        {
            self.filter().await?;
        }
        let unsent = self.record.get(..self.n_read).unwrap_or_default();
        self.to_server.write_all(unsent).await?;
        tokio::io::copy_buf(&mut self.from_client, &mut self.to_server).await?;
        Ok(())
    }

    /// Returns at the end of the connection, or at an unknown record, which it has not sent.
    async fn filter(&mut self) -> Result<()> {
        let mut resize: Option<PendingResize> = None;
        loop {
            // Events must flow meanwhile: a program that has its own grab may be waiting for a key, and KDrive disconnects a
            // client after 30 s without events.
            let (kdrive, traffic) = (self.kdrive, self.traffic.clone());
            let quiet = async {
                match &mut resize {
                    Some(resize) => (resize.size, resize.wait_until_quiet(kdrive, &traffic).await),
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                is_complete = self.read_up_to(RECORD_BYTES) => if !is_complete? {
                    return Ok(());
                },
                (size, is_quiet) = quiet => {
                    self.resize_if(is_quiet, size).await?;
                    resize = None;
                    continue;
                }
            }
            match (Event::parse(&self.record), &mut resize) {
                (Event::Resize(size), Some(resize)) => resize.size = size,
                (Event::Resize(size), None) if self.size == Some(size) => {}
                (Event::Resize(size), None) => {
                    resize = Some(PendingResize {
                        size,
                        grab: Grab::Requested(kdrive.request_grab()),
                        next_check: Instant::now(),
                    });
                }
                (Event::Other, Some(resize)) => {
                    self.to_server.write_all(&self.record).await?;
                    resize.next_check = Instant::now() + SILENCE;
                }
                (Event::Input | Event::Other, _) => self.to_server.write_all(&self.record).await?,
                (Event::Unknown, Some(resize)) => {
                    let is_quiet = timeout(
                        LAST_RESIZE_TIMEOUT,
                        resize.wait_until_quiet(kdrive, &traffic),
                    )
                    .await;
                    return self.resize_if(is_quiet == Ok(true), resize.size).await;
                }
                (Event::Unknown, None) => return Ok(()),
            }
            self.n_read = 0;
        }
    }

    /// Returns false at the end of the connection. Can be cancelled.
    async fn read_up_to(&mut self, length: usize) -> io::Result<bool> {
        while let Some(rest @ [_, ..]) = self.record.get_mut(self.n_read..length) {
            match self.from_client.read(rest).await? {
                0 => return Ok(false),
                n_bytes => self.n_read += n_bytes,
            }
        }
        Ok(true)
    }

    /// If KDrive stays busy, the session keeps its size, and its programs.
    async fn resize_if(&mut self, is_quiet: bool, size: Size) -> Result<()> {
        ensure!(
            is_quiet || self.size.is_some(),
            "KDrive does not stop sending"
        );
        if is_quiet && self.size != Some(size) {
            self.traffic.mark_unchanged();
            self.to_server.write_all(&resize_record(size)).await?;
            self.size = Some(size);
            // The first picture shows that the resize is done, so that the grab may end.
            let _ = timeout(PICTURE_TIMEOUT, self.traffic.changed()).await;
        }
        Ok(())
    }
}

impl PendingResize {
    /// Returns false if KDrive stays busy. Can be cancelled.
    async fn wait_until_quiet(
        &mut self,
        kdrive: &KDrive,
        traffic: &watch::Receiver<Traffic>,
    ) -> bool {
        loop {
            match &mut self.grab {
                Grab::Requested(grab) => {
                    self.grab = Grab::Held {
                        _connection: grab.await.ok().and_then(Result::ok).map(Box::new),
                        until: Instant::now() + QUIET_TIMEOUT,
                    };
                    self.next_check = Instant::now() + SILENCE;
                }
                Grab::Held { until, .. } if *until <= Instant::now() => return false,
                Grab::Held { .. } => {
                    sleep_until(self.next_check).await;
                    self.next_check = Instant::now() + CHECK_PAUSE;
                    let is_silent = matches!(*traffic.borrow(), Traffic::IdleSince(at) if at.elapsed() >= SILENCE);
                    if is_silent && !kdrive.is_busy() {
                        return true;
                    }
                }
            }
        }
    }
}

impl Event {
    fn parse(record: &Record) -> Self {
        match *record {
            // The first resize names no monitor.
            [RESIZE, 0, 0, 0, a, b, c, d, _, 0, 0, 0, 0, ..] => Self::Resize([a, b, c, d]),
            // A needless resize is one pixel narrower than its monitor, which always has the size of the window.
            [RESIZE, 0, 0, 0, _, _, _, _, _, a, b, c, d, ..] => Self::Resize([a, b, c, d]),
            [2..=6, 0, 0, 0, ..] => Self::Input,
            // Type 9 begins a selection, whose data follows.
            [8 | 10..=17, 0, 0, 0, ..] => Self::Other,
            _ => Self::Unknown,
        }
    }
}

/// The record has its type, the size of the screen, the primary monitor, and the size and position of four monitors.
fn resize_record(size: Size) -> Vec<u8> {
    let mut record = [&[RESIZE, 0, 0, 0], size.as_slice(), &[0], &size].concat();
    record.resize(RECORD_BYTES, 0);
    record
}

const RECORD_BYTES: usize = 41;
const RESIZE: u8 = 7;
/// The client's first record begins with its type and the version of the protocol, in little-endian order.
const KNOWN_GREETING: [u8; 6] = [10, 0, 0, 0, 3, 0];
const PICTURE_BUFFER_BYTES: usize = 128 * 1024;

/// KDrive stops waiting for its client before that.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(60);
/// The client sends the cookie as soon as it is connected.
const COOKIE_TIMEOUT: Duration = Duration::from_secs(10);
/// After 100 ms without a new picture, KDrive sends the earlier ones again, without loss.
const SILENCE: Duration = Duration::from_millis(200);
const CHECK_PAUSE: Duration = Duration::from_millis(50);
/// With a video on a busy host, KDrive can be many seconds behind.
const QUIET_TIMEOUT: Duration = Duration::from_secs(60);
/// The client's events wait for this and the next timeout.
const LAST_RESIZE_TIMEOUT: Duration = Duration::from_secs(15);
const PICTURE_TIMEOUT: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{TcpListener, TcpStream};
    use std::time::Duration;

    use super::{KDrive, KNOWN_GREETING, RECORD_BYTES, resize_record, start};
    use crate::x11::Display;

    const COOKIE: &[u8] = b"07070707070707070707070707070707";

    /// A relay to a server that has no display.
    struct Fixture {
        server: TcpListener,
        port: u16,
        _folder: tempfile::TempDir,
    }

    impl Fixture {
        fn new() -> Self {
            let server = TcpListener::bind("127.0.0.1:0").unwrap();
            let folder = tempfile::tempdir().unwrap();
            let kdrive = KDrive {
                display: Display {
                    number: u32::MAX,
                    cookie: vec![7; 16],
                    authority: folder.path().join("authority"),
                },
                pid: 0,
                port: server.local_addr().unwrap().port(),
            };
            Self {
                port: start(kdrive, folder.path().join("log")).unwrap(),
                server,
                _folder: folder,
            }
        }

        fn connect(&self, cookie: &[u8]) -> TcpStream {
            let mut client = with_timeout(TcpStream::connect(("127.0.0.1", self.port)).unwrap());
            client.write_all(cookie).unwrap();
            client
        }

        fn accept(&self) -> TcpStream {
            let mut server = with_timeout(self.server.accept().unwrap().0);
            assert_receives(&mut server, COOKIE);
            server
        }
    }

    fn with_timeout(stream: TcpStream) -> TcpStream {
        let limit = Some(Duration::from_secs(60));
        stream.set_read_timeout(limit).unwrap();
        stream
    }

    #[track_caller]
    fn assert_receives(stream: &mut TcpStream, expected: &[u8]) {
        let mut received = vec![0; expected.len()];
        stream.read_exact(&mut received).unwrap();
        assert_eq!(received, expected);
    }

    fn record(start: &[u8]) -> Vec<u8> {
        let mut record = start.to_vec();
        record.resize(RECORD_BYTES, 0);
        record
    }

    /// The sizes are multiples of 256 pixels, less `narrower`.
    fn resize(side: u8, narrower: u16) -> Vec<u8> {
        let [low, high] = (u16::from(side) * 256 - narrower).to_le_bytes();
        record(&[7, 0, 0, 0, low, high, 0, side, 0, 0, side, 0, side])
    }

    #[test]
    fn only_real_changes_of_the_size_reach_the_server() {
        let fixture = Fixture::new();
        let mut client = fixture.connect(COOKIE);
        let mut server = fixture.accept();
        let key = record(&[2, 0, 0, 0, 0, 0, 0, 0, 38]);
        let first = record(&[7, 0, 0, 0, 0, 4, 0, 4]);
        for (sent, expected) in [
            (record(&KNOWN_GREETING), record(&KNOWN_GREETING)),
            (first, resize_record([0, 4, 0, 4])),
            (
                [resize(4, 1), resize(4, 0), key.clone()].concat(),
                key.clone(),
            ),
            (resize(3, 0), resize(3, 0)),
            (key.clone(), key),
        ] {
            for byte in sent {
                client.write_all(&[byte]).unwrap();
            }
            assert_receives(&mut server, &expected);
            server.write_all(b"picture").unwrap();
            assert_receives(&mut client, b"picture");
        }
        drop(client);
        assert_eq!(server.read(&mut [0]).unwrap(), 0);
    }

    #[test]
    fn unknown_protocol_passes_unchanged() {
        let selection = [record(&KNOWN_GREETING), record(&[9])].concat();
        for start in [vec![10, 0, 0, 0, 4, 0, 1], selection] {
            let fixture = Fixture::new();
            let mut client = fixture.connect(COOKIE);
            let mut server = fixture.accept();
            for sent in [start, resize(4, 1), resize(4, 1), vec![1, 2, 3]] {
                client.write_all(&sent).unwrap();
                assert_receives(&mut server, &sent);
            }
            drop(server);
            assert_eq!(client.read(&mut [0]).unwrap(), 0);
        }
    }

    #[test]
    fn client_without_the_cookie_neither_reaches_the_server_nor_displaces_the_right_one() {
        let fixture = Fixture::new();
        drop(fixture.connect(b"short"));
        let mut stranger = fixture.connect(&[b'0'; 32]);
        assert_eq!(stranger.read(&mut [0]).unwrap(), 0);
        let _client = fixture.connect(COOKIE);
        fixture.accept();
    }
}

//! Logs in to an X2Go server over SSH for the user of a browser, and runs `x2gobroker-screen` there.
//!
//! sshd decides as it does for X2Go Client, so its access rules, PAM and logind apply. See [`proto::screen`].

mod error;
mod methods;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::screen::{
    ByKeyType, CIPHERS, KEY_EXCHANGES, PROGRAM, Report, SILENCE_TIMEOUT, ScreenRequest,
};
use proto::{PublicKey, Username};
use ring::rand::{SecureRandom as _, SystemRandom};
use russh::client::{Config, Handle, Handler, Msg};
use russh::keys::ssh_key::private::Ed25519Keypair;
use russh::keys::{Algorithm, PrivateKey, PublicKeyOrCertificate};
use russh::{ChannelMsg, ChannelReadHalf, ChannelWriteHalf, Sig, cipher, kex};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};
use zeroize::Zeroizing;

use crate::auth::Person;
use crate::autologin::ecdsa_key;
use crate::farm::routes::Routes;
pub(super) use error::ScreenError;
use methods::AuthMethods;

/// The keys for one login. They exist only in the memory of this replica. The server is not chosen yet, so there is
/// one of each type.
pub(super) struct LoginKeys {
    pub(super) private: ByKeyType<PrivateKey>,
    pub(super) public: ByKeyType<PublicKey>,
}

/// A connection that sshd has accepted.
pub(super) struct SshLogin(Handle<KnownHost>);

/// A login to a server, in which the program runs. Dropping it ends both, but the desktop waits for another login.
pub(super) struct Screen {
    input: ChannelWriteHalf<Msg>,
    output: Output,
    _connection: Handle<KnownHost>,
}

/// What the program sends.
struct Output {
    channel: ChannelReadHalf,
    /// Output that followed the last report, or has arrived while input was sent.
    unread: Vec<u8>,
    has_ended: bool,
    /// The end of standard error.
    errors: Vec<u8>,
    exit_code: Option<u32>,
    is_locked: watch::Sender<bool>,
}

struct KnownHost(PublicKey);

impl LoginKeys {
    /// Returns None if the system has no random numbers.
    pub(super) fn generate() -> Option<Self> {
        let mut seed = Zeroizing::new([0; 32]);
        SystemRandom::new().fill(seed.as_mut()).ok()?;
        let private = ByKeyType {
            ed25519: PrivateKey::from(Ed25519Keypair::from_seed(&seed)),
            ecdsa: ecdsa_key().ok()?,
        };
        let public = |key: &PrivateKey| PublicKey::parse(&key.public_key().to_openssh().ok()?).ok();
        Some(Self {
            public: ByKeyType {
                ed25519: public(&private.ed25519)?,
                ecdsa: public(&private.ecdsa)?,
            },
            private,
        })
    }
}

impl SshLogin {
    /// Logs in with a key, with the answers of a person, or with both.
    pub(super) async fn new(
        stream: impl Future<
            Output = std::io::Result<impl AsyncRead + AsyncWrite + Unpin + Send + 'static>,
        >,
        host_key: &PublicKey,
        account: &Username,
        key: Option<PrivateKey>,
        person: Option<&Person>,
    ) -> Result<Self, ScreenError> {
        let connecting = async {
            let stream = stream.await?;
            let known = KnownHost(host_key.clone());
            russh::client::connect_stream(config(host_key), stream, known).await
        };
        let until = Instant::now() + LOGIN_TIMEOUT;
        let mut connection = timeout_at(until, connecting)
            .await
            .map_err(russh::Error::from)??;
        let mut methods = AuthMethods {
            connection: &mut connection,
            account: account.as_str(),
            key,
        };
        match person {
            Some(person) => methods.with_person(person).await,
            None => timeout_at(until, methods.with_key())
                .await
                .map_err(russh::Error::from)?,
        }?;
        Ok(Self(connection))
    }

    /// Runs the program, which then waits for its request.
    pub(super) async fn start(self) -> Result<Screen, ScreenError> {
        let starting = async {
            let channel = self.0.channel_open_session().await?;
            channel.exec(false, PROGRAM).await.map(|()| channel)
        };
        let channel = timeout(LOGIN_TIMEOUT, starting).await;
        let (channel, input) = channel.map_err(russh::Error::from)??.split();
        Ok(Screen {
            input,
            output: Output {
                channel,
                unread: Vec::new(),
                has_ended: false,
                errors: Vec::new(),
                exit_code: None,
                is_locked: watch::Sender::new(false),
            },
            _connection: self.0,
        })
    }
}

impl Screen {
    pub(super) async fn request(&mut self, request: ScreenRequest) -> Result<(), ScreenError> {
        let frame = request.into_frame();
        let frame = frame.ok_or_else(|| ScreenError::program("the command is too long"))?;
        // If the program has ended already, its output tells why.
        let _has_ended = self.send(&frame).await;
        Ok(())
    }

    /// Returns the next report of the program, before VNC begins.
    pub(super) async fn next_report(&mut self) -> Result<Report, ScreenError> {
        let reading = async {
            let mut output = Vec::new();
            while let Some(bytes) = self.receive().await {
                output.extend(bytes);
                if let Some((report, rest)) = split_report(&output) {
                    self.output.unread = rest.to_vec();
                    if report != Report::Locked {
                        return Ok(report);
                    }
                    self.output.is_locked.send_replace(true);
                    output.clear();
                }
                if output.len() > MAX_GREETING_BYTES {
                    return Err(ScreenError::program(
                        "your shell prints too much at a login",
                    ));
                }
            }
            Err(self
                .failure()
                .unwrap_or_else(|| ScreenError::program(NO_PROGRAMS)))
        };
        let report = timeout(START_TIMEOUT, reading).await;
        report.unwrap_or_else(|_elapsed| Err(ScreenError::program("the start takes too long")))
    }

    /// Returns whether the desktop is locked. That changes only while the output is read.
    pub(super) fn watch_lock(&self) -> watch::Receiver<bool> {
        self.output.is_locked.subscribe()
    }

    /// Has the session suspended now, instead of waiting for another login.
    pub(super) async fn suspend(&mut self) {
        let ending = async {
            // If sshd passes no signals on, the session is suspended some seconds later.
            let _has_ended = self.input.signal(Sig::TERM).await;
            self.wait_for_end().await;
        };
        let _too_late = timeout(SIGNAL_TIMEOUT, ending).await;
    }

    /// Discards the output.
    pub(super) async fn wait_for_end(&mut self) {
        while self.receive().await.is_some() {}
    }

    /// Returns the next output; None after the end. Nothing is lost if the call is cancelled.
    pub(super) async fn receive(&mut self) -> Option<Bytes> {
        if !self.output.unread.is_empty() {
            return Some(std::mem::take(&mut self.output.unread).into());
        }
        self.output.next().await
    }

    pub(super) async fn send(&mut self, bytes: &[u8]) -> Result<(), ScreenError> {
        let sent = tokio::select! {
            biased;
            sent = timeout(SILENCE_TIMEOUT, self.input.data_bytes(bytes.to_vec())) => sent,
            // russh sends nothing while its queue of output is full.
            never = self.output.collect() => match never {},
        };
        Ok(sent.map_err(russh::Error::from)??)
    }

    /// Returns why the output has ended; None if the session was suspended, has ended, or is in another browser.
    pub(super) fn failure(&self) -> Option<ScreenError> {
        let errors = String::from_utf8_lossy(&self.output.errors);
        let last = errors.lines().last().unwrap_or(NO_PROGRAMS);
        match self.output.exit_code {
            Some(0) => None,
            Some(_) if self.has_reported(&Report::Crashed) => Some(ScreenError::Crashed),
            Some(_) if self.has_reported(&Report::Hangs) => Some(ScreenError::Hangs),
            Some(_) if self.has_reported(&Report::NotInstalled) => Some(ScreenError::NotInstalled),
            Some(_) => Some(ScreenError::program(
                last.trim_start_matches("x2gobroker-screen: "),
            )),
            None => Some(russh::Error::Disconnect.into()),
        }
    }

    /// Returns whether the program has ended with this report.
    pub(super) fn has_reported(&self, report: &Report) -> bool {
        self.last_reports().contains(report)
    }

    /// Returns the reports on standard error.
    pub(super) fn last_reports(&self) -> Vec<Report> {
        let errors = String::from_utf8_lossy(&self.output.errors);
        errors.lines().filter_map(Report::parse).collect()
    }
}

impl Output {
    /// Returns the next bytes of standard output; None after the end. Nothing is lost if the call is cancelled.
    async fn next(&mut self) -> Option<Bytes> {
        while !self.has_ended {
            match self.channel.wait().await {
                Some(ChannelMsg::Data { data }) => return Some(data),
                Some(ChannelMsg::ExtendedData { data, .. }) => {
                    self.errors.extend(data);
                    self.errors
                        .drain(..self.errors.len().saturating_sub(MAX_ERROR_BYTES));
                    self.note_lock();
                }
                Some(ChannelMsg::ExitStatus { exit_status }) => self.exit_code = Some(exit_status),
                Some(ChannelMsg::Close) | None => self.has_ended = true,
                Some(_) => {}
            }
        }
        None
    }

    fn note_lock(&self) {
        let errors = String::from_utf8_lossy(&self.errors);
        let mut reports = errors.lines().filter_map(Report::parse);
        let last = reports.rfind(|report| matches!(report, Report::Locked | Report::Unlocked));
        if let Some(is_locked) = last.map(|report| report == Report::Locked) {
            self.is_locked
                .send_if_modified(|known| std::mem::replace(known, is_locked) != is_locked);
        }
    }

    /// Keeps the output for later, as long as there is room. Never returns.
    async fn collect(&mut self) -> ! {
        while self.unread.len() < 2 * WINDOW_BYTES as usize
            && let Some(bytes) = self.next().await
        {
            self.unread.extend(bytes);
        }
        pending().await
    }
}

/// Connects to sshd over the first route that works.
pub(in crate::web) async fn connect(routes: &Routes) -> std::io::Result<TcpStream> {
    let mut routes = routes.iter().peekable();
    let stream = loop {
        let route = routes.next().ok_or(std::io::ErrorKind::NotFound)?;
        let connecting = TcpStream::connect((route.host.as_str(), route.port));
        if routes.peek().is_none() {
            break connecting.await?;
        }
        if let Ok(Ok(stream)) = timeout(DIRECT_TIMEOUT, connecting).await {
            break stream;
        }
    };
    stream.set_nodelay(true)?;
    Ok(stream)
}

impl Handler for KnownHost {
    type Error = russh::Error;

    async fn check_server_key(
        &mut self,
        key: &PublicKeyOrCertificate,
    ) -> Result<bool, Self::Error> {
        let PublicKeyOrCertificate::PublicKey { key, .. } = key else {
            return Ok(false);
        };
        let known = russh::keys::PublicKey::from_openssh(self.0.as_str());
        Ok(known.is_ok_and(|known| known.key_data() == key.key_data()))
    }
}

/// Asks only for the type of the known host key, since sshd has several.
fn config(host_key: &PublicKey) -> Arc<Config> {
    let key_type = host_key.as_str().split(' ').next().unwrap_or_default();
    let mut config = Config::default();
    let preferred = &mut config.preferred;
    preferred.key = Algorithm::new(key_type).into_iter().collect();
    // The default has no ECDH, but the names that announce extensions.
    let exchanges = KEY_EXCHANGES.into_iter().flat_map(kex::Name::try_from);
    let mut exchanges = Vec::from_iter(exchanges.filter(|name| !preferred.kex.contains(name)));
    exchanges.splice(..0, preferred.kex.iter().copied());
    preferred.kex = exchanges.into();
    let ciphers = CIPHERS.into_iter().flat_map(cipher::Name::try_from);
    preferred.cipher = ciphers.collect();
    config.maximum_packet_size = MAX_PACKET_BYTES;
    config.channel_buffer_size = MAX_QUEUED_PACKETS;
    config.window_size = WINDOW_BYTES;
    config.keepalive_interval = Some(SILENCE_TIMEOUT / 4);
    config.inactivity_timeout = Some(START_TIMEOUT);
    Arc::new(config)
}

/// Returns the first report in a complete line, and the output after it.
fn split_report(mut output: &[u8]) -> Option<(Report, &[u8])> {
    loop {
        let mut parts = output.splitn(2, |byte| *byte == b'\n');
        let line = String::from_utf8_lossy(parts.next()?);
        output = parts.next()?;
        if let Some(report) = Report::parse(&line) {
            return Some((report, output));
        }
    }
}

const NO_PROGRAMS: &str = "your account can't run programs there";
/// The program ends within milliseconds.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(2);
/// A server of the mesh accepts a connection within milliseconds.
const DIRECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Includes PAM, which may mount a home folder.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Longer than the limits of the program, which can tell which step is slow.
const START_TIMEOUT: Duration = Duration::from_secs(200);
/// Two records of TLS hold it with its frame. Buffers whose size is a multiple of a page are slow to copy on AMD processors.
const MAX_PACKET_BYTES: u32 = 32_000;
/// russh joins consecutive packets, so this is what a stalled browser holds. It allows 40 Mbit/s at a round trip of 100 ms.
const WINDOW_BYTES: u32 = 512 * 1024;
/// If a browser is slow, the server waits.
const MAX_QUEUED_PACKETS: usize = 8;
/// What the start files of a shell may print before the program runs.
const MAX_GREETING_BYTES: usize = 64 * 1024;
const MAX_ERROR_BYTES: usize = 1024;

#[cfg(test)]
mod tests {
    use super::{CIPHERS, KEY_EXCHANGES, LoginKeys, config, split_report};

    #[test]
    fn broker_offers_the_algorithms_that_agents_expect() {
        let preferred = &config(&LoginKeys::generate().unwrap().public.ecdsa).preferred;
        let exchanges = Vec::from_iter(preferred.kex.iter().map(AsRef::<str>::as_ref));
        assert!(
            KEY_EXCHANGES.iter().all(|name| exchanges.contains(name)),
            "{exchanges:?}"
        );
        assert_eq!(
            Vec::from_iter(preferred.cipher.iter().map(AsRef::<str>::as_ref)),
            CIPHERS
        );
        assert_eq!(preferred.key[0].as_str(), "ecdsa-sha2-nistp256");
    }

    #[test]
    fn report_is_found_after_the_output_of_a_shell() {
        let output = b"Hello\n\xff!x2gobroker-screen frames ann-50-1_stDMATE_dp24\nRFB 003.008\n";
        let (report, rest) = split_report(output).unwrap();
        assert_eq!(
            report.to_string(),
            "x2gobroker-screen frames ann-50-1_stDMATE_dp24"
        );
        assert_eq!(rest, b"RFB 003.008\n");
        assert!(split_report(&output[..40]).is_none());
    }
}

//! Connections to xpra sessions.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use broker::config::{HostAndPort, SessionAddress, SessionUrl};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

use crate::challenge::answer;
use crate::codec::Encoding;
use crate::farm::{Farm, ServerSession};
use crate::hello::{Changes, Hello, NewSession, version_request};
use crate::local;
use crate::patience::Patience;
use crate::prompt::{ask_user, random_salt};
use crate::refusal::Refusal;
use crate::stream::{BoxedStream, Frame, ReceiveError, receive, send};
use crate::this_host::{LocalSession, ThisHost};

/// A session that a user may use.
#[derive(Clone, Debug)]
pub(crate) enum Session {
    /// At an address from the configuration or the users file.
    At(SessionUrl),
    /// On an X2Go server of the farm.
    On(ServerSession),
    /// On the host of the gateway, without a farm.
    Here(LocalSession),
}

/// Where a user may start sessions.
pub(crate) enum Startable {
    /// On these servers, the best one first. Their display is [`proto::ANY_DISPLAY`].
    OnServers(Vec<ServerSession>),
    Here(ThisHost),
}

/// A session that has answered the client's hello.
pub(crate) struct Attached {
    pub(crate) stream: BoxedStream,
    /// The answer, which the client has not got yet; only its header if it is long.
    pub(crate) answer: Vec<u8>,
}

impl Session {
    /// Returns the host of the session, as users name it.
    pub(crate) fn host(&self) -> &str {
        match self {
            Self::At(url) => match &url.address {
                SessionAddress::Tcp(host) | SessionAddress::Tls(host) => &host.host,
                SessionAddress::Display { .. } | SessionAddress::Local(_) => "localhost",
            },
            Self::On(session) => session.node.as_str(),
            Self::Here(_) => "localhost",
        }
    }

    /// Returns whether the gateway sends packets to this session in clear text over the network.
    fn gets_clear_text(&self) -> bool {
        match self.url().map(|url| &url.address) {
            Some(SessionAddress::Tcp(host)) => {
                !["localhost", "127.0.0.1", "::1"].contains(&host.host.as_str())
            }
            _ => false,
        }
    }

    fn url(&self) -> Option<&SessionUrl> {
        match self {
            Self::At(url) => Some(url),
            Self::On(_) | Self::Here(_) => None,
        }
    }
}

impl fmt::Display for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::At(url) => url.fmt(f),
            Self::On(session) => session.fmt(f),
            Self::Here(session) => session.fmt(f),
        }
    }
}

/// Connects to sessions.
pub(crate) struct Connector {
    /// None if the gateway does not belong to a farm.
    pub(crate) farm: Option<Farm>,
    /// None if the CA certificates can't be read.
    pub(crate) tls: Option<Arc<ClientConfig>>,
    /// The name of this host, for the sessions' information about clients.
    pub(crate) host_name: String,
    pub(crate) patience: Patience,
}

impl Connector {
    /// Connects to a session, and sends it the hello of the client. If the session has a password
    /// that the gateway does not know, the client is asked for it.
    pub(crate) async fn attach(
        &self,
        session: &Session,
        client: &mut BoxedStream,
        mut hello: Hello,
        without_compression: bool,
    ) -> Result<Attached, Refusal> {
        let mut changes = self.changes(session);
        changes.without_compression = without_compression;
        let mut stream = self.connect(session).await?;
        let greeted = greet(session, &mut stream, &hello, &changes).await;
        // Sessions answer with text if they can't read the packets of the client's version.
        if let Err(Refusal::BySession {
            source: ReceiveError::Text(_),
            ..
        }) = &greeted
            && let Some(mismatch) = self.version_mismatch(session, &hello).await
        {
            return Err(mismatch);
        }
        let mut reply = greeted?;
        let mut n_challenges = 0;
        while is_challenge(&reply) {
            n_challenges += 1;
            if n_challenges > MAX_CHALLENGES {
                return Err(Refusal::Password);
            }
            // The client would send its password, since TLS protects its own connection to the gateway. But the
            // gateway would forward it in clear text.
            if session.gets_clear_text() && wants_password(&reply) {
                let url = session.to_string();
                return Err(Refusal::ClearText { url });
            }
            hello = ask_user(client, &reply.bytes).await?;
            changes.answer = hello.answer();
            reply = ask(session, &mut stream, &hello.forwarded(&changes)).await?;
        }
        Ok(Attached {
            stream,
            answer: reply.bytes,
        })
    }

    /// Starts a session where the user may.
    pub(crate) async fn start(
        &self,
        startable: Option<&Startable>,
        new: &NewSession,
    ) -> Result<Session, Refusal> {
        let startable = startable.ok_or(Refusal::Start)?;
        if !new.is_seamless {
            return Err(Refusal::StartMode);
        }
        let starting = async {
            match startable {
                Startable::OnServers(servers) => {
                    let farm = self.farm.as_ref().ok_or(io::ErrorKind::Unsupported)?;
                    farm.start(servers, new).await.map(Session::On)
                }
                Startable::Here(host) => host.start(new).await.map(Session::Here),
            }
        };
        timeout(START_TIMEOUT, starting)
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .map_err(Refusal::NotStarted)
    }

    /// Asks a session for its description.
    pub(crate) async fn describe(
        &self,
        session: &Session,
        hello: &Hello,
    ) -> Result<Frame, Refusal> {
        let mut changes = self.changes(session);
        changes.request = Some("id");
        let mut stream = self.connect(session).await?;
        greet(session, &mut stream, hello, &changes).await
    }

    /// Returns an error with both versions if the session can't read the packets of this client: then it answers
    /// a question for its version in the other encoding.
    async fn version_mismatch(&self, session: &Session, hello: &Hello) -> Option<Refusal> {
        let encoding = match hello.encoding() {
            Encoding::RencodePlus => Encoding::Rencode,
            Encoding::Bencode | Encoding::Rencode => Encoding::RencodePlus,
        };
        let mut stream = self.connect(session).await.ok()?;
        let reply = ask(session, &mut stream, &version_request(encoding))
            .await
            .ok()?;
        let version = reply.read(|parts| {
            let text = parts.get(1)?.get("version")?.text()?;
            let shown = text.chars().filter(|c| c.is_ascii_graphic());
            Some(shown.take(MAX_VERSION).collect())
        })?;
        Some(Refusal::Version {
            client: hello.program(),
            session: version,
        })
    }

    /// Returns how the hello of a client must differ for this session.
    fn changes<'a>(&'a self, session: &'a Session) -> Changes<'a> {
        Changes {
            username: session.url().and_then(|url| url.username.as_deref()),
            gateway: &self.host_name,
            ..Changes::default()
        }
    }

    async fn connect(&self, session: &Session) -> Result<BoxedStream, Refusal> {
        let opened = match session {
            Session::At(url) => timeout(CONNECT_TIMEOUT, self.open(&url.address)).await,
            // Connecting to the agent has a limit of its own. After that, a busy server needs time to
            // start the program that opens the socket of the session.
            Session::On(session) => timeout(ANSWER_TIMEOUT, self.open_on_server(session)).await,
            Session::Here(session) => {
                let connected = timeout(ANSWER_TIMEOUT, session.connect()).await;
                connected.map(|opened| opened.map(|stream| Box::new(stream) as BoxedStream))
            }
        };
        let url = session.to_string();
        match opened {
            Ok(Ok(stream)) => Ok(stream),
            Ok(Err(source)) => Err(Refusal::Unreachable { url, source }),
            Err(_elapsed) => Err(Refusal::Silent { url }),
        }
    }

    async fn open_on_server(&self, session: &ServerSession) -> io::Result<BoxedStream> {
        let farm = self.farm.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        let stream = farm.connect(session).await?;
        pki::keep_alive(&stream, LOST_AFTER)?;
        Ok(Box::new(stream))
    }

    async fn open(&self, address: &SessionAddress) -> io::Result<BoxedStream> {
        match address {
            SessionAddress::Tcp(host) => Ok(Box::new(connect_tcp(host).await?)),
            SessionAddress::Tls(host) => {
                let tls = self.tls.clone().ok_or_else(|| {
                    io::Error::other("the file session-ca-file of the gateway can't be used")
                })?;
                let name = ServerName::try_from(host.host.clone()).map_err(io::Error::other)?;
                let tcp = connect_tcp(host).await?;
                Ok(Box::new(TlsConnector::from(tls).connect(name, tcp).await?))
            }
            SessionAddress::Display { number, account } => {
                let connected = local::connect(*number, account, &self.host_name).await;
                Ok(Box::new(connected?))
            }
            SessionAddress::Local(path) => Ok(Box::new(UnixStream::connect(path).await?)),
        }
    }
}

async fn connect_tcp(host: &HostAndPort) -> io::Result<TcpStream> {
    let stream = TcpStream::connect((host.host.as_str(), host.port)).await?;
    stream.set_nodelay(true)?;
    pki::keep_alive(&stream, LOST_AFTER)?;
    Ok(stream)
}

/// Sends the hello, and answers a challenge with the password of the URL, if it has one.
async fn greet(
    session: &Session,
    stream: &mut BoxedStream,
    hello: &Hello,
    changes: &Changes<'_>,
) -> Result<Frame, Refusal> {
    let reply = ask(session, stream, &hello.forwarded(changes)).await?;
    let Some(password) = session.url().and_then(|url| url.password.as_ref()) else {
        return Ok(reply);
    };
    let salt = random_salt()?;
    let answer = reply.read(|parts| answer(parts, password, &salt));
    // The reply is no challenge, or one that only the user can answer.
    if answer.is_none() {
        return Ok(reply);
    }
    let packet = hello.forwarded(&Changes { answer, ..*changes });
    ask(session, stream, &packet).await
}

/// Sends a packet to a session, and receives the first frame of the answer. The content of a long one,
/// for example a picture, is copied later.
async fn ask(session: &Session, stream: &mut BoxedStream, packet: &[u8]) -> Result<Frame, Refusal> {
    let asked = timeout(ANSWER_TIMEOUT, async {
        send(stream, packet).await.map_err(ReceiveError::Closed)?;
        receive(stream).await
    });
    let url = session.to_string();
    match asked.await {
        Ok(Ok(frame)) => Ok(frame),
        Ok(Err(source)) => Err(Refusal::BySession { url, source }),
        Err(_elapsed) => Err(Refusal::Silent { url }),
    }
}

fn is_challenge(frame: &Frame) -> bool {
    frame.read(|parts| parts.first().and_then(|kind| kind.text()) == Some("challenge"))
}

/// Returns whether the answer to a challenge contains the password, and not only a digest.
fn wants_password(challenge: &Frame) -> bool {
    challenge.read(|parts| parts.get(3).and_then(|digest| digest.text()) == Some("xor"))
}

/// Time to connect, with the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Clients wait as long for a new session.
const START_TIMEOUT: Duration = Duration::from_secs(90);

/// Sessions answer within milliseconds, but on a busy host they need seconds for a new client.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// After this time without a sign of life, the host of a session counts as lost. TCP doubles its pauses between
/// attempts, so this outlasts a gap of 12 seconds. Data that is sent meanwhile starts this time once more.
const LOST_AFTER: Duration = Duration::from_secs(15);

/// Maximum number of characters of a session's version that are shown.
const MAX_VERSION: usize = 20;

/// Sessions can have several authentication modules.
const MAX_CHALLENGES: usize = 5;

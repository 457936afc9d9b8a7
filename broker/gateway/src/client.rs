//! One xpra client: hello, login, choice of the session, then copying.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker::net::connection_limits::{ConnectionPermit, Processing};
use broker::telemetry::audit::Field;
use tokio::sync::Semaphore;
use tokio::sync::SetOnce;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

use crate::choice::select;
use crate::codec::{Encoding, Writer};
use crate::connections::{Connection, Connections};
use crate::hello::Hello;
use crate::login::{LoggedIn, Logins, audit_record, with_result};
use crate::metrics::Answers;
use crate::origin::Origin;
use crate::packet::{frame, with_dictionary};
use crate::refusal::Refusal;
use crate::relay::relay;
use crate::session::{Attached, Connector, Session};
use crate::stream::{BoxedStream, close, receive_hello};

/// Serves xpra clients.
pub(crate) struct Clients {
    pub(crate) logins: Logins,
    pub(crate) connector: Arc<Connector>,
    /// The files of the HTML5 client. Without them, browsers get no pages.
    pub(crate) web_directory: Option<PathBuf>,
    /// Permits for requests to the web server that no new connection may replace. They need no login, so they must
    /// leave room for xpra clients.
    pub(crate) forwarding: Semaphore,
    pub(crate) connections: Connections,
    pub(crate) answers: Answers,
}

/// A client that has logged in, and its session.
struct Connected {
    connection: Connection,
    /// None if the client only wanted to start the session.
    attached: Option<Attached>,
    /// Keeps a new connection from replacing this one.
    processing: Processing,
}

impl Clients {
    /// Serves a client until it or its session ends the connection.
    pub(crate) async fn serve(
        &self,
        mut stream: BoxedStream,
        origin: Origin,
        permit: &ConnectionPermit,
        stop: &CancellationToken,
    ) {
        let client = origin.address;
        // For a refusal before the hello is known. Clients that can't read this one close the connection.
        let mut encoding = Encoding::Rencode;
        // In a box, so that the task needs no memory for it while it copies bytes.
        let connected = Box::pin(async {
            let first = timeout(HELLO_TIMEOUT, receive_hello(&mut stream))
                .await
                .map_err(|_elapsed| Refusal::TimedOut)??;
            encoding = first.encoding();
            if is_version_request(&first) {
                let version = [("version", env!("CARGO_PKG_VERSION"))];
                close(&mut stream, &gateway_hello(encoding, &version)).await;
                return Ok(None);
            }
            if origin.is_surplus {
                return Err(Refusal::TooMany);
            }
            self.connect_client(&mut stream, first, &origin, permit)
                .await
                .map(Some)
        });
        let Connected {
            connection,
            attached,
            processing: _processing,
        } = match stop.run_until_cancelled(connected).await {
            Some(Ok(Some(connected))) => connected,
            Some(Err(refusal)) => {
                info!(%client, why = %refusal, "client refused");
                self.answers.add(refusal.reason());
                return close(&mut stream, &refusal.packet(encoding)).await;
            }
            // The client has got the version, or the gateway stops.
            Some(Ok(None)) | None => return,
        };
        let Some(attached) = attached else {
            let session = [("display", connection.session.as_str()), ("mode", "start")];
            return close(&mut stream, &gateway_hello(encoding, &session)).await;
        };
        let connection = self.connections.add(connection);
        let user = runtime::log_name(&connection.user);
        let session = &connection.session;
        info!(%user, %client, session, "client connected");
        self.answers.add("connected");
        let stopped = self.connections.wait_for_end(&connection, encoding, stop);
        let ended_by = relay(stream, attached, encoding, &connection.n_bytes, stopped).await;
        let seconds = connection.begun.elapsed().as_secs();
        let n_bytes = connection.n_bytes.load(Ordering::Relaxed);
        info!(%user, %client, session, ended_by, seconds, n_bytes, "client disconnected");
    }

    /// Logs a client in, and connects it to a session.
    async fn connect_client(
        &self,
        stream: &mut BoxedStream,
        first: Hello,
        origin: &Origin,
        permit: &ConnectionPermit,
    ) -> Result<Connected, Refusal> {
        let login = self.logins.log_in(stream, first, origin, permit).await?;
        debug!(user = %runtime::log_name(&login.name), client = %origin.address, "logged in");
        let mut decision =
            audit_record("decision", &login.name, origin.address).with(Field::Task, "xpra");
        let name = login.name.clone();
        let session = self.find_session(&login, origin).await;
        let connected = match session {
            Ok(session) => {
                decision = decision.with(Field::Session, session.to_string());
                self.attach_client(stream, login, &session, origin).await
            }
            Err(refusal) => Err(refusal),
        };
        let refusal = connected.as_ref().err();
        self.logins.audit.take(with_result(decision, refusal));
        if refusal.is_some() {
            self.logins
                .attempts
                .add(&name, origin.address.peer(), refusal);
        }
        connected
    }

    /// Returns the session that a client wants. Starts it if the client asks for a new one.
    async fn find_session(&self, login: &LoggedIn, origin: &Origin) -> Result<Session, Refusal> {
        let LoggedIn { hello, found, .. } = login;
        if let Some(new_session) = hello.new_session() {
            return self
                .connector
                .start(found.startable.as_ref(), &new_session)
                .await;
        }
        let wanted = hello.session().or(origin.display.as_deref());
        select(&self.connector, found.sessions.clone(), hello, wanted).await
    }

    /// Attaches a client to its session, unless it only wanted to start it.
    async fn attach_client(
        &self,
        stream: &mut BoxedStream,
        login: LoggedIn,
        session: &Session,
        origin: &Origin,
    ) -> Result<Connected, Refusal> {
        let LoggedIn {
            name,
            hello,
            found,
            processing,
        } = login;
        let program = hello.program();
        let wants_information = hello.text("request") == Some("info");
        let is_shown = hello.new_session().is_none_or(|new| new.is_shown);
        let attached = if is_shown {
            let mut attached = self
                .connector
                .attach(session, stream, hello, found.without_compression)
                .await?;
            if wants_information && let Some(answer) = self.with_gateway(session, &attached.answer)
            {
                attached.answer = answer;
            }
            Some(attached)
        } else {
            None
        };
        let connection = Connection {
            address: origin.address.peer(),
            user: name,
            program,
            is_encrypted: origin.is_encrypted,
            session: session.to_string(),
            begun: Instant::now(),
            n_bytes: AtomicU64::new(0),
            end: SetOnce::new(),
        };
        Ok(Connected {
            connection,
            attached,
            processing,
        })
    }

    /// Adds the gateway to the answer of a session to `xpra info`.
    fn with_gateway(&self, session: &Session, answer: &[u8]) -> Option<Vec<u8>> {
        let n_connections = self.connections.all().len().to_string();
        let about = [
            ("version", env!("CARGO_PKG_VERSION")),
            ("hostname", &self.connector.host_name),
            ("session", &session.to_string()),
            ("connections", &n_connections),
        ];
        with_dictionary(answer, "gateway", &about)
    }
}

/// Clients without a password may ask for the version, like monitoring scripts do.
fn is_version_request(hello: &Hello) -> bool {
    hello.text("request") == Some("version") && !hello.expects_challenge()
}

/// Returns a hello of the gateway itself.
fn gateway_hello(encoding: Encoding, entries: &[(&str, &str)]) -> Vec<u8> {
    let mut packet = Writer::new(encoding);
    packet.list().text("hello").dictionary();
    for (key, value) in entries {
        packet.text(key).text(value);
    }
    packet.end().end();
    frame(packet)
}

/// Clients send the first packet at once.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);

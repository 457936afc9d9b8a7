//! Connections to the PostgreSQL server of x2goserver.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio_postgres::config::{ChannelBinding, SslMode};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::inventory::backend::{PostgresServer, PostgresTls};

/// A connection to the session database. It is closed when this value is dropped.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) client: Client,
    /// The task that moves the bytes. It ends when this value is dropped.
    _driver: JoinSet<()>,
}

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("TLS is not available")]
    Tls(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("can't connect to PostgreSQL on {host} as {role}")]
    Refused {
        host: String,
        role: String,
        source: tokio_postgres::Error,
    },
    #[error(
        "with ssl=require, the password of {role} must be stored and checked with SCRAM; in psql, run SET \
         password_encryption = 'scram-sha-256', then set the same password with \\password {role}"
    )]
    NoScram {
        role: String,
        source: tokio_postgres::Error,
    },
}

impl Connection {
    /// Opens a connection, and runs the statement `settings` on it. Options of the connection would do the
    /// same, but PgBouncer refuses them. Queries must name the schema of their tables.
    pub(crate) async fn open(
        server: &PostgresServer,
        role: &str,
        password: &str,
        settings: &str,
    ) -> Result<Self, ConnectError> {
        // Certificates are usually self-signed and not checked, so the server must prove with
        // channel binding that it knows the password.
        let (ssl_mode, channel_binding) = match server.tls {
            PostgresTls::Off => (SslMode::Disable, ChannelBinding::Disable),
            PostgresTls::Preferred => (SslMode::Prefer, ChannelBinding::Prefer),
            PostgresTls::Required => (SslMode::Require, ChannelBinding::Require),
        };
        let tls_config = pki::channel_binding_client_config()
            .map_err(|error| ConnectError::Tls(error.into()))?;
        let mut config = Config::new();
        config
            .host(&server.host)
            .port(server.port)
            .user(role)
            .password(password)
            .dbname("x2go_sessions")
            .application_name("x2gobroker")
            .ssl_mode(ssl_mode)
            .channel_binding(channel_binding)
            .connect_timeout(CONNECT_TIMEOUT)
            .keepalives_idle(KEEPALIVE)
            .tcp_user_timeout(KEEPALIVE);
        let connector = MakeRustlsConnect::new(tls_config);
        let mut connected = config.connect(connector.clone()).await;
        // Like libpq, tries again without TLS: pg_hba.conf may allow only this.
        if server.tls == PostgresTls::Preferred
            && let Err(error) = &connected
            && error.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION)
        {
            config.ssl_mode(SslMode::Disable);
            connected = config.connect(connector).await;
        }
        let refused = |source: tokio_postgres::Error| {
            let (host, role) = (server.host.clone(), role.to_owned());
            // The library has no kind of error for this.
            if runtime::chain_text(&source).contains("did not use channel binding") {
                ConnectError::NoScram { role, source }
            } else {
                ConnectError::Refused { host, role, source }
            }
        };
        let (client, connection) = connected.map_err(refused)?;
        let mut driver = JoinSet::new();
        driver.spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%error, "the connection to PostgreSQL has ended");
            }
        });
        // Users may be able to create functions in the schema `public`, which would run with the rights of this role.
        let settings = format!("SET search_path = pg_catalog; {settings}");
        client.batch_execute(&settings).await.map_err(refused)?;
        Ok(Self {
            client,
            _driver: driver,
        })
    }
}

/// For each address of the server. Only `x2gobroker-move-sessions` waits so long: polls have a shorter limit.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Idle time until TCP checks whether the server still exists, and how long TCP waits for it.
const KEEPALIVE: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;

    use super::Connection;
    use crate::inventory::backend::{PostgresServer, PostgresTls};

    #[tokio::test]
    async fn pgbouncer_knows_all_startup_parameters() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = PostgresServer {
            host: "127.0.0.1".to_owned(),
            port: listener.local_addr().unwrap().port(),
            tls: PostgresTls::Off,
        };
        let startup = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let length = stream.read_u32().await.unwrap();
            let _version = stream.read_u32().await.unwrap();
            let mut parameters = vec![0; usize::try_from(length).unwrap() - 8];
            stream.read_exact(&mut parameters).await.unwrap();
            String::from_utf8(parameters).unwrap()
        };
        let open = Connection::open(&server, "x2gobroker", "pw", "SELECT 1");
        let (closed, parameters) = tokio::join!(open, startup);
        closed.unwrap_err();
        for name in parameters.trim_end_matches('\0').split('\0').step_by(2) {
            let is_known =
                ["user", "database", "client_encoding", "application_name"].contains(&name);
            assert!(is_known, "{name}");
        }
    }
}

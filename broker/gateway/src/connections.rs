//! The open connections of clients to their sessions.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use tokio::sync::SetOnce;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::codec::Encoding;
use crate::packet::disconnect;

/// The open connections.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    open: Mutex<Open>,
    /// Cancelled when an operator drains the gateway.
    pub(crate) drained: CancellationToken,
}

#[derive(Debug, Default)]
struct Open {
    /// IDs are not used again, so an operator can't end another connection than the listed one.
    last_id: u64,
    all: BTreeMap<u64, Weak<Connection>>,
}

/// The connection of a client to its session.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) address: IpAddr,
    pub(crate) user: String,
    /// Name and version of the client, as it has sent them.
    pub(crate) program: String,
    pub(crate) is_encrypted: bool,
    pub(crate) session: String,
    pub(crate) begun: Instant,
    /// Bytes that the client has got.
    pub(crate) n_bytes: AtomicU64,
    /// Set when an operator ends the connection, to the text for the client.
    pub(crate) end: SetOnce<String>,
}

impl Connections {
    /// Lists a connection until it is dropped.
    pub(crate) fn add(&self, connection: Connection) -> Arc<Connection> {
        let connection = Arc::new(connection);
        let mut open = self.open();
        open.all.retain(|_, known| known.strong_count() > 0);
        open.last_id += 1;
        let id = open.last_id;
        open.all.insert(id, Arc::downgrade(&connection));
        connection
    }

    pub(crate) fn get(&self, id: u64) -> Option<Arc<Connection>> {
        self.open().all.get(&id)?.upgrade()
    }

    /// Returns all connections with their IDs, the oldest first.
    pub(crate) fn all(&self) -> Vec<(u64, Arc<Connection>)> {
        self.open()
            .all
            .iter()
            .filter_map(|(id, connection)| Some((*id, connection.upgrade()?)))
            .collect()
    }

    fn open(&self) -> MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until an operator or the stop of the gateway ends this connection. Returns the packet that
    /// tells the client. When the gateway drains or stops, it is empty for clients that connect again by
    /// themselves after a connection was lost. The reason `server upgrade` is meant for this, but some
    /// versions of xpra 6 end with it.
    pub(crate) async fn wait_for_end(
        &self,
        connection: &Connection,
        encoding: Encoding,
        stop: &CancellationToken,
    ) -> Vec<u8> {
        let connects_again = encoding == Encoding::RencodePlus;
        // A drain does not end the connections of others, which stay until they leave.
        let drained = self.drained.cancelled();
        tokio::select! {
            text = connection.end.wait() => disconnect(encoding, "server shutdown", text),
            () = drained, if connects_again => Vec::new(),
            () = stop.cancelled() => {
                if connects_again {
                    return Vec::new();
                }
                disconnect(encoding, "server upgrade", "the gateway stops")
            }
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::atomic::AtomicU64;

    use tokio::sync::SetOnce;
    use tokio::time::Instant;
    use tokio_util::sync::CancellationToken;

    use super::{Connection, Connections};
    use crate::codec::Encoding;

    pub(crate) fn connection(user: &str) -> Connection {
        Connection {
            address: [10, 77, 0, 20].into(),
            user: user.to_owned(),
            program: "Python/GTK3 3.1.3".to_owned(),
            is_encrypted: true,
            session: "s1:50".to_owned(),
            begun: Instant::now(),
            n_bytes: AtomicU64::new(3_400_000),
            end: SetOnce::new(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn drain_moves_only_clients_that_connect_again() {
        let connections = Connections::default();
        let old = connections.add(connection("alice"));
        let new = connections.add(connection("bob"));
        connections.drained.cancel();
        let stop = CancellationToken::new();
        let packet = connections
            .wait_for_end(&new, Encoding::RencodePlus, &stop)
            .await;
        assert!(packet.is_empty());
        let stays = connections.wait_for_end(&old, Encoding::Rencode, &stop);
        let limit = std::time::Duration::from_secs(3600);
        tokio::time::timeout(limit, stays).await.unwrap_err();
        drop(new);
        assert_eq!(connections.all().len(), 1);
    }
}

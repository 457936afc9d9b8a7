//! The Unix socket of operators.
//!
//! A request is a line: `list`, `end ID TEXT` or `drain`. The answer is text for the
//! operator; that of a refused request starts with [`ERROR`].

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker::net::socket::Stream;
use runtime::printable;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::time::timeout;
use tracing::{debug, info};

use crate::client::Clients;
use crate::connections::{Connection, Connections};

/// Answers one request.
pub(crate) async fn serve(clients: Arc<Clients>, mut stream: Stream) {
    let answered = timeout(REQUEST_TIMEOUT, async {
        let mut request = String::new();
        let mut input = BufReader::new((&mut stream).take(MAX_REQUEST));
        input.read_line(&mut request).await?;
        let answer = answer(&clients.connections, request.trim_end());
        stream.write_all(answer.as_bytes()).await
    });
    if let Err(error) = answered.await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        debug!(%error, "a request of an operator failed");
    }
}

fn answer(connections: &Connections, request: &str) -> String {
    let (verb, operands) = request.split_once(' ').unwrap_or((request, ""));
    match verb {
        "list" => list(connections),
        "end" => {
            let (id, text) = operands.split_once(' ').unwrap_or((operands, ""));
            match id.parse().ok().and_then(|id| connections.get(id)) {
                Some(connection) => end(&connection, text),
                None => format!("{ERROR}there is no connection {id}\n"),
            }
        }
        "drain" => {
            info!("drained by an operator");
            connections.drained.cancel();
            "The port is closed. Clients of xpra 6 connect again by themselves. The gateway stops \
             when all others have left.\n"
                .to_owned()
        }
        _ => format!("{ERROR}unknown request; is the gateway of another version?\n"),
    }
}

fn end(connection: &Connection, text: &str) -> String {
    let text = match text {
        "" => "ended by an operator".to_owned(),
        text => printable(text),
    };
    info!(
        user = %runtime::log_name(&connection.user),
        session = connection.session,
        text,
        "ended by an operator"
    );
    // A second operator may have been faster.
    let _ended = connection.end.set(text);
    format!("Ended the connection of {}.\n", printable(&connection.user))
}

fn list(connections: &Connections) -> String {
    let heads = [
        "ID", "USER", "CLIENT", "TLS", "SESSION", "MINUTES", "MB", "PROGRAM",
    ];
    let mut text = row(heads);
    for (id, connection) in connections.all() {
        let minutes = connection.begun.elapsed().as_secs() / 60;
        let megabytes = connection.n_bytes.load(Ordering::Relaxed) / 1_000_000;
        text += &row([
            &id.to_string(),
            &connection.user,
            &connection.address.to_string(),
            if connection.is_encrypted { "yes" } else { "no" },
            &connection.session,
            &minutes.to_string(),
            &megabytes.to_string(),
            &connection.program,
        ]);
    }
    text
}

fn row([id, user, client, tls, session, minutes, megabytes, program]: [&str; 8]) -> String {
    let row = format!(
        "{id:<5} {user:<16} {client:<16} {tls:<3} {session:<24} {minutes:>7} {megabytes:>7} {program}"
    );
    printable(&row) + "\n"
}

/// The start of the answer to a refused request.
pub(crate) const ERROR: &str = "error: ";

/// Maximum number of operators that are served at the same time.
pub(crate) const MAX_OPERATORS: usize = 16;

/// Time for one request and its answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Longest request in bytes, with the text for a client.
const MAX_REQUEST: u64 = 1000;

#[cfg(test)]
mod tests {
    use super::{ERROR, answer};
    use crate::connections::tests::connection;
    use crate::connections::{Connection, Connections};

    #[test]
    fn operator_lists_and_ends_connections() {
        let connections = Connections::default();
        let alice = connections.add(connection("alice"));
        let bob = connections.add(connection("b\x1bob"));
        let list = answer(&connections, "list");
        let lines: Vec<Vec<&str>> = list
            .lines()
            .map(|l| l.split_whitespace().collect())
            .collect();
        let alice_shown = [
            "1",
            "alice",
            "10.77.0.20",
            "yes",
            "s1:50",
            "0",
            "3",
            "Python/GTK3",
            "3.1.3",
        ];
        assert_eq!(lines[1], alice_shown);
        assert_eq!(lines[2][..2], ["2", "bob"]);
        assert!(!answer(&connections, "end 2 Update at 20:00").starts_with(ERROR));
        let end = |of: &Connection| of.end.get().cloned();
        assert_eq!(end(&bob).unwrap(), "Update at 20:00");
        assert_eq!(end(&alice), None);
        answer(&connections, "end 1");
        assert_eq!(end(&alice).unwrap(), "ended by an operator");
        drop(bob);
        for refused in ["end 2", "end x", "end", "", "stop 1"] {
            assert!(
                answer(&connections, refused).starts_with(ERROR),
                "{refused}"
            );
        }
        assert!(!connections.drained.is_cancelled());
        answer(&connections, "drain");
        assert!(connections.drained.is_cancelled());
    }
}

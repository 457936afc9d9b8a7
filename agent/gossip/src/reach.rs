//! Whether the seeds can be reached, for administrators who look for a fault.

use std::io;
use std::time::Duration;

use proto::Problem;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use crate::cluster::seeds::look_up;

/// Connects to all seeds at once, which have the form `HOST:PORT`. Returns a problem for each that can't be
/// reached, in the order of their names.
pub async fn unreachable_seeds(seeds: impl IntoIterator<Item = String>) -> Vec<Problem> {
    let checks: JoinSet<Option<Problem>> = seeds.into_iter().map(problem).collect();
    let mut problems: Vec<Problem> = checks.join_all().await.into_iter().flatten().collect();
    problems.sort_by(|a, b| a.key.cmp(&b.key));
    problems
}

async fn problem(seed: String) -> Option<Problem> {
    let of_seed = |code: &str, text: String| Problem {
        key: Some(format!("seeds {seed}")),
        ..Problem::error(code, text)
    };
    let addresses = match look_up(&seed).await {
        Ok(addresses) => addresses,
        Err(error) => {
            let problem = of_seed("name-unknown", format!("can't be resolved: {error}"));
            return Some(problem.with_usual_remedy());
        }
    };
    let end = Instant::now() + LIMIT;
    let error = loop {
        let error = match timeout_at(end, TcpStream::connect(&*addresses)).await {
            Ok(Ok(_connection)) => return None,
            Ok(Err(error)) => error,
            Err(_elapsed) => io::ErrorKind::TimedOut.into(),
        };
        // The port of a service that is restarted is closed for a moment.
        if Instant::now() + PAUSE >= end {
            break error;
        }
        sleep(PAUSE).await;
    };
    let problem = of_seed("port-closed", format!("no connection: {error}"));
    Some(problem.with_usual_remedy())
}

/// Timeout of a connection. Members are in one network.
const LIMIT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::unreachable_seeds;

    #[tokio::test]
    async fn unknown_names_and_closed_ports_are_told_apart() {
        let open = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let closed = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = closed.local_addr().unwrap().to_string();
        drop(closed);
        let open_address = open.local_addr().unwrap().to_string();
        let unknown = "nowhere.invalid:7465".to_owned();
        let seeds = [unknown, open_address, address.clone()];
        let problems = unreachable_seeds(seeds).await;
        let expected = [
            format!("seeds {address}: no connection: "),
            "seeds nowhere.invalid:7465: can't be resolved: ".to_owned(),
        ];
        assert_eq!(problems.len(), expected.len(), "{problems:?}");
        for (problem, start) in problems.iter().zip(&expected) {
            assert!(problem.to_string().starts_with(start), "{problem}");
        }
    }
}

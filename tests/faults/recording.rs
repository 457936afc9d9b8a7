//! Records all that a run shows of the product's behaviour, to compare two versions of the code.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tests::faults::Schedule;
use tokio::time::Instant;

use crate::farm;

/// Returns the history of a run, followed by the log of all programs with the simulated times.
pub(crate) async fn record(schedule: &Schedule) -> String {
    let log = Log {
        start: Instant::now(),
        lines: Arc::default(),
    };
    let lines = Arc::clone(&log.lines);
    let subscriber = tracing_subscriber::fmt().without_time().with_target(false);
    let subscriber = subscriber.with_ansi(false).with_writer(move || log.clone());
    let _logging = tracing::subscriber::set_default(subscriber.finish());
    let mut text = farm::run(schedule).await.text();
    let mut lines = lines.lock().unwrap();
    // The order within one moment means nothing.
    lines.sort();
    text.extend(
        lines
            .iter()
            .map(|(at, line)| format!("{:9.3} {line}", at.as_secs_f64())),
    );
    text
}

#[derive(Clone)]
struct Log {
    start: Instant,
    lines: Arc<Mutex<Vec<(Duration, String)>>>,
}

impl io::Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line).into_owned();
        self.lines
            .lock()
            .unwrap()
            .push((self.start.elapsed(), text));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

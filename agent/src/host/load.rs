//! Measures the load of this server every three seconds.
//!
//! A [`SampleReader`] reads the kernel's files. The [`Meter`] works out how much room users have, and learns what each
//! profile needs, which is kept in a file. If a required figure can't be read, the last load stays, which is logged once.

mod cgroup;
mod cpu;
mod growth;
mod meter;
mod needs;
mod prediction;
mod procfs;
mod room;
mod sample;
mod shortage;
pub mod users;

use std::path::{Path, PathBuf};
use std::time::Duration;

use runtime::{Clock, chain_text, files};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::inventory::{Inventory, LiveSession, Measurement};
pub use cgroup::GroupMemory;
pub(crate) use cpu::{MAX_MHZ, MIN_MHZ};
pub use meter::{Meter, SampleTime};
pub use needs::Needs;
pub use procfs::{CpuTimes, HostMemory};
pub use sample::{GroupSample, Sample, SampleReader};

/// Measures this server, and keeps what it learns in the state directory.
#[derive(Debug)]
pub struct LoadMonitor {
    reader: SampleReader,
    meter: Meter,
    clock: Clock,
    started: Instant,
    file: PathBuf,
    /// The content of the file, and when it was last brought up to date.
    saved: (String, Instant),
}

impl LoadMonitor {
    /// Reads what an earlier agent process has learned. Blocks briefly.
    pub fn new(reader: SampleReader, state_directory: &Path, clock: Clock) -> Self {
        let file = state_directory.join(NEEDS_FILE);
        let text = files::read_optional_up_to(&file, MAX_FILE_BYTES).unwrap_or_else(|error| {
            let error = chain_text(&error);
            warn!(error, "the needs of profiles will be measured anew");
            String::new()
        });
        let (needs, n_skipped) = Needs::parse(&text);
        if n_skipped > 0 {
            warn!(file = %file.display(), n_skipped, "damaged lines are ignored");
        }
        Self {
            reader,
            meter: Meter::new(needs),
            clock,
            started: Instant::now(),
            file,
            saved: (text, Instant::now()),
        }
    }

    /// Sends measurements to the inventory until `stop`.
    pub async fn run(mut self, inventory: Inventory, stop: CancellationToken) {
        let mut ticks = tokio::time::interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut was_readable = true;
        while stop.run_until_cancelled(ticks.tick()).await.is_some() {
            let sessions = inventory.live_sessions();
            // The thread takes the monitor, and gives it back with the measurement.
            let measuring = spawn_blocking(move || (self.measure(&sessions), self));
            // Only a stopping runtime drops the task.
            let Ok((measurement, returned)) = measuring.await else {
                return;
            };
            self = returned;
            match (was_readable, measurement.is_some()) {
                (false, true) => info!("load can be read again"),
                (true, false) => {
                    warn!("load can't be read: /proc/loadavg, /proc/meminfo or processors");
                }
                _ => {}
            }
            was_readable = measurement.is_some();
            if let Some(measurement) = measurement {
                inventory.set_measurement(measurement);
            }
        }
        // Only a stopping runtime drops the task.
        let _ = spawn_blocking(move || self.save()).await;
    }

    /// Blocks.
    fn measure(&mut self, sessions: &[LiveSession]) -> Option<Measurement> {
        if self.saved.1.elapsed() >= SAVE_INTERVAL {
            self.save();
        }
        let users = sessions.iter().map(|session| &session.user).collect();
        let sample = self.reader.read(&users)?;
        let time = SampleTime {
            monotonic: self.started.elapsed(),
            since_epoch: self.clock.since_epoch(),
        };
        Some(self.meter.measure(sample, sessions, time))
    }

    /// Writes the file if it is outdated. Blocks.
    fn save(&mut self) {
        let text = self.meter.needs().to_string();
        self.saved.1 = Instant::now();
        if text == self.saved.0 {
            return;
        }
        match files::write_file(&self.file, &text, 0o600) {
            Ok(()) => self.saved.0 = text,
            Err(error) => {
                let error = chain_text(&error);
                warn!(error, "the needs of profiles will be lost at a restart");
            }
        }
    }
}

/// In the state directory.
const NEEDS_FILE: &str = "needs";

/// More than all records with the longest names.
const MAX_FILE_BYTES: usize = 4_000_000;

/// Each measurement is sent to all brokers, which count new logins until the next one.
const INTERVAL: Duration = Duration::from_secs(3);

/// A crash loses at most this much of what was learned.
const SAVE_INTERVAL: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests;

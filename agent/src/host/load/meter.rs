//! Turns the kernel's figures into the measurement that brokers get, without I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::{GROWTH_TIME, Load, Resources, SessionId, Username};

use super::needs::Needs;
use super::prediction::Prediction;
use super::room::{Room, core_limit, cores_used, memory_needed};
use super::sample::Sample;
use super::shortage::Shortage;
use crate::inventory::{LiveSession, Measurement};

/// Measures the load of this server, and learns what each profile needs.
#[derive(Debug, Default)]
pub struct Meter {
    /// The last sample, and its time.
    last: Option<(Sample, Duration)>,
    /// The cores that all work has recently used, and those of each user.
    recent_cores: Option<f64>,
    recent_cores_of: BTreeMap<Username, f64>,
    prediction: Prediction,
    needs: Needs,
    shortage: Shortage,
}

/// The time of a sample.
#[derive(Clone, Copy, Debug)]
pub struct SampleTime {
    /// On a monotonic clock.
    pub monotonic: Duration,
    /// Since 1970-01-01 UTC.
    pub since_epoch: Duration,
}

impl Meter {
    /// Creates a meter with what an earlier agent process has learned.
    pub fn new(needs: Needs) -> Self {
        Self {
            needs,
            ..Self::default()
        }
    }

    pub fn needs(&self) -> &Needs {
        &self.needs
    }

    /// Takes the next sample. The result hardly depends on how often that happens.
    pub fn measure(
        &mut self,
        sample: Sample,
        sessions: &[LiveSession],
        time: SampleTime,
    ) -> Measurement {
        let (elapsed, cores) = match self.last.take() {
            Some((before, at)) => {
                let elapsed = time.monotonic.saturating_sub(at);
                (elapsed, self.follow_cores(&before, &sample, elapsed))
            }
            None => (Duration::ZERO, None),
        };
        let memory = Room::memory(&sample);
        let measured = self.use_of_sessions(&sample, sessions);
        let grown = self
            .needs
            .learn(sessions, &measured, elapsed, time.since_epoch);

        let predicted = self.prediction.predict(sessions, &sample);
        let of_sessions: f64 = predicted.values().sum();
        // This includes jobs in suspended sessions and outside all sessions, and new jobs in old sessions.
        let of_all_work = self.recent_cores.map(|cores| cores * sample.speed());
        let demand = of_sessions.max(of_all_work.unwrap_or(0.0));
        let mean_gb = memory.used() / 1e9 / count(sessions.len().max(1));
        let in_use = |session: &LiveSession| {
            let measured = measured.get(&session.id);
            // Brokers subtract this from the demand, so it must come from the same source.
            let cores = match predicted.get(&session.id) {
                Some(predicted) if of_sessions >= demand => *predicted,
                _ => measured.map_or(0.0, |measured| measured.cores()),
            };
            let memory_gb = measured.map_or(mean_gb, |measured| measured.memory_gb());
            let resources = Resources::from_gb_and_cores(memory_gb, cores);
            (session.id.clone(), resources)
        };
        let young = sessions.iter().filter(|session| session.age < GROWTH_TIME);
        let is_demand_known = of_all_work.is_some() || sample.all_users.cpu_time.is_some();
        let measurement = Measurement {
            load: Load {
                predicted: is_demand_known.then_some(demand),
                ..load(&sample, memory, cores)
            },
            young: young.map(in_use).collect(),
            grown,
            profiles: self.needs.report(sessions, &measured),
            shortage: self
                .shortage
                .check(memory, &sample, sessions, time.monotonic),
        };
        self.last = Some((sample, time.monotonic));
        measurement
    }

    /// Updates the recent use of cores. Returns their use since the last sample.
    fn follow_cores(
        &mut self,
        before: &Sample,
        sample: &Sample,
        elapsed: Duration,
    ) -> Option<Room> {
        let seconds = elapsed.as_secs_f64();
        let weight = 1.0 - (-seconds / RECENT_SECONDS).exp();
        let smoothed = |recent: f64, current: f64| recent + weight * (current - recent);
        let of_user = |(user, slice): (&Username, _)| {
            let current = cores_used(before.users.get(user)?, slice, seconds)?;
            let recent = self.recent_cores_of.get(user).copied().unwrap_or(0.0);
            Some((user.clone(), smoothed(recent, current)))
        };
        self.recent_cores_of = sample.users.iter().filter_map(of_user).collect();
        let cores = Room::cores(before, sample, seconds)?;
        let recent = self.recent_cores.unwrap_or(cores.used());
        self.recent_cores = Some(smoothed(recent, cores.used()));
        Some(cores)
    }

    /// Returns what each session uses now, if its user's slice tells that. The sessions of a user get equal parts. Without
    /// CPU accounting, a session has no millicores, and otherwise at least one.
    fn use_of_sessions(
        &self,
        sample: &Sample,
        sessions: &[LiveSession],
    ) -> BTreeMap<SessionId, Resources> {
        let mut n_sessions = BTreeMap::<&Username, f64>::new();
        for session in sessions {
            *n_sessions.entry(&session.user).or_default() += 1.0;
        }
        let in_use = |LiveSession { id, user, .. }: &LiveSession| {
            let memory_gb = memory_needed(sample.users.get(user)?)? / 1e9;
            let n = n_sessions.get(user)?;
            let cores = self.recent_cores_of.get(user);
            let cores = cores.map_or(0.0, |cores| (cores * sample.speed() / n).max(0.001));
            let part = Resources::from_gb_and_cores(memory_gb / n, cores);
            Some((id.clone(), part))
        };
        sessions.iter().filter_map(in_use).collect()
    }
}

/// Returns the load without its CPU demand.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the cast of a float to an integer saturates"
)]
fn load(sample: &Sample, memory: Room, cores: Option<Room>) -> Load {
    // A quota of one and a half cores is reported as two slower ones.
    let limit = core_limit(sample);
    let whole_cores = limit.ceil().max(1.0);
    let busy = cores.map(Room::utilisation);
    Load {
        cores: whole_cores as u32,
        mhz: (f64::from(sample.mhz) * limit / whole_cores).round() as u32,
        memory_total_mb: (memory.total / 1e6) as u64,
        memory_used_mb: (memory.used() / 1e6) as u64,
        predicted: None,
        load1: sample.load1,
        load5: sample.load5,
        pressure_cpu: scarcity(sample.pressure_cpu, busy),
        pressure_memory: scarcity(sample.pressure_memory, Some(memory.utilisation())),
        busy,
    }
}

/// Returns the pressure that shows a lack of a resource. While plenty is free, tasks wait for other reasons, such as their
/// user's own limit. Zero also replaces a missing figure, so that brokers don't resort to the load average, which counts
/// waits for NFS.
fn scarcity(pressure: Option<f64>, utilisation: Option<f64>) -> Option<f64> {
    match utilisation {
        Some(share) if share < NEARLY_USED_UP => Some(0.0),
        _ => pressure,
    }
}

fn count(n: usize) -> f64 {
    f64::from(u32::try_from(n).unwrap_or(u32::MAX))
}

/// The time constant of the recent use of cores. It evens out logins and the starts of programs.
const RECENT_SECONDS: f64 = 60.0;

/// The utilisation above which waiting tasks show that a resource is scarce.
const NEARLY_USED_UP: f64 = 0.8;

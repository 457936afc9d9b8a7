//! How the memory of sessions grows with their age. No shape is assumed: each stage of a session's life has its own mean.

use std::time::Duration;

use proto::{MAX_MEASURED_USERS, N_STAGES, Resources, Stage, stage_at};
use serde::{Deserialize, Serialize};

use crate::inventory::LiveSession;

/// By how much the recent sessions of one profile have grown in each stage. One that has ended grows by nothing in the later ones.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Curve([Mean; N_STAGES]);

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Mean {
    gb: f64,
    sessions: u32,
}

/// What is known of one current session.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Trace {
    /// None while it is young.
    stage: Option<usize>,
    /// Its memory without short spikes, and the most that this has been.
    smoothed_gb: f64,
    peak_gb: f64,
    /// The peak when it entered its stage, or when it was first measured.
    entered_gb: f64,
    /// Whether it was measured before it entered its stage.
    is_stage_whole: bool,
    /// Its mean CPU demand while it ran, and the time that this covers, at most [`AVERAGING_TIME`].
    pub(super) cores: f64,
    pub(super) observed: Duration,
    /// Whether its user was connected when it was no longer young. Otherwise, it says nothing about its profile.
    pub(super) was_used: bool,
}

impl Curve {
    pub(super) fn stages(&self) -> Vec<Stage> {
        let stage = |mean: &Mean| Stage {
            measured_sessions: mean.sessions,
            typical_mb: Resources::from_gb_and_cores(mean.gb, 0.0).memory_mb,
            ..Stage::default()
        };
        self.0.iter().map(stage).collect()
    }

    fn add(&mut self, stage: usize, gb: f64) {
        if let Some(mean) = self.0.get_mut(stage) {
            mean.sessions = mean.sessions.saturating_add(1).min(MAX_MEASURED_USERS);
            mean.gb += (gb - mean.gb) / f64::from(mean.sessions);
        }
    }
}

impl Trace {
    pub(super) fn new(session: &LiveSession, in_use: Resources) -> Self {
        let gb = in_use.memory_gb();
        Self {
            stage: stage_at(session.age),
            smoothed_gb: gb,
            peak_gb: gb,
            entered_gb: gb,
            is_stage_whole: false,
            cores: 0.0,
            observed: Duration::ZERO,
            was_used: false,
        }
    }

    /// Adds what the session has used during `elapsed`. A stage that it has left goes into the curve.
    pub(super) fn follow(
        &mut self,
        session: &LiveSession,
        in_use: Resources,
        elapsed: Duration,
        curve: &mut Curve,
    ) {
        let weight = 1.0 - (-elapsed.div_duration_f64(SPIKE_TIME)).exp();
        self.smoothed_gb += weight * (in_use.memory_gb() - self.smoothed_gb);
        self.peak_gb = self.peak_gb.max(self.smoothed_gb);
        let stage = stage_at(session.age);
        if stage.is_some() && session.active.is_some() && !elapsed.is_zero() {
            self.was_used = true;
            if in_use.millicores > 0 {
                self.observed = (self.observed + elapsed).min(AVERAGING_TIME);
                let weight = elapsed.div_duration_f64(self.observed).min(1.0);
                self.cores += weight * (in_use.cores() - self.cores);
            }
        }
        if stage > self.stage {
            self.leave_stages(stage.unwrap_or_default(), curve);
        }
    }

    /// The session has ended.
    pub(super) fn end(&mut self, curve: &mut Curve) {
        self.leave_stages(N_STAGES, curve);
    }

    fn leave_stages(&mut self, next: usize, curve: &mut Curve) {
        if let Some(stage) = self.stage.filter(|_| self.was_used) {
            if self.is_stage_whole {
                curve.add(stage, self.peak_gb - self.entered_gb);
            }
            for skipped in stage + 1..next {
                curve.add(skipped, 0.0);
            }
        }
        (self.stage, self.entered_gb, self.is_stage_whole) = (Some(next), self.peak_gb, true);
    }

    /// Returns its stage, and by how much it has grown in it. None while it is young.
    pub(super) fn grown(&self, in_use: Resources) -> Option<(usize, u32)> {
        let gb = self.peak_gb.max(in_use.memory_gb()) - self.entered_gb;
        Some((self.stage?, Resources::from_gb_and_cores(gb, 0.0).memory_mb))
    }

    /// Returns the memory that it will reach if it goes on like other sessions, once it has passed so many stages.
    pub(super) fn size_gb(&self, n_passed: usize, curve: &Curve) -> Option<f64> {
        let stage = self
            .stage
            .filter(|stage| *stage >= n_passed && self.was_used)?;
        let (known_gb, first_unknown) = if self.is_stage_whole && stage < N_STAGES {
            (self.entered_gb, stage)
        } else {
            (self.peak_gb, stage + 1)
        };
        let to_come = curve.0.iter().skip(first_unknown).map(|mean| mean.gb);
        Some(known_gb + to_come.sum::<f64>())
    }
}

/// Memory that is needed for less than this, as by a compiler, hardly counts towards a session's size.
const SPIKE_TIME: Duration = Duration::from_secs(3 * 60);

/// Long enough to include the busy and the quiet parts of a lesson.
const AVERAGING_TIME: Duration = Duration::from_secs(2 * 3600);

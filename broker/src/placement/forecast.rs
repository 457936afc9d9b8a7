//! The use of a server's memory and cores once its sessions have grown.

use proto::{Counts, FULL_MEMORY, Load, N_STAGES, NodeState, Resources, SessionProfileId, Stage};

/// The forecast for one server.
#[derive(Clone, Copy, Debug)]
pub(super) struct Forecast {
    /// In 10^9 bytes.
    pub(super) memory: Usage,
    /// In reference cores of 2400 MHz.
    pub(super) cpu: Usage,
}

/// How a session of one profile will develop.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outlook {
    /// What it will reach.
    pub(super) need: Resources,
    /// The part of that memory which it gains in each stage, when it is no longer young.
    pub(super) growth_mb: [u32; N_STAGES],
}

/// The use of one resource.
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    /// Never zero, because it is a divisor.
    capacity: f64,
    /// What older sessions will use, and other work.
    settled: f64,
    /// What young sessions and reservations are expected to use when they have grown.
    young: f64,
    n_young: f64,
    /// Whether tasks already wait for it.
    is_under_pressure: bool,
}

/// What a server will lack, the lesser evil first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shortage {
    #[default]
    None,
    /// Sessions are slow.
    Cores,
    /// Sessions swap, or their programs are killed.
    Memory,
}

impl From<Resources> for Outlook {
    fn from(need: Resources) -> Self {
        Self {
            need,
            growth_mb: [0; N_STAGES],
        }
    }
}

impl Outlook {
    /// Returns the memory that a young session will gain later, and that which these older ones together will still gain.
    fn later_growth_gb(&self, stages: &[Stage]) -> (f64, f64) {
        let mut later = 0.0;
        let mut of_older = 0.0;
        for (idx, growth_mb) in self.growth_mb.iter().enumerate().rev() {
            let growth = gb((*growth_mb).into());
            if let Some(stage) = stages.get(idx) {
                let n = f64::from(stage.sessions);
                of_older += n * later + (n * growth - gb(stage.grown_mb.into())).max(0.0);
            }
            later += growth;
        }
        (later, of_older)
    }
}

impl Forecast {
    /// `outlook` returns how a session of a profile develops. A legacy agent does not tell the profiles of its
    /// logins, so they count as sessions of `likely_profile`. Returns None if the load is unknown.
    pub(super) fn new(
        state: &NodeState,
        likely_profile: Option<&SessionProfileId>,
        outlook: impl Fn(Option<&SessionProfileId>) -> Outlook,
    ) -> Option<Self> {
        let (load, counts) = (state.load.as_ref()?, &state.counts);
        let mut forecast = Self {
            memory: Usage::new(
                memory_capacity_gb(load),
                memory_used_gb(load),
                load.pressure_memory
                    .is_some_and(|pressure| sane(pressure) > MAX_MEMORY_PRESSURE),
            ),
            cpu: Usage::new(
                load.capacity(),
                cpu_demand(load, counts, outlook(None).need.cores()),
                waits_for_cpu(load),
            ),
        };
        let Some(rows) = &state.demand else {
            let (need, n_recent) = (
                outlook(likely_profile).need,
                f64::from(counts.recently_started),
            );
            let in_use = Resources::from_gb_and_cores(
                RECENT_MEMORY_SHARE * n_recent * need.memory_gb(),
                n_recent * need.cores(),
            );
            forecast.add_young(counts.recently_started, need, in_use);
            return Some(forecast.with_new(counts.reserved, need));
        };
        let mut to_come_gb = 0.0;
        for row in rows.iter() {
            let has_older = row.stages.iter().any(|stage| stage.sessions > 0);
            if row.young == 0 && row.reserved == 0 && !has_older {
                continue;
            }
            let outlook = outlook(row.profile.as_ref());
            let (later_gb, of_older_gb) = outlook.later_growth_gb(&row.stages);
            to_come_gb += of_older_gb;
            // Young sessions that are larger than most will still grow.
            let each_gb = row.young_use.memory_gb() / f64::from(row.young.max(1)) + later_gb;
            let of_young = outlook.need.max(Resources::from_gb_and_cores(each_gb, 0.0));
            forecast.add_young(row.young, of_young, row.young_use);
            forecast = forecast.with_new(row.reserved, outlook.need);
        }
        forecast.memory.settled += to_come_gb;
        Some(forecast)
    }

    /// Returns the forecast with more sessions that have not started yet.
    pub(super) fn with_new(mut self, n_sessions: u32, need: Resources) -> Self {
        self.add_young(n_sessions, need, Resources::default());
        self
    }

    fn add_young(&mut self, n_sessions: u32, need: Resources, in_use: Resources) {
        let n = f64::from(n_sessions);
        self.memory
            .add_young(n, need.memory_gb(), in_use.memory_gb());
        self.cpu.add_young(n, need.cores(), in_use.cores());
    }

    pub(super) fn shortage(&self) -> Shortage {
        if self.memory.exceeds(FULL_MEMORY) {
            Shortage::Memory
        } else if self.cpu.exceeds(FULL_CPU) {
            Shortage::Cores
        } else {
            Shortage::None
        }
    }

    /// Returns how many more sessions fit into the memory, and how many on the cores.
    pub(super) fn room_for(&self, need: Resources) -> (u32, u32) {
        (
            self.memory.room_for(need.memory_gb(), FULL_MEMORY),
            self.cpu.room_for(need.cores(), FULL_CPU),
        )
    }
}

impl Usage {
    fn new(capacity: f64, used: f64, is_under_pressure: bool) -> Self {
        Self {
            capacity,
            settled: used,
            young: 0.0,
            n_young: 0.0,
            is_under_pressure,
        }
    }

    /// Adds sessions that will need `each`, and of which all together have `in_use` so far.
    fn add_young(&mut self, n_sessions: f64, each: f64, in_use: f64) {
        let in_use = in_use.min(self.settled);
        self.settled -= in_use;
        self.young += in_use.max(n_sessions * each);
        self.n_young += n_sessions;
    }

    /// Returns the expected share of the capacity. It can exceed 1.
    pub(super) fn utilisation(&self) -> f64 {
        (self.settled + self.young) / self.capacity
    }

    pub(super) fn exceeds(&self, utilisation: f64) -> bool {
        self.is_under_pressure || self.utilisation() > utilisation
    }

    /// Returns the outlook if each young session needs `more` than expected.
    pub(super) fn with_margin(self, more: f64) -> Self {
        Self {
            young: self.young + self.n_young * more,
            ..self
        }
    }

    /// Returns the part of the free capacity that young sessions will take. If servers get a burst of logins in equal parts
    /// of their free capacity, all have room for it as long as the farm has, however large the sessions turn out to be.
    pub(super) fn part_of_free(&self) -> f64 {
        // Otherwise all full servers would get equal parts of a burst, however overloaded some of them are.
        let overload = (self.settled / self.capacity).max(1.0);
        let least_free = LEAST_FREE * self.capacity / overload.powi(2);
        self.young / (self.capacity - self.settled).max(least_free)
    }

    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the cast of a float to an integer saturates"
    )]
    fn room_for(&self, each: f64, full: f64) -> u32 {
        if self.is_under_pressure {
            return 0;
        }
        ((full - self.utilisation()) * self.capacity / each) as u32
    }
}

/// Returns the CPU demand of the existing sessions and other work, in reference cores.
fn cpu_demand(load: &Load, counts: &Counts, per_session: f64) -> f64 {
    if let Some(predicted) = load.predicted {
        return sane(predicted) + SUSPENDED_CPU * per_session * f64::from(counts.suspended);
    }
    let load5 = sane(load.load5) * f64::from(load.mhz) / Load::REFERENCE_MHZ;
    LOAD5_SHARE * (load5 + per_session * f64::from(counts.recently_started))
        + (1.0 - LOAD5_SHARE) * per_session * f64::from(counts.active)
}

/// Returns the CPU demand as the agent tells it, in reference cores.
pub(super) fn cpu_in_use(load: &Load) -> f64 {
    let load1 = || sane(load.load1) * f64::from(load.mhz) / Load::REFERENCE_MHZ;
    load.predicted.map_or_else(load1, sane)
}

/// Whether tasks wait for a CPU. If the kernel provides no pressure figure, this uses the load average.
fn waits_for_cpu(load: &Load) -> bool {
    match load.pressure_cpu {
        Some(pressure) => sane(pressure) > MAX_CPU_PRESSURE,
        None => sane(load.load1) > MAX_LOAD1_PER_CORE * f64::from(load.cores),
    }
}

/// Returns the memory used by sessions, without the share of the system, in 10^9 bytes.
pub(super) fn memory_used_gb(load: &Load) -> f64 {
    (gb(load.memory_used_mb) - system_gb(load)).max(0.0)
}

/// Returns the memory available to sessions in 10^9 bytes. Never zero, because it is a divisor.
pub(super) fn memory_capacity_gb(load: &Load) -> f64 {
    (gb(load.memory_total_mb) - system_gb(load)).max(MIN_MEMORY_GB)
}

/// Returns the memory reserved for the system: 2 GB, but at most half, so that small virtual
/// machines have memory for sessions.
fn system_gb(load: &Load) -> f64 {
    (gb(load.memory_total_mb) / 2.0).min(SYSTEM_GB)
}

#[expect(
    clippy::cast_precision_loss,
    reason = "a few bytes in petabytes don't matter"
)]
fn gb(mb: u64) -> f64 {
    mb as f64 / 1000.0
}

/// Sanitises reported numbers: NaN counts as maximum load.
fn sane(x: f64) -> f64 {
    if x.is_nan() {
        return MAX_VALUE;
    }
    x.clamp(0.0, MAX_VALUE)
}

/// More than any real load, but small enough to add up without overflow.
const MAX_VALUE: f64 = 1e12;

const SYSTEM_GB: f64 = 2.0;

/// Memory of servers with unknown memory size: almost none.
const MIN_MEMORY_GB: f64 = 0.1;

/// Above this utilisation, a server has no memory to spare for sessions that need more than is typical.
pub(super) const NEARLY_FULL: f64 = 0.8;

/// The utilisation above which cores are short.
const FULL_CPU: f64 = 0.95;

/// Of the capacity. It keeps full servers comparable.
const LEAST_FREE: f64 = 0.05;

/// A session started in the last 30 s has allocated this share of its memory.
const RECENT_MEMORY_SHARE: f64 = 0.5;

/// CPU demand of a suspended session relative to an active one, since it may be resumed.
const SUSPENDED_CPU: f64 = 0.1;

/// Weight of the load average in the CPU demand if there is no prediction. The rest is estimated
/// from the session count.
const LOAD5_SHARE: f64 = 0.75;

/// A server is under pressure if tasks waited for a CPU, or for memory, in more than this share of the last
/// 10 s.
const MAX_CPU_PRESSURE: f64 = 0.5;
const MAX_MEMORY_PRESSURE: f64 = 0.1;
/// If the kernel has no figure for the CPU, a server is under pressure above this load average per core.
const MAX_LOAD1_PER_CORE: f64 = 1.5;
